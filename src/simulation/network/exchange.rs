//! One request and its response. A task that belongs to no process carries them, so that they outlive their senders.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::link::{MessageFate, NetworkLink, REQUEST, RESPONSE};
use super::transit::InFlightBody;
use crate::world::{self, CounterGroup};
use ringmaster_platform::network::{HostNetworkBody, SimulatedRequest};
use ringmaster_platform::task::BoxedTask;
use ringmaster_trust::simulated::SimulatedCaller;

/// The connect timeout of all clients.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_DUPLICATED_BYTES: u64 = 64 * 1024;
/// Servers ignore the port that a connection comes from.
const CLIENT_PORT: u16 = 50_000;

type ExchangeResult = io::Result<Response<HostNetworkBody>>;
type PortSender = mpsc::UnboundedSender<SimulatedRequest>;

/// Takes time, so that a caller that retries at once cannot stop the clock.
pub(super) async fn refuse() -> ExchangeResult {
    world::count(CounterGroup::Fault, "connection refused");
    sleep(Duration::from_millis(1)).await;
    Err(ErrorKind::ConnectionRefused.into())
}

async fn time_out() -> ExchangeResult {
    world::count(CounterGroup::Fault, "connection timed out");
    sleep(CONNECT_TIMEOUT).await;
    Err(ErrorKind::HostUnreachable.into())
}

pub(super) fn start(link: NetworkLink, port: u16, request: Request<HostNetworkBody>) -> BoxedTask<ExchangeResult> {
    let (mut head, body) = request.into_parts();
    head.uri = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    detail!(link.from, "-> {}: {} {}", link.to, head.method, head.uri);
    world::trace(head.uri.path().len() as u64);
    let back = link.reversed();
    let is_cut_off = link.to.is_silent() || link.is_blocked() || back.is_blocked();
    // A real client may or may not have a connection from before.
    if is_cut_off && link.state().random.bool() {
        return Box::pin(time_out());
    }
    let port = link.to.port(port);
    if port.is_none() && !is_cut_off {
        detail!(link.from, "-> {}: connection refused", link.to);
        return Box::pin(refuse());
    }
    let body = InFlightBody::new(link.clone(), body);
    if let Some(port) = &port
        && link.state().happens(|conditions| conditions.duplicated)
        && head.extensions.get().is_some_and(SimulatedCaller::is_server)
        && let Some(bytes) = body.copy(MAX_DUPLICATED_BYTES)
    {
        tokio::spawn(duplicate(link.clone(), port.clone(), head.clone(), bytes));
    }
    let fate = link.fate(&REQUEST);
    let request = Box::new(Request::from_parts(head, body.boxed_unsync()));
    let (mut caller, outcome) = oneshot::channel();
    tokio::spawn(async move {
        let outcome = round_trip((&link, &back), port, (request, fate), &mut caller).await;
        if let Err(kind) = outcome {
            detail!(link.from, "<- {}: {kind}", link.to);
        }
        drop(caller.send(outcome.map_err(io::Error::from)));
    });
    Box::pin(async { outcome.await.unwrap_or_else(|_| Err(ErrorKind::ConnectionReset.into())) })
}

async fn round_trip(
    (link, back): (&NetworkLink, &NetworkLink),
    port: Option<PortSender>,
    (request, fate): (Box<Request<HostNetworkBody>>, MessageFate),
    caller: &mut oneshot::Sender<ExchangeResult>,
) -> Result<Response<HostNetworkBody>, ErrorKind> {
    link.cross(fate).await?;
    if caller.is_closed() {
        link.count("request delivered after its caller gave up");
    }
    let response = deliver(link, port.as_ref(), *request);
    let response = tokio::select! {
        biased;
        response = response => response.ok().filter(|_| !link.to.is_closed()),
        () = hang_up(link, caller) => return Err(ErrorKind::ConnectionAborted),
    };
    let Some(response) = response else {
        return Err(back.cross(back.closing()).await.err().unwrap_or(ErrorKind::ConnectionReset));
    };
    let response = response.map(|body| InFlightBody::new(back.clone(), body).boxed_unsync());
    back.cross(back.fate(&RESPONSE)).await?;
    detail!(link.from, "<- {}: {}", link.to, response.status());
    world::trace(response.status().as_u16().into());
    Ok(response)
}

/// Waits until the server learns that the caller has given up.
async fn hang_up(link: &NetworkLink, caller: &mut oneshot::Sender<ExchangeResult>) {
    caller.closed().await;
    // The server may notice late. Otherwise it would drop every late request after the first step.
    let delay = link.state().lateness_or_none();
    sleep(delay).await;
    _ = link.cross(link.closing()).await;
}

fn deliver(
    link: &NetworkLink,
    port: Option<&PortSender>,
    request: Request<HostNetworkBody>,
) -> oneshot::Receiver<Response<HostNetworkBody>> {
    let (respond, response) = oneshot::channel();
    if let Some(port) = port.filter(|_| !link.to.is_closed()) {
        drop(port.send(SimulatedRequest { request, from: (link.from.address, CLIENT_PORT).into(), respond }));
    }
    response
}

/// Delivers a second copy of a request, at once or late, and discards its response.
async fn duplicate(link: NetworkLink, port: PortSender, head: Parts, body: Bytes) {
    link.count("request duplicated");
    let delay = link.state().lateness_or_none();
    if link.cross(MessageFate::after(delay, None)).await.is_ok() {
        let body = Full::new(body).map_err(|never| match never {}).boxed_unsync();
        drop(deliver(&link, Some(&port), Request::from_parts(head, body)).await);
    }
}
