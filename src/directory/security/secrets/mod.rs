//! This node's cluster secrets and what is derived from them: trusted CAs, its certificate, and the data key.
//!
//! ```text
//! the file's keys ──► internal CAs, join tokens, the setup code
//!       └─ unwrap ──► the data key (a replicated row) ──► access keys, tickets, lock tokens, cookies, capabilities,
//!                                                         fingerprints of requests
//! ```
//!
//! Rotating the cluster secret therefore rewraps one row and leaves users' credentials valid. `rotation` keeps this
//! module in step with the file and the state, and drives rotations.

mod message;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use parking_lot::{Mutex, RwLock};

pub(crate) use self::message::{SecretsCall, SecretsReply, TransferredKeys};
use crate::error::{ApiError, ApiResult};
use ringmaster_domain::rows::WrappedKey;
use ringmaster_domain::{NodeId, PublicKey, SecretId};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sealed::unwrap;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{CertificateAuthority, LIFETIME_MS, MemberCredentials, MemberIdentity};

/// The key ring and the CAs derived from it.
pub(crate) struct LoadedKeyRing {
    pub(crate) ring: KeyRing,
    /// One CA per key, in the ring's order.
    authorities: Vec<CertificateAuthority>,
    /// When this node issued its own certificate, by the wall time on which the directory nodes agree.
    certified_ms: u64,
}

impl LoadedKeyRing {
    /// The CA that issues certificates.
    pub(crate) fn signing_ca(&self) -> &CertificateAuthority {
        &self.authorities[0]
    }

    /// The public keys of the trusted CAs, the signing CA first.
    pub(crate) fn ca_public_keys(&self) -> Vec<PublicKey> {
        ca_public_keys(&self.authorities)
    }
}

/// The data key, with the stored row from which it was unwrapped.
struct UnwrappedDataKey {
    wrapped: WrappedKey,
    key: ClusterSecret,
    /// Signs the capabilities that file servers present to each other.
    capability_key: SigningKey,
}

pub(crate) struct ClusterSecrets {
    file: PathBuf,
    identity: MemberIdentity,
    clock: SharedClock,
    /// This node's certificate and trusted CAs.
    pub(crate) credentials: MemberCredentials,
    current: RwLock<Arc<LoadedKeyRing>>,
    data: RwLock<Option<UnwrappedDataKey>>,
    /// A random key that is used while the data key is unknown, so that no credential verifies.
    placeholder_key: ClusterSecret,
    /// The id of the wrapping secret if this node lacks it, so that the error is logged only once.
    missing_secret: Mutex<Option<SecretId>>,
    /// The last error in reading the secret file. The lock also serializes access to the file.
    file_error: Mutex<Option<String>>,
    /// The conditions that a rotation is waiting for, according to the leader.
    rotation_blockers: Mutex<Vec<String>>,
}

impl ClusterSecrets {
    /// # Errors
    /// When the file holds no key ring, or the cryptography fails.
    pub(crate) fn open(file: &Path, node: NodeId, clock: SharedClock) -> anyhow::Result<Self> {
        let ring = KeyRing::read(file)?;
        let (identity, authorities) = (MemberIdentity::Directory(node), authorities(&ring)?);
        let credentials = MemberCredentials::issued(&authorities[0], identity, &clock)?;
        credentials.believe(ca_public_keys(&authorities));
        let current = LoadedKeyRing { ring, authorities, certified_ms: clock.agreed_ms() };
        Ok(Self {
            file: file.to_owned(),
            identity,
            credentials,
            current: RwLock::new(Arc::new(current)),
            data: RwLock::default(),
            placeholder_key: ClusterSecret::from_bytes(clock.random()),
            missing_secret: Mutex::default(),
            file_error: Mutex::default(),
            rotation_blockers: Mutex::default(),
            clock,
        })
    }

    pub(crate) fn current(&self) -> Arc<LoadedKeyRing> {
        Arc::clone(&self.current.read())
    }

    /// The key from which users' credentials derive.
    pub(crate) fn data_key(&self) -> ClusterSecret {
        let data = self.data.read();
        data.as_ref().map_or_else(|| self.placeholder_key.clone(), |data| data.key.clone())
    }

    /// The key that signs the capabilities which file servers present to each other.
    pub(crate) fn capability_key(&self) -> SigningKey {
        let data = self.data.read();
        data.as_ref().map_or_else(|| signer(&self.placeholder_key), |data| data.capability_key.clone())
    }

    /// Checks that this node has the data key, which it needs to serve users.
    ///
    /// # Errors
    /// When the cluster is new, or this node's file lacks the secret that wraps the data key.
    pub(crate) fn require_data_key(&self) -> ApiResult<()> {
        if self.data.read().is_some() {
            return Ok(());
        }
        let detail = "this node does not have the cluster's data key yet, and nothing was changed: try again in a \
            second. If the error persists, check the node's `cluster.secret_file`";
        Err(ApiError::new(Code::NoLeader, detail))
    }

