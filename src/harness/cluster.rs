//! A cluster of real processes, each with its own ports and folders.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use reqwest::RequestBuilder;
use ringmaster_client::DirectoryClient;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::{JoinToken, SignedJoinToken};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::setup::SetupCode;
use ringmaster_trust::{CertificateAuthority, ExpectedPeer, MemberClients, MemberCredentials, MemberIdentity};
use ringmaster_types::{ServerUuid, TokenId};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::setup::Setup;
use crate::{DEADLINE, Port, Process, until};

/// Longer than a node takes for any response without file data. Callers that poll simply retry.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than transferring 1 GiB takes on a busy machine. It keeps tests from hanging forever.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1_200);
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
/// The bearer token of every metrics request. It is required only if the cluster listens beyond loopback.
pub const METRICS_TOKEN: &str = "of-the-tests-0123456789";
/// The one setting in which test clusters differ from the shipped defaults. The default `storage.reserve` is 5 % of the
/// disk and at least 1 GiB, so with it every write would fail on a small or nearly full temporary file system.
pub const RESERVE: &str = "1MiB";
pub const PASSWORD: &str = "correct horse battery";

pub struct Cluster {
    pub dir: TempDir,
    pub nodes: Vec<Process>,
    pub servers: Vec<Process>,
    pub http: reqwest::Client,
    pub secret: String,
    /// The first account, the cluster's admin.
    pub admin: User,
}

#[derive(Clone, Debug)]
pub struct User {
    pub id: u64,
    pub token: String,
}

impl Cluster {
    pub async fn start(nodes: usize, servers: usize) -> Self {
        Self::set_up(Setup::new(nodes, servers)).await
    }

    pub async fn set_up(setup: Setup) -> Self {
        let mut cluster = Self::prepare(&setup);
        cluster.open().await;
        cluster
    }

    /// Starts a prepared cluster for the first time, and creates its admin.
    pub async fn open(&mut self) {
        self.start_all();
        self.wait_ready().await;
        self.admin = self.user("admin").await;
        self.wait_for_servers(self.servers.len()).await;
    }

