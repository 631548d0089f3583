//! The directory's side of registration and heartbeats. The directory itself has tests of its own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::ServerStateName;
use ringmaster_protocol::health::FileServerHealth;
use ringmaster_protocol::inventory::{InventoryReport, InventoryResponse, InventorySum, InventorySumResponse};
use ringmaster_protocol::join::{JoinRequest, JoinResponse};
use ringmaster_protocol::problem::{Code, Problem};
use ringmaster_protocol::registration::{
    HeartbeatRequest, HeartbeatResponse, RegisterRequest, RegisterResponse, ServerEntry,
};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::{AuthenticatedPeer, MemberClients, MemberIdentity};
use ringmaster_types::{ClusterId, Epoch, PublicKey, ServerId, ServerUuid};

use super::{CLUSTER, bind, secret};
use ringmaster_harness::tls;

/// The responses that a test configures, and the requests that the directory has received.
#[derive(Debug, Default)]
pub(crate) struct DirectoryLedger {
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) servers: BTreeMap<u128, ServerEntry>,
    pub(crate) keys: BTreeMap<u128, PublicKey>,
    /// Whether heartbeat responses say that the server is unknown.
    pub(crate) forgotten: bool,
    pub(crate) state: Option<ServerStateName>,
    pub(crate) registrations: u64,
    /// All registration requests, including refused ones.
    pub(crate) requests: Vec<RegisterRequest>,
    /// If set, registrations are refused with this status and message.
    pub(crate) refusal: Option<(u16, &'static str)>,
    /// The number of further registrations that take effect but get an error response.
    pub(crate) lost_responses: u32,
    /// Whether the nodes have yet to agree on the time.
    pub(crate) has_no_time: bool,
    pub(crate) inventory_ms: Option<u64>,
    pub(crate) reports: Vec<InventoryReport>,
    pub(crate) refuses_reports: bool,
    pub(crate) sums: Vec<InventorySum>,
    /// Whether the directory reports that inventory sums match its records.
    pub(crate) agrees: bool,
    pub(crate) heartbeats: BTreeMap<String, Vec<HeartbeatRequest>>,
}

/// The directory's side of registration and heartbeats.
#[derive(Clone)]
pub(crate) struct FakeDirectory {
    pub(crate) ledger: Arc<Mutex<DirectoryLedger>>,
    secret: ClusterSecret,
    urls: Arc<Mutex<Vec<String>>>,
}

impl FakeDirectory {
    pub(crate) fn new() -> Self {
        Self::with(secret(), CLUSTER)
    }

    pub(crate) fn with(secret: ClusterSecret, cluster_id: ClusterId) -> Self {
        let ledger = DirectoryLedger { cluster_id: Some(cluster_id), ..DirectoryLedger::default() };
        Self { ledger: Arc::new(Mutex::new(ledger)), secret, urls: Arc::default() }
    }

    /// Starts another node and returns its URL. All nodes share one state.
    pub(crate) async fn node(&self) -> String {
        let (listener, url) = bind().await;
        self.urls.lock().expect("not poisoned").push(url.clone());
        let router = Router::new()
            .route("/register", post(register))
            .route("/heartbeat", post(heartbeat))
            .route("/inventory", post(inventory))
            .route("/inventory/sum", post(compare))
            .route("/join", post(join))
            .with_state((self.clone(), url.clone()));
        tls::serve(listener, &tls::node_credentials(&self.secret), router);
        url
    }

    pub(crate) fn with_ledger<T>(&self, change: impl FnOnce(&mut DirectoryLedger) -> T) -> T {
        change(&mut self.ledger.lock().expect("not poisoned"))
    }

    pub(crate) fn raise_epoch(&self, server_id: ServerId) {
        self.with_ledger(|ledger| {
            let entry = ledger.servers.values_mut().find(|entry| entry.server_id == server_id).expect("registered");
            entry.epoch.0 += 1;
        });
    }

    fn servers(&self) -> Vec<ServerEntry> {
        self.with_ledger(|ledger| ledger.servers.values().cloned().collect())
    }

    fn now_ms(&self) -> Option<u64> {
        self.with_ledger(|ledger| (!ledger.has_no_time).then(|| SharedClock::system().wall_ms()))
    }

    fn directory(&self) -> Vec<String> {
        self.urls.lock().expect("not poisoned").clone()
    }
}

type PeerExtension = Extension<Arc<Option<AuthenticatedPeer>>>;

/// The file server that calls.
fn caller(peer: &Option<AuthenticatedPeer>) -> Option<ServerUuid> {
    match peer {
        Some(AuthenticatedPeer { identity: MemberIdentity::FileServer(uuid), .. }) => Some(*uuid),
        _ => None,
    }
}

