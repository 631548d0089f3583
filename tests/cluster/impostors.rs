//! An impostor at a dead member's address is not trusted and receives no data, even if it is another member.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::StatusCode;
use ringmaster::clock::SharedClock;
use ringmaster::domain::{NodeId, ServerUuid};
use ringmaster::protocol::secret::ClusterSecret;
use ringmaster::trust::{Authority, Credentials, Identity};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use ringmaster_harness::tls;
use ringmaster_harness::{Cluster, Setup, until};

/// How an impostor poses as a member.
#[derive(Clone, Copy, Debug)]
enum Impersonation {
    /// Without TLS, responding 200 to everything.
    Plain,
    /// With the member's name in a certificate of another cluster.
    Foreign(Identity),
    /// With a valid certificate of this cluster for another role or member.
    Other(Identity),
}

/// A mock server at a member's address.
struct Impostor {
    /// The number of requests received over TLS.
    requests: Arc<AtomicUsize>,
    /// All bytes received without TLS.
    received: Arc<Mutex<Vec<u8>>>,
}

impl Impostor {
    async fn at(address: &str, how: Impersonation, secret: &str) -> Self {
        let (requests, received) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(Vec::new())));
        let mut listener = None;
        until("the address is free", async || {
            listener = TcpListener::bind(address).await.ok();
            listener.is_some()
        })
        .await;
        let listener = listener.expect("bound");
        let ours = ClusterSecret::parse(secret).expect("a secret");
        let credentials = |secret: &ClusterSecret, identity| {
            let authority = Authority::new(secret).expect("an authority");
            Credentials::issued(&authority, identity, &SharedClock::system()).expect("a certificate")
        };
        let credentials = match how {
            Impersonation::Plain => {
                tokio::spawn(serve_plaintext(listener, received.clone()));
                return Self { requests, received };
            }
            Impersonation::Foreign(identity) => credentials(&ClusterSecret::from_bytes([3; 32]), identity),
            Impersonation::Other(identity) => credentials(&ours, identity),
        };
        let counted = requests.clone();
        let router = Router::new().fallback(async move || {
            counted.fetch_add(1, Ordering::SeqCst);
            StatusCode::OK
        });
        tls::serve(listener, &credentials, router);
        Self { requests, received }
    }

    /// Asserts that the impostor has received neither a request nor the secret.
    fn assert_nothing_leaked(&self, secret: &str, what: &str) {
        assert_eq!(self.requests.load(Ordering::SeqCst), 0, "{what}: requests came through");
        let received = self.received.lock().expect("no handler panics");
        let contains = |needle: &[u8]| received.windows(needle.len()).any(|window| window == needle);
        assert!(!contains(secret.as_bytes()), "{what}: it heard the secret");
        assert!(!contains(b"HTTP/1.1"), "{what}: a request came in clear");
    }
}

async fn serve_plaintext(listener: TcpListener, received: Arc<Mutex<Vec<u8>>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let received = received.clone();
        tokio::spawn(async move {
            let mut piece = [0; 4096];
            while let Ok(count @ 1..) = stream.read(&mut piece).await {
                received.lock().expect("no handler panics").extend_from_slice(&piece[..count]);
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").await;
            }
        });
    }
}

/// One real node of three is no quorum, even if impostors respond at the other two addresses.
#[tokio::test(flavor = "multi_thread")]
async fn impostor_nodes_do_not_form_a_quorum() {
    let server = Impersonation::Other(Identity::FileServer(ServerUuid(1)));
    for how in [Impersonation::Plain, Impersonation::Foreign(Identity::Directory(NodeId(2))), server] {
        let mut cluster = Cluster::start(3, 1).await;
        let secret = cluster.secret.clone();
        let (status, reply) = cluster.post_with_retry(&cluster.admin, 0, "/mkdir", &json!({"path": "/before"})).await;
        assert_eq!(status, 201, "{reply}");
        let mut impostors = Vec::new();
        for at in [1, 2] {
            cluster.nodes[at].kill();
            // The same false identity is used at the third node's address.
            impostors.push(Impostor::at(&cluster.nodes[at].ports[1].address(), how, &secret).await);
        }
        for attempt in 0..4 {
            let body = json!({"path": format!("/never{attempt}")});
            let (status, reply) = cluster.post(&cluster.admin, 0, "/mkdir", &body).await;
            assert!(!(200..300).contains(&status), "{how:?}: acknowledged without a majority: {reply}");
        }
        for liar in &impostors {
            liar.assert_nothing_leaked(&secret, &format!("{how:?}"));
        }
    }
}

/// A write that only impostors acknowledge is not acknowledged to the client.
#[tokio::test(flavor = "multi_thread")]
async fn impostor_file_servers_receive_no_writes() {
    for how in [
        Impersonation::Plain,
        Impersonation::Foreign(Identity::FileServer(ServerUuid(1))),
        Impersonation::Other(Identity::FileServer(ServerUuid(1))),
        Impersonation::Other(Identity::Directory(NodeId(1))),
    ] {
        let setup = Setup::new(1, 2).with("RINGMASTER__DETECTION__DEAD_AFTER", "2s");
        let mut cluster = Cluster::set_up(setup).await;
        let secret = cluster.secret.clone();
        let mut impostors = Vec::new();
        for at in [0, 1] {
            cluster.servers[at].kill();
            impostors.push(Impostor::at(&cluster.servers[at].ports[0].address(), how, &secret).await);
        }
        for attempt in 0..3 {
            let call = format!("/write?path=/f{attempt}");
            let (status, reply) = cluster.put(&cluster.admin, 0, &call, "bytes", &[]).await;
            assert!(!(200..300).contains(&status), "{how:?}: acknowledged, and stored nowhere: {reply}");
        }
        until("both are known to be down", async || {
            let ring = cluster.get(0, "/ring").await.1;
            ring["servers"].as_array().is_some_and(|servers| servers.iter().all(|server| server["state"] == "down"))
        })
        .await;
        for liar in &impostors {
            liar.assert_nothing_leaked(&secret, &format!("{how:?}"));
        }
    }
}

/// A file server neither sends data to an impostor of a directory node nor obeys it.
#[tokio::test(flavor = "multi_thread")]
async fn file_servers_reject_an_impostor_node() {
    for how in [
        Impersonation::Plain,
        Impersonation::Foreign(Identity::Directory(NodeId(1))),
        Impersonation::Other(Identity::Operator),
    ] {
        let mut cluster = Cluster::start(1, 1).await;
        let secret = cluster.secret.clone();
        let (status, _) = cluster.put(&cluster.admin, 0, "/write?path=/f", "bytes", &[]).await;
        assert_eq!(status, 201);
        cluster.nodes[0].kill();
        let liar = Impostor::at(&cluster.nodes[0].ports[1].address(), how, &secret).await;
        until("its heartbeats are not taken", async || {
            cluster.servers[0].log_text().contains("does not accept heartbeats")
        })
        .await;
        cluster.servers[0].kill();
        cluster.servers[0].start();
        until("it is not admitted", async || cluster.servers[0].log_text().contains("registration failed; retrying"))
            .await;
        let alive = cluster.http.get(format!("{}/healthz", cluster.servers[0].metrics())).send().await;
        assert!(alive.is_ok_and(|response| response.status() == 200), "{how:?}: it goes on and asks again");
        liar.assert_nothing_leaked(&secret, &format!("{how:?}"));
    }
}
