//! The cluster's own certificate authority.
//!
//! Its key follows from the cluster secret, so every directory node has the same one without anything being issued or
//! copied. Others know it by its public key: there is no certificate of the authority to give out.

use std::fmt;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PublicKeyData, SignatureAlgorithm,
};
use rustls::RootCertStore;
use rustls_pki_types::{CertificateDer, Der, PrivatePkcs8KeyDer, TrustAnchor};

use super::identity::Identity;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_types::PublicKey;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// How long a certificate holds. Its owner takes a new one when half of it is over.
pub const LIFETIME_MS: u64 = 30 * DAY_MS;
/// How long before its making it begins: clocks differ.
pub(super) const EARLY_MS: u64 = DAY_MS;

const NAME: &str = "ringmaster ";
/// In DER: the common name, as text in UTF-8; its length and its bytes follow.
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

/// A key as rcgen takes it.
struct Subject(PublicKey);

impl PublicKeyData for Subject {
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
    /// When the cryptography refuses the key, which it does for no secret.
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

    /// What all members know the authority by.
    pub const fn public(&self) -> PublicKey {
        self.public
    }

    /// The authority's own certificate, for other programs. Members need none: they know its key.
    pub fn certificate(&self) -> CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// A certificate that says that `identity` has the key `public`, from a day before `now_ms` (since the Unix epoch) on.
    ///
    /// # Errors
    /// When the cryptography fails.
    pub fn issue(&self, identity: Identity, public: PublicKey, now_ms: u64) -> anyhow::Result<CertificateDer<'static>> {
        let mut params = CertificateParams::new(vec![identity.to_string()])?;
        params.distinguished_name = DistinguishedName::new();
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        set_time(&mut params, now_ms, LIFETIME_MS);
        Ok(params.signed_by(&Subject(public), &self.issuer)?.der().clone())
    }
}

/// Has a certificate begin a day before `now_ms`, since the Unix epoch, and hold for so long after it.
pub(super) fn set_time(params: &mut CertificateParams, now_ms: u64, lifetime_ms: u64) {
    let at = |ms: u64| rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(ms / 1000);
    params.not_before = at(now_ms.saturating_sub(EARLY_MS));
    params.not_after = at(now_ms.saturating_add(lifetime_ms));
}

/// A key of Ed25519 as TLS and rcgen take it.
pub(super) fn private_key(seed: &[u8; 32]) -> PrivatePkcs8KeyDer<'static> {
    PrivatePkcs8KeyDer::from([PKCS8, seed].concat())
}

/// Trust in the authorities with these keys, and in no others.
pub(super) fn roots(authorities: &[PublicKey]) -> RootCertStore {
    let anchor = |authority: &PublicKey| TrustAnchor {
        subject: Der::from(subject(*authority)),
        subject_public_key_info: [KEY_INFO, authority.0.as_slice()].concat().into(),
        name_constraints: None,
    };
    RootCertStore { roots: authorities.iter().map(anchor).collect() }
}

/// Of each authority its own: a certificate says by its issuer's name which one has signed it.
fn name(authority: PublicKey) -> String {
    format!("{NAME}{}", hex::encode(&authority.0[..8]))
}

/// The name of an authority in DER without the outermost tag: one attribute, the common name.
pub(super) fn subject(authority: PublicKey) -> Vec<u8> {
    let attribute = tagged(COMMON_NAME, name(authority).as_bytes());
    tagged(b"\x31", &tagged(b"\x30", &attribute))
}

/// A value in DER with what comes before its length, of less than 128 bytes.
fn tagged(before: &[u8], value: &[u8]) -> Vec<u8> {
    let length = u8::try_from(value.len()).unwrap_or(u8::MAX);
    [before, &[length], value].concat()
}
