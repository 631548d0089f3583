//! Both ends of a channel, over sockets and TLS, with a link between them that fails.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};

use super::client::HttpPeerTransport;
use super::frames::MAX_IN_FLIGHT;
use super::*;
use ringmaster_listener::{ConnectionLimiter, ListenerLimits, ListenerMetrics};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::{CertificateAuthority, MemberCredentials, MemberIdentity};

const DEADLINE: Duration = Duration::from_secs(60);

/// Responds to a call with its body. The body `hold` waits for `release`, and `refuse` is refused.
struct Echo {
    held: AtomicUsize,
    release: Arc<Semaphore>,
}

impl PeerCallHandler for Echo {
    fn serve(&self, IncomingCall { body, .. }: IncomingCall) -> BoxFuture<'static, Result<Bytes, String>> {
        self.held.fetch_add(usize::from(body == "hold"), Ordering::SeqCst);
        let release = Arc::clone(&self.release);
        Box::pin(async move {
            if body == "hold" {
                drop(release.acquire().await);
            }
            if body == "refuse" { Err("no".to_owned()) } else { Ok(body) }
        })
    }
}

/// Counts connections, and breaks or silences the open ones.
#[derive(Default)]
struct Link {
    connections: AtomicUsize,
    breaks: Notify,
    falls_silent: Notify,
}

struct Pair {
    peers: HttpPeerTransport,
    target: PeerTarget,
    link: Arc<Link>,
    echo: Arc<Echo>,
    server_credentials: MemberCredentials,
}

fn authority(secret: u8) -> CertificateAuthority {
    CertificateAuthority::new(&ClusterSecret::from_bytes([secret; 32])).unwrap()
}

fn credentials(node: u64) -> MemberCredentials {
    MemberCredentials::issued(&authority(7), MemberIdentity::Directory(NodeId(node)), &SharedClock::system()).unwrap()
}

impl Pair {
    async fn new() -> Self {
        let (listener, server_credentials) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), credentials(1));
        let (behind, link) = (listener.local_addr().unwrap(), Arc::<Link>::default());
        let echo = Arc::new(Echo { held: AtomicUsize::new(0), release: Arc::new(Semaphore::new(0)) });
        let socket = ringmaster_listener::ListenSocket::from_std(listener).unwrap();
        let port = (socket, ConnectionLimiter::new("peers", ListenerLimits::default(), ListenerMetrics::default()));
        server::start(port, server_credentials.clone(), NodeId(1), echo.clone(), None).unwrap();
        let (front, shared) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::clone(&link));
        let target = PeerTarget { id: NodeId(1), address: format!("https://{}", front.local_addr().unwrap()) };
        tokio::spawn(async move {
            while let Ok((mut near, _)) = front.accept().await {
                let (mut far, link) = (TcpStream::connect(behind).await.unwrap(), Arc::clone(&shared));
                link.connections.fetch_add(1, Ordering::SeqCst);
                tokio::spawn(async move {
                    tokio::select! {
                        biased;
                        () = link.breaks.notified() => {}
                        () = link.falls_silent.notified() => pending().await,
                        _ = copy_bidirectional(&mut near, &mut far) => {}
                    }
                });
            }
        });
        let peers = HttpPeerTransport::new(NodeId(2), &credentials(2), SharedClusterId::default());
        let pair = Self { peers, target, link, echo, server_credentials };
        until(async || pair.call("there?").await.is_ok()).await;
        pair.link.connections.store(0, Ordering::SeqCst);
        pair
    }

    fn call(&self, body: impl Into<Bytes>) -> BoxFuture<'static, Result<Bytes, PeerCallError>> {
        self.peers.call(&self.target, PeerCallKind::Service, body.into(), DEADLINE)
    }

    fn held(&self) -> usize {
        self.echo.held.load(Ordering::SeqCst)
    }
}

