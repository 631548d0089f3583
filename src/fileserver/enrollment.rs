//! Registers this server's key with the cluster, and renews its certificate.
//!
//! `credentials.json` holds the private key, which never leaves this machine, the trusted CAs and the certificate. Only
//! the first certificate needs a join token. Later ones are issued for the known key, long before expiry. An expired
//! certificate does not lock the server out, because the same call renews it.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use parking_lot::{Mutex, MutexGuard};
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::calls::{DirectoryCallError, DirectoryPeerClient};
use super::transfer::blocking;
use super::view::MembershipView;
use ringmaster_listener::ListenerTls;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs;
use ringmaster_protocol::join::{JoinRequest, JoinResponse, SignedJoinToken};
use ringmaster_protocol::key_ring::MAX_KEYS;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{LIFETIME_MS, MemberCredentials};
use ringmaster_types::{PublicKey, ServerUuid};

const FILE: &str = "credentials.json";
const FORMAT: u32 = 2;
/// Retired CAs are remembered because old join tokens refer to them.
const MAX_FORMER_CAS: usize = 16;
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How often the certificate's age is checked, so that a machine renews soon after a suspend.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a new disk waits for another disk of the same process to finish joining. The wait is bounded because that
/// disk may hang.
const MAX_TURN_WAIT: Duration = Duration::from_secs(10);

/// The disks of one process. The first to join uses up the join token; the directory accepts that token for the others
/// if the request carries the certificate of the first.
#[derive(Default)]
pub(super) struct SiblingDisks {
    members: Mutex<Vec<Weak<FileServerEnrollment>>>,
    /// Held during a first join, so that the next disk finds the certificate that it needs.
    turn: tokio::sync::Mutex<()>,
}

impl SiblingDisks {
    pub(super) fn add(&self, enrollment: &Arc<FileServerEnrollment>) {
        let mut members = self.members.lock();
        members.retain(|member| member.strong_count() > 0);
        members.push(Arc::downgrade(enrollment));
    }

    /// Sends `request` with the certificate of each other disk in turn, until the node grants it.
    async fn sponsor(
        &self,
        new: &FileServerEnrollment,
        node: &str,
        request: &JoinRequest,
    ) -> Option<Result<JoinResponse, DirectoryCallError>> {
        let sponsors: Vec<MemberCredentials> = {
            let members = self.members.lock();
            let others = members.iter().filter_map(Weak::upgrade).filter(|other| other.seed != new.seed);
            others.filter(|other| other.capabilities().is_some()).map(|other| other.credentials.clone()).collect()
        };
        let mut unavailable = None;
        for credentials in sponsors {
            match DirectoryPeerClient::new(credentials).join(node, request).await {
                Ok(response) => return Some(Ok(response)),
                Err(error @ DirectoryCallError::Refused { status, .. }) if status.is_server_error() => {
                    unavailable = Some(Err(error));
                }
                Err(_) => {}
            }
        }
        unavailable
    }
}

/// The contents of `credentials.json`.
#[derive(Clone, Serialize, Deserialize)]
struct ServerCredentialsRecord {
    format: u32,
    /// The private half of this server's key, hexadecimal.
    seed: String,
    /// The public keys of the trusted CAs, the certificate's issuer first. There are two during a rotation of the
    /// cluster secret.
    authorities: Vec<PublicKey>,
    /// Retired CAs, which are no longer trusted.
    former: Vec<PublicKey>,
    given: Option<IssuedServerCertificate>,
}

impl ServerCredentialsRecord {
    /// Whether the key belongs to a current or retired CA of the cluster.
    fn knows(&self, authority: PublicKey) -> bool {
        self.authorities.contains(&authority) || self.former.contains(&authority)
    }
}

/// The latest certificate from the directory.
#[derive(Clone, Serialize, Deserialize)]
struct IssuedServerCertificate {
    certificate: String,
    /// The key that verifies capabilities.
    capabilities: PublicKey,
    /// When the certificate was received, in the cluster's agreed time.
    at_ms: u64,
}

