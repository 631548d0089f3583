//! Handshakes over real sockets, between members and with non-members.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;
use ringmaster_platform::clock::{Clock, SharedClock};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_types::{NodeId, ServerUuid};

const NOW: u64 = 1_800_000_000_000;
const NODE: MemberIdentity = MemberIdentity::Directory(NodeId(1));
const SERVER: MemberIdentity = MemberIdentity::FileServer(ServerUuid(5));

struct FixedClock(u64);

impl Clock for FixedClock {
    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }
    fn wall_ms(&self) -> u64 {
        self.0
    }
    fn fill_random(&self, bytes: &mut [u8]) {
        bytes.fill(9);
    }
}

fn authority(secret: u8) -> CertificateAuthority {
    CertificateAuthority::new(&ClusterSecret::from_bytes([secret; 32])).expect("a secret makes an authority")
}

/// Credentials that trust the CA `trusted`, with a certificate for `identity` from `signer` and a clock that shows
/// `now`.
fn member(
    identity: MemberIdentity,
    signer: &CertificateAuthority,
    trusted: &CertificateAuthority,
    issued_at: u64,
    now: u64,
) -> MemberCredentials {
    let seed = [identity.to_string().len() as u8; 32];
    let credentials = MemberCredentials::new(trusted.public(), SharedClock::new(FixedClock(now)));
    let certificate = signer.issue(identity, SigningKey::from_seed(&seed).public(), issued_at).expect("issued");
    credentials.show(certificate, &seed).expect("a key for it");
    credentials
}

/// The client's identity as the server sees it, or an error if the handshake fails.
async fn handshake(
    server: &MemberCredentials,
    allows_anonymous: bool,
    client: &MemberCredentials,
    expected: ExpectedPeer,
) -> Result<Option<MemberIdentity>, ()> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let acceptor = TlsAcceptor::from(server.server(allows_anonymous).expect("a configuration"));
    let accepting = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.expect("somebody comes");
        let mut stream = acceptor.accept(stream).await.ok()?;
        let seen = stream.get_ref().1.peer_certificates().and_then(|chain| MemberIdentity::of(&chain[0]));
        stream.write_all(b"x").await.ok()?;
        Some(seen)
    });
    let connector = TlsConnector::from(Arc::new(client.client(expected).expect("a configuration")));
    let stream = TcpStream::connect(address).await.expect("it listens");
    let response = async {
        let name = address.ip().into();
        let mut stream = connector.connect(name, stream).await.ok()?;
        // The server's refusal comes after the client's side of the handshake.
        stream.read_u8().await.ok()
    };
    let response = response.await;
    let seen = accepting.await.expect("no panic");
    response.and(seen).ok_or(())
}

#[tokio::test]
async fn members_authenticate_each_other() {
    let ours = authority(1);
    let (node, server) = (member(NODE, &ours, &ours, NOW, NOW), member(SERVER, &ours, &ours, NOW, NOW));
    assert_eq!(handshake(&node, false, &server, ExpectedPeer::Member(NODE)).await, Ok(Some(SERVER)));
    assert_eq!(handshake(&node, false, &server, ExpectedPeer::AnyDirectory).await, Ok(Some(SERVER)));
    assert_eq!(handshake(&server, false, &node, ExpectedPeer::Member(SERVER)).await, Ok(Some(NODE)));
    // The same secret at two nodes makes the same authority.
    let other = member(MemberIdentity::Directory(NodeId(2)), &authority(1), &authority(1), NOW, NOW);
    assert_eq!(
        handshake(&node, false, &other, ExpectedPeer::Member(NODE)).await,
        Ok(Some(MemberIdentity::Directory(NodeId(2))))
    );
}

