//! The cluster's CA for user-facing certificates, for operators without a certificate from a public CA.
//!
//! Its key differs from that of the CA for members, so that neither kind of certificate is accepted as the other. It
//! uses P-256, because browsers do not support Ed25519.

use std::time::Duration;

use anyhow::Context as _;
use p256::pkcs8::EncodePrivateKey as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::ca::set_validity;
use super::crypto::provider;
use ringmaster_protocol::secret::ClusterSecret;

/// How long a certificate is valid. Apple's systems reject lifetimes above 825 days.
pub const USERS_LIFETIME_MS: u64 = 365 * 24 * 3600 * 1000;

/// Signs the certificates that nodes present to users. Its key is derived from the cluster secret, so it is the same on
/// every node.
pub struct UsersCa(CertifiedIssuer<'static, KeyPair>);

/// A certificate with its key, each in PEM.
pub struct IssuedCertificate {
    pub certificate: String,
    pub key: String,
}

impl UsersCa {
    /// # Errors
    /// When the cryptography library rejects the derived key. This is not expected for any secret.
    pub fn new(secret: &ClusterSecret) -> anyhow::Result<Self> {
        // One seed in four billion is not a valid P-256 scalar.
        let key = (0..8)
            .find_map(|attempt| {
                p256::SecretKey::from_slice(&secret.derive(&format!("users' authority {attempt}"))).ok()
            })
            .context("cannot derive a valid CA key from the cluster secret")?;
        let name = hex::encode(&secret.derive("users' authority's name")[..4]);
        let der = key.to_pkcs8_der()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, format!("Ringmaster {name}"));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        Ok(Self(CertifiedIssuer::self_signed(params, KeyPair::try_from(&PrivatePkcs8KeyDer::from(der.as_bytes()))?)?))
    }

    /// Returns the CA certificate for clients to trust, in PEM.
    pub fn certificate(&self) -> String {
        self.0.pem()
    }

    /// Whether this CA issued `certificate` (PEM) for `name`, and it is valid at `at_ms` (since the Unix epoch).
    pub fn has_issued(&self, certificate: &str, name: &str, at_ms: u64) -> bool {
        let verify = || {
            let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
            let certificate = EndEntityCert::try_from(&der).ok()?;
            let anchors = [webpki::anchor_from_trusted_cert(self.0.der()).ok()?];
            let algorithms = provider().signature_verification_algorithms.all;
            let at = UnixTime::since_unix_epoch(Duration::from_millis(at_ms));
            certificate.verify_for_usage(algorithms, &anchors, &[], at, KeyUsage::server_auth(), None, None).ok()?;
            certificate.verify_is_valid_for_subject_name(&ServerName::try_from(name).ok()?).ok()
        };
        verify().is_some()
    }

    /// Issues a new key and a certificate for a node's names and addresses, valid from a day before `now_ms` (Unix
    /// time).
    ///
    /// # Errors
    /// When a name is not valid in a certificate.
    pub fn issue(&self, names: &[String], now_ms: u64) -> anyhow::Result<IssuedCertificate> {
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = DistinguishedName::new();
        if let Some(name) = names.first() {
            params.distinguished_name.push(DnType::CommonName, name);
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        set_validity(&mut params, now_ms, USERS_LIFETIME_MS);
        let key = KeyPair::generate()?;
        Ok(IssuedCertificate { certificate: params.signed_by(&key, &self.0)?.pem(), key: key.serialize_pem() })
    }
}

#[cfg(test)]
mod tests {
    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;

    use super::*;

    #[test]
    fn clients_trust_certificates_issued_by_any_node() {
        let authority = |byte| UsersCa::new(&ClusterSecret::from_bytes([byte; 32])).expect("an authority");
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let issued =
            authority(7).issue(&["10.0.0.1".to_owned(), "node1".to_owned()], 1_800_000_000_000).expect("issued");
        let believes = |byte, name: &str, seconds| {
            let mut roots = RootCertStore::empty();
            roots.add(der(&authority(byte).certificate())).expect("an authority");
            let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider()).build().expect("one");
            let name = ServerName::try_from(name).expect("a name");
            let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
            verifier.verify_server_cert(&der(&issued.certificate), &[], &name, &[], now).is_ok()
        };
        let now = 1_800_000_000;
        assert!(believes(7, "10.0.0.1", now) && believes(7, "node1", now));
        assert!(!believes(7, "10.0.0.2", now), "another address");
        assert!(!believes(8, "10.0.0.1", now), "another cluster's");
        assert!(!believes(7, "10.0.0.1", now + USERS_LIFETIME_MS / 1000 + 1), "run out");
    }
}