/// This server's key and certificate.
pub(super) struct FileServerEnrollment {
    path: PathBuf,
    record: Mutex<ServerCredentialsRecord>,
    seed: [u8; 32],
    token: Option<SignedJoinToken>,
    clock: SharedClock,
    pub(super) credentials: MemberCredentials,
    capabilities: watch::Sender<Option<PublicKey>>,
}

impl FileServerEnrollment {
    /// `is_bound` means that the data directory already belongs to a cluster. It then accepts an unknown CA, as after a
    /// change of the secret, only from a token created for this server.
    ///
    /// # Errors
    /// When there is neither a key nor a token, the token is another cluster's, or the file cannot be read or written.
    pub(super) fn open(
        dir: &Path,
        uuid: ServerUuid,
        is_bound: bool,
        token: Option<SignedJoinToken>,
        clock: &SharedClock,
    ) -> anyhow::Result<Self> {
        let path = dir.join(FILE);
        let claims = token.as_ref().map(SignedJoinToken::read).transpose()?;
        let is_pinned = is_bound && claims.is_none_or(|token| token.replaces != Some(uuid));
        let token_ca = claims.map(|token| token.authority);
        let record = match (read(&path)?, token_ca) {
            (Some(stored), Some(authority)) if !stored.knows(authority) && is_pinned => bail!(
                "the join token is for a different cluster than the one that {} belongs to: correct \
                 `cluster.join_token_file`, or move this data directory aside. If the cluster secret was changed, \
                 create a token with --replace {uuid}",
                dir.display()
            ),
            (Some(stored), Some(authority)) if !stored.knows(authority) => {
                ServerCredentialsRecord { authorities: vec![authority], former: Vec::new(), given: None, ..stored }
            }
            (Some(stored), _) => stored,
            (None, Some(authority)) => {
                let (seed, authorities) = (hex::encode(clock.random::<32>()), vec![authority]);
                ServerCredentialsRecord { format: FORMAT, seed, authorities, former: Vec::new(), given: None }
            }
            (None, None) => bail!(
                "this file server has no key registered with a cluster. {} For a new file server, create a join token \
                 with `ringmaster join-token` on a directory node, save it to a file and set \
                 `cluster.join_token_file` to that file",
                lost_key_advice(&path)
            ),
        };
        let mut seed = [0; 32];
        hex::decode_to_slice(&record.seed, &mut seed).with_context(|| damaged(&path))?;
        let issuing_ca = record.authorities.first().with_context(|| damaged(&path))?;
        let credentials = MemberCredentials::new(*issuing_ca, clock.clone());
        credentials.believe(record.authorities.clone());
        let (capabilities, _) = watch::channel(None);
        let this = Self {
            path,
            record: Mutex::new(record.clone()),
            seed,
            token,
            clock: clock.clone(),
            credentials,
            capabilities,
        };
        write(&this.path, &record)?;
        if let Some(issued) = &record.given {
            this.install_certificate(issued)?;
        }
        Ok(this)
    }

    /// The key that verifies capabilities; `None` before the first certificate.
    pub(super) fn capabilities(&self) -> Option<PublicKey> {
        *self.capabilities.borrow()
    }

    /// The listener's TLS configuration, which accepts only members with a certificate.
    ///
    /// # Errors
    /// When the cryptography cannot be set up.
    pub(super) fn tls(&self) -> anyhow::Result<ListenerTls> {
        ListenerTls::members(&self.credentials, false)
    }

    /// The request to readmit this server's key, if its token was created for this server.
    pub(super) fn readmission(&self, uuid: ServerUuid) -> Option<JoinRequest> {
        let token =
            self.token.clone().filter(|token| token.read().is_ok_and(|claims| claims.replaces == Some(uuid)))?;
        Some(JoinRequest { uuid, key: SigningKey::from_seed(&self.seed).public(), token: Some(token) })
    }