#[tokio::test]
async fn rejects_untrusted_peers() {
    let (ours, theirs) = (authority(1), authority(2));
    let node = member(NODE, &ours, &ours, NOW, NOW);
    let server = member(SERVER, &ours, &ours, NOW, NOW);
    let foreign = member(SERVER, &theirs, &ours, NOW, NOW);
    let liar = member(NODE, &theirs, &ours, NOW, NOW);
    let nobody = MemberCredentials::new(ours.public(), SharedClock::new(FixedClock(NOW)));
    assert_eq!(
        handshake(&node, false, &foreign, ExpectedPeer::Member(NODE)).await,
        Err(()),
        "a certificate of another cluster"
    );
    assert_eq!(
        handshake(&liar, false, &server, ExpectedPeer::Member(NODE)).await,
        Err(()),
        "an answer of another cluster"
    );
    assert_eq!(handshake(&server, false, &node, ExpectedPeer::Member(NODE)).await, Err(()), "another role");
    assert_eq!(handshake(&server, false, &node, ExpectedPeer::AnyDirectory).await, Err(()), "another role");
    let other = ExpectedPeer::Member(MemberIdentity::Directory(NodeId(2)));
    assert_eq!(handshake(&node, false, &server, other).await, Err(()), "another member of that role");
    assert_eq!(handshake(&node, false, &nobody, ExpectedPeer::Member(NODE)).await, Err(()), "no certificate");
    assert_eq!(handshake(&node, true, &nobody, ExpectedPeer::Member(NODE)).await, Ok(None), "where strangers may call");
    assert_eq!(handshake(&node, true, &foreign, ExpectedPeer::Member(NODE)).await, Err(()), "a foreign one even there");
    assert_eq!(handshake(&nobody, true, &server, ExpectedPeer::AnyDirectory).await, Err(()), "who shows nothing");
}

#[tokio::test]
async fn certificates_expire_and_tolerate_a_day_of_clock_skew() {
    let ours = authority(1);
    let day = 24 * 3600 * 1000;
    let node = member(NODE, &ours, &ours, NOW, NOW);
    for (issued_at, now, holds) in [
        (NOW, NOW, true),
        (NOW - LIFETIME_MS + day, NOW, true),
        (NOW - LIFETIME_MS - 1000, NOW, false),
        // Issued by a node whose clock is ahead.
        (NOW + day - 1000, NOW, true),
        (NOW + day + 1000, NOW, false),
    ] {
        let server = member(SERVER, &ours, &ours, issued_at, now);
        let met = handshake(&node, false, &server, ExpectedPeer::Member(NODE)).await;
        assert_eq!(met.is_ok(), holds, "made at {issued_at}, judged at {NOW}");
        let met = handshake(&server, false, &node, ExpectedPeer::Member(SERVER)).await;
        assert_eq!(met.is_ok(), holds, "made at {issued_at}, judged at {NOW}, as a server's");
    }
}

/// This happens during a rotation of the cluster secret.
#[tokio::test]
async fn trusts_two_cas_until_one_is_retired() {
    let (old, new) = (authority(1), authority(2));
    let (node, server) = (member(NODE, &old, &old, NOW, NOW), member(SERVER, &new, &new, NOW, NOW));
    assert_eq!(handshake(&node, false, &server, ExpectedPeer::Member(NODE)).await, Err(()));
    let meeting = node.meeting(false).expect("a configuration");
    let before = meeting();
    for credentials in [&node, &server] {
        credentials.believe(vec![new.public(), old.public()]);
    }
    assert!(!Arc::ptr_eq(&before, &meeting()), "later handshakes know whom to believe");
    assert_eq!(handshake(&node, false, &server, ExpectedPeer::Member(NODE)).await, Ok(Some(SERVER)));
    assert_eq!(handshake(&server, false, &node, ExpectedPeer::Member(SERVER)).await, Ok(Some(NODE)));
    let proven = |signer: &CertificateAuthority| {
        let certificate = signer.issue(SERVER, SigningKey::from_seed(&[1; 32]).public(), NOW).expect("issued");
        AuthenticatedPeer::by(&certificate).expect("a member's")
    };
    assert!(node.believes(&proven(&old)) && node.believes(&proven(&new)));
    node.believe(vec![new.public()]);
    assert!(!node.believes(&proven(&old)), "nor on a connection that was there before");
    assert!(node.believes(&proven(&new)));
}

