//! Real file servers on free ports and in temporary directories. Each has a runtime of its own, so that it can be
//! killed in the middle of anything, like a process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::routing::post;
use axum::{Json, Router};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_client::blobs::{BlobClient, ServerAddress};
use ringmaster_domain::{BlobId, ClusterId, CopyId, Epoch, ServerId, ServerUuid};
use ringmaster_fileserver::FileServer;
use ringmaster_listener::ListenerLimits;
use ringmaster_listener::monitoring::MonitoringListener;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::ServerStateName;
use ringmaster_protocol::join::{JoinRequest, JoinResponse};
use ringmaster_protocol::registration::{
    HeartbeatRequest, HeartbeatResponse, RegisterRequest, RegisterResponse, ServerEntry,
};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::MemberIdentity;

use ringmaster_harness::tls;

const CLUSTER: ClusterId = ClusterId(0xc1);
const EPOCH: Epoch = Epoch(1);
/// The time limit for events that must happen eventually.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

fn secret() -> ClusterSecret {
    ClusterSecret::from_bytes([9; 32])
}

/// Admits every file server. A real directory needs a quorum for that, which these tests do not cover.
#[derive(Clone, Default)]
struct FakeDirectory(Arc<Mutex<BTreeMap<ServerUuid, ServerEntry>>>);

impl FakeDirectory {
    fn entries(&self) -> Vec<ServerEntry> {
        self.0.lock().expect("no handler panics").values().cloned().collect()
    }

    fn register(&self, request: RegisterRequest, own: String) -> RegisterResponse {
        let server_id = {
            let mut known = self.0.lock().expect("no handler panics");
            let next = ServerId(known.len() as u64 + 1);
            let entry = ServerEntry { server_id: next, uuid: request.uuid, url: request.url, epoch: EPOCH };
            known.entry(request.uuid).or_insert(entry).server_id
        };
        RegisterResponse {
            cluster_id: CLUSTER,
            server_id,
            epoch: EPOCH,
            heartbeat_ms: 50,
            inventory_ms: 1_800_000,
            directory: vec![own],
            servers: self.entries(),
            servers_revision: 0,
            now_ms: Some(SharedClock::system().wall_ms()),
        }
    }

    async fn open(self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("https://{}", listener.local_addr().expect("it is bound"));
        let (own, directory) = (url.clone(), self.clone());
        let register = async move |Json(request): Json<RegisterRequest>| Json(directory.register(request, own.clone()));
        let directory = self;
        let heartbeat = async move |Json(_): Json<HeartbeatRequest>| {
            Json(HeartbeatResponse {
                known: true,
                epoch: EPOCH,
                state: ServerStateName::Up,
                directory: Vec::new(),
                servers: Some(directory.entries()),
                servers_revision: 0,
                now_ms: Some(SharedClock::system().wall_ms()),
                authorities: Vec::new(),
            })
        };
        let router = Router::new().route("/register", post(register)).route("/heartbeat", post(heartbeat));
        let router = router.route("/join", post(join));
        tls::serve(listener, &tls::node_credentials(&secret()), router);
        url
    }
}

async fn join(Json(request): Json<JoinRequest>) -> Json<JoinResponse> {
    let (authority, now_ms) = (tls::authority(&secret()), SharedClock::system().wall_ms());
    let certificate =
        authority.issue(MemberIdentity::FileServer(request.uuid), request.key, now_ms).expect("a certificate");
    let certificate = BASE64_STANDARD.encode(certificate);
    let authorities = vec![tls::authority(&secret()).public()];
    Json(JoinResponse { certificate, authorities, capabilities: tls::signer(&secret()).public(), now_ms: None })
}

fn uuid(data_dir: &Path) -> ServerUuid {
    let identity = std::fs::read(data_dir.join("server.json")).expect("it has an identity");
    let identity: serde_json::Value = serde_json::from_slice(&identity).expect("JSON");
    ServerUuid::parse(identity["uuid"].as_str().expect("a UUID")).expect("hexadecimal")
}

pub(crate) struct Server {
    pub(crate) address: ServerAddress,
    dir: TempDir,
    running: Option<(Runtime, FileServer)>,
}

pub(crate) struct Servers {
    pub(crate) blobs: Arc<dyn BlobClient>,
    pub(crate) servers: Vec<Server>,
    directory: String,
    pub(crate) clock: SharedClock,
}

