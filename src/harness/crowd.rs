//! Strangers who hold connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use crate::{Cluster, until};

const STRANGERS: usize = 1_100;
/// How many connections a crowd makes at one port in half a second at first, and later, where they were closed. What is
/// shown here is what held connections do; a machine is also made busy by who opens enough of them.
const AT_FIRST: usize = 100;
const AGAIN: usize = 10;

/// Where each process of a cluster listens.
pub fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    let processes = cluster.nodes.iter().chain(&cluster.servers);
    processes.flat_map(|process| &process.ports).map(|port| port.address().parse().expect("an address")).collect()
}

/// What a stranger does with a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    Idle,
    HalfHead,
    HalfBody,
    /// Asks for much and reads nothing of it.
    Unread,
}

impl Manner {
    pub const ALL: [Self; 4] = [Self::Idle, Self::HalfHead, Self::HalfBody, Self::Unread];

    fn says(self) -> Vec<u8> {
        match self {
            Self::Idle => Vec::new(),
            Self::HalfHead => b"GET /healthz HTTP/1.1\r\nhost: x\r\nx-half:".to_vec(),
            Self::HalfBody => {
                // At each port somebody reads the body of one of these.
                b"POST /login HTTP/1.1\r\nhost: x\r\ncontent-length: 900000\r\n\r\n{\"username\": \"".to_vec()
            }
            // No port answers a stranger with much, but for the one with the metrics.
            Self::Unread => b"GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n".repeat(8),
        }
    }
}

/// Connections that are held at a port, and made again where they are closed.
pub struct Crowd {
    tasks: Vec<JoinHandle<()>>,
    made: Vec<Arc<AtomicU64>>,
}

impl Crowd {
    pub fn start(addresses: &[SocketAddr], manner: Manner) -> Self {
        let mut crowd = Self { tasks: Vec::new(), made: Vec::new() };
        for address in addresses {
            let made = Arc::<AtomicU64>::default();
            crowd.tasks.push(tokio::spawn(hold(*address, manner.says(), made.clone())));
            crowd.made.push(made);
        }
        crowd
    }

    /// Until it has tried to open as many as it is to hold, everywhere.
    pub async fn stands(&self) {
        until("the crowd stands", async || {
            self.made.iter().all(|made| made.load(Ordering::Relaxed) >= STRANGERS as u64)
        })
        .await;
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn hold(address: SocketAddr, says: Vec<u8>, made: Arc<AtomicU64>) {
    let mut streams: Vec<Option<TcpStream>> = (0..STRANGERS).map(|_| None).collect();
    loop {
        let most = if made.load(Ordering::Relaxed) < STRANGERS as u64 { AT_FIRST } else { AGAIN };
        let mut again = 0;
        for stream in &mut streams {
            let open = stream.as_ref().is_some_and(|stream| match stream.try_write(b"") {
                Ok(_) => stream.take_error().is_ok_and(|error| error.is_none()) && !is_closed(stream),
                Err(error) => error.kind() == std::io::ErrorKind::WouldBlock,
            });
            if open || again >= most {
                continue;
            }
            again += 1;
            *stream =
                tokio::time::timeout(Duration::from_millis(100), connect(address)).await.ok().and_then(Result::ok);
            if let Some(stream) = stream {
                let _ = stream.try_write(&says);
            }
            made.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// With little room for what comes, so that what is not read soon waits at its sender.
async fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4096)?;
    socket.connect(address).await
}

/// Downloads of a user who reads no more than their beginning: as many as he is let have, of so many.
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

/// Nothing is taken from it, so that who reads nothing goes on doing so.
fn is_closed(stream: &TcpStream) -> bool {
    use futures_util::FutureExt as _;
    let mut byte = [0];
    matches!(stream.peek(&mut byte).now_or_never(), Some(Ok(0) | Err(_)))
}
