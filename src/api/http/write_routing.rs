//! Decides whether a `/write` or `/update` is redirected to the leader or handled by this node.
//!
//! Any node accepts uploads: it streams the bytes to the file servers and forwards only the commit. A redirect would
//! save a hop, but many clients cannot send a body twice, such as curl with a pipe, Python with an open file or Node.js
//! with a stream. Some send an empty body the second time and report success, and none announces this. So a client is
//! redirected only if it holds the body back (`Expect: 100-continue`) or requests a redirect
//! (`Ringmaster-Routing: redirect`).
//!
//! `Expect` does not rule out a proxy: Caddy and HAProxy forward it, and a client behind them cannot reach the leader's
//! address. So `Expect` causes a redirect only if the client used this node's own address.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::SharedNode;
use super::auth::request_caller;
use super::digests::RequestDigests;
use super::linger::{expects_continue, linger};
use super::request::idempotency_key;
use crate::caller_of;
use ringmaster_config::WriteRouting;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::{Caller, CallerCredential};
use ringmaster_domain::query::LoginSession;
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::api::{IDEMPOTENCY_KEY, LOCK_TOKEN, ROUTING};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::ticket::{Ticket, TicketHolder, TicketScope};

/// Headers that indicate a proxy.
const PROXY_HEADERS: [&str; 5] = ["via", "forwarded", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

/// Query parameters that a redirect adds, and that its ticket signs with the rest of the query: a random value that
/// makes the ticket unique, and the digests of the body. Nodes of earlier releases verify such a ticket and ignore
/// both.
const TICKET_NONCE: &str = "ticket_nonce";
const TICKET_DIGEST: &str = "ticket_digest";

/// Where an upload is handled.
pub(crate) enum UploadRoute {
    /// This node handles the upload for the caller.
    Local(Caller),
    /// Send the client to the leader.
    Redirect(Response),
}

pub(crate) async fn route(
    node: &SharedNode,
    parts: &Parts,
    body: axum::body::Body,
) -> Result<(UploadRoute, axum::body::Body), (ApiError, axum::body::Body)> {
    match decide(node, parts).await {
        Err(error) => Err((error, body)),
        Ok(RoutingDecision::Local(caller)) => Ok((UploadRoute::Local(caller), body)),
        Ok(RoutingDecision::Redirect(location)) => {
            // A client that requested the redirect without `Expect` is already sending. Draining the body lets it read
            // the response.
            linger(body, &parts.headers);
            Ok((
                UploadRoute::Redirect((StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)]).into_response()),
                axum::body::Body::empty(),
            ))
        }
    }
}

enum RoutingDecision {
    Local(Caller),
    Redirect(HeaderValue),
}

async fn decide(node: &SharedNode, parts: &Parts) -> ApiResult<RoutingDecision> {
    let query = parts.uri.query().unwrap_or("");
    if let Some(ticket) = Ticket::find_in(query) {
        let holder = Ticket::verify(&node.data_key(), ticket, &scope(parts), node.clock.agreed_ms())
            .map_err(|error| ApiError::new(Code::Unauthenticated, error.to_string()))?;
        let proof = CallerCredential::Ticket { user: holder.user_id, session: holder.session };
        return Ok(RoutingDecision::Local(caller_of(node, proof, &parts.headers, &parts.extensions)));
    }
    let caller = request_caller(node, &parts.headers, &parts.extensions)?;
    let requested = requested_routing(&parts.headers)?;
    let may_redirect = requested.is_none()
        && node.settings.write_routing == WriteRouting::Redirect
        && expects_continue(&parts.headers)
        && PROXY_HEADERS.iter().all(|name| !parts.headers.contains_key(*name));
    // A redirect is authorized by a ticket, a signed URL parameter that is tied to a login session. An access key has
    // no session, so its requests are never redirected.
    if caller.uses_access_key() || (requested != Some(WriteRouting::Redirect) && !may_redirect) {
        return Ok(RoutingDecision::Local(caller));
    }
    if may_redirect && !node.url().is_some_and(|own| is_addressed_directly(parts, &own)) {
        return Ok(RoutingDecision::Local(caller));
    }
    let Some(leader) = node.remote_leader_url() else { return Ok(RoutingDecision::Local(caller)) };
    let holder = holder(&caller.session().await?);
    let query = ticket_query(query, node.clock.random_u128(), &RequestDigests::of(&parts.headers)?);
    let scope = TicketScope { query: &query, ..scope(parts) };
    let ticket = Ticket::mint(&node.data_key(), holder, &scope, node.clock.agreed_ms()).map_err(ApiError::internal)?;
    let location = format!("{}{}?{}", leader.trim_end_matches('/'), parts.uri.path(), ticket.append_to(&query));
    HeaderValue::from_str(&location).map(RoutingDecision::Redirect).map_err(ApiError::internal)
}