    /// Creates the folders and configuration, but starts no process.
    pub fn prepare(setup: &Setup) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let secret = hex::encode(SharedClock::system().random::<32>());
        write_secret(&dir.path().join("cluster.secret"), &secret);
        let (nodes, servers) = configure(dir.path(), setup, &ClusterSecret::parse(&secret).expect("it is one"));
        let http = ringmaster_trust::http()
            .redirect(reqwest::redirect::Policy::default())
            .timeout(TRANSFER_TIMEOUT)
            .build()
            .expect("an HTTP client");
        let admin = User { id: 0, token: String::new() };
        Self { dir, nodes, servers, http, secret, admin }
    }

    pub fn start_all(&mut self) {
        self.nodes.iter_mut().chain(&mut self.servers).for_each(Process::start);
    }

    pub fn kill_all(&mut self) {
        self.nodes.iter_mut().chain(&mut self.servers).for_each(Process::kill);
    }

    /// Waits until every running directory node is ready.
    pub async fn wait_ready(&self) {
        self.wait_ready_after("its start").await;
    }

    /// Like [`Self::wait_ready`]. `what` names the preceding event in the failure message.
    pub async fn wait_ready_after(&self, what: &str) {
        for node in self.nodes.iter().filter(|node| node.is_started()) {
            let url = format!("{}/readyz", node.url);
            until(&format!("{} is ready after {what}", node.name), async || {
                self.http.get(&url).send().await.is_ok_and(|response| response.status().is_success())
            })
            .await;
        }
    }

    pub async fn wait_for_servers(&self, count: usize) {
        for at in 0..self.nodes.len() {
            if !self.nodes[at].is_started() {
                continue;
            }
            until(&format!("{count} file servers are up at {}", self.nodes[at].name), async || {
                let ring = self.get(at, "/ring").await.1;
                let servers = ring["servers"].as_array().cloned().unwrap_or_default();
                servers.iter().filter(|server| server["state"] == "up").count() == count
            })
            .await;
        }
    }

    /// Waits until the running nodes agree on a leader, and returns its index in `nodes`.
    pub async fn leader(&self) -> usize {
        let mut leader = 0;
        until("the running nodes agree on a leader", async || {
            let mut seen = Vec::new();
            for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].is_started()) {
                seen.push(self.get(at, "/cluster").await.1["leader_id"].as_u64());
            }
            let first = seen.first().copied().flatten();
            leader = first.map_or(0, |id| id as usize - 1);
            first.is_some() && seen.iter().all(|id| *id == first) && self.nodes[leader].is_started()
        })
        .await;
        leader
    }

    /// The index of a node that is not the leader.
    pub async fn follower(&self) -> usize {
        (self.leader().await + 1) % self.nodes.len()
    }

    pub fn url(&self, node: usize) -> &str {
        &self.nodes[node].url
    }

    /// The URL of a directory node's S3 API.
    pub fn s3_url(&self, node: usize) -> String {
        self.nodes[node].ports[2].url()
    }

    /// The URL at which cluster members reach a directory node.
    pub fn member_url(&self, node: usize) -> String {
        self.nodes[node].ports[1].member_url()
    }

    pub fn authority(&self) -> CertificateAuthority {
        CertificateAuthority::new(&ClusterSecret::parse(&self.secret).expect("it is one")).expect("an authority")
    }

    /// A client that trusts the cluster's CA and presents no certificate.
    pub fn unauthenticated_client(&self) -> reqwest::Client {
        client_of(MemberCredentials::new(self.authority().public(), SharedClock::system()))
    }

    /// A client that calls directory nodes as this member, with a certificate from the cluster's CA.
    pub fn member(&self, identity: MemberIdentity) -> reqwest::Client {
        let credentials = MemberCredentials::issued(&self.authority(), identity, &SharedClock::system());
        client_of(credentials.expect("a certificate"))
    }

    /// A client that calls only the file server at index `at`, as this member.
    pub fn to_server(&self, identity: MemberIdentity, at: usize) -> reqwest::Client {
        let stored = fs::read(self.servers[at].data.join("server.json")).expect("it has an identity");
        let stored: Value = serde_json::from_slice(&stored).expect("JSON");
        let uuid = ServerUuid::parse(stored["uuid"].as_str().expect("a UUID")).expect("hexadecimal");
        let credentials = MemberCredentials::issued(&self.authority(), identity, &SharedClock::system());
        let members =
            MemberClients::new(credentials.expect("a certificate"), |client| client.timeout(TRANSFER_TIMEOUT));
        members.member(MemberIdentity::FileServer(uuid)).expect("an HTTP client")
    }

    /// Writes a new join token for a file server, which joins as a new server if its disk is empty.
    pub fn renew_token(&self, at: usize) {
        let secret = ClusterSecret::parse(&self.secret).expect("it is one");
        let file = self.dir.path().join(format!("{}.token", self.servers[at].name));
        write_secret(&file, join_token(&secret, None).as_str());
    }

    /// A client that calls directory nodes with a file server's own certificate.
    pub fn as_server(&self, at: usize) -> reqwest::Client {
        let stored = fs::read(self.servers[at].data.join("credentials.json")).expect("it has joined");
        let stored: Value = serde_json::from_slice(&stored).expect("JSON");
        let mut seed = [0; 32];
        hex::decode_to_slice(stored["seed"].as_str().expect("a key"), &mut seed).expect("32 bytes");
        let certificate = stored["given"]["certificate"].as_str().expect("a certificate");
        let certificate = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, certificate).expect("base64");
        let credentials = MemberCredentials::new(self.authority().public(), SharedClock::system());
        credentials.show(certificate.into(), &seed).expect("a key for it");
        client_of(credentials)
    }

    /// An admin's client for all nodes, with the CLI's timeouts.
    pub fn client(&self) -> DirectoryClient {
        let urls = self.nodes.iter().map(|node| node.url.parse().expect("a url")).collect();
        DirectoryClient::new(urls, Some(self.admin.token.clone())).expect("a client")
    }

    /// Signs up and logs in.
    pub async fn user(&self, name: &str) -> User {
        let (mut body, key) = (json!({"username": name, "password": PASSWORD}), fresh_key());
        if self.admin.id == 0 {
            body["setup_code"] = json!(self.setup_code());
        }
        let sign_up = async |body: &Value, key: &str| {
            self.send_with_retry(0, |node| self.call(None, node, "/signup", body).header(IDEMPOTENCY_KEY, key)).await
        };
        let (mut status, mut account) = sign_up(&body, &key).await;
        // A restored cluster already has accounts, so it refuses the setup code.
        if status == 403 && self.admin.id == 0 {
            body["setup_code"] = Value::Null;
            (status, account) = sign_up(&body, &fresh_key()).await;
        }
        assert_eq!(status, 201, "{account}");
        self.log_in(name).await
    }

    /// The code that authorizes the first signup.
    pub fn setup_code(&self) -> String {
        SetupCode::of(&ClusterSecret::parse(&self.secret).expect("a valid secret")).to_string()
    }

    pub async fn log_in(&self, name: &str) -> User {
        let body = json!({"username": name, "password": PASSWORD});
        // A retry may open a second session, which is harmless.
        let (status, login) = self.send_with_retry(0, |node| self.call(None, node, "/login", &body)).await;
        assert_eq!(status, 200, "{name} logs in: {login}");
        let token = login["token"].as_str().expect("a token").to_owned();
        User { id: login["user_id"].as_u64().expect("an id"), token }
    }

    /// `GET` as the admin.
    pub async fn get(&self, node: usize, call: &str) -> (u16, Value) {
        self.get_as(&self.admin, node, call).await
    }

    pub async fn get_as(&self, user: &User, node: usize, call: &str) -> (u16, Value) {
        let request = self.http.get(format!("{}{call}", self.url(node))).bearer_auth(&user.token);
        reply(request.timeout(RESPONSE_TIMEOUT)).await
    }

    /// `POST` of JSON as a user. Status 0 means that there was no response.
    pub async fn post(&self, user: &User, node: usize, call: &str, body: &Value) -> (u16, Value) {
        reply(self.call(Some(user), node, call, body)).await
    }

    /// Like [`Self::post`], but retries an unknown outcome at the next node, as the CLI does, so that an election does
    /// not fail the test.
    pub async fn post_with_retry(&self, user: &User, node: usize, call: &str, body: &Value) -> (u16, Value) {
        let key = fresh_key();
        self.send_with_retry(node, |node| self.call(Some(user), node, call, body).header(IDEMPOTENCY_KEY, &key)).await
    }

    /// Like [`Self::put`] without headers, but retries like [`Self::post_with_retry`].
    pub async fn put_with_retry(&self, user: &User, node: usize, call: &str, bytes: &[u8]) -> (u16, Value) {
        let key = fresh_key();
        self.send_with_retry(node, |node| {
            self.upload(user, node, call, bytes.to_vec()).header(IDEMPOTENCY_KEY, &key).timeout(DEADLINE)
        })
        .await
    }

    async fn send_with_retry(&self, node: usize, request: impl Fn(usize) -> RequestBuilder) -> (u16, Value) {
        let (started, mut at) = (Instant::now(), node);
        loop {
            if self.nodes[at].is_started() {
                let (status, body) = reply(request(at)).await;
                // Password hashing queues for the CPU, which other tests may be using.
                let is_busy = status == 429 && body["detail"].to_string().contains("logins at once");
                if !is_busy && !matches!(status, 0 | 503 | 504) {
                    return (status, body);
                }
                eprintln!("node {} answered {status} {body}", at + 1);
            }
            assert!(started.elapsed() < DEADLINE, "not in {DEADLINE:?}: a request has an outcome");
            tokio::time::sleep(Duration::from_millis(25)).await;
            at = (at + 1) % self.nodes.len();
        }
    }

    fn call(&self, user: Option<&User>, node: usize, call: &str, body: &Value) -> RequestBuilder {
        let request = self.http.post(format!("{}{call}", self.url(node))).json(body).timeout(RESPONSE_TIMEOUT);
        match user {
            Some(user) => request.bearer_auth(&user.token),
            None => request,
        }
    }

    /// `PUT` of bytes with extra headers; follows redirects as reqwest does.
    pub async fn put(
        &self,
        user: &User,
        node: usize,
        call: &str,
        bytes: impl Into<reqwest::Body>,
        headers: &[(&str, &str)],
    ) -> (u16, Value) {
        let request = self.upload(user, node, call, bytes);
        reply(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await
    }

    fn upload(&self, user: &User, node: usize, call: &str, bytes: impl Into<reqwest::Body>) -> RequestBuilder {
        self.http.put(format!("{}{call}", self.url(node))).bearer_auth(&user.token).body(bytes)
    }

    /// The bytes of a file, or the error status.
    pub async fn read(&self, user: &User, node: usize, path: &str) -> Result<Vec<u8>, u16> {
        let call = format!("{}/read?path={path}", self.url(node));
        let response = self.http.get(call).bearer_auth(&user.token).send().await.map_err(|_| 0_u16)?;
        let status = response.status().as_u16();
        if status != 200 {
            return Err(status);
        }
        Ok(response.bytes().await.map_err(|_| 0_u16)?.to_vec())
    }

    /// The Prometheus metrics of a process.
    pub async fn metrics(&self, process: &Process) -> String {
        self.try_metrics(process).await.expect("metrics are served")
    }

    /// Returns `None` if the request fails, such as while the process is down.
    pub async fn try_metrics(&self, process: &Process) -> Option<String> {
        let request = self
            .http
            .get(format!("{}/metrics", process.metrics()))
            .bearer_auth(METRICS_TOKEN)
            .timeout(RESPONSE_TIMEOUT);
        request.send().await.ok()?.error_for_status().ok()?.text().await.ok()
    }

    /// A value of a node's metrics.
    pub async fn metric(&self, node: usize, name: &str) -> u64 {
        let text = self.metrics(&self.nodes[node]).await;
        let line = text.lines().find(|line| line.split(' ').next() == Some(name));
        line.and_then(|line| line.split(' ').nth(1)?.parse().ok())
            .unwrap_or_else(|| panic!("no metric {name} in\n{text}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for process in self.nodes.iter().chain(&self.servers) {
                eprintln!("--- {}\n{}", process.name, process.log_tail());
            }
        }
        self.kill_all();
    }
}

