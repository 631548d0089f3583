//! Serves a connection of the simulated network, which carries one request, as hyper would serve a real one.

use http::{Method, Response, StatusCode, header};
use http_body::Body;

use super::admission::{Lease, Who};
use super::body::{Arriving, Leaving};
use super::handler::RequestHandler;
use super::tls::{Kind, Tls};
use ringmaster_platform::network::{self, Incoming};
use ringmaster_trust::simulated::{self, Received, Rejection};

pub(super) async fn hold(incoming: Incoming, lease: &Lease, tls: Option<Tls>, service: RequestHandler) {
    let Incoming { mut request, mut respond, .. } = incoming;
    if let Some(Tls(Kind::Simulated { credentials, allows_strangers })) = tls {
        match simulated::accept(&mut request, &credentials, allows_strangers) {
            Ok(None) => {}
            Ok(Some(proven)) => {
                // Only users are ever refused a slot.
                _ = lease.is_of(Who::Member);
                request.extensions_mut().insert(proven);
            }
            Err(Rejection::ByClient(response)) => return drop(respond.send(*response)),
            Err(Rejection::ByServer) => return lease.gives_up("handshake"),
        }
    }
    let is_head = request.method() == Method::HEAD;
    let (arriving, leaving, alone) = lease.begin();
    let mut request = request.map(|body| Arriving::simulated(Received::new(body), lease.clone(), arriving));
    lease.sign(&mut request, alone);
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
        (network::Body::default(), None)
    } else {
        let stall_timeout = if lease.is_strange() { lease.limits().stall } else { lease.limits().pause };
        simulated::transmit(&mut head.headers, Leaving::new(body, leaving), stall_timeout)
    };
    if respond.send(Response::from_parts(head, body)).is_ok()
        && let Some(pump) = pump
    {
        pump.await;
    }
}
