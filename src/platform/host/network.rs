//! The simulator's network, which carries whole HTTP requests in place of TCP, TLS and HTTP's wire format.
//!
//! Code that would open a socket first asks [`host::current`](crate::host::current) for a [`HostNetwork`].

use std::error::Error;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use tokio::sync::{mpsc, oneshot};

use super::task::BoxedTask;

/// A streamed body. An error means that the connection broke.
pub type HostNetworkBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// A request that has arrived at a port.
#[derive(Debug)]
pub struct SimulatedRequest {
    /// The URI has only a path and a query. Extensions are passed through, in place of the identity that TLS would
    /// prove.
    pub request: Request<HostNetworkBody>,
    pub from: SocketAddr,
    /// Dropping it breaks the connection. It is closed when the server learns that the caller has given up.
    pub respond: oneshot::Sender<Response<HostNetworkBody>>,
}

/// The network as one simulated process sees it.
pub trait HostNetwork: Send + Sync {
    /// Sends a request to the host and port in its URI. If a message is lost, the result never arrives.
    ///
    /// # Errors
    /// `ConnectionRefused` or `HostUnreachable` if the request was certainly not delivered; any other kind if it may
    /// have been.
    fn send(&self, request: Request<HostNetworkBody>) -> BoxedTask<io::Result<Response<HostNetworkBody>>>;

    /// Receives the requests to a port of this machine, until the receiver is dropped or the process ends.
    fn listen(&self, port: u16) -> mpsc::UnboundedReceiver<SimulatedRequest>;
}
