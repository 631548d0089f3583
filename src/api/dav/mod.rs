//! WebDAV (RFC 4918, classes 1, 2 and 3), for file managers and mounts. A user's own tree is at `/dav/`. Entries that
//! user NAME has shared are at `/shared/NAME/`, under their paths in that user's tree.
//!
//! Each method is one call of the service, and so one commit; only a directory is copied page by page. Reads, refused
//! bodies and errors are handled by the `http` module.

mod body;
mod change;
mod conditions;
mod cors;
mod error;
mod listing;
mod live;
mod locks;
mod properties;
mod request;
mod shares;
mod tree;
mod url;
mod verify;
mod write;
mod xml;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, options};

use crate::error::HttpError;
use crate::http::auth::{local_user_id, request_caller};
use crate::http::finish::finish;
use crate::http::linger::linger;
use error::{DavError, DavResult};
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::shedding::{InFlightRequest, RequestClass};
use url::DavPath;

const ALLOWED_METHODS: &str = "OPTIONS, GET, HEAD, PUT, DELETE, MKCOL, COPY, MOVE, PROPFIND, PROPPATCH, LOCK, UNLOCK";

pub(super) fn router(node: SharedNode) -> Router {
    let paths =
        ["/dav", "/dav/", "/dav/{*path}", "/shared/", "/shared/{owner}", "/shared/{owner}/", "/shared/{owner}/{*path}"];
    let finish_layer = middleware::from_fn_with_state(node.clone(), finish_request);
    let trees = paths.into_iter().fold(Router::new(), |router, path| router.route(path, any(handle)));
    let trees = trees
        .layer(finish_layer.clone())
        .layer(middleware::from_fn_with_state((node.clone(), ALLOWED_METHODS), cors::allow));
    // Windows Explorer probes the root for WebDAV support.
    Router::new().route("/", options(advertise_capabilities)).layer(finish_layer).merge(trees).with_state(node)
}

async fn finish_request(State(node): State<SharedNode>, request: Request, next: Next) -> Response {
    finish(&node, "webdav", request, |request| next.run(request)).await
}

async fn advertise_capabilities() -> Response {
    let mut response = StatusCode::OK.into_response();
    let headers = response.headers_mut();
    headers.insert(HeaderName::from_static("dav"), HeaderValue::from_static("1, 2, 3"));
    headers.insert(HeaderName::from_static("ms-author-via"), HeaderValue::from_static("DAV"));
    headers.insert(header::ALLOW, HeaderValue::from_static(ALLOWED_METHODS));
    response
}

async fn handle(State(node): State<SharedNode>, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let class = match parts.method.as_str() {
        "OPTIONS" => return advertise_capabilities().await,
        "GET" | "HEAD" => RequestClass::Reads,
        "PROPFIND" => RequestClass::Listings,
        "PUT" | "COPY" => RequestClass::Uploads,
        _ => RequestClass::Writes,
    };
    let in_flight = match node.shedding.begin(class, local_user_id(&node, &parts)).await {
        Ok(in_flight) => in_flight,
        Err(error) => {
            linger(body, &parts.headers);
            return HttpError(error).into_response();
        }
    };
    if let Some(in_flight) = &in_flight {
        parts.extensions.insert(in_flight.claim());
    }
    dispatch(&node, parts, body, in_flight).await.unwrap_or_else(IntoResponse::into_response)
}

async fn dispatch(node: &SharedNode, parts: Parts, body: Body, in_flight: Option<InFlightRequest>) -> DavResult {
    let checked = async {
        let caller = request_caller(node, &parts.headers, &parts.extensions)?;
        if !matches!(parts.method.as_str(), "GET" | "HEAD" | "PROPFIND") {
            request::check_change(&parts)?;
        }
        let resource = DavPath::of(parts.uri.path())?.resolved(&caller).await?;
        let (caller, conditions) = conditions::check(caller, &resource, &parts.headers).await?;
        Ok::<_, DavError>((caller, resource, conditions))
    };
    let (caller, resource, conditions) = match checked.await {
        Ok(checked) => checked,
        Err(refusal) => {
            linger(body, &parts.headers);
            return Err(refusal);
        }
    };
    match parts.method.as_str() {
        "GET" | "HEAD" => change::read(&caller, &resource, parts).await,
        "PUT" => write::put(&caller, &resource, &parts, body, &conditions).await,
        "PROPFIND" => {
            let requested = xml::parse_propfind(&body::text(node, &parts, body).await?)?;
            listing::list(caller, resource, request::depth(&parts.headers)?, requested).await
        }
        "PROPPATCH" => {
            let changes = xml::changes(&body::text(node, &parts, body).await?)?;
            properties::set(&caller, &resource, changes, &parts.headers, &conditions).await
        }
        "LOCK" => locks::lock(&caller, &resource, &parts, body, &conditions).await,
        method @ ("MKCOL" | "DELETE" | "COPY" | "MOVE" | "UNLOCK") => {
            body::require_empty(node, &parts, body).await?;
            match method {
                "MKCOL" => change::mkcol(&caller, &resource, &parts.headers, &conditions).await,
                "DELETE" => change::delete(&caller, &resource, &parts.headers, &conditions).await,
                "COPY" => change::copy(caller, resource, &parts, &conditions, in_flight).await,
                "MOVE" => change::rename(&caller, &resource, &parts, &conditions).await,
                _ => locks::unlock(&caller, &resource, &parts.headers, &conditions).await,
            }
        }
        _ => {
            linger(body, &parts.headers);
            Err(DavError::method_not_allowed(ALLOWED_METHODS))
        }
    }
}
