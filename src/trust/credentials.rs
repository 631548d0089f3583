//! A member's certificate and the CAs that it trusts.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, PeerIncompatible, RootCertStore, ServerConfig,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};

use super::ca::{BACKDATE_MS, CertificateAuthority, LIFETIME_MS, private_key, roots};
use super::crypto::provider;
use super::identity::{AuthenticatedPeer, ExpectedPeer, MemberIdentity};
use super::route::route_name;
use super::users::certificate_expiry_ms;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_types::PublicKey;

/// A member's side of its connections to other members: mutual TLS 1.3, without session resumption or early data, which
/// would bypass the certificate check. Clones share their state.
#[derive(Clone, Debug)]
pub struct MemberCredentials(Arc<MemberCredentialsInner>);

#[derive(Debug)]
struct MemberCredentialsInner {
    clock: SharedClock,
    state: RwLock<CredentialState>,
}

/// The current certificate and trusted CAs. They can be replaced while connections are open.
#[derive(Clone, Debug)]
struct CredentialState {
    /// Incremented by each change.
    generation: u64,
    certified_key: Option<Arc<CertifiedKey>>,
    certificate_info: Option<CertificateInfo>,
    authorities: Vec<PublicKey>,
    roots: Arc<RootCertStore>,
}

/// The content of a member's certificate, for simulated handshakes.
#[derive(Clone, Debug)]
pub(super) struct CertificateInfo {
    pub peer: AuthenticatedPeer,
    expiry_ms: u64,
}

impl CertificateInfo {
    fn parse(certificate: &CertificateDer<'_>) -> Option<Self> {
        Some(Self { peer: AuthenticatedPeer::by(certificate)?, expiry_ms: certificate_expiry_ms(certificate)? })
    }
}

/// Returns the current TLS configuration of a port that members call.
pub type MemberTlsConfigSource = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The clock against which the validity of certificates is checked.
#[derive(Debug)]
struct CertificateClock(SharedClock);

impl TimeProvider for CertificateClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.agreed_ms())))
    }
}

impl MemberCredentials {
    /// Creates credentials that trust the CA with this key and have no certificate yet. They can call only ports that
    /// allow anonymous clients.
    pub fn new(ca: PublicKey, clock: SharedClock) -> Self {
        let authorities = vec![ca];
        let state = CredentialState {
            generation: 0,
            certified_key: None,
            certificate_info: None,
            roots: Arc::new(roots(&authorities)),
            authorities,
        };
        Self(Arc::new(MemberCredentialsInner { clock, state: RwLock::new(state) }))
    }