/// Starts a file server that responds with the number of the connection, and misbehaves as the path says.
async fn start_numbering_server(credentials: &MemberCredentials, closed: mpsc::UnboundedSender<()>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = format!("https://{}", listener.local_addr().expect("bound"));
    let acceptor = TlsAcceptor::from(credentials.server(false).expect("a configuration"));
    tokio::spawn(async move {
        for number in 1..10 {
            let Ok(mut stream) = acceptor.accept(listener.accept().await.expect("a caller").0).await else { continue };
            let mut head = [0; 1024];
            while let Ok(1..) = stream.read(&mut head).await {
                let is = |path: &str| head[b"POST ".len()..].starts_with(path.as_bytes());
                let body = number.to_string().repeat(if is("/large") { 9 } else { 1 });
                let length = body.len() + usize::from(is("/torn") || is("/hang"));
                _ = stream
                    .write_all(format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}").as_bytes())
                    .await;
                if is("/close") || is("/torn") {
                    break;
                }
            }
            drop(stream);
            _ = closed.send(());
        }
    });
    address
}

#[tokio::test]
async fn pool_reuses_only_healthy_connections() {
    let ours = authority(1);
    let (node, (closed, mut is_closed)) = (member(NODE, &ours, &ours, NOW, NOW), mpsc::unbounded_channel());
    let address = start_numbering_server(&member(SERVER, &ours, &ours, NOW, NOW), closed).await;
    let pool = ConnectionPool::new(node.clone(), 1);
    let call = async |to, path| {
        let timeout = Duration::from_secs(if path == "/hang" { 1 } else { 60 });
        let (headers, body) = Default::default();
        let answer =
            pool.post(PostRequest { to, address: &address, path, headers, body, max_answer: 8, timeout }).await;
        answer.map(|answer| answer.body()[0] - b'0')
    };
    for path in ["/", "/", "/close"] {
        assert_eq!(call(SERVER, path).await.expect("an answer"), 1);
    }
    is_closed.recv().await;
    tokio::task::yield_now().await;
    for (number, path) in [(2, "/large"), (3, "/torn"), (4, "/hang")] {
        assert_eq!(call(SERVER, "/").await.expect("an answer"), number);
        assert!(call(SERVER, path).await.is_err(), "{path}");
    }
    let other = call(MemberIdentity::FileServer(ServerUuid(6)), "/").await;
    assert!(matches!(&other, Err(why) if why.to_string().contains("correct the address")), "{other:?}");
    assert_eq!(call(SERVER, "/").await.expect("an answer"), 6);
    node.renew(&ours, NODE).expect("renewed");
    assert_eq!(call(SERVER, "/").await.expect("an answer"), 7, "it shows the new certificate");
}

#[tokio::test]
async fn a_streamed_call_keeps_its_connection_only_if_both_bodies_are_complete() {
    let ours = authority(1);
    let address = start_numbering_server(&member(SERVER, &ours, &ours, NOW, NOW), mpsc::unbounded_channel().0).await;
    let pool = ConnectionPool::new(member(NODE, &ours, &ours, NOW, NOW), 1);
    let client = HttpClient::from(http().build().expect("a client"));
    let request = |to, path: &str| client.post(format!("{address}{path}")).via(&pool, to);
    // Stops after the first frame, without asking for the end of the body.
    let number = async |request: HttpRequest| {
        request.send().await.expect("a response").chunk().await.expect("no error").expect("a frame")[0] - b'0'
    };
    for path in ["/", "/", "/hang"] {
        assert_eq!(number(request(SERVER, path)).await, 1);
    }
    assert_eq!(number(request(SERVER, "/")).await, 2, "an abandoned response closes its connection");
    request(SERVER, "/torn").send().await.expect("a response").bytes().await.expect_err("the body is short");

    let endless = reqwest::Body::wrap_stream(futures_util::stream::pending::<std::io::Result<Vec<u8>>>());
    assert_eq!(number(request(SERVER, "/").body(endless)).await, 3);
    assert_eq!(number(request(SERVER, "/hang")).await, 4, "an early response closes its connection");

    let other = request(MemberIdentity::FileServer(ServerUuid(6)), "/").send().await.expect_err("it is another member");
    assert!(other.to_string().contains("correct the address"), "{other}");
    assert!(other.is_connect());

    let broken = futures_util::stream::iter([Err::<Vec<u8>, _>(std::io::Error::other("interrupted"))]);
    let error = request(SERVER, "/").body(reqwest::Body::wrap_stream(broken)).send().await.expect_err("no response");
    assert!(!error.is_connect(), "{error}");
}
