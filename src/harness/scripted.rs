//! A mock node that follows a script, for behaviour that a real node shows only rarely, such as an interrupted
//! response. It does not model Ringmaster's logic; real clusters are tested elsewhere.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, Method, Request, Uri};
use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use ringmaster_protocol::node_proof::{CHALLENGE, CLUSTER_KEY, NODE_PROOF, NodeProofStatement};
use ringmaster_protocol::problem::{Code, Problem};
use ringmaster_protocol::signature::SigningKey;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use url::Url;

/// A request as it arrived.
#[derive(Clone, Debug)]
pub struct RecordedRequest {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl RecordedRequest {
    pub fn path(&self) -> &str {
        self.uri.path()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("text"))
    }

    pub fn key(&self) -> &str {
        self.header("idempotency-key").expect("every change has a key")
    }
}

/// The node's reaction to a request.
pub enum ScriptedAction {
    Respond(Response<Body>),
    /// Closes the connection without a response.
    HangUp,
    /// Keeps the connection open and never responds.
    Hang,
}

impl ScriptedAction {
    pub fn json(status: u16, body: &serde_json::Value) -> Self {
        let body = Body::from(body.to_string());
        Self::Respond(Response::builder().status(status).header("content-type", "application/json").body(body).unwrap())
    }

    pub fn problem(code: Code) -> Self {
        Self::problem_after(code, None)
    }

    pub fn problem_after(code: Code, retry_after: Option<u64>) -> Self {
        let problem = Problem::new(code, format!("a scripted {}", code.as_str()), "request-1");
        let mut builder = Response::builder().status(code.status());
        if let Some(seconds) = retry_after {
            builder = builder.header("retry-after", seconds);
        }
        Self::Respond(builder.body(Body::from(serde_json::to_vec(&problem).unwrap())).unwrap())
    }

    /// Headers, some bytes, and then a broken connection.
    pub fn broken_body(status: u16, headers: &[(&str, String)], bytes: &[u8]) -> Self {
        let bytes = Bytes::copy_from_slice(bytes);
        let broken = stream::iter([Ok(bytes)]).chain(stream::once(async {
            // Let the bytes be sent before the connection is closed.
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            Err(io::Error::other("scripted"))
        }));
        Self::with(status, headers, Body::from_stream(broken))
    }

    /// Headers, some bytes, and then nothing more.
    pub fn stalled_body(status: u16, headers: &[(&str, String)], bytes: &[u8]) -> Self {
        let bytes = Bytes::copy_from_slice(bytes);
        let stalled = stream::iter([Ok::<_, io::Error>(bytes)]).chain(stream::pending());
        Self::with(status, headers, Body::from_stream(stalled))
    }

    pub fn with(status: u16, headers: &[(&str, String)], body: impl Into<Body>) -> Self {
        let mut builder = Response::builder().status(status);
        for (name, value) in headers {
            builder = builder.header(*name, value);
        }
        Self::Respond(builder.body(body.into()).unwrap())
    }
}

type Script = dyn Fn(usize, &RecordedRequest) -> ScriptedAction + Send + Sync;

/// A scripted node on a port of its own. It stops when it is dropped.
pub struct ScriptedNode {
    pub url: Url,
    state: Arc<ScriptedNodeState>,
    task: JoinHandle<()>,
}

struct ScriptedNodeState {
    script: Box<Script>,
    /// The number of body bytes to read before calling the script; `None` reads the whole body.
    read_limit: Option<usize>,
    seen: Mutex<Vec<RecordedRequest>>,
    cluster: Mutex<Option<serde_json::Value>>,
    /// The delay of each response.
    latency: Mutex<Duration>,
    /// The seed of the cluster's key, and the URL that the node signs as its own.
    identity: Mutex<(u8, Url)>,
    tokens: AtomicUsize,
}

impl ScriptedNode {
    /// `script` gets the number of the request (from 0; `/cluster` does not count) and the request.
    pub async fn start(script: impl Fn(usize, &RecordedRequest) -> ScriptedAction + Send + Sync + 'static) -> Self {
        Self::start_reading(None, script).await
    }

    pub async fn start_reading(
        read_limit: Option<usize>,
        script: impl Fn(usize, &RecordedRequest) -> ScriptedAction + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url: Url = format!("http://{}", listener.local_addr().expect("an address")).parse().expect("a url");
        let state = Arc::new(ScriptedNodeState {
            script: Box::new(script),
            read_limit,
            seen: Mutex::default(),
            cluster: Mutex::default(),
            latency: Mutex::default(),
            identity: Mutex::new((0, url.clone())),
            tokens: AtomicUsize::new(0),
        });
        let task = tokio::spawn(serve(listener, state.clone()));
        Self { url, state, task }
    }

    /// The requests received so far, except for `/cluster` and `/healthz`.
    pub fn seen(&self) -> Vec<RecordedRequest> {
        self.state.seen.lock().unwrap().clone()
    }

