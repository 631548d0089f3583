//! Serves a connection of the simulated network, which carries one request, as hyper would serve a real one.

use http::{Method, Response, StatusCode, header};
use http_body::Body;

use super::admission::{ClientKind, ConnectionLease};
use super::body::{TimedRequestBody, TrackedResponseBody};
use super::handler::RequestHandler;
use super::tls::{ListenerTls, ListenerTlsKind};
use ringmaster_platform::network::{self, SimulatedRequest};
use ringmaster_trust::simulated::{self, HandshakeRejection, SimulatedBody};

pub(super) async fn serve(
    incoming: SimulatedRequest,
    lease: &ConnectionLease,
    tls: Option<ListenerTls>,
    service: RequestHandler,
) {
    let SimulatedRequest { mut request, mut respond, .. } = incoming;
    if let Some(ListenerTls(ListenerTlsKind::Simulated { credentials, allows_anonymous: allows_strangers })) = tls {
        match simulated::accept(&mut request, &credentials, allows_strangers) {
            Ok(None) => {}
            Ok(Some(peer)) => {
                // This cannot fail, because only users are refused a connection slot, never cluster members.
                _ = lease.authenticate(ClientKind::Member);
                request.extensions_mut().insert(peer);
            }
            Err(HandshakeRejection::ByClient(response)) => return drop(respond.send(*response)),
            Err(HandshakeRejection::ByServer) => return lease.count_closed("handshake"),
        }
    }
    let is_head = request.method() == Method::HEAD;
    let (request_guard, response_guard, was_idle) = lease.begin_request();
    let mut request =
        request.map(|body| TimedRequestBody::simulated(SimulatedBody::new(body), lease.clone(), request_guard));
    lease.annotate(&mut request, was_idle);
    let (mut head, body) = tokio::select! {
        biased;
        Ok(response) = service(request) => response.into_parts(),
        () = respond.closed() => return,
    };
    head.extensions.clear();
    let (body, pump) = if is_head || matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
            head.headers.entry(header::CONTENT_LENGTH).or_insert(length.into());
        }
        drop(body);
        (network::HostNetworkBody::default(), None)
    } else {
        let stall_timeout = if lease.is_unauthenticated() { lease.limits().stall } else { lease.limits().pause };
        simulated::transmit(&mut head.headers, TrackedResponseBody::new(body, response_guard), stall_timeout)
    };
    if respond.send(Response::from_parts(head, body)).is_ok()
        && let Some(pump) = pump
    {
        pump.await;
    }
}
