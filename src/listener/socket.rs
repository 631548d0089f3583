//! A server's listening socket: TCP, or a port of the simulated network. Several servers can share one port through a
//! switch, which accepts each connection and passes it to the server that the client asks for.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use ringmaster_platform::host;
use ringmaster_platform::network::SimulatedRequest;

/// How many connections wait for a server behind a switch, as in a listen queue. Further ones are closed.
const BACKLOG: usize = 512;

/// A bound port. Connections queue up until it is served.
#[derive(Debug)]
pub struct ListenSocket(pub(super) SocketKind);

#[derive(Debug)]
pub(super) enum SocketKind {
    Tcp(TcpSource),
    Simulated { port: u16, requests: mpsc::UnboundedReceiver<SimulatedRequest> },
}

/// A connection that a switch passes to a server, with the client's address. The stream is not registered with a Tokio
/// runtime, because the server may use a different runtime than the switch.
type RoutedConnection = (std::net::TcpStream, SocketAddr);

#[derive(Debug)]
pub(super) enum TcpSource {
    Listener(TcpListener),
    Switch { port: u16, connections: mpsc::Receiver<RoutedConnection> },
}

impl TcpSource {
    pub(super) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Listener(listener) => listener.accept().await,
            Self::Switch { connections, .. } => match connections.recv().await {
                Some((stream, from)) => Ok((TcpStream::from_std(stream)?, from)),
                None => std::future::pending().await,
            },
        }
    }
}

/// Passes connections from a switch to one server. See [`ListenSocket::behind_switch`].
#[derive(Clone, Debug)]
pub struct ConnectionSender(ConnectionQueue);

#[derive(Clone, Debug)]
enum ConnectionQueue {
    Tcp(mpsc::Sender<RoutedConnection>),
    Simulated(mpsc::UnboundedSender<SimulatedRequest>),
}

impl ConnectionSender {
    pub(super) fn send(&self, stream: std::net::TcpStream, from: SocketAddr) {
        if let ConnectionQueue::Tcp(queue) = &self.0 {
            drop(queue.try_send((stream, from)));
        }
    }

    pub(super) fn send_simulated(&self, incoming: SimulatedRequest) {
        if let ConnectionQueue::Simulated(queue) = &self.0 {
            drop(queue.send(incoming));
        }
    }
}

impl From<TcpListener> for ListenSocket {
    fn from(listener: TcpListener) -> Self {
        Self(SocketKind::Tcp(TcpSource::Listener(listener)))
    }
}

impl ListenSocket {
    /// Registers the listener with the current runtime.
    ///
    /// # Errors
    /// When the operating system refuses that.
    pub fn from_std(listener: std::net::TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        TcpListener::from_std(listener).map(Self::from)
    }

    /// Binds a port of the current simulated process.
    ///
    /// # Errors
    /// Outside the simulator.
    pub fn simulated(port: u16) -> io::Result<Self> {
        let host = host::current().ok_or_else(|| io::Error::other("the caller is not a simulated process"))?;
        Ok(Self(SocketKind::Simulated { port, requests: host.network().listen(port) }))
    }

    /// Creates the socket for one of the servers that share `port`. It accepts the connections passed to the returned
    /// sender.
    pub fn behind_switch(port: u16) -> (ConnectionSender, Self) {
        if host::is_simulated() {
            let (queue, requests) = mpsc::unbounded_channel();
            return (
                ConnectionSender(ConnectionQueue::Simulated(queue)),
                Self(SocketKind::Simulated { port, requests }),
            );
        }
        let (queue, connections) = mpsc::channel(BACKLOG);
        (ConnectionSender(ConnectionQueue::Tcp(queue)), Self(SocketKind::Tcp(TcpSource::Switch { port, connections })))
    }

    /// Moves the socket to the current runtime, so that it no longer depends on the one that created it.
    ///
    /// # Errors
    /// As [`Self::from_std`].
    pub fn on_this_runtime(self) -> io::Result<Self> {
        match self.0 {
            SocketKind::Tcp(TcpSource::Listener(listener)) => Self::from_std(listener.into_std()?),
            unregistered => Ok(Self(unregistered)),
        }
    }

    /// # Errors
    /// As [`TcpListener::local_addr`].
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            SocketKind::Tcp(TcpSource::Listener(listener)) => listener.local_addr(),
            SocketKind::Tcp(TcpSource::Switch { port, .. }) | SocketKind::Simulated { port, .. } => {
                Ok((Ipv4Addr::UNSPECIFIED, *port).into())
            }
        }
    }
}
