//! TLS for users: the certificate that a node presents, and the CAs that clients trust.
//!
//! The CA for members plays no part here. Clients trust the public CAs, or a CA file from their operator.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::crypto::{http, provider};
use ringmaster_platform::local;

/// The ALPN protocols, in order of preference.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// A certificate and its key, loaded into a TLS server configuration.
#[derive(Clone, Debug)]
pub struct CertificateKeyPair {
    pub config: Arc<ServerConfig>,
    /// The expiry in milliseconds since the Unix epoch, or `None` if it cannot be determined.
    pub ends_ms: Option<u64>,
}

impl CertificateKeyPair {
    /// # Errors
    /// When a file cannot be read, others than its owner can read the key, or the key does not match the certificate.
    pub fn read(certificate: &Path, key: &Path) -> anyhow::Result<Self> {
        let chain = certificates(certificate).with_context(|| {
            format!(
                "cannot use {} (`tls.certificate`): it must contain the node's certificate in PEM format, followed by \
                 any intermediate certificates",
                certificate.display()
            )
        })?;
        let ends_ms = chain.first().and_then(|first| certificate_expiry_ms(first));
        let key_context = || {
            format!(
                "cannot use {} (`tls.key`): it must contain the certificate's private key in PEM format, without a \
                 password",
                key.display()
            )
        };
        let text = local::read_secret(key).with_context(key_context)?;
        let key_der = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|error| anyhow!("{error}"))
            .with_context(key_context)?;
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key_der)
            .with_context(|| {
                format!(
                    "{} and {} cannot be used together: the key must belong to the certificate",
                    certificate.display(),
                    key.display()
                )
            })?;
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        Ok(Self { config: Arc::new(config), ends_ms })
    }
}

/// Reads all certificates of a PEM file. Fails if there are none.
fn certificates(file: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let mut bytes = Vec::new();
    std::io::Read::read_to_end(&mut local::open_file(file)?, &mut bytes)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let all = all.map_err(|error| anyhow!("{error}"))?;
    ensure!(!all.is_empty(), "the file contains no certificate");
    for (at, certificate) in all.iter().enumerate() {
        EndEntityCert::try_from(certificate)
            .map_err(|error| anyhow!("certificate {} in the file is invalid: {error}", at + 1))?;
    }
    Ok(all)
}

/// Why clients would reject a certificate, apart from its expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateFaults {
    pub is_for_other_name: bool,
    /// It does not chain to a trusted CA.
    pub is_untrusted: bool,
    pub is_not_valid_yet: bool,
}

impl CertificateFaults {
    /// Checks the chain in the PEM file `chain` for `host` at `now_ms` (since the Unix epoch), as a client would that
    /// trusts this machine's CAs and those in `ca_file`.
    ///
    /// # Errors
    /// When a file cannot be read or holds no certificate.
    pub fn of(chain: &Path, host: &str, ca_file: Option<&Path>, now_ms: u64) -> anyhow::Result<Self> {
        let (chain, roots) = (certificates(chain)?, roots(ca_file)?);
        let certificate = EndEntityCert::try_from(&chain[0]).map_err(|error| anyhow!("{error}"))?;
        let algorithms = provider().signature_verification_algorithms.all;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms));
        let usage = KeyUsage::server_auth();
        let error = certificate.verify_for_usage(algorithms, &roots.roots, &chain[1..], now, usage, None, None).err();
        let is_not_valid_yet = matches!(error, Some(webpki::Error::CertNotValidYet { .. }));
        let has_expired = certificate_expiry_ms(&chain[0]).is_some_and(|expiry_ms| expiry_ms < now_ms);
        let name = ServerName::try_from(host.trim_matches(['[', ']']));
        Ok(Self {
            is_for_other_name: !name.is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok()),
            is_untrusted: error.is_some() && !is_not_valid_yet && !has_expired,
            is_not_valid_yet,
        })
    }
}

/// When a DER certificate expires, in milliseconds since the Unix epoch; `None` if it is malformed.
///
/// webpki reveals the expiry only in its error for an expired certificate, so this function verifies the certificate at
/// a time in the far future. No CA is needed, because webpki checks the expiry before the issuer.
pub fn certificate_expiry_ms(der: &[u8]) -> Option<u64> {
    let certificate = &CertificateDer::from(der);
    let far_future = UnixTime::since_unix_epoch(Duration::from_secs(u64::from(u32::MAX) * 1_000));
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let algorithms = provider().signature_verification_algorithms.all;
    match certificate.verify_for_usage(algorithms, &[], &[], far_future, KeyUsage::server_auth(), None, None) {
        Err(webpki::Error::CertExpired { not_after, .. }) => Some(not_after.as_secs() * 1_000),
        _ => None,
    }
}

