//! This node's cluster secrets and what is derived from them: trusted CAs, its certificate, and the data key.
//!
//! ```text
//! the file's keys ──► authorities between machines, join tokens, the setup code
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

pub(crate) use self::message::{Passed, SecretsCall, SecretsReply};
use crate::error::{ApiError, ApiResult};
use ringmaster_domain::rows::WrappedKey;
use ringmaster_domain::{NodeId, PublicKey, SecretId};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sealed::unwrap;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{CertificateAuthority, Credentials, Identity, LIFETIME_MS};

/// The key ring and the CAs derived from it.
pub(crate) struct Kept {
    pub(crate) ring: KeyRing,
    /// One CA per key, in the ring's order.
    authorities: Vec<CertificateAuthority>,
    /// When this node issued its own certificate, in agreed time.
    certified_ms: u64,
}

impl Kept {
    /// The CA that issues certificates.
    pub(crate) fn authority(&self) -> &CertificateAuthority {
        &self.authorities[0]
    }

    /// The public keys of the trusted CAs, the signing CA first.
    pub(crate) fn publics(&self) -> Vec<PublicKey> {
        publics(&self.authorities)
    }
}

/// The data key, with the stored row from which it was unwrapped.
struct Data {
    wrapped: WrappedKey,
    key: ClusterSecret,
    /// Signs the capabilities that file servers present to each other.
    capabilities: SigningKey,
}

pub(crate) struct Secrets {
    file: PathBuf,
    identity: Identity,
    clock: SharedClock,
    /// This node's certificate and trusted CAs.
    pub(crate) credentials: Credentials,
    kept: RwLock<Arc<Kept>>,
    data: RwLock<Option<Data>>,
    /// A random key that is used while the data key is unknown, so that no credential verifies.
    nobodys: ClusterSecret,
    /// The id of the wrapping secret if this node lacks it, so that the error is logged only once.
    lacks: Mutex<Option<SecretId>>,
    /// The last error in reading the secret file. The lock also serializes access to the file.
    fault: Mutex<Option<String>>,
    /// The conditions that a rotation is waiting for, according to the leader.
    waits_for: Mutex<Vec<String>>,
}

impl Secrets {
    /// # Errors
    /// When the file holds no key ring, or the cryptography fails.
    pub(crate) fn open(file: &Path, node: NodeId, clock: SharedClock) -> anyhow::Result<Self> {
        let ring = KeyRing::read(file)?;
        let (identity, authorities) = (Identity::Directory(node), authorities(&ring)?);
        let credentials = Credentials::issued(&authorities[0], identity, &clock)?;
        credentials.believe(publics(&authorities));
        let kept = Kept { ring, authorities, certified_ms: clock.agreed_ms() };
        Ok(Self {
            file: file.to_owned(),
            identity,
            credentials,
            kept: RwLock::new(Arc::new(kept)),
            data: RwLock::default(),
            nobodys: ClusterSecret::from_bytes(clock.random()),
            lacks: Mutex::default(),
            fault: Mutex::default(),
            waits_for: Mutex::default(),
            clock,
        })
    }

    pub(crate) fn kept(&self) -> Arc<Kept> {
        Arc::clone(&self.kept.read())
    }

    /// The key from which users' credentials derive.
    pub(crate) fn data_key(&self) -> ClusterSecret {
        let data = self.data.read();
        data.as_ref().map_or_else(|| self.nobodys.clone(), |data| data.key.clone())
    }

    /// The key that signs the capabilities which file servers present to each other.
    pub(crate) fn capabilities(&self) -> SigningKey {
        let data = self.data.read();
        data.as_ref().map_or_else(|| signer(&self.nobodys), |data| data.capabilities.clone())
    }

    /// Checks that this node has the data key, which it needs to serve users.
    ///
    /// # Errors
    /// When the cluster is new, or this node's file lacks the secret that wraps the data key.
    pub(crate) fn is_open(&self) -> ApiResult<()> {
        if self.data.read().is_some() {
            return Ok(());
        }
        let detail = "this node does not have the cluster's data key yet, and nothing was changed: try again in a \
            second. If the error persists, check the node's `cluster.secret_file`";
        Err(ApiError::new(Code::NoLeader, detail))
    }