    /// Unwraps the stored data key and makes it current.
    pub(crate) fn load_data_key(&self, wrapped: Option<&WrappedKey>) {
        let current = self.current();
        let mut data = self.data.write();
        let is_same = data.as_ref().map(|data| &data.wrapped) == wrapped;
        if is_same && wrapped.is_none_or(|wrapped| current.ring.find(wrapped.by).is_some()) {
            return;
        }
        *data = wrapped.and_then(|wrapped| {
            let key = unwrap(&current.ring, wrapped)?;
            Some(UnwrappedDataKey { wrapped: wrapped.clone(), capability_key: signer(&key), key })
        });
        let missing = wrapped.filter(|_| data.is_none()).map(|wrapped| wrapped.by);
        let logged = std::mem::replace(&mut *self.missing_secret.lock(), missing);
        if let Some(secret) = missing.filter(|_| missing != logged) {
            tracing::error!(
                %secret,
                file = %self.file.display(),
                "the data key is wrapped by a cluster secret that this node does not have: add that secret to the \
                 secret file to serve users again"
            );
        }
    }

    /// Reloads the secret file. An unusable file is logged and ignored. Blocks on I/O.
    pub(crate) fn reload(&self) {
        let mut file_error = self.file_error.lock();
        let read = KeyRing::read(&self.file).and_then(|ring| self.activate(ring));
        let now = read.err().map(|error| format!("{error:#}"));
        if let Some(error) = now.as_ref().filter(|_| *file_error != now) {
            tracing::error!(error, "cannot use the cluster secret file: the previous keys remain in use");
        }
        *file_error = now;
    }

    /// Writes `ring` to the secret file and activates it. Blocks on I/O.
    ///
    /// # Errors
    /// When the file cannot be written. The message explains manual rotation.
    pub(crate) fn write(&self, ring: KeyRing) -> anyhow::Result<()> {
        let _guard = self.file_error.lock();
        let is_written = KeyRing::read(&self.file).is_ok_and(|read| is_same(&read, &ring));
        if !is_written {
            ring.write(&self.file).with_context(|| self.manual_rotation_hint())?;
        }
        self.activate(ring)
    }

    /// # Errors
    /// When the file cannot be written. The message explains manual rotation.
    fn check_writable(&self) -> anyhow::Result<()> {
        KeyRing::check_writable(&self.file).with_context(|| self.manual_rotation_hint())
    }

    fn manual_rotation_hint(&self) -> String {
        format!(
            "the node cannot write {}: make its folder writable for the node, or change the secret manually \
             (docs/operate/operations.md, \"The cluster secret\")",
            self.file.display()
        )
    }

    fn activate(&self, ring: KeyRing) -> anyhow::Result<()> {
        let before = self.current();
        if is_same(&before.ring, &ring) {
            return Ok(());
        }
        let authorities = authorities(&ring)?;
        self.credentials.believe(ca_public_keys(&authorities));
        let mut certified_ms = before.certified_ms;
        if before.ring.ids().first() != ring.ids().first() {
            self.credentials.renew(&authorities[0], self.identity)?;
            certified_ms = self.clock.agreed_ms();
        }
        let names = ring.ids().iter().map(SecretId::to_string).collect::<Vec<_>>().join(" ");
        tracing::info!(
            keys = names,
            "the cluster secret was changed: the first key is active, and all keys are trusted"
        );
        self.set_current(LoadedKeyRing { ring, authorities, certified_ms });
        // The previous blockers do not apply to the new keys.
        self.set_rotation_blockers(vec!["a response from the other nodes".to_owned()]);
        Ok(())
    }

    fn set_current(&self, current: LoadedKeyRing) {
        *self.current.write() = Arc::new(current);
    }

    /// Renews the certificate after half of its lifetime. This is called often, so a suspended machine renews soon
    /// after it resumes.
    pub(crate) fn renew_certificate(&self) {
        let _guard = self.file_error.lock();
        let (current, now) = (self.current(), self.clock.agreed_ms());
        // Also renew if the agreed time has jumped backwards.
        if now.abs_diff(current.certified_ms) < LIFETIME_MS / 2 {
            return;
        }
        let renewed = authorities(&current.ring).and_then(|authorities| {
            self.credentials.renew(&authorities[0], self.identity)?;
            self.set_current(LoadedKeyRing { ring: current.ring.clone(), authorities, certified_ms: now });
            Ok(())
        });
        if let Err(error) = renewed {
            tracing::error!(error = format!("{error:#}"), "cannot renew the node's certificate");
        }
    }

    /// The conditions that a rotation is waiting for.
    pub(crate) fn rotation_blockers(&self) -> Vec<String> {
        self.rotation_blockers.lock().clone()
    }

    pub(crate) fn set_rotation_blockers(&self, rotation_blockers: Vec<String>) {
        *self.rotation_blockers.lock() = rotation_blockers;
    }

    /// The last error in reading this node's secret file.
    fn file_error(&self) -> Option<String> {
        self.file_error.lock().clone()
    }
}

fn authorities(ring: &KeyRing) -> anyhow::Result<Vec<CertificateAuthority>> {
    ring.keys().iter().map(CertificateAuthority::new).collect()
}

fn ca_public_keys(authorities: &[CertificateAuthority]) -> Vec<PublicKey> {
    authorities.iter().map(CertificateAuthority::public).collect()
}

fn signer(data_key: &ClusterSecret) -> SigningKey {
    SigningKey::from_seed(&data_key.derive("capabilities"))
}

fn is_same(one: &KeyRing, other: &KeyRing) -> bool {
    one.ids() == other.ids() && one.stolen() == other.stolen()
}
