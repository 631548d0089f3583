//! Shared by the file server's tests: a fake directory for registration and heartbeats, and servers on free ports with
//! data directories of their own.

pub(crate) mod directory;

pub(crate) use directory::FakeDirectory;
pub(crate) use ringmaster_harness::{tls, trailer};
pub(crate) use ringmaster_testkit::rerun;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_client::blobs::{BlobClient, BlobError, BlobStream, PutCopy, ServerAddress, StoredCopy};
use ringmaster_fileserver::{FileServer, FileServerOptions, ScrubOptions, start};
use ringmaster_listener::ListenerLimits;
use ringmaster_listener::monitoring::MonitoringListener;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::capability::{Capability, CapabilityMethod};
use ringmaster_protocol::inventory::InventoryReport;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::{MemberClients, MemberIdentity};
use ringmaster_types::{BlobId, ClusterId, CopyId, NodeId, ServerUuid, Sha256};
use sha2::Digest;
use tokio::net::TcpListener;

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);
/// The environment variable that sets `pack_below` in a child process. Without it nothing is packed, so that tests can
/// inspect the files.
pub(crate) const PACK_BELOW: &str = "RINGMASTER_TEST_PACK_BELOW";
/// How long a condition may take to come true. Generous: machines are shared.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) fn secret() -> ClusterSecret {
    ClusterSecret::from_bytes([42; 32])
}

pub(crate) async fn bind() -> (TcpListener, String) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
    let address: SocketAddr = listener.local_addr().expect("bound");
    (listener, format!("https://{address}"))
}

/// A file server with its data directory.
pub(crate) struct Server {
    pub(crate) server: FileServer,
    pub(crate) url: String,
    pub(crate) data_dir: PathBuf,
}

pub(crate) async fn try_start(data_dir: &Path, directory: Vec<String>) -> anyhow::Result<(FileServer, String)> {
    // No scrubber, so that only the test encounters damage.
    let scrub = ScrubOptions { interval: Duration::ZERO, ..ScrubOptions::default() };
    try_start_scrubbing(data_dir, directory, scrub).await
}

pub(crate) async fn try_start_scrubbing(
    data_dir: &Path,
    directory: Vec<String>,
    scrub: ScrubOptions,
) -> anyhow::Result<(FileServer, String)> {
    ringmaster_testkit::rerun::inject_from_env();
    let (listener, url) = bind().await;
    let options = FileServerOptions {
        listener,
        data_dir: data_dir.to_owned(),
        advertise: url.clone(),
        zone: "a".to_owned(),
        machine: String::new(),
        directory,
        join_token: Some(ringmaster_harness::tls::join_token(&secret())),
        clock: SharedClock::system(),
        capacity: None,
        pack_below: std::env::var(PACK_BELOW).ok().and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
        scrub,
        limits: ListenerLimits::default(),
        monitoring: MonitoringListener::open(bind().await.0),
    };
    Ok((start(options).await?, url))
}

