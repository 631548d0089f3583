//! A server's listening socket: TCP, or a port of the simulated network.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use ringmaster_platform::host;
use ringmaster_platform::network::Incoming;

/// How many connections wait for a server behind a switch, as in a listen queue. Further ones are closed.
const BACKLOG: usize = 512;

/// A bound port. Connections queue up until it is served.
#[derive(Debug)]
pub struct Socket(pub(super) Bound);

#[derive(Debug)]
pub(super) enum Bound {
    Tcp(Source),
    Simulated { port: u16, requests: mpsc::UnboundedReceiver<Incoming> },
}

/// The stream is not registered with a runtime, because its server may run on another one.
type Handed = (std::net::TcpStream, SocketAddr);

#[derive(Debug)]
pub(super) enum Source {
    Listener(TcpListener),
    Switch { port: u16, connections: mpsc::Receiver<Handed> },
}

impl Source {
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
pub struct Inlet(Queue);

#[derive(Clone, Debug)]
enum Queue {
    Tcp(mpsc::Sender<Handed>),
    Simulated(mpsc::UnboundedSender<Incoming>),
}

impl Inlet {
    pub(super) fn hand(&self, stream: std::net::TcpStream, from: SocketAddr) {
        if let Queue::Tcp(queue) = &self.0 {
            drop(queue.try_send((stream, from)));
        }
    }

    pub(super) fn hand_simulated(&self, incoming: Incoming) {
        if let Queue::Simulated(queue) = &self.0 {
            drop(queue.send(incoming));
        }
    }
}

impl From<TcpListener> for Socket {
    fn from(listener: TcpListener) -> Self {
        Self(Bound::Tcp(Source::Listener(listener)))
    }
}

impl Socket {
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
        Ok(Self(Bound::Simulated { port, requests: host.network().listen(port) }))
    }

    /// Creates the socket for one of the servers that share `port`. It accepts the connections passed to the returned
    /// sender.
    pub fn behind_switch(port: u16) -> (Inlet, Self) {
        if host::is_simulated() {
            let (queue, requests) = mpsc::unbounded_channel();
            return (Inlet(Queue::Simulated(queue)), Self(Bound::Simulated { port, requests }));
        }
        let (queue, connections) = mpsc::channel(BACKLOG);
        (Inlet(Queue::Tcp(queue)), Self(Bound::Tcp(Source::Switch { port, connections })))
    }

    /// Moves the socket to the current runtime, so that it no longer depends on the one that created it.
    ///
    /// # Errors
    /// As [`Self::from_std`].
    pub fn on_this_runtime(self) -> io::Result<Self> {
        match self.0 {
            Bound::Tcp(Source::Listener(listener)) => Self::from_std(listener.into_std()?),
            unregistered => Ok(Self(unregistered)),
        }
    }

    /// # Errors
    /// As [`TcpListener::local_addr`].
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Bound::Tcp(Source::Listener(listener)) => listener.local_addr(),
            Bound::Tcp(Source::Switch { port, .. }) | Bound::Simulated { port, .. } => {
                Ok((Ipv4Addr::UNSPECIFIED, *port).into())
            }
        }
    }
}
