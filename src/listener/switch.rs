//! One port for several servers. Each connection is handed, unread, to the server that its TLS ClientHello names, and
//! that server completes the handshake with its own certificate and its own connection limits.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use rustls::server::Acceptor;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::admission::ConnectionLimiter;
use super::socket::{ConnectionSender, ListenSocket, SocketKind};
use super::{admit_connection, unless_cancelled, until_evicted};
use ringmaster_platform::task;
use ringmaster_trust::is_route_name;
use ringmaster_trust::simulated::SimulatedCaller;

/// A member's ClientHello has a few hundred bytes.
const MAX_HELLO_BYTES: usize = 4096;
/// Peeking leaves the socket readable, so the rest of a split ClientHello is polled for, at growing intervals.
const FIRST_POLL: Duration = Duration::from_millis(2);
const MAX_POLL: Duration = Duration::from_millis(500);

/// Finds the server for a route name (the ALPN protocol by which a ClientHello names its server), or for a caller that
/// has sent none. If it finds no server, the connection is closed.
pub type RouteResolver = Arc<dyn Fn(Option<&[u8]>) -> Option<ConnectionSender> + Send + Sync>;

/// Routes connections until `stop`. `limiter` bounds those whose ClientHello has not arrived yet.
pub async fn switch(socket: ListenSocket, limiter: ConnectionLimiter, routes: RouteResolver, stop: CancellationToken) {
    match socket.0 {
        SocketKind::Tcp(mut source) => {
            while let Some(accepted) = unless_cancelled(&stop, source.accept()).await {
                let from = accepted.as_ref().ok().map(|(_, from)| *from);
                let (Some((stream, slot)), Some(from)) = (admit_connection(&limiter, accepted).await, from) else {
                    continue;
                };
                let (routes, stop) = (Arc::clone(&routes), stop.clone());
                task::spawn(async move {
                    let lease = slot.lease();
                    let routing = pin!(async {
                        let routed = tokio::time::timeout(lease.limits().head, route(stream, from, &routes)).await;
                        if !matches!(routed, Ok(Ok(()))) {
                            lease.count_closed("handshake");
                        }
                    });
                    until_evicted(lease, &stop, routing).await;
                });
            }
        }
        SocketKind::Simulated { mut requests, .. } => {
            while let Some(Some(incoming)) = unless_cancelled(&stop, requests.recv()).await {
                let name = incoming.request.extensions().get::<SimulatedCaller>().and_then(SimulatedCaller::route_name);
                if let Some(sender) = routes(name.as_deref()) {
                    sender.send_simulated(incoming);
                }
            }
        }
    }
}

async fn route(stream: TcpStream, from: SocketAddr, routes: &RouteResolver) -> io::Result<()> {
    let name = peek_route_name(&stream).await?;
    if let Some(sender) = routes(name.as_deref()) {
        sender.send(stream.into_std()?, from);
    }
    Ok(())
}

/// Returns the route name in the ClientHello without consuming any bytes. Invalid input yields `None`, like a missing
/// name, so that the connection still reaches a server, which sends its usual refusal.
async fn peek_route_name(stream: &TcpStream) -> io::Result<Option<Vec<u8>>> {
    let (mut buffer, mut poll) = (vec![0; MAX_HELLO_BYTES], FIRST_POLL);
    loop {
        let length = stream.peek(&mut buffer).await?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut acceptor = Acceptor::default();
        acceptor.read_tls(&mut &buffer[..length])?;
        match acceptor.accept() {
            Ok(Some(accepted)) => {
                let hello = accepted.client_hello();
                let name = hello.alpn().into_iter().flatten().find(|protocol| is_route_name(protocol));
                return Ok(name.map(<[u8]>::to_vec));
            }
            Ok(None) if length < MAX_HELLO_BYTES => {}
            _ => return Ok(None),
        }
        tokio::time::sleep(poll).await;
        poll = MAX_POLL.min(poll * 2);
    }
}

#[cfg(test)]
mod tests {
    use rustls::ClientConnection;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use ringmaster_platform::clock::SharedClock;
    use ringmaster_trust::{ExpectedPeer, MemberCredentials, MemberIdentity, route_name};
    use ringmaster_types::{PublicKey, ServerUuid};

    fn hello(expected: ExpectedPeer) -> Vec<u8> {
        let config = MemberCredentials::new(PublicKey([1; 32]), SharedClock::system()).client(expected).unwrap();
        let mut client = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        bytes
    }

    /// The bytes arrive in two parts, the second one after the first has been looked at.
    async fn name_in(bytes: &[u8]) -> Option<Vec<u8>> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        client.write_all(&bytes[..9]).await.unwrap();
        server.readable().await.unwrap();
        let (name, sent) = tokio::join!(biased; peek_route_name(&server), client.write_all(&bytes[9..]));
        sent.unwrap();
        name.unwrap()
    }

    #[tokio::test]
    async fn finds_the_route_name_in_a_split_client_hello() {
        let named = hello(ExpectedPeer::Member(MemberIdentity::FileServer(ServerUuid(7))));
        assert_eq!(name_in(&named).await, Some(route_name(ServerUuid(7))));
        assert_eq!(name_in(&hello(ExpectedPeer::AnyDirectory)).await, None);
        assert_eq!(name_in(b"GET /healthz HTTP/1.1\r\n\r\n").await, None);
    }
}