/// Runs the tests of `module` (its `module_path!()`) again on servers that pack small copies, except those in `except`,
/// which modify the files of a copy directly. Each of these must be the complete name of one test function.
pub(crate) fn rerun_with_packs(module: &str, except: &[&str]) {
    // The calling test is among those that run again.
    if std::env::var_os(PACK_BELOW).is_some() {
        return;
    }
    let prefix = format!("{}::", module.split_once("::").expect("a module of this test program").1);
    let mut tests = rerun::test_names();
    tests.retain(|test| test.starts_with(&prefix));
    for name in except {
        let count = tests.len();
        tests.retain(|test| test.rsplit("::").next() != Some(*name));
        assert_eq!(count - tests.len(), 1, "{module} must have exactly one test named {name}");
    }
    assert!(tests.len() > 1, "{module} has no other test");
    let mut command = std::process::Command::new(std::env::current_exe().expect("this test"));
    command.arg("--exact").args(tests).env(PACK_BELOW, (128 << 10).to_string());
    let run = command.output().expect("this binary starts again");
    assert!(run.status.success(), "{}\n{}", String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
}

impl Server {
    /// Starts a server and waits until the directory has admitted it.
    pub(crate) async fn start(data_dir: &Path, directory: Vec<String>) -> Self {
        let (server, url) = try_start(data_dir, directory).await.expect("starts");
        Self::admitted(data_dir, server, url).await
    }

    pub(crate) async fn start_scrubbing(data_dir: &Path, directory: Vec<String>, scrub: ScrubOptions) -> Self {
        let (server, url) = try_start_scrubbing(data_dir, directory, scrub).await.expect("starts");
        Self::admitted(data_dir, server, url).await
    }

    async fn admitted(data_dir: &Path, server: FileServer, url: String) -> Self {
        tokio::time::timeout(DEADLINE, server.admitted()).await.expect("in time").expect("admitted");
        Self { server, url, data_dir: data_dir.to_owned() }
    }

    pub(crate) fn address(&self) -> ServerAddress {
        ServerAddress {
            server_id: self.server.server_id().expect("admitted"),
            epoch: self.server.epoch().expect("admitted"),
            uuid: uuid(&self.data_dir),
            url: self.url.clone(),
        }
    }

    pub(crate) fn data_file(&self, blob_id: BlobId) -> PathBuf {
        data_file(&self.data_dir, blob_id)
    }

    pub(crate) fn temporary_files(&self) -> usize {
        temporary_files(&self.data_dir)
    }
}

/// The UUID of the server that owns `data_dir`.
pub(crate) fn uuid(data_dir: &Path) -> ServerUuid {
    let identity = std::fs::read(data_dir.join("server.json")).expect("it has an identity");
    let identity: serde_json::Value = serde_json::from_slice(&identity).expect("JSON");
    ServerUuid::parse(identity["uuid"].as_str().expect("a UUID")).expect("hexadecimal")
}

/// A client that authenticates as `identity` and accepts only the server `to`.
pub(crate) fn as_member(identity: MemberIdentity, to: &ServerAddress) -> reqwest::Client {
    let members = MemberClients::new(ringmaster_harness::tls::credentials(&secret(), identity), |client| client);
    members.member(MemberIdentity::FileServer(to.uuid)).expect("a client")
}

/// A client that authenticates as a directory node.
pub(crate) fn as_node(to: &ServerAddress) -> reqwest::Client {
    as_member(MemberIdentity::Directory(NodeId(1)), to)
}

pub(crate) fn data_file(data_dir: &Path, blob_id: BlobId) -> PathBuf {
    let name = blob_id.to_string();
    data_dir.join("blobs").join(&name[..2]).join(&name[2..3]).join(name)
}

pub(crate) fn temporary_files(data_dir: &Path) -> usize {
    std::fs::read_dir(data_dir.join("tmp")).expect("the directory is there").count()
}

/// A temporary directory whose removal is retried. A server that is dropped without a shutdown saves its position at
/// that moment, which can make the removal fail.
pub(crate) struct TempDir(tempfile::TempDir);

impl TempDir {
    pub(crate) fn new() -> std::io::Result<Self> {
        tempfile::TempDir::new().map(Self)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let deadline = Instant::now() + DEADLINE;
        while std::fs::remove_dir_all(self.path()).is_err() && self.path().exists() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// A directory and one server.
pub(crate) struct SingleServerCluster {
    pub(crate) directory: FakeDirectory,
    pub(crate) node: String,
    pub(crate) server: Server,
    pub(crate) blobs: HttpBlobs,
    #[allow(dead_code, reason = "deletes the data folder when dropped")]
    pub(crate) dir: TempDir,
}

impl SingleServerCluster {
    pub(crate) async fn start() -> Self {
        Self::of(FakeDirectory::new()).await
    }

    pub(crate) async fn of(directory: FakeDirectory) -> Self {
        let node = directory.node().await;
        let dir = TempDir::new().expect("a temporary directory");
        let server = Server::start(dir.path(), vec![node.clone()]).await;
        Self { directory, node, server, blobs: client(), dir }
    }

    pub(crate) fn at(&self) -> ServerAddress {
        self.server.address()
    }
}

pub(crate) fn client() -> HttpBlobs {
    HttpBlobs::new(
        ringmaster_harness::tls::node_credentials(&secret()),
        Some(std::sync::Arc::new(|| ringmaster_harness::tls::signer(&secret()))),
        || Some(CLUSTER),
        SharedClock::system(),
    )
}

/// Bytes without any regularity that a mistaken offset could hide in.
pub(crate) fn content(size: usize) -> Vec<u8> {
    ringmaster_testkit::random::noise(1, size)
}

pub(crate) fn sha256(bytes: &[u8]) -> Sha256 {
    Sha256(sha2::Sha256::digest(bytes).into())
}

pub(crate) fn body(bytes: &[u8]) -> BlobStream {
    let pieces: Vec<_> = bytes.chunks(64 * 1024).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    stream::iter(pieces).boxed()
}

pub(crate) fn new_copy(blob_id: BlobId, copy_id: CopyId, length: Option<u64>) -> PutCopy {
    PutCopy { blob_id, copy_id, length, max_bytes: u64::MAX }
}

pub(crate) async fn put(
    blobs: &HttpBlobs,
    to: &ServerAddress,
    blob_id: BlobId,
    bytes: &[u8],
) -> Result<StoredCopy, BlobError> {
    blobs.put(to, new_copy(blob_id, CopyId(1), Some(bytes.len() as u64)), body(bytes)).await
}

/// The received bytes, and the error that ended the body, if any.
pub(crate) async fn drain(mut body: BlobStream) -> (Vec<u8>, Option<BlobError>) {
    let mut bytes = Vec::new();
    while let Some(piece) = body.next().await {
        match piece {
            Ok(piece) => bytes.extend_from_slice(&piece),
            Err(error) => return (bytes, Some(error)),
        }
    }
    (bytes, None)
}

pub(crate) async fn get(
    blobs: &HttpBlobs,
    from: &ServerAddress,
    blob_id: BlobId,
    range: Option<std::ops::Range<u64>>,
) -> Result<Vec<u8>, BlobError> {
    let (bytes, error) = drain(blobs.get(from, blob_id, range).await?.body).await;
    error.map_or(Ok(bytes), Err)
}

pub(crate) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !condition() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) fn capability(at: &ServerAddress, method: CapabilityMethod, blob_id: Option<BlobId>) -> String {
    let capability = Capability {
        method,
        cluster_id: CLUSTER,
        server_id: at.server_id,
        epoch: method.writes().then_some(at.epoch),
        blob_id,
        max_bytes: u64::MAX,
    };
    capability.mint()
}

/// The reports that cover only this blob, which are damage reports.
pub(crate) fn damage_reports(directory: &FakeDirectory, blob_id: BlobId) -> Vec<InventoryReport> {
    let is_it =
        |report: &&InventoryReport| report.through == Some(blob_id) && report.after == InventoryReport::before(blob_id);
    directory.with_ledger(|ledger| ledger.reports.iter().filter(is_it).cloned().collect())
}

/// Fetches `path` from a server's monitoring listener.
pub(crate) async fn get_monitoring(at: SocketAddr, path: &str) -> String {
    let request = async {
        ringmaster_trust::http()
            .build()?
            .get(format!("http://{at}{path}"))
            .send()
            .await?
            .error_for_status()?
            .text()
            .await
    };
    tokio::time::timeout(DEADLINE, request).await.expect("in time").expect("an answer")
}

/// The value of one of a server's Prometheus metrics.
pub(crate) async fn metric(at: SocketAddr, name: &str) -> u64 {
    let text = get_monitoring(at, "/metrics").await;
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("ringmaster_fileserver_{name} ")));
    line.unwrap_or_else(|| panic!("no {name} in {text}")).parse().expect("a number")
}

pub(crate) fn flip(path: &Path, byte: usize) {
    let mut bytes = std::fs::read(path).expect("the file is there");
    bytes[byte] ^= 1;
    std::fs::write(path, bytes).expect("the file is written");
}
