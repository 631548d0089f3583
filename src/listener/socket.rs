//! What a server listens on: a TCP socket, or a port of the simulated network.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpListener;
use tokio::sync::mpsc;

use ringmaster_platform::host;
use ringmaster_platform::network::Incoming;

/// A bound port. Connections queue up until it is served.
#[derive(Debug)]
pub struct Socket(pub(super) Bound);

#[derive(Debug)]
pub(super) enum Bound {
    Tcp(TcpListener),
    Simulated { port: u16, requests: mpsc::UnboundedReceiver<Incoming> },
}

impl From<TcpListener> for Socket {
    fn from(listener: TcpListener) -> Self {
        Self(Bound::Tcp(listener))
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

    /// Moves the socket to the current runtime, so that it no longer depends on the one that created it.
    ///
    /// # Errors
    /// As [`Self::from_std`].
    pub fn on_this_runtime(self) -> io::Result<Self> {
        match self.0 {
            Bound::Tcp(listener) => Self::from_std(listener.into_std()?),
            simulated @ Bound::Simulated { .. } => Ok(Self(simulated)),
        }
    }

    /// # Errors
    /// As [`TcpListener::local_addr`].
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Bound::Tcp(listener) => listener.local_addr(),
            Bound::Simulated { port, .. } => Ok((Ipv4Addr::UNSPECIFIED, *port).into()),
        }
    }
}
