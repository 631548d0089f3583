//! The simulated network: whole HTTP requests with streamed bodies, and the faults that TCP lets through.
//!
//! Each request is a connection to the process that has the address when it is sent (`exchange`). Its heads, and each
//! piece of its bodies (`transit`), cross a `link` on which [`NetworkConditions`] and partitions decide whether and
//! when they arrive. The bytes of one body are never reordered or changed.

mod conditions;
mod exchange;
mod link;
mod transit;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use fastrand::Rng;
use http::{Request, Response, Uri};
use tokio::sync::mpsc;

pub(crate) use self::conditions::NetworkConditions;
use self::link::{NetworkLink, NetworkMedium, NetworkStation};
use ringmaster_platform::network::{self, HostNetworkBody, SimulatedRequest};
use ringmaster_platform::task::BoxedTask;

/// The faults that a long run must have injected.
pub(crate) const EXPECTED: &[&str] = &[
    "request lost",
    "request reset",
    "request late",
    "request duplicated",
    "request delivered after its caller gave up",
    "response lost",
    "response reset",
    "response late",
    "body lost",
    "body reset",
    "body stalled",
    "body split",
    "message blocked by a partition",
    "message delivered after a partition",
    "connection refused",
    "connection timed out",
];

/// A clone is the same network.
#[derive(Clone)]
pub(crate) struct SimNetwork(Arc<NetworkMedium>);

impl SimNetwork {
    pub(crate) fn new(random: Rng) -> Self {
        Self(Arc::new(NetworkMedium::new(random)))
    }

    /// Connects a new process. It replaces the previous one at this address.
    pub(crate) fn attach(&self, name: &str, address: IpAddr) -> SimEndpoint {
        let station = Arc::new(NetworkStation::new(name, address));
        self.0.state().stations.insert(address, Arc::clone(&station));
        SimEndpoint { medium: Arc::clone(&self.0), station }
    }

    /// Messages that are in flight are not affected.
    pub(crate) fn set_conditions(&self, conditions: NetworkConditions) {
        self.0.state().conditions = conditions;
    }

    /// Holds back messages in one direction. They arrive if the partition heals before TCP would give up.
    pub(crate) fn block(&self, from: IpAddr, to: IpAddr) {
        self.0.state().blocked.insert((from, to));
    }

    pub(crate) fn unblock(&self, from: IpAddr, to: IpAddr) {
        self.0.state().blocked.remove(&(from, to));
        self.0.healed.notify_waiters();
    }
}

/// The network as one process sees it.
pub(crate) struct SimEndpoint {
    medium: Arc<NetworkMedium>,
    station: Arc<NetworkStation>,
}

impl SimEndpoint {
    /// Ends the process's connections: with a reset if its kernel lives on, and otherwise in silence.
    pub(crate) fn close(&self, resets_connections: bool) {
        self.station.close(resets_connections);
    }
}

impl network::HostNetwork for SimEndpoint {
    fn send(&self, request: Request<HostNetworkBody>) -> BoxedTask<io::Result<Response<HostNetworkBody>>> {
        if self.station.is_closed() {
            return Box::pin(std::future::pending());
        }
        let peer = address_of(request.uri())
            .and_then(|address| Some((self.medium.state().stations.get(&address.ip())?.clone(), address.port())));
        let Some((to, port)) = peer else { return Box::pin(exchange::refuse()) };
        exchange::start(NetworkLink::new(&self.medium, &self.station, to), port, request)
    }

    fn listen(&self, port: u16) -> mpsc::UnboundedReceiver<SimulatedRequest> {
        self.station.listen(port)
    }
}

fn address_of(uri: &Uri) -> Option<SocketAddr> {
    uri.authority()?.as_str().parse().ok()
}

#[cfg(test)]
mod tests;