    /// Waits for the first certificate.
    pub(super) async fn joined(&self) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.capabilities.subscribe().wait_for(Option::is_some).await;
    }

    fn record(&self) -> MutexGuard<'_, ServerCredentialsRecord> {
        self.record.lock()
    }

    fn install_certificate(&self, issued: &IssuedServerCertificate) -> anyhow::Result<()> {
        let certificate = BASE64_STANDARD.decode(&issued.certificate).context("the certificate is not valid base64")?;
        self.credentials.show(certificate.into(), &self.seed)?;
        self.capabilities.send_replace(Some(issued.capabilities));
        Ok(())
    }

    /// Renewal is due after half the lifetime, or if the cluster's agreed time has moved back by as much.
    fn is_renewal_due(&self) -> bool {
        let now = self.clock.agreed_ms();
        self.record().given.as_ref().is_none_or(|issued| now.abs_diff(issued.at_ms) > LIFETIME_MS / 2)
    }

    fn store_certificate(&self, response: JoinResponse) -> anyhow::Result<()> {
        let JoinResponse { certificate, capabilities, authorities, .. } = response;
        ensure!((1..=MAX_KEYS).contains(&authorities.len()), "the directory node sent no CA certificate, or too many");
        let issued = IssuedServerCertificate { certificate, capabilities, at_ms: self.clock.agreed_ms() };
        let mut record = self.record().clone();
        let retired = record.authorities.into_iter().filter(|before| !authorities.contains(before));
        record.former = retired.chain(record.former).take(MAX_FORMER_CAS).collect();
        (record.authorities, record.given) = (authorities.clone(), Some(issued.clone()));
        // Persist first, so that a certificate in use survives a restart.
        write(&self.path, &record)?;
        *self.record() = record;
        self.credentials.believe(authorities);
        self.install_certificate(&issued)
    }

    /// Obtains and renews the certificate until dropped.
    ///
    /// # Errors
    /// If the cluster permanently refuses this server.
    pub(super) async fn run(
        self: Arc<Self>,
        uuid: ServerUuid,
        calls: DirectoryPeerClient,
        mut view: watch::Receiver<MembershipView>,
        siblings: Arc<SiblingDisks>,
    ) -> anyhow::Result<()> {
        let mut backoff = FIRST_BACKOFF;
        loop {
            let (all, leader_cas) = {
                let view = view.borrow_and_update();
                (view.nodes.to_vec(), view.leader_cas.clone())
            };
            // If the leader trusts different CAs, fetch them and a matching certificate from the leader.
            let leader = leader_cas.filter(|(_, authorities)| *authorities != self.credentials.authorities());
            let nodes = match leader {
                Some((leader, _)) => vec![leader],
                None if self.is_renewal_due() => all,
                None => {
                    tokio::select! {
                        () = tokio::time::sleep(RENEWAL_CHECK_INTERVAL) => {}
                        Ok(()) = view.changed() => {}
                    }
                    continue;
                }
            };
            let turn = match self.capabilities() {
                None => tokio::time::timeout(MAX_TURN_WAIT, siblings.turn.lock()).await.ok(),
                Some(_) => None,
            };
            match self.request_certificate(uuid, &calls, &nodes, &siblings).await {
                Ok(response) => {
                    if let Some(now_ms) = response.now_ms {
                        self.clock.agreed_is(now_ms, "the directory nodes");
                    }
                    let this = self.clone();
                    blocking(move || this.store_certificate(response)).await??;
                    drop(turn);
                    tracing::info!("the cluster has issued a certificate for this file server's key");
                    backoff = FIRST_BACKOFF;
                    // Until the leader's next response, the stale view may suggest that another certificate is needed.
                    tokio::time::sleep(FIRST_BACKOFF).await;
                }
                Err(Some(detail)) if self.capabilities().is_none() => {
                    bail!("{}. {}", detail.trim_end_matches('.'), lost_key_advice(&self.path))
                }
                Err(refusal) => {
                    drop(turn);
                    if let Some(detail) = refusal {
                        tracing::warn!(detail, "cannot renew the certificate");
                    }
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            }
        }
    }

    /// Tries each node once, because one node's clock may be wrong. If none issues a certificate, the error is a node's
    /// refusal, or `None` if no node was available.
    async fn request_certificate(
        &self,
        uuid: ServerUuid,
        calls: &DirectoryPeerClient,
        nodes: &[String],
        siblings: &SiblingDisks,
    ) -> Result<JoinResponse, Option<String>> {
        let key = SigningKey::from_seed(&self.seed).public();
        let request = JoinRequest { uuid, key, token: self.token.clone() };
        let mut refusal = None;
        for node in nodes {
            let mut response = calls.join(node, &request).await;
            if matches!(response, Err(DirectoryCallError::Unreachable(_))) && self.capabilities().is_some() {
                // An expired certificate fails the TLS handshake. `/join` needs none: it certifies only an admitted
                // key, and the certificate is useless without the private half of that key.
                response = self.without_certificate().ok_or(None)?.join(node, &request).await;
            }
            if matches!(response, Err(DirectoryCallError::Refused { status: StatusCode::FORBIDDEN, .. }))
                && self.token.is_some()
            {
                response = siblings.sponsor(self, node, &request).await.unwrap_or(response);
            }
            match response {
                Ok(response) => return Ok(response),
                Err(DirectoryCallError::Refused {
                    status: StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST,
                    detail,
                }) => {
                    refusal = Some(detail);
                }
                Err(error) => tracing::warn!(node, %error, "the certificate request failed; retrying"),
            }
        }
        Err(refusal)
    }

    /// A client that trusts the same CAs, and presents no certificate.
    fn without_certificate(&self) -> Option<DirectoryPeerClient> {
        let authorities = self.credentials.authorities();
        let credentials = MemberCredentials::new(*authorities.first()?, self.clock.clone());
        credentials.believe(authorities);
        Some(DirectoryPeerClient::new(credentials))
    }
}

