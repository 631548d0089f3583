//! Both ends of a channel, over sockets and TLS, with a link between them that fails.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};

use super::client::HttpPeers;
use super::frames::MAX_IN_HAND;
use super::*;
use ringmaster_listener::{Counts, Gate, Limits};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::{CertificateAuthority, Credentials, Identity};

const DEADLINE: Duration = Duration::from_secs(60);

/// Responds to a call with its body. The body `hold` waits for `release`, and `refuse` is refused.
struct Echo {
    held: AtomicUsize,
    let_go: Arc<Semaphore>,
}

impl Inbound for Echo {
    fn serve(&self, Arrived { body, .. }: Arrived) -> BoxFuture<'static, Result<Bytes, String>> {
        self.held.fetch_add(usize::from(body == "hold"), Ordering::SeqCst);
        let let_go = Arc::clone(&self.let_go);
        Box::pin(async move {
            if body == "hold" {
                drop(let_go.acquire().await);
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
    peers: HttpPeers,
    target: Target,
    link: Arc<Link>,
    echo: Arc<Echo>,
    answering: Credentials,
}

fn authority(secret: u8) -> CertificateAuthority {
    CertificateAuthority::new(&ClusterSecret::from_bytes([secret; 32])).unwrap()
}

fn credentials(node: u64) -> Credentials {
    Credentials::issued(&authority(7), Identity::Directory(NodeId(node)), &SharedClock::system()).unwrap()
}

impl Pair {
    async fn new() -> Self {
        let (listener, answering) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), credentials(1));
        let (behind, link) = (listener.local_addr().unwrap(), Arc::<Link>::default());
        let echo = Arc::new(Echo { held: AtomicUsize::new(0), let_go: Arc::new(Semaphore::new(0)) });
        let socket = ringmaster_listener::Socket::from_std(listener).unwrap();
        let port = (socket, Gate::new("peers", Limits::default(), Counts::default()));
        server::start(port, answering.clone(), NodeId(1), echo.clone(), None).unwrap();
        let (front, shared) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::clone(&link));
        let target = Target { id: NodeId(1), address: format!("https://{}", front.local_addr().unwrap()) };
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
        let peers = HttpPeers::new(NodeId(2), &credentials(2), KnownCluster::default());
        let pair = Self { peers, target, link, echo, answering };
        until(async || pair.ask("there?").await.is_ok()).await;
        pair.link.connections.store(0, Ordering::SeqCst);
        pair
    }

    fn ask(&self, body: impl Into<Bytes>) -> BoxFuture<'static, Result<Bytes, CallError>> {
        self.peers.call(&self.target, Call::Ask, body.into(), DEADLINE)
    }

    fn held(&self) -> usize {
        self.echo.held.load(Ordering::SeqCst)
    }
}

async fn until(is_so: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !is_so().await {
        assert!(Instant::now() < deadline, "it never came to that");
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_share_a_connection_and_no_fate() {
    let pair = Pair::new().await;
    let held = tokio::spawn(pair.ask("hold"));
    assert_eq!(pair.ask("refuse").await, Err(CallError::Refused("no".into())));
    assert!(matches!(pair.ask(vec![0; MAX_BODY_BYTES + 1]).await, Err(CallError::Refused(_))));
    let bodies = [MAX_BODY_BYTES, 3 << 20, 5 << 20].into_iter().chain(0..3000).map(|size| vec![size as u8; size]);
    let answers = join_all(bodies.clone().map(|body| pair.ask(body))).await;
    assert!(answers.into_iter().map(Result::unwrap).eq(bodies));
    assert!(!held.is_finished());
    assert_eq!(pair.link.connections.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn calls_in_hand_are_bounded_and_hold_up_no_other_lane() {
    let pair = Pair::new().await;
    let calls = tokio::spawn(join_all((0..3 * MAX_IN_HAND).map(|_| pair.ask("hold"))));
    until(async || pair.held() >= MAX_IN_HAND).await;
    until(async || pair.peers.call(&pair.target, Call::Heartbeat, Bytes::new(), DEADLINE).await.is_ok()).await;
    assert_eq!(pair.held(), MAX_IN_HAND);
    pair.echo.let_go.close();
    assert!(calls.await.unwrap().iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_call_that_is_given_up_ends_at_the_other_side_and_no_other_does() {
    let pair = Pair::new().await;
    let stays = tokio::spawn(pair.ask("hold"));
    let given_up = tokio::spawn(join_all((1..MAX_IN_HAND).map(|_| pair.ask("hold"))));
    until(async || pair.held() == MAX_IN_HAND).await;
    given_up.abort();
    until(async || Arc::strong_count(&pair.echo.let_go) == 2).await;
    pair.echo.let_go.close();
    assert_eq!(stays.await.unwrap().unwrap(), "hold");
}

#[tokio::test]
async fn a_call_that_may_have_arrived_is_never_said_not_to_have() {
    let pair = Pair::new().await;
    let (sent, unsent) = (tokio::spawn(pair.ask("hold")), pair.ask("hold"));
    until(async || pair.held() == 1).await;
    pair.link.breaks.notify_waiters();
    assert!(matches!(sent.await.unwrap(), Err(CallError::Broken(_))));
    assert!(matches!(unsent.await, Err(CallError::Unreachable(_))));
    until(async || pair.ask("again").await.is_ok()).await;
    assert_eq!(pair.held(), 1);
    // The server's in-flight calls have ended with the connection.
    until(async || Arc::strong_count(&pair.echo.let_go) == 1).await;
}

#[tokio::test]
async fn a_connection_that_falls_silent_is_replaced() {
    let pair = Pair::new().await;
    pair.link.falls_silent.notify_waiters();
    until(async || pair.peers.call(&pair.target, Call::Ask, Bytes::new(), Duration::from_millis(100)).await.is_ok())
        .await;
    assert!(pair.link.connections.load(Ordering::SeqCst) > 0);
}

#[tokio::test]
async fn a_channel_serves_only_who_is_believed() {
    let pair = Pair::new().await;
    let liar = HttpPeers::new(NodeId(3), &credentials(2), KnownCluster::default());
    let lie = || liar.call(&pair.target, Call::Ask, "hold".into(), DEADLINE);
    until(async || matches!(lie().await, Err(CallError::Refused(why)) if why.contains("certificate of node 2"))).await;
    pair.answering.believe(vec![authority(8).public()]);
    assert!(matches!(pair.ask("hold").await, Err(CallError::Refused(why)) if why.contains("a retired CA")));
    assert_eq!(pair.held(), 0);
}

#[test]
fn neighbouring_versions_understand_each_other_and_no_others() {
    assert!(check_protocol(PROTOCOL).is_ok());
    assert!(check_protocol(PROTOCOL + 1).is_ok() && check_protocol(PROTOCOL - 1).is_ok());
    let refused = check_protocol(PROTOCOL + 2).expect_err("two ahead");
    assert!(refused.contains("upgrade the older"), "{refused}");
    assert!(check_protocol(u64::MAX).is_err());
}