impl Servers {
    pub(crate) async fn start(count: usize) -> Self {
        let clock = SharedClock::system();
        let blobs = HttpBlobs::new(
            tls::node_credentials(&secret()),
            Some(Arc::new(|| tls::signer(&secret()))),
            || Some(CLUSTER),
            clock.clone(),
        );
        let directory = FakeDirectory::default().open().await;
        let mut this = Self { blobs: Arc::new(blobs), servers: Vec::new(), directory, clock };
        for _ in 0..count {
            this.add().await;
        }
        this
    }

    pub(crate) async fn add(&mut self) -> ServerAddress {
        let dir = TempDir::new().expect("a temporary directory");
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let (data_dir, directory, clock) = (dir.path().to_owned(), self.directory.clone(), self.clock.clone());
        let identity_dir = data_dir.clone();
        let started = runtime.spawn(async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let advertise = format!("https://{}", listener.local_addr().expect("it is bound"));
            let options = ringmaster_fileserver::FileServerOptions {
                listener,
                data_dir,
                advertise: advertise.clone(),
                zone: "a".to_owned(),
                machine: String::new(),
                directory: vec![directory],
                join_token: Some(tls::join_token(&secret())),
                clock,
                capacity: None,
                pack_below: 0,
                scrub: ringmaster_fileserver::ScrubOptions::default(),
                limits: ListenerLimits::default(),
                monitoring: MonitoringListener::open(TcpListener::bind("127.0.0.1:0").await.expect("a free port")),
            };
            let server = ringmaster_fileserver::start(options).await.expect("it starts");
            let (server_id, epoch) = server.admitted().await.expect("it is admitted");
            let uuid = uuid(&identity_dir);
            (server, ServerAddress { server_id, epoch, uuid, url: advertise })
        });
        let (server, address) = started.await.expect("no panic");
        self.servers.push(Server { address: address.clone(), dir, running: Some((runtime, server)) });
        address
    }

    pub(crate) fn fresh_blob(&self) -> BlobId {
        BlobId(self.clock.random_u128())
    }

    /// These servers, each with a fresh copy id.
    pub(crate) fn targets(&self, which: impl IntoIterator<Item = usize>) -> Vec<(ServerAddress, CopyId)> {
        which.into_iter().map(|at| (self.servers[at].address.clone(), CopyId(self.clock.random_u128()))).collect()
    }

    pub(crate) fn server(&self, id: ServerId) -> &Server {
        self.servers.iter().find(|server| server.address.server_id == id).expect("one of these")
    }

    /// Waits until no server's disk holds anything of `blob_id`, finished or not.
    pub(crate) async fn wait_until_gone(&self, blob_id: BlobId) {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let left: Vec<_> = self.servers.iter().flat_map(|server| server.files_of(blob_id)).collect();
            if left.is_empty() {
                return;
            }
            assert!(Instant::now() < deadline, "still there: {left:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

impl Server {
    /// Like `kill -9`: all work stops abruptly. The server responds to nothing once this returns.
    pub(crate) fn kill(&mut self) {
        if let Some((runtime, server)) = self.running.take() {
            drop(server);
            // On a thread of its own, because a runtime may not be waited for within another one.
            std::thread::spawn(move || runtime.shutdown_timeout(DEADLINE)).join().expect("its threads end");
        }
    }

    /// All files whose names begin with the blob's id.
    pub(crate) fn files_of(&self, blob_id: BlobId) -> Vec<PathBuf> {
        let mut found = Vec::new();
        walk(self.dir.path(), &blob_id.to_string(), &mut found);
        found
    }

    /// The file with the blob's bytes.
    pub(crate) fn data_of(&self, blob_id: BlobId) -> PathBuf {
        let name = blob_id.to_string();
        let files = self.files_of(blob_id);
        files.into_iter().find(|file| file.file_name().is_some_and(|it| *it == *name)).expect("it has a copy")
    }
}

impl Drop for Server {
    /// RocksDB must not be closing while the process of the tests exits: it locks a mutex that C++ has destroyed by
    /// then, and aborts.
    fn drop(&mut self) {
        self.kill();
    }
}

fn walk(dir: &Path, prefix: &str, found: &mut Vec<PathBuf>) {
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        let path = entry.path();
        if path.is_dir() {
            walk(&path, prefix, found);
        } else if entry.file_name().to_string_lossy().starts_with(prefix) {
            found.push(path);
        }
    }
}