fn configure(dir: &Path, setup: &Setup, secret: &ClusterSecret) -> (Vec<Process>, Vec<Process>) {
    let ports: Vec<[Port; 4]> = (0..setup.nodes).map(|_| [(); 4].map(|()| Port::take())).collect();
    let members: String = ports
        .iter()
        .enumerate()
        .map(|(at, [http, peer, ..])| {
            format!(
                "[[cluster.members]]\nid = {}\nurl = \"{}\"\npeer = \"{}\"\n",
                at + 1,
                http.url(),
                peer.member_url()
            )
        })
        .collect();
    let directory: Vec<String> = ports.iter().map(|[_, peer, ..]| format!("\"{}\"", peer.member_url())).collect();
    let mut nodes = Vec::new();
    for (at, [http, peer, s3, metrics]) in ports.into_iter().enumerate() {
        let id = at + 1;
        let text = format!(
            "[node]\nid = {id}\ndata_dir = \"directory-{id}\"\nlisten = \"{}\"\nadvertise = \"{}\"\npeer_listen = \"{}\"\npeer_advertise = \"{}\"\n\
             [storage]\nreserve = \"{RESERVE}\"\n[s3]\nlisten = \"{}\"\n[metrics]\nlisten = \"{}\"\n\
             [cluster]\nname = \"test\"\nsecret_file = \"cluster.secret\"\n{members}",
            http.address(),
            http.url(),
            peer.address(),
            peer.member_url(),
            s3.address(),
            metrics.address(),
        );
        let url = http.url();
        nodes.push(Process::new(
            dir,
            "directory",
            format!("directory-{id}"),
            url,
            &text,
            vec![http, peer, s3, metrics],
            setup.environment.clone(),
        ));
    }
    let mut servers = Vec::new();
    let packing = match setup.packs {
        true => Vec::new(),
        false => vec![("RINGMASTER__STORE__PACK_BELOW", "0".to_owned())],
    };
    for at in 0..setup.servers {
        let (port, metrics) = (Port::take(), Port::take());
        let id = at + 1;
        write_secret(&dir.join(format!("fileserver-{id}.token")), join_token(secret, None).as_str());
        let machine = if setup.machines { format!("machine = \"machine-{id}\"\n") } else { String::new() };
        let text = format!(
            "[server]\ndata_dir = \"fileserver-{id}\"\nlisten = \"{}\"\nadvertise = \"{}\"\nzone = \"a\"\n{machine}\
             [metrics]\nlisten = \"{}\"\n[cluster]\ndirectory = [{}]\njoin_token_file = \"fileserver-{id}.token\"\n",
            port.address(),
            port.member_url(),
            metrics.address(),
            directory.join(", "),
        );
        let url = port.member_url();
        let name = format!("fileserver-{id}");
        servers.push(Process::new(dir, "fileserver", name, url, &text, vec![port, metrics], packing.clone()));
    }
    (nodes, servers)
}

