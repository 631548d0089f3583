//! The cluster's own certificate authority.
//!
//! Its key is derived from the cluster secret, so every directory node has it without any copying. Other members trust
//! its public key, so no CA certificate has to be distributed.

use std::fmt;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PublicKeyData, SignatureAlgorithm,
};
use rustls::RootCertStore;
use rustls_pki_types::{CertificateDer, Der, PrivatePkcs8KeyDer, TrustAnchor};

use super::identity::MemberIdentity;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_types::PublicKey;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// How long a certificate is valid. Its owner renews it after half of this time.
pub const LIFETIME_MS: u64 = 30 * DAY_MS;
/// Certificates are backdated by this time to allow for clock skew.
pub(super) const BACKDATE_MS: u64 = DAY_MS;

const NAME: &str = "ringmaster ";
/// The DER prefix of a UTF-8 common name; its length and bytes follow.
const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03\x0c";
/// A public key of Ed25519 in DER (RFC 8410) without the outermost tag: the algorithm, then the key's 32 bytes follow.
const KEY_INFO: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
/// A private key in PKCS #8 (RFC 8410); the seed's 32 bytes follow.
const PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Signs certificates.
pub struct CertificateAuthority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    public: PublicKey,
}

/// Adapts a public key to rcgen.
struct SubjectKey(PublicKey);

impl PublicKeyData for SubjectKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

impl fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({})", self.public)
    }
}

impl CertificateAuthority {
    /// # Errors
    /// When the cryptography library rejects the derived key. This is not expected for any secret.
    pub fn new(secret: &ClusterSecret) -> anyhow::Result<Self> {
        let seed = secret.derive("certificate authority");
        let mut params = CertificateParams::default();
        let public = SigningKey::from_seed(&seed).public();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name(public));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::try_from(&private_key(&seed))?)?;
        Ok(Self { issuer, public })
    }

    /// Returns the public key by which members identify the CA.
    pub const fn public(&self) -> PublicKey {
        self.public
    }

    /// Returns the CA's own certificate, for other programs. Members need only its key.
    pub fn certificate(&self) -> CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// Issues a certificate that binds `identity` to the key `public`, valid from a day before `now_ms` (Unix time).
    ///
    /// # Errors
    /// When the cryptography fails.
    pub fn issue(
        &self,
        identity: MemberIdentity,
        public: PublicKey,
        now_ms: u64,
    ) -> anyhow::Result<CertificateDer<'static>> {
        let mut params = CertificateParams::new(vec![identity.to_string()])?;
        params.distinguished_name = DistinguishedName::new();
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        set_validity(&mut params, now_ms, LIFETIME_MS);
        Ok(params.signed_by(&SubjectKey(public), &self.issuer)?.der().clone())
    }
}

/// Makes a certificate valid from a day before `now_ms` (Unix time) until `lifetime_ms` after `now_ms`.
pub(super) fn set_validity(params: &mut CertificateParams, now_ms: u64, lifetime_ms: u64) {
    let at = |ms: u64| rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(ms / 1000);
    params.not_before = at(now_ms.saturating_sub(BACKDATE_MS));
    params.not_after = at(now_ms.saturating_add(lifetime_ms));
}

/// Encodes an Ed25519 seed as PKCS #8, for rustls and rcgen.
pub(super) fn private_key(seed: &[u8; 32]) -> PrivatePkcs8KeyDer<'static> {
    PrivatePkcs8KeyDer::from([PKCS8, seed].concat())
}

/// Returns a root store that trusts only the CAs with these keys.
pub(super) fn roots(cas: &[PublicKey]) -> RootCertStore {
    let anchor = |ca: &PublicKey| TrustAnchor {
        subject: Der::from(subject(*ca)),
        subject_public_key_info: [KEY_INFO, ca.0.as_slice()].concat().into(),
        name_constraints: None,
    };
    RootCertStore { roots: cas.iter().map(anchor).collect() }
}

/// Each CA has a distinct name, because a certificate identifies its issuer by name.
fn name(ca: PublicKey) -> String {
    format!("{NAME}{}", hex::encode(&ca.0[..8]))
}

/// Encodes a CA's name in DER without the outermost tag. Its only attribute is the common name.
pub(super) fn subject(ca: PublicKey) -> Vec<u8> {
    let attribute = tagged(COMMON_NAME, name(ca).as_bytes());
    tagged(b"\x31", &tagged(b"\x30", &attribute))
}

/// Encodes `prefix`, the length and `value` in DER. `value` must be shorter than 128 bytes.
fn tagged(prefix: &[u8], value: &[u8]) -> Vec<u8> {
    let length = u8::try_from(value.len()).unwrap_or(u8::MAX);
    [prefix, &[length], value].concat()
}
