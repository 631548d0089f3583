//! Clients that hold connections open, for tests of the connection limits.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use crate::{Cluster, until};

const CONNECTIONS_PER_PORT: usize = 1_100;
/// Connections opened per port in half a second: initially, and later to replace closed ones. The rate is limited
/// because the tests concern held connections, not the CPU load of opening them.
const INITIAL_CONNECTS: usize = 100;
const RECONNECTS: usize = 10;

/// The listening addresses of all processes of a cluster.
pub fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    let processes = cluster.nodes.iter().chain(&cluster.servers);
    processes.flat_map(|process| &process.ports).map(|port| port.address().parse().expect("an address")).collect()
}

/// The way in which an unauthenticated client stalls its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallMode {
    Idle,
    HalfHead,
    HalfBody,
    /// Requests large responses and never reads them.
    Unread,
}

impl StallMode {
    pub const ALL: [Self; 4] = [Self::Idle, Self::HalfHead, Self::HalfBody, Self::Unread];

    fn payload(self) -> Vec<u8> {
        match self {
            Self::Idle => Vec::new(),
            Self::HalfHead => b"GET /healthz HTTP/1.1\r\nhost: x\r\nx-half:".to_vec(),
            Self::HalfBody => {
                // On each port, a handler reads the body of such a request.
                b"POST /login HTTP/1.1\r\nhost: x\r\ncontent-length: 900000\r\n\r\n{\"username\": \"".to_vec()
            }
            // Only the metrics port sends a large response to an unauthenticated client.
            Self::Unread => b"GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n".repeat(8),
        }
    }
}

/// Connections that are held open at each port, and reopened when they are closed.
pub struct ConnectionFlood {
    tasks: Vec<JoinHandle<()>>,
    attempts: Vec<Arc<AtomicU64>>,
}

impl ConnectionFlood {
    pub fn start(addresses: &[SocketAddr], mode: StallMode) -> Self {
        let mut flood = Self { tasks: Vec::new(), attempts: Vec::new() };
        for address in addresses {
            let attempts = Arc::<AtomicU64>::default();
            flood.tasks.push(tokio::spawn(hold(*address, mode.payload(), attempts.clone())));
            flood.attempts.push(attempts);
        }
        flood
    }

    /// Waits until the full number of connections has been attempted at every port.
    pub async fn wait_established(&self) {
        until("the crowd stands", async || {
            self.attempts.iter().all(|attempts| attempts.load(Ordering::Relaxed) >= CONNECTIONS_PER_PORT as u64)
        })
        .await;
    }
}

impl Drop for ConnectionFlood {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn hold(address: SocketAddr, payload: Vec<u8>, attempts: Arc<AtomicU64>) {
    let mut streams: Vec<Option<TcpStream>> = (0..CONNECTIONS_PER_PORT).map(|_| None).collect();
    loop {
        let limit =
            if attempts.load(Ordering::Relaxed) < CONNECTIONS_PER_PORT as u64 { INITIAL_CONNECTS } else { RECONNECTS };
        let mut opened = 0;
        for stream in &mut streams {
            let open = stream.as_ref().is_some_and(|stream| match stream.try_write(b"") {
                Ok(_) => stream.take_error().is_ok_and(|error| error.is_none()) && !is_closed(stream),
                Err(error) => error.kind() == std::io::ErrorKind::WouldBlock,
            });
            if open || opened >= limit {
                continue;
            }
            opened += 1;
            *stream =
                tokio::time::timeout(Duration::from_millis(100), connect(address)).await.ok().and_then(Result::ok);
            if let Some(stream) = stream {
                let _ = stream.try_write(&payload);
            }
            attempts.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Connects with a small receive buffer, so that unread data soon blocks the sender.
async fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4096)?;
    socket.connect(address).await
}

/// Starts `count` downloads without reading their bodies, and returns those that the node accepted.
pub async fn unread_downloads(to: SocketAddr, token: &str, path: &str, count: usize) -> Vec<TcpStream> {
    let request = format!("GET /read?path={path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {token}\r\n\r\n");
    let begin = async |_| {
        let mut stream = connect(to).await.expect("it listens");
        stream.write_all(request.as_bytes()).await.expect("it is taken");
        stream.readable().await.expect("it is answered");
        let mut status = [0; 12];
        stream.peek(&mut status).await.expect("it is answered");
        match &status {
            b"HTTP/1.1 200" => Some(stream),
            b"HTTP/1.1 503" => None,
            status => panic!("{}", status.escape_ascii()),
        }
    };
    let mut held = Vec::new();
    for first in (0..count).step_by(50) {
        held.extend(join_all((first..count.min(first + 50)).map(begin)).await.into_iter().flatten());
    }
    held
}

/// Only peeks, so that an unread connection stays unread.
fn is_closed(stream: &TcpStream) -> bool {
    use futures_util::FutureExt as _;
    let mut byte = [0];
    matches!(stream.peek(&mut byte).now_or_never(), Some(Ok(0) | Err(_)))
}