fn ticket_query(query: &str, nonce: u128, digests: &RequestDigests) -> String {
    let mut query = url::form_urlencoded::Serializer::new(query.to_owned());
    query.append_pair(TICKET_NONCE, &format!("{nonce:032x}"));
    if !digests.is_empty() {
        query.append_pair(TICKET_DIGEST, &digests.to_field());
    }
    query.finish()
}

/// Returns a request's idempotency key and body digests. After a redirect, the signed query supplies the digests of the
/// original request. If there is no idempotency key, one is derived from the ticket, so that reusing the ticket does
/// not repeat the write.
pub(super) fn key_and_digests(parts: &Parts) -> ApiResult<(Option<String>, RequestDigests)> {
    let (key, mut digests) = (idempotency_key(&parts.headers)?, RequestDigests::of(&parts.headers)?);
    let query = parts.uri.query().unwrap_or("");
    let Some(ticket) = Ticket::find_in(query) else { return Ok((key, digests)) };
    for (_, field) in url::form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name == TICKET_DIGEST) {
        digests.add_field(&field)?;
    }
    Ok((key.or_else(|| Some(format!("ticket-{}", sha256(ticket)))), digests))
}

pub(super) fn holder(session: &LoginSession) -> TicketHolder {
    TicketHolder { user_id: session.user, session: session.mark, session_ends_ms: session.wall_expires_at.0 }
}

/// Parses the optional `Ringmaster-Routing` header.
fn requested_routing(headers: &HeaderMap) -> ApiResult<Option<WriteRouting>> {
    match headers.get(ROUTING).map(HeaderValue::as_bytes) {
        None => Ok(None),
        Some(b"redirect") => Ok(Some(WriteRouting::Redirect)),
        Some(b"forward") => Ok(Some(WriteRouting::Forward)),
        Some(_) => Err(ApiError::invalid("the Ringmaster-Routing header must be `redirect` or `forward`")),
    }
}

/// Whether the request's host matches the node's own `url`, and not a proxy or a forwarded port.
fn is_addressed_directly(parts: &Parts, url: &str) -> bool {
    let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let request_host = parts.uri.authority().map(axum::http::uri::Authority::as_str).or(host);
    let (Some(request_host), Ok(own)) = (request_host, url::Url::parse(url)) else { return false };
    // The connection has already determined the scheme, so only host and port are compared.
    url::Url::parse(&format!("{}://{request_host}", own.scheme()))
        .is_ok_and(|request_host| own.origin() == request_host.origin())
}

pub(crate) fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.trim().parse().ok()
}

fn scope(parts: &Parts) -> TicketScope<'_> {
    let header = |name: &str| parts.headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
    TicketScope {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or(""),
        content_length: content_length(&parts.headers),
        idempotency_key: header(IDEMPOTENCY_KEY),
        lock_token: header(LOCK_TOKEN),
        if_match: header(header::IF_MATCH.as_str()),
        if_none_match: header(header::IF_NONE_MATCH.as_str()),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::is_addressed_directly;

    #[test]
    fn detects_direct_addressing() {
        let is_direct = |host: &str, url: &str| {
            let request = Request::builder().uri("/write").header("host", host).body(()).expect("a request");
            is_addressed_directly(&request.into_parts().0, url)
        };
        for (host, url) in [
            ("10.0.0.1:7000", "http://10.0.0.1:7000"),
            ("Node1.Example:7000", "http://node1.example:7000/"),
            ("node1", "http://node1:80"),
            ("[::1]:7000", "http://[0:0::1]:7000"),
            ("node1", "https://node1:443"),
            ("node1:443", "https://node1"),
        ] {
            assert!(is_direct(host, url), "{host} {url}");
        }
        for (host, url) in [
            ("files.example", "http://node1:7000"),
            ("node1:8000", "http://node1:7000"),
            ("node1", "http://node1:7000"),
            ("node1:80", "https://node1:443"),
            ("no host", "http://node1:7000"),
            ("", "http://node1:7000"),
        ] {
            assert!(!is_direct(host, url), "{host} {url}");
        }
    }
}