    /// How many requests had an `Authorization` header, on any path.
    pub fn tokens_seen(&self) -> usize {
        self.state.tokens.load(Ordering::Relaxed)
    }

    /// Switches to the key of another cluster with the same id. All nodes start with the key 0.
    pub fn set_key(&self, seed: u8) {
        self.state.identity.lock().unwrap().0 = seed;
    }

    /// Makes the node respond to challenges with the proof of the node at `url`, as a relay would.
    pub fn set_proof_url(&self, url: &Url) {
        self.state.identity.lock().unwrap().1 = url.clone();
    }

    /// Delays all later responses, on every path.
    pub fn set_latency(&self, latency: Duration) {
        *self.state.latency.lock().unwrap() = latency;
    }

    /// From now on `/cluster` names `leader` among `nodes`; the first is this node.
    pub fn set_cluster(&self, nodes: &[(u64, &Url)], leader: Option<u64>) {
        let infos: Vec<_> = nodes
            .iter()
            .map(|(node_id, url)| {
                json!({
                    "node_id": node_id, "role": if Some(*node_id) == leader { "leader" } else { "follower" },
                    "url": url.as_str(), "peer": "http://127.0.0.1:1", "reachable": true,
                    "last_log_index": 1, "applied_index": 1,
                })
            })
            .collect();
        *self.state.cluster.lock().unwrap() = Some(json!({
            "cluster_id": "0", "name": "test", "node_id": nodes[0].0, "leader_id": leader, "term": 1, "nodes": infos,
        }));
    }
}

impl Drop for ScriptedNode {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(listener: TcpListener, state: Arc<ScriptedNodeState>) {
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let state = state.clone();
        let service = service_fn(move |request| respond(request, state.clone()));
        connections.spawn(async move {
            // Connection errors are expected, because scripts cause them.
            let _ = http1::Builder::new().serve_connection(TokioIo::new(socket), service).await;
        });
    }
}

async fn respond(
    request: Request<hyper::body::Incoming>,
    state: Arc<ScriptedNodeState>,
) -> Result<Response<Body>, io::Error> {
    let (parts, mut incoming) = request.into_parts();
    let latency = *state.latency.lock().unwrap();
    tokio::time::sleep(latency).await;
    state.tokens.fetch_add(usize::from(parts.headers.contains_key("authorization")), Ordering::Relaxed);
    let (seed, own_url) = state.identity.lock().unwrap().clone();
    let key = || SigningKey::from_seed(&[seed; 32]);
    if parts.uri.path() == "/cluster" {
        let cluster = state.cluster.lock().unwrap().clone();
        let action = cluster
            .map_or_else(|| ScriptedAction::problem(Code::NoLeader), |cluster| ScriptedAction::json(200, &cluster));
        let ScriptedAction::Respond(mut response) = action else { unreachable!("it answers") };
        response.headers_mut().insert(CLUSTER_KEY, key().public().to_string().parse().unwrap());
        return Ok(response);
    }
    if parts.uri.path() == "/healthz" {
        // Clients call this to verify a member, and while another call is slow.
        let mut response = Response::new(Body::from("ok"));
        if let Some(challenge) = parts.headers.get(CHALLENGE) {
            let (origin, challenge) = (own_url.origin().ascii_serialization(), challenge.to_str().unwrap());
            let proof = NodeProofStatement { cluster_id: "0", origin: &origin, challenge }.sign(&key());
            response.headers_mut().insert(NODE_PROOF, proof.parse().unwrap());
        }
        return Ok(response);
    }
    let mut body = Vec::new();
    while state.read_limit.is_none_or(|limit| body.len() < limit) {
        let Some(Ok(frame)) = incoming.frame().await else { break };
        body.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    let seen = RecordedRequest { method: parts.method, uri: parts.uri, headers: parts.headers, body: body.into() };
    let number = {
        let mut all = state.seen.lock().unwrap();
        all.push(seen.clone());
        all.len() - 1
    };
    match (state.script)(number, &seen) {
        ScriptedAction::Respond(response) => Ok(response),
        ScriptedAction::HangUp => Err(io::Error::other("scripted")),
        ScriptedAction::Hang => std::future::pending().await,
    }
}

/// The URL of a port without a listener.
pub async fn closed_port_url() -> Url {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    format!("http://{}", listener.local_addr().expect("an address")).parse().expect("a url")
}

/// A stat as a node sends it.
pub fn stat(path: &str, file_id: u64, content: &[u8]) -> serde_json::Value {
    json!({
        "file_id": file_id, "path": path, "kind": "file", "owner": "ann", "owner_id": 1, "permission": "owner",
        "version": 1, "size": content.len(), "sha256": null, "content_type": "text/plain",
        "created_at": "2026-01-01T00:00:00Z", "modified_at": "2026-01-01T00:00:00Z", "replicas": [], "lock": null,
    })
}

pub fn mkdir_response() -> ScriptedAction {
    ScriptedAction::json(201, &stat("/d", 9, b""))
}