    /// Unwraps the stored data key and makes it current.
    pub(crate) fn learn(&self, wrapped: Option<&WrappedKey>) {
        let kept = self.kept();
        let mut data = self.data.write();
        let is_same = data.as_ref().map(|data| &data.wrapped) == wrapped;
        if is_same && wrapped.is_none_or(|wrapped| kept.ring.find(wrapped.by).is_some()) {
            return;
        }
        *data = wrapped.and_then(|wrapped| {
            let key = unwrap(&kept.ring, wrapped)?;
            Some(Data { wrapped: wrapped.clone(), capabilities: signer(&key), key })
        });
        let lacked = wrapped.filter(|_| data.is_none()).map(|wrapped| wrapped.by);
        let told = std::mem::replace(&mut *self.lacks.lock(), lacked);
        if let Some(secret) = lacked.filter(|_| lacked != told) {
            tracing::error!(
                %secret,
                file = %self.file.display(),
                "the data key is wrapped by a cluster secret that this node does not have: add that secret to the \
                 secret file to serve users again"
            );
        }
    }

    /// Reloads the secret file. An unusable file is logged and ignored. Blocks on I/O.
    pub(crate) fn read_again(&self) {
        let mut fault = self.fault.lock();
        let read = KeyRing::read(&self.file).and_then(|ring| self.take(ring));
        let now = read.err().map(|error| format!("{error:#}"));
        if let Some(error) = now.as_ref().filter(|_| *fault != now) {
            tracing::error!(error, "cannot use the cluster secret file: the previous keys remain in use");
        }
        *fault = now;
    }

    /// Writes `ring` to the secret file and activates it. Blocks on I/O.
    ///
    /// # Errors
    /// When the file cannot be written. The message explains manual rotation.
    pub(crate) fn write(&self, ring: KeyRing) -> anyhow::Result<()> {
        let _alone = self.fault.lock();
        let is_there = KeyRing::read(&self.file).is_ok_and(|read| is_same(&read, &ring));
        if !is_there {
            ring.write(&self.file).with_context(|| self.by_hand())?;
        }
        self.take(ring)
    }

    /// # Errors
    /// When the file cannot be written. The message explains manual rotation.
    fn check_writable(&self) -> anyhow::Result<()> {
        KeyRing::check_writable(&self.file).with_context(|| self.by_hand())
    }

    fn by_hand(&self) -> String {
        format!(
            "the node cannot write {}: make its folder writable for the node, or change the secret manually \
             (docs/operate/operations.md, \"The cluster secret\")",
            self.file.display()
        )
    }

    fn take(&self, ring: KeyRing) -> anyhow::Result<()> {
        let before = self.kept();
        if is_same(&before.ring, &ring) {
            return Ok(());
        }
        let authorities = authorities(&ring)?;
        self.credentials.believe(publics(&authorities));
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
        self.keep(Kept { ring, authorities, certified_ms });
        // The previous blockers do not apply to the new keys.
        self.note_waits(vec!["a response from the other nodes".to_owned()]);
        Ok(())
    }

    fn keep(&self, kept: Kept) {
        *self.kept.write() = Arc::new(kept);
    }

    /// Renews the certificate after half of its lifetime. This is called often, so a suspended machine renews soon
    /// after it resumes.
    pub(crate) fn renew(&self) {
        let _alone = self.fault.lock();
        let (kept, now) = (self.kept(), self.clock.agreed_ms());
        // Also renew if the agreed time has jumped backwards.
        if now.abs_diff(kept.certified_ms) < LIFETIME_MS / 2 {
            return;
        }
        let renewed = authorities(&kept.ring).and_then(|authorities| {
            self.credentials.renew(&authorities[0], self.identity)?;
            self.keep(Kept { ring: kept.ring.clone(), authorities, certified_ms: now });
            Ok(())
        });
        if let Err(error) = renewed {
            tracing::error!(error = format!("{error:#}"), "cannot renew the node's certificate");
        }
    }

    /// The conditions that a rotation is waiting for.
    pub(crate) fn waits_for(&self) -> Vec<String> {
        self.waits_for.lock().clone()
    }

    pub(crate) fn note_waits(&self, waits_for: Vec<String>) {
        *self.waits_for.lock() = waits_for;
    }

    /// The last error in reading this node's secret file.
    fn fault(&self) -> Option<String> {
        self.fault.lock().clone()
    }
}

fn authorities(ring: &KeyRing) -> anyhow::Result<Vec<CertificateAuthority>> {
    ring.keys().iter().map(CertificateAuthority::new).collect()
}

fn publics(authorities: &[CertificateAuthority]) -> Vec<PublicKey> {
    authorities.iter().map(CertificateAuthority::public).collect()
}

fn signer(data_key: &ClusterSecret) -> SigningKey {
    SigningKey::from_seed(&data_key.derive("capabilities"))
}

fn is_same(one: &KeyRing, other: &KeyRing) -> bool {
    one.ids() == other.ids() && one.stolen() == other.stolen()
}