fn client_of(credentials: MemberCredentials) -> reqwest::Client {
    MemberClients::new(credentials, |client| client.timeout(TRANSFER_TIMEOUT))
        .of(ExpectedPeer::AnyDirectory)
        .expect("an HTTP client")
}

/// A join token for one file server, valid for an hour.
pub fn join_token(secret: &ClusterSecret, replaces: Option<ServerUuid>) -> SignedJoinToken {
    let clock = SharedClock::system();
    let authority = CertificateAuthority::new(secret).expect("an authority").public();
    let ends_ms = clock.wall_ms() + 3_600_000;
    JoinToken { authority, id: TokenId(clock.random_u128()), ends_ms, replaces }.sign(secret)
}

/// Sends a request and returns the status and JSON body. Status 0 means that there was no response.
async fn reply(request: RequestBuilder) -> (u16, Value) {
    match request.send().await {
        Ok(reply) => (reply.status().as_u16(), reply.json().await.unwrap_or(Value::Null)),
        Err(_) => (0, Value::Null),
    }
}

/// Writes a file with mode 0600, which the program requires for secrets.
pub fn write_secret(file: &Path, text: &str) {
    fs::write(file, text).expect("the secret is written");
    fs::set_permissions(file, fs::Permissions::from_mode(0o600)).expect("its mode is set");
}

fn fresh_key() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("test-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}
