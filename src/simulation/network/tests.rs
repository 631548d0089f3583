//! Requests between two endpoints, without processes or HTTP servers.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use tokio::time::{Instant, sleep, timeout};

use super::*;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::network::HostNetwork as _;
use ringmaster_trust::simulated::SimulatedCaller;
use ringmaster_trust::{ExpectedPeer, MemberCredentials};
use ringmaster_types::PublicKey;

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
const SERVER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));
const MINUTE: Duration = Duration::from_secs(60);

struct Pair {
    network: SimNetwork,
    client: SimEndpoint,
    server: SimEndpoint,
    port: mpsc::UnboundedReceiver<SimulatedRequest>,
}

impl Pair {
    fn new(seed: u64, conditions: NetworkConditions) -> Self {
        let network = SimNetwork::new(Rng::with_seed(seed));
        network.set_conditions(conditions);
        let (client, server) = (network.attach("client", CLIENT), network.attach("server", SERVER));
        Self { port: server.listen(80), network, client, server }
    }

    fn send(&self, body: HostNetworkBody) -> BoxedTask<io::Result<Response<HostNetworkBody>>> {
        self.client.send(Request::post("http://10.0.0.2:80/path?query").body(body).expect("a request"))
    }

    async fn arrival(&mut self) -> Option<SimulatedRequest> {
        timeout(MINUTE, self.port.recv()).await.ok().flatten()
    }
}

fn full(bytes: &'static [u8]) -> HostNetworkBody {
    Full::new(Bytes::from_static(bytes)).map_err(|never| match never {}).boxed_unsync()
}

/// A body that ends when the sender is dropped.
fn piped() -> (mpsc::UnboundedSender<Bytes>, HostNetworkBody) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let frames = stream::poll_fn(move |context| {
        receiver.poll_recv(context).map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    });
    (sender, StreamBody::new(frames).boxed_unsync())
}

fn kind(outcome: io::Result<Response<HostNetworkBody>>) -> ErrorKind {
    outcome.expect_err("no response").kind()
}

#[tokio::test(start_paused = true)]
async fn a_perfect_network_takes_no_time() {
    let (mut pair, begun) = (Pair::new(0, NetworkConditions::default()), Instant::now());
    let response = pair.send(full(b"ping"));
    let SimulatedRequest { request, from, respond } = pair.arrival().await.expect("it arrives");
    assert_eq!((request.uri().to_string().as_str(), from.ip()), ("/path?query", CLIENT));
    assert_eq!(request.collect().await.expect("a body").to_bytes(), "ping");
    respond.send(Response::new(full(b"pong"))).expect("the caller waits");
    assert_eq!(response.await.expect("a response").collect().await.expect("a body").to_bytes(), "pong");
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_body_arrives_intact_or_ends_with_an_error() {
    let conditions =
        NetworkConditions { lost: 0.02, reset: 0.02, late: 0.1, late_ms: 500, split: 0.5, ..Default::default() };
    let sent: Vec<u8> = (0..200).collect();
    let mut outcomes = [0; 2];
    for seed in 0..200 {
        let mut pair = Pair::new(seed, NetworkConditions { delayed: 0.5, latency_ms: 5, ..conditions });
        let (sender, body) = piped();
        let _response = pair.send(body);
        sent.chunks(20).for_each(|piece| drop(sender.send(Bytes::copy_from_slice(piece))));
        drop(sender);
        let Some(incoming) = pair.arrival().await else { continue };
        let received = incoming.request.collect().await.map(|body| assert_eq!(body.to_bytes(), sent));
        outcomes[usize::from(received.is_ok())] += 1;
    }
    assert!(outcomes.iter().all(|count| *count > 20), "{outcomes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_killed_process_refuses_and_a_machine_without_power_is_silent() {
    for seed in 0..20 {
        let (pair, begun, resets) = (Pair::new(seed, NetworkConditions::default()), Instant::now(), seed % 2 == 0);
        pair.server.close(resets);
        assert_eq!(kind(pair.send(full(b"")).await) == ErrorKind::ConnectionRefused, resets);
        assert_eq!(begun.elapsed() < Duration::from_millis(100), resets);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_leaves_a_dead_process() {
    let mut pair = Pair::new(0, NetworkConditions::default());
    let (sender, body) = piped();
    let (first, second) = (pair.send(full(b"")), pair.send(full(b"")));
    pair.arrival().await.expect("it arrives").respond.send(Response::new(body)).expect("the caller waits");
    let (streamed, unanswered) = (first.await.expect("a response"), pair.arrival().await.expect("it arrives"));
    pair.server.close(true);
    sender.send(Bytes::from_static(b"too late")).expect("the body is open");
    drop(unanswered.respond.send(Response::new(full(b"too late"))));
    assert!(streamed.into_body().frame().await.expect("no clean end").is_err());
    assert_eq!(kind(second.await), ErrorKind::ConnectionReset);

    let mut pair = Pair::new(0, NetworkConditions::default());
    pair.client.close(true);
    let _response = pair.send(full(b""));
    assert!(pair.arrival().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_blocked_request_arrives_after_the_healing_unless_it_was_reported_undelivered() {
    let mut arrivals = 0;
    for seed in 0..20 {
        let mut pair = Pair::new(seed, NetworkConditions::default());
        pair.network.block(CLIENT, SERVER);
        let outcome = timeout(Duration::from_secs(5), pair.send(full(b""))).await.map(kind);
        assert!(pair.port.is_empty());
        pair.network.unblock(CLIENT, SERVER);
        let has_arrived = pair.arrival().await.is_some();
        assert_eq!(has_arrived, outcome != Ok(ErrorKind::HostUnreachable));
        arrivals += u32::from(has_arrived);
    }
    assert!((1..20).contains(&arrivals));
}

#[tokio::test(start_paused = true)]
async fn a_partition_hides_that_the_caller_has_given_up() {
    let mut pair = Pair::new(0, NetworkConditions::default());
    let response = pair.send(full(b""));
    let mut incoming = pair.arrival().await.expect("it arrives");
    pair.network.block(CLIENT, SERVER);
    drop(response);
    sleep(Duration::from_secs(5)).await;
    assert!(!incoming.respond.is_closed());
    pair.network.unblock(CLIENT, SERVER);
    timeout(Duration::from_secs(1), incoming.respond.closed()).await.expect("the server learns of it");
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_server_certificate_are_not_duplicated() {
    let mut pair = Pair::new(0, NetworkConditions { duplicated: 1.0, ..NetworkConditions::default() });
    let unauthenticated = SimulatedCaller::new(
        &MemberCredentials::new(PublicKey([0; 32]), SharedClock::system()),
        ExpectedPeer::AnyDirectory,
    );
    let request = Request::post("http://10.0.0.2:80/").extension(unauthenticated).body(full(b"")).expect("a request");
    let _responses = (pair.send(full(b"")), pair.client.send(request));
    assert!(pair.arrival().await.is_some() && pair.arrival().await.is_some());
    assert!(pair.arrival().await.is_none());
}