    fn state(&self) -> RwLockReadGuard<'_, CredentialState> {
        self.0.state.read()
    }

    fn change(&self, change: impl FnOnce(&mut CredentialState)) {
        let mut state = self.0.state.write();
        state.generation += 1;
        change(&mut state);
    }

    /// Replaces the trusted CAs. There are two while the cluster secret is being rotated.
    pub fn believe(&self, authorities: Vec<PublicKey>) {
        let roots = Arc::new(roots(&authorities));
        self.change(|state| (state.authorities, state.roots) = (authorities, roots));
    }

    /// Returns the trusted CAs, starting with the one that currently signs.
    pub fn authorities(&self) -> Vec<PublicKey> {
        self.state().authorities.clone()
    }

    /// Whether the CA of an open connection's peer is still trusted.
    pub fn believes(&self, peer: &AuthenticatedPeer) -> bool {
        self.state().roots.roots.iter().any(|anchor| *peer.issuer == *anchor.subject)
    }

    /// A copy that later changes do not affect.
    pub(super) fn snapshot(&self) -> Self {
        Self(Arc::new(MemberCredentialsInner { clock: self.0.clock.clone(), state: RwLock::new(self.state().clone()) }))
    }

    pub(super) fn certificate_info(&self) -> Option<CertificateInfo> {
        self.state().certificate_info.clone()
    }

    /// Checks a peer's certificate as a handshake does, except for the signature.
    pub(super) fn verify(&self, peer: &CertificateInfo) -> Result<(), CertificateError> {
        match peer.expiry_ms.checked_sub(self.0.clock.agreed_ms()) {
            None => Err(CertificateError::Expired),
            Some(left_ms) if left_ms > LIFETIME_MS + BACKDATE_MS => Err(CertificateError::NotValidYet),
            Some(_) if self.believes(&peer.peer) => Ok(()),
            Some(_) => Err(CertificateError::UnknownIssuer),
        }
    }

    /// Creates credentials with a new private key and a certificate signed by `ca`.
    ///
    /// # Errors
    /// When the cryptography fails.
    pub fn issued(ca: &CertificateAuthority, identity: MemberIdentity, clock: &SharedClock) -> anyhow::Result<Self> {
        let this = Self::new(ca.public(), clock.clone());
        this.renew(ca, identity)?;
        Ok(this)
    }

    /// Generates a new key and certificate for later connections.
    ///
    /// # Errors
    /// When the cryptography fails.
    pub fn renew(&self, ca: &CertificateAuthority, identity: MemberIdentity) -> anyhow::Result<()> {
        let (clock, seed) = (&self.0.clock, self.0.clock.random());
        let certificate = ca.issue(identity, SigningKey::from_seed(&seed).public(), clock.agreed_ms())?;
        self.show(certificate, &seed)
    }

    /// Presents `certificate` from now on. `seed` is the seed of its private key.
    ///
    /// # Errors
    /// When the key cannot be used.
    pub fn show(&self, certificate: CertificateDer<'static>, seed: &[u8; 32]) -> anyhow::Result<()> {
        let key = PrivateKeyDer::Pkcs8(private_key(seed));
        let key =
            provider().key_provider.load_private_key(key).context("the certificate's private key cannot be used")?;
        let certificate_info = CertificateInfo::parse(&certificate);
        let certified = Arc::new(CertifiedKey::new(vec![certificate], key));
        self.change(|state| (state.certified_key, state.certificate_info) = (Some(certified), certificate_info));
        Ok(())
    }

    /// A counter that grows whenever the certificate or the trusted CAs change. Open connections are not affected by
    /// such a change.
    #[doc(hidden)]
    pub fn generation(&self) -> u64 {
        self.state().generation
    }

    /// As [`Self::server`], but evaluated for each handshake, so that changes of the trusted CAs take effect.
    ///
    /// # Errors
    /// When the cryptography cannot be set up.
    pub fn meeting(&self, allows_anonymous: bool) -> anyhow::Result<MemberTlsConfigSource> {
        let cached = Mutex::new((self.generation(), self.server(allows_anonymous)?));
        let this = self.clone();
        Ok(Arc::new(move || {
            let mut cached = cached.lock();
            let generation = this.generation();
            if cached.0 != generation {
                match this.server(allows_anonymous) {
                    Ok(config) => *cached = (generation, config),
                    Err(error) => tracing::error!(
                        error = format!("{error:#}"),
                        "cannot update the trusted CAs of the TLS listener"
                    ),
                }
            }
            Arc::clone(&cached.1)
        }))
    }

    /// Returns the TLS configuration for a port that members call. With `allows_anonymous`, a client may connect
    /// without a certificate, and has no identity.
    ///
    /// # Errors
    /// When the cryptography cannot be set up.
    pub fn server(&self, allows_anonymous: bool) -> anyhow::Result<Arc<ServerConfig>> {
        let mut verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.state().roots), provider());
        // The hints would reveal the names of the CAs to any client, and members do not need them.
        verifier = verifier.clear_root_hint_subjects();
        if allows_anonymous {
            verifier = verifier.allow_unauthenticated();
        }
        let time = Arc::new(CertificateClock(self.0.clock.clone()));
        let mut config = ServerConfig::builder_with_details(provider(), time)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier.build()?)
            .with_cert_resolver(Arc::new(self.clone()));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// Returns the TLS configuration for calls to the `expected` peer.
    ///
    /// # Errors
    /// When the cryptography cannot be set up.
    pub fn client(&self, expected: ExpectedPeer) -> anyhow::Result<ClientConfig> {
        let provider = provider();
        let time = Arc::new(CertificateClock(self.0.clock.clone()));
        let verifier =
            MemberVerifier { roots: Arc::clone(&self.state().roots), expected, provider: Arc::clone(&provider) };
        let mut config = ClientConfig::builder_with_details(provider, time)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(self.clone()));
        config.resumption = Resumption::disabled();
        // SNI would reveal to an eavesdropper which member is called.
        config.enable_sni = false;
        if let ExpectedPeer::Member(MemberIdentity::FileServer(uuid)) = expected {
            config.alpn_protocols = vec![b"http/1.1".to_vec(), route_name(uuid)];
        }
        Ok(config)
    }
}

impl ResolvesServerCert for MemberCredentials {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.state().certified_key.clone()
    }
}

impl ResolvesClientCert for MemberCredentials {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.state().certified_key.clone()
    }

    fn has_certs(&self) -> bool {
        self.state().certified_key.is_some()
    }
}

/// Checks that the server's certificate names the expected member. The host in the URL is ignored, because an address
/// does not identify a member.
#[derive(Debug)]
struct MemberVerifier {
    roots: Arc<RootCertStore>,
    expected: ExpectedPeer,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)?;
        match MemberIdentity::of(certificate) {
            Some(identity) if self.expected.allows(identity) => Ok(ServerCertVerified::assertion()),
            Some(identity) => {
                let presented = vec![identity.to_string()];
                Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into())
            }
            None => Err(CertificateError::NotValidForName.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