async fn until(condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !condition().await {
        assert!(Instant::now() < deadline, "it never came to that");
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_share_a_connection_but_fail_independently() {
    let pair = Pair::new().await;
    let held = tokio::spawn(pair.call("hold"));
    assert_eq!(pair.call("refuse").await, Err(PeerCallError::Refused("no".into())));
    assert!(matches!(pair.call(vec![0; MAX_BODY_BYTES + 1]).await, Err(PeerCallError::Refused(_))));
    let bodies = [MAX_BODY_BYTES, 3 << 20, 5 << 20].into_iter().chain(0..3000).map(|size| vec![size as u8; size]);
    let answers = join_all(bodies.clone().map(|body| pair.call(body))).await;
    assert!(answers.into_iter().map(Result::unwrap).eq(bodies));
    assert!(!held.is_finished());
    assert_eq!(pair.link.connections.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn in_flight_calls_are_bounded_and_block_no_other_lane() {
    let pair = Pair::new().await;
    let calls = tokio::spawn(join_all((0..3 * MAX_IN_FLIGHT).map(|_| pair.call("hold"))));
    until(async || pair.held() >= MAX_IN_FLIGHT).await;
    until(async || pair.peers.call(&pair.target, PeerCallKind::Heartbeat, Bytes::new(), DEADLINE).await.is_ok()).await;
    assert_eq!(pair.held(), MAX_IN_FLIGHT);
    pair.echo.release.close();
    assert!(calls.await.unwrap().iter().all(Result::is_ok));
}

#[tokio::test]
async fn cancelling_a_call_cancels_only_its_handler() {
    let pair = Pair::new().await;
    let stays = tokio::spawn(pair.call("hold"));
    let given_up = tokio::spawn(join_all((1..MAX_IN_FLIGHT).map(|_| pair.call("hold"))));
    until(async || pair.held() == MAX_IN_FLIGHT).await;
    given_up.abort();
    until(async || Arc::strong_count(&pair.echo.release) == 2).await;
    pair.echo.release.close();
    assert_eq!(stays.await.unwrap().unwrap(), "hold");
}

#[tokio::test]
async fn possibly_delivered_call_is_never_reported_as_unsent() {
    let pair = Pair::new().await;
    let (sent, unsent) = (tokio::spawn(pair.call("hold")), pair.call("hold"));
    until(async || pair.held() == 1).await;
    pair.link.breaks.notify_waiters();
    assert!(matches!(sent.await.unwrap(), Err(PeerCallError::Broken(_))));
    assert!(matches!(unsent.await, Err(PeerCallError::Unreachable(_))));
    until(async || pair.call("again").await.is_ok()).await;
    assert_eq!(pair.held(), 1);
    // The server's in-flight calls have ended with the connection.
    until(async || Arc::strong_count(&pair.echo.release) == 1).await;
}

#[tokio::test]
async fn a_connection_that_falls_silent_is_replaced() {
    let pair = Pair::new().await;
    pair.link.falls_silent.notify_waiters();
    until(async || {
        pair.peers.call(&pair.target, PeerCallKind::Service, Bytes::new(), Duration::from_millis(100)).await.is_ok()
    })
    .await;
    assert!(pair.link.connections.load(Ordering::SeqCst) > 0);
}

#[tokio::test]
async fn channel_serves_only_trusted_callers() {
    let pair = Pair::new().await;
    let liar = HttpPeerTransport::new(NodeId(3), &credentials(2), SharedClusterId::default());
    let lie = || liar.call(&pair.target, PeerCallKind::Service, "hold".into(), DEADLINE);
    until(async || matches!(lie().await, Err(PeerCallError::Refused(why)) if why.contains("certificate of node 2")))
        .await;
    pair.server_credentials.believe(vec![authority(8).public()]);
    assert!(matches!(pair.call("hold").await, Err(PeerCallError::Refused(why)) if why.contains("a retired CA")));
    assert_eq!(pair.held(), 0);
}

#[test]
fn only_adjacent_protocol_versions_are_compatible() {
    assert!(check_protocol(PROTOCOL_VERSION).is_ok());
    assert!(check_protocol(PROTOCOL_VERSION + 1).is_ok() && check_protocol(PROTOCOL_VERSION - 1).is_ok());
    let refused = check_protocol(PROTOCOL_VERSION + 2).expect_err("two ahead");
    assert!(refused.contains("upgrade the older"), "{refused}");
    assert!(check_protocol(u64::MAX).is_err());
}