/// The CAs that this machine trusts, read once. There may be none.
fn system_roots() -> &'static RootCertStore {
    static ROOTS: OnceLock<RootCertStore> = OnceLock::new();
    ROOTS.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots
    })
}

/// This machine's CAs and those in `ca_file`.
fn roots(ca_file: Option<&Path>) -> anyhow::Result<RootCertStore> {
    let mut roots = system_roots().clone();
    if let Some(file) = ca_file {
        let shown = file.display();
        let unusable = || format!("cannot use {shown} as a CA certificate in PEM format: pass another with --ca-file");
        for certificate in certificates(file).with_context(unusable)? {
            roots.add(certificate).with_context(unusable)?;
        }
    }
    Ok(roots)
}

/// Returns a client builder that trusts this machine's CAs and those in the PEM file `ca_file`.
///
/// # Errors
/// When the file cannot be read, or holds no certificate.
pub fn user_client_builder(ca_file: Option<&Path>) -> anyhow::Result<reqwest::ClientBuilder> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots(ca_file)?)
        .with_no_client_auth();
    Ok(http().tls_backend_preconfigured(config))
}

/// Returns a message if a call failed because the server's certificate was rejected or its port does not use TLS.
pub fn describe_tls_error(error: &reqwest::Error) -> Option<String> {
    use rustls::CertificateError::{
        BadSignature, Expired, ExpiredContext, NotValidForName, NotValidForNameContext, NotValidYet,
        NotValidYetContext, UnknownIssuer,
    };
    match tls_error(error)? {
        rustls::Error::InvalidMessage(_) => {
            Some("this port does not use TLS: use http:// if that is intended".to_owned())
        }
        rustls::Error::InvalidCertificate(reason) => Some(match reason {
            UnknownIssuer | BadSignature => {
                "the certificate is not trusted: pass its CA certificate with --ca-file or RINGMASTER_CA_FILE"
                    .to_owned()
            }
            Expired | ExpiredContext { .. } => {
                "the certificate has expired: ask the operator to renew it, or correct this machine's clock".to_owned()
            }
            NotValidYet | NotValidYetContext { .. } => {
                "the certificate is not valid yet: correct this machine's clock, or ask the operator".to_owned()
            }
            NotValidForName | NotValidForNameContext { .. } => {
                "the certificate is for another name: use a host name that the certificate lists".to_owned()
            }
            other => format!("the certificate is invalid ({other}): ask the operator to replace it"),
        }),
        _ => None,
    }
}

/// Finds a rustls error among the causes. `io::Error::source` skips the error that it wraps, so I/O errors are
/// unwrapped separately.
fn tls_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    if let Some(tls_error) = error.downcast_ref() {
        return Some(tls_error);
    }
    let inner = error.downcast_ref::<std::io::Error>().and_then(|error| error.get_ref());
    inner.and_then(|inner| tls_error(inner)).or_else(|| error.source().and_then(tls_error))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn write_file(dir: &Path, name: &str, text: &str, mode: u32) -> std::path::PathBuf {
        let file = dir.join(name);
        std::fs::write(&file, text).expect("written");
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).expect("set");
        file
    }

    #[test]
    fn requires_matching_key_and_reports_expiry() {
        let dir = tempfile::tempdir().expect("a directory");
        let generate = || {
            let mut params = rcgen::CertificateParams::new(vec!["files.example".to_owned()]).expect("a name");
            params.not_after = rcgen::date_time_ymd(2031, 5, 7);
            let key = rcgen::KeyPair::generate().expect("a key");
            (params.self_signed(&key).expect("a certificate").pem(), key.serialize_pem())
        };
        let ((certificate, key), (_, other)) = (generate(), generate());
        let certificate = write_file(dir.path(), "c.pem", &certificate, 0o644);
        let read = |key: &Path| CertificateKeyPair::read(&certificate, key).map_err(|error| format!("{error:#}"));
        let pair = read(&write_file(dir.path(), "k.pem", &key, 0o600)).expect("they go together");
        assert_eq!(pair.ends_ms, Some(1_935_878_400_000));
        assert_eq!(pair.config.alpn_protocols, [b"h2".to_vec(), b"http/1.1".to_vec()]);
        for (text, mode, says) in [
            (other.as_str(), 0o600, "cannot be used together"),
            (key.as_str(), 0o640, "chmod 600"),
            ("nothing", 0o600, "`tls.key`"),
            ("", 0o600, "`tls.key`"),
        ] {
            let said = read(&write_file(dir.path(), "k.pem", text, mode)).expect_err(says);
            assert!(said.contains(says), "{said}");
        }
        assert!(CertificateKeyPair::read(&dir.path().join("k.pem"), &dir.path().join("k.pem")).is_err());
    }
}
