//! The certificate that `serve` presents to users unless another one is configured. The cluster's own CA issues it.
//!
//! It is kept across restarts, because a browser's security exception applies to one certificate, and renewed long
//! before it expires.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use url::Url;

use crate::commands::secret;
use crate::error::CliError;
use crate::output::Output;
use ringmaster_config::DirectoryConfig;
use ringmaster_domain::SecretId;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::local;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_trust::{CertificateKeyPair, UsersCa};

/// Relative to the folder of `serve`.
const FOLDER: &str = "tls";
const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";
const AUTHORITY: &str = "authority.pem";
/// How often a running process checks whether renewal is due.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// A certificate is renewed when less than this is left: a quarter of its lifetime.
const RENEW_BEFORE_MS: u64 = 90 * 24 * 3600 * 1000;

/// How often the secret file is checked for a rotation.
const SECRET_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The configuration section that refers to the generated files.
pub(super) const CONFIG_SECTION: &str = "# Issued by the cluster's own CA and renewed by `serve`. To use your own, change both paths.\n\
     [tls]\ncertificate = \"tls/certificate.pem\"\nkey = \"tls/key.pem\"\n\n";

/// The certificate files that `serve` issues and renews.
pub(super) struct SelfIssuedCertificate {
    folder: PathBuf,
    host: String,
    secret_file: PathBuf,
}

impl SelfIssuedCertificate {
    /// Returns `None` if the node serves without TLS or is configured with another certificate.
    pub(super) fn from_config(folder: &Path, config: &DirectoryConfig) -> Option<Self> {
        let own = folder.join(FOLDER);
        if config.tls()? != (own.join(CERTIFICATE).as_path(), own.join(KEY).as_path()) {
            return None;
        }
        let advertised: Url = config.node.advertise().as_str().parse().ok()?;
        let host = advertised.host_str()?.trim_matches(['[', ']']).to_owned();
        Some(Self { folder: own, host, secret_file: config.cluster.secret_file.clone() })
    }

    /// The path of the CA certificate that clients must trust.
    pub(super) fn ca_file(&self) -> PathBuf {
        self.folder.join(AUTHORITY)
    }

    /// Writes the files, unless the existing ones are still good. Returns the id of the secret that the CA is derived
    /// from.
    pub(super) fn issue(&self) -> Result<SecretId, CliError> {
        let write_error = |error: std::io::Error| {
            CliError::local(format!("cannot write a certificate to {}", self.folder.display()), &error)
        };
        let ring = KeyRing::read(&self.secret_file)?;
        let authority = UsersCa::new(ring.first())?;
        let now_ms = SharedClock::system().wall_ms();
        if self.is_current(&authority, now_ms) {
            return Ok(ring.first().id());
        }
        let issued = authority.issue(std::slice::from_ref(&self.host), now_ms)?;
        local::make_folders(&self.folder, 0o700).map_err(write_error)?;
        for (name, text) in [(AUTHORITY, authority.certificate()), (KEY, issued.key), (CERTIFICATE, issued.certificate)]
        {
            let next = self.folder.join(format!("{name}.next"));
            let _ = fs::remove_file(&next);
            secret::write(&next, text.as_bytes())?;
            fs::rename(&next, self.folder.join(name)).map_err(write_error)?;
        }
        local::sync_folder(&self.folder).map_err(write_error)?;
        Ok(ring.first().id())
    }

    fn is_current(&self, authority: &UsersCa, now_ms: u64) -> bool {
        let certificate = self.folder.join(CERTIFICATE);
        let is_valid = |pem: String| {
            [now_ms, now_ms + RENEW_BEFORE_MS].iter().all(|at_ms| authority.has_issued(&pem, &self.host, *at_ms))
        };
        self.ca_file().is_file()
            && CertificateKeyPair::read(&certificate, &self.folder.join(KEY)).is_ok()
            && fs::read_to_string(&certificate).is_ok_and(is_valid)
    }

    /// Renews the certificate before it expires, and when the cluster secret is no longer `secret_id`. Never returns.
    /// The node reloads the files automatically.
    pub(super) async fn renew(&self, mut secret_id: SecretId) {
        let mut issued = Instant::now();
        loop {
            tokio::time::sleep(SECRET_POLL_INTERVAL).await;
            let secret_changed = KeyRing::read(&self.secret_file).is_ok_and(|ring| ring.first().id() != secret_id);
            if !secret_changed && issued.elapsed() < RENEWAL_CHECK_INTERVAL {
                continue;
            }
            match self.issue() {
                Ok(secret) => {
                    if secret_changed {
                        let file = self.ca_file();
                        Output::note(format_args!(
                            "the cluster secret has changed: give clients the new CA certificate {}",
                            file.display()
                        ));
                    }
                    (secret_id, issued) = (secret, Instant::now());
                }
                Err(error) => Output::note(error),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_certificate_is_kept_until_the_host_or_secret_changes_or_renewal_is_due() {
        let home = tempfile::tempdir().expect("a folder");
        let (folder, secret_file) = (home.path().join(FOLDER), home.path().join("secret"));
        let issue = |host: &str, byte: &str| {
            drop(fs::remove_file(&secret_file));
            secret::write(&secret_file, byte.repeat(32).as_bytes()).expect("written");
            let own = SelfIssuedCertificate {
                folder: folder.clone(),
                host: host.to_owned(),
                secret_file: secret_file.clone(),
            };
            own.issue().expect("issued");
            (own, fs::read(folder.join(CERTIFICATE)).expect("a certificate"))
        };
        let first = issue("10.0.0.1", "aa").1;
        assert_eq!(issue("10.0.0.1", "aa").1, first);
        let moved = issue("10.0.0.2", "aa").1;
        assert_ne!(moved, first);
        let (own, rotated) = issue("10.0.0.2", "bb");
        assert_ne!(rotated, moved);

        let authority = UsersCa::new(KeyRing::read(&secret_file).expect("a secret").first()).expect("a CA");
        let in_days = |days: u64| SharedClock::system().wall_ms() + days * 24 * 3600 * 1000;
        assert!(own.is_current(&authority, in_days(200)) && !own.is_current(&authority, in_days(300)));
        fs::remove_file(folder.join(KEY)).expect("removed");
        assert_ne!(issue("10.0.0.2", "bb").1, rotated, "a certificate without its key is replaced");
    }
}