fn damaged(path: &Path) -> String {
    format!(
        "{} is damaged: restore it, or move it aside and give this file server a join token created with `ringmaster \
         join-token --replace UUID` (the UUID is in server.json)",
        path.display()
    )
}

/// For a file server whose key the cluster does not know.
fn lost_key_advice(path: &Path) -> String {
    format!(
        "If this file server has run before, check that the disk of {} is mounted; if only {FILE} was lost, restore \
         it or use a join token created with --replace.",
        fs::folder_of(path).display()
    )
}

fn read(path: &Path) -> anyhow::Result<Option<ServerCredentialsRecord>> {
    let text = match fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let record: ServerCredentialsRecord = serde_json::from_slice(&text).with_context(|| damaged(path))?;
    if record.format != FORMAT {
        bail!("{} was written by a newer release (format {}): start that release", path.display(), record.format);
    }
    Ok(Some(record))
}

/// Writes the file atomically, readable only by its owner.
fn write(path: &Path, record: &ServerCredentialsRecord) -> anyhow::Result<()> {
    let temporary = path.with_extension("json.tmp");
    let save = || -> std::io::Result<()> {
        let mut file = fs::private().create(true).truncate(true).open(&temporary)?;
        file.write_all(&serde_json::to_vec_pretty(record)?)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        fs::File::open(path.parent().unwrap_or_else(|| Path::new(".")))?.sync_all()
    };
    save().with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_file_contents;

    #[test]
    fn fuzz_credentials_json() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        let path = dir.path().join("credentials.json");
        let digest = "2a".repeat(32);
        let given = format!(r#"{{"certificate":"AA","capabilities":"{digest}","at_ms":5}}"#);
        let keys = format!(r#""authorities":["{digest}"],"former":[]"#);
        let valid = format!(r#"{{"format":{FORMAT},"seed":"{digest}",{keys},"given":{given}}}"#);
        std::fs::write(&path, &valid).expect("written");
        assert!(read(&path).expect("a valid record is read").is_some());
        try_file_contents(&[&valid], |bytes| {
            std::fs::write(&path, bytes).expect("written");
            if let Ok(Some(record)) = read(&path) {
                write(&path, &record).expect("written");
                let again = read(&path).expect("what was written can be read").expect("it is there");
                assert_eq!(serde_json::to_vec(&again).ok(), serde_json::to_vec(&record).ok());
            }
        });
    }
}
