//! What `serve` shows users of other machines where nobody has given it a certificate: one of the cluster's own authority,
//! made anew at each start, and long before it runs out.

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
use ringmaster_trust::UsersCa;

/// In the folder of `serve`.
const FOLDER: &str = "tls";
const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";
const AUTHORITY: &str = "authority.pem";
/// A twelfth of the time that one holds.
const AGAIN: Duration = Duration::from_secs(30 * 24 * 3600);

/// How often the secret is looked at.
const LOOK: Duration = Duration::from_secs(5);

/// The section of the configuration that names what is made here.
pub(super) const SECTION: &str = "# Of the cluster's own authority, and renewed by `serve`. Name others here, and these are left alone.\n\
     [tls]\ncertificate = \"tls/certificate.pem\"\nkey = \"tls/key.pem\"\n\n";

/// The files of one `serve`, where its configuration names them.
pub(super) struct OwnCertificate {
    folder: PathBuf,
    host: String,
    secret_file: PathBuf,
}

impl OwnCertificate {
    /// Nothing where users are served without TLS, or with a certificate of somebody else's.
    pub(super) fn of(folder: &Path, config: &DirectoryConfig) -> Option<Self> {
        let own = folder.join(FOLDER);
        if config.tls()? != (own.join(CERTIFICATE).as_path(), own.join(KEY).as_path()) {
            return None;
        }
        let advertised: Url = config.node.advertise().as_str().parse().ok()?;
        let host = advertised.host_str()?.trim_matches(['[', ']']).to_owned();
        Some(Self { folder: own, host, secret_file: config.cluster.secret_file.clone() })
    }

    /// What clients are given to believe.
    pub(super) fn authority(&self) -> PathBuf {
        self.folder.join(AUTHORITY)
    }

    /// Makes the files, or others in their place. The answer is by which secret.
    pub(super) fn issue(&self) -> Result<SecretId, CliError> {
        let cannot = |error: std::io::Error| {
            CliError::local(format!("cannot write a certificate into {}", self.folder.display()), &error)
        };
        let ring = KeyRing::read(&self.secret_file)?;
        let authority = UsersCa::new(ring.first())?;
        let issued = authority.issue(std::slice::from_ref(&self.host), SharedClock::system().wall_ms())?;
        local::make_folders(&self.folder, 0o700).map_err(cannot)?;
        for (name, text) in [(AUTHORITY, authority.certificate()), (KEY, issued.key), (CERTIFICATE, issued.certificate)]
        {
            let next = self.folder.join(format!("{name}.next"));
            let _ = fs::remove_file(&next);
            secret::write(&next, text.as_bytes())?;
            fs::rename(&next, self.folder.join(name)).map_err(cannot)?;
        }
        local::sync_folder(&self.folder).map_err(cannot)?;
        Ok(ring.first().id())
    }

    /// Renews them for as long as the process runs, and when the cluster has another secret than the one that they are by. The
    /// node takes them by itself.
    pub(super) async fn renew(&self, mut by: SecretId) {
        let mut issued = Instant::now();
        loop {
            tokio::time::sleep(LOOK).await;
            let is_by_another = KeyRing::read(&self.secret_file).is_ok_and(|ring| ring.first().id() != by);
            if !is_by_another && issued.elapsed() < AGAIN {
                continue;
            }
            match self.issue() {
                Ok(secret) => {
                    if is_by_another {
                        let file = self.authority();
                        Output::note(format_args!(
                            "the cluster has another secret: clients need {} anew",
                            file.display()
                        ));
                    }
                    (by, issued) = (secret, Instant::now());
                }
                Err(error) => Output::note(error),
            }
        }
    }
}