async fn join(State((directory, _)): State<(FakeDirectory, String)>, Json(request): Json<JoinRequest>) -> Response {
    let clock = SharedClock::system();
    let known = directory.with_ledger(|ledger| ledger.keys.get(&request.uuid.0).copied());
    let has_token = request
        .token
        .is_some_and(|token| token.verify(std::slice::from_ref(&directory.secret), clock.wall_ms()).is_ok());
    if known != Some(request.key) && !has_token {
        let problem = Problem::new(Code::Forbidden, "no key and no token", "1");
        return (StatusCode::FORBIDDEN, Json(problem)).into_response();
    }
    directory.with_ledger(|ledger| ledger.keys.insert(request.uuid.0, request.key));
    let authority = tls::authority(&directory.secret);
    let certificate = authority.issue(MemberIdentity::FileServer(request.uuid), request.key, clock.wall_ms());
    let certificate = BASE64_STANDARD.encode(certificate.expect("a certificate"));
    let authorities = vec![tls::authority(&directory.secret).public()];
    Json(JoinResponse { certificate, authorities, capabilities: tls::signer(&directory.secret).public(), now_ms: None })
        .into_response()
}

async fn register(
    State((directory, _)): State<(FakeDirectory, String)>,
    Extension(peer): PeerExtension,
    Json(request): Json<RegisterRequest>,
) -> Response {
    if caller(&peer) != Some(request.uuid) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    if let Some((status, detail)) = directory.with_ledger(|ledger| {
        ledger.requests.push(request.clone());
        ledger.refusal
    }) {
        let problem = Problem::new(Code::Forbidden, detail, "1");
        return (StatusCode::from_u16(status).expect("a status"), Json(problem)).into_response();
    }
    let members = MemberClients::new(tls::node_credentials(&directory.secret), |client| client);
    let client = members.member(MemberIdentity::FileServer(request.uuid)).expect("a client");
    let Ok(Ok(health)) = async {
        Ok::<_, reqwest::Error>(
            client.get(format!("{}/healthz", request.url)).send().await?.json::<FileServerHealth>().await,
        )
    }
    .await
    else {
        return StatusCode::FORBIDDEN.into_response();
    };
    if health.url != request.url {
        return StatusCode::FORBIDDEN.into_response();
    }
    let (cluster_id, entry, inventory_ms, is_lost) = directory.with_ledger(|ledger| {
        ledger.registrations += 1;
        ledger.forgotten = false;
        ledger.state = None;
        let next = ServerId(ledger.servers.len() as u64 + 1);
        let ServerUuid(uuid) = request.uuid;
        let entry = ledger.servers.entry(uuid).or_insert_with(|| ServerEntry {
            server_id: next,
            uuid: request.uuid,
            url: String::new(),
            epoch: Epoch(1),
        });
        entry.url.clone_from(&request.url);
        let entry = entry.clone();
        let is_lost = ledger.lost_responses > 0;
        ledger.lost_responses -= u32::from(is_lost);
        (ledger.cluster_id.expect("set"), entry, ledger.inventory_ms.unwrap_or(1_800_000), is_lost)
    });
    if is_lost {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let response = RegisterResponse {
        cluster_id,
        server_id: entry.server_id,
        epoch: entry.epoch,
        heartbeat_ms: 50,
        inventory_ms,
        directory: directory.directory(),
        servers: directory.servers(),
        servers_revision: 0,
        now_ms: directory.now_ms(),
    };
    Json(response).into_response()
}

async fn heartbeat(
    State((directory, url)): State<(FakeDirectory, String)>,
    Extension(peer): PeerExtension,
    Json(request): Json<HeartbeatRequest>,
) -> Response {
    if caller(&peer) != Some(request.uuid) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let (known, epoch, state) = directory.with_ledger(|ledger| {
        let epoch = ledger.servers.get(&request.uuid.0).map(|entry| entry.epoch);
        ledger.heartbeats.entry(url).or_default().push(request.clone());
        (epoch.is_some() && !ledger.forgotten, epoch.unwrap_or_default(), ledger.state.unwrap_or(ServerStateName::Up))
    });
    let (urls, servers, now_ms) = (directory.directory(), Some(directory.servers()), directory.now_ms());
    Json(HeartbeatResponse {
        known,
        epoch,
        state,
        directory: urls,
        servers,
        servers_revision: 0,
        now_ms,
        authorities: Vec::new(),
    })
    .into_response()
}

async fn compare(
    State((directory, _)): State<(FakeDirectory, String)>,
    Extension(peer): PeerExtension,
    Json(sum): Json<InventorySum>,
) -> Response {
    if caller(&peer).is_none() {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let (refused, agrees) = directory.with_ledger(|ledger| {
        ledger.sums.push(sum);
        (ledger.refuses_reports, ledger.agrees)
    });
    if refused {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    Json(InventorySumResponse { agrees }).into_response()
}

async fn inventory(
    State((directory, _)): State<(FakeDirectory, String)>,
    Extension(peer): PeerExtension,
    Json(report): Json<InventoryReport>,
) -> Response {
    if caller(&peer).is_none() {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let refused = directory.with_ledger(|ledger| {
        if !ledger.refuses_reports {
            ledger.reports.push(report);
        }
        ledger.refuses_reports
    });
    if refused {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    Json(InventoryResponse::default()).into_response()
}
