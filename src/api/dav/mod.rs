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
use crate::http::auth::{sent, user};
use crate::http::finish::finish;
use crate::http::linger::linger;
use error::{Answer, Refusal};
use ringmaster_directory::node::App;
use ringmaster_directory::service::shedding::{Class, InFlightRequest};
use url::Place;

const ALLOWED: &str = "OPTIONS, GET, HEAD, PUT, DELETE, MKCOL, COPY, MOVE, PROPFIND, PROPPATCH, LOCK, UNLOCK";

pub(super) fn router(node: App) -> Router {
    let paths =
        ["/dav", "/dav/", "/dav/{*path}", "/shared/", "/shared/{owner}", "/shared/{owner}/", "/shared/{owner}/{*path}"];
    let finished = middleware::from_fn_with_state(node.clone(), finished);
    let trees = paths.into_iter().fold(Router::new(), |router, path| router.route(path, any(answer)));
    let trees =
        trees.layer(finished.clone()).layer(middleware::from_fn_with_state((node.clone(), ALLOWED), cors::allow));
    // Windows Explorer probes the root for WebDAV support.
    Router::new().route("/", options(what_there_is)).layer(finished).merge(trees).with_state(node)
}

async fn finished(State(node): State<App>, request: Request, next: Next) -> Response {
    finish(&node, "webdav", request, |request| next.run(request)).await
}

async fn what_there_is() -> Response {
    let mut response = StatusCode::OK.into_response();
    let headers = response.headers_mut();
    headers.insert(HeaderName::from_static("dav"), HeaderValue::from_static("1, 2, 3"));
    headers.insert(HeaderName::from_static("ms-author-via"), HeaderValue::from_static("DAV"));
    headers.insert(header::ALLOW, HeaderValue::from_static(ALLOWED));
    response
}

async fn answer(State(node): State<App>, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let class = match parts.method.as_str() {
        "OPTIONS" => return what_there_is().await,
        "GET" | "HEAD" => Class::Reads,
        "PROPFIND" => Class::Listings,
        "PUT" | "COPY" => Class::Uploads,
        _ => Class::Writes,
    };
    let in_hand = match node.shedding.begin(class, user(&node, &parts)).await {
        Ok(in_hand) => in_hand,
        Err(refused) => {
            linger(body, &parts.headers);
            return HttpError(refused).into_response();
        }
    };
    if let Some(in_hand) = &in_hand {
        parts.extensions.insert(in_hand.claim());
    }
    dispatch(&node, parts, body, in_hand).await.unwrap_or_else(IntoResponse::into_response)
}

async fn dispatch(node: &App, parts: Parts, body: Body, in_hand: Option<InFlightRequest>) -> Answer {
    let checked = async {
        let caller = sent(node, &parts.headers, &parts.extensions)?;
        if !matches!(parts.method.as_str(), "GET" | "HEAD" | "PROPFIND") {
            request::check_change(&parts)?;
        }
        let place = Place::of(parts.uri.path())?.resolved(&caller).await?;
        let (caller, shown) = conditions::check(caller, &place, &parts.headers).await?;
        Ok::<_, Refusal>((caller, place, shown))
    };
    let (caller, place, shown) = match checked.await {
        Ok(checked) => checked,
        Err(refusal) => {
            linger(body, &parts.headers);
            return Err(refusal);
        }
    };
    match parts.method.as_str() {
        "GET" | "HEAD" => change::read(&caller, &place, parts).await,
        "PUT" => write::put(&caller, &place, &parts, body, &shown).await,
        "PROPFIND" => {
            let wanted = xml::wanted(&body::text(node, &parts, body).await?)?;
            listing::list(caller, place, request::depth(&parts.headers)?, wanted).await
        }
        "PROPPATCH" => {
            let changes = xml::changes(&body::text(node, &parts, body).await?)?;
            properties::set(&caller, &place, changes, &parts.headers, &shown).await
        }
        "LOCK" => locks::lock(&caller, &place, &parts, body, &shown).await,
        method @ ("MKCOL" | "DELETE" | "COPY" | "MOVE" | "UNLOCK") => {
            body::none(node, &parts, body).await?;
            match method {
                "MKCOL" => change::make(&caller, &place, &parts.headers, &shown).await,
                "DELETE" => change::delete(&caller, &place, &parts.headers, &shown).await,
                "COPY" => change::copy(caller, place, &parts, &shown, in_hand).await,
                "MOVE" => change::rename(&caller, &place, &parts, &shown).await,
                _ => locks::unlock(&caller, &place, &parts.headers, &shown).await,
            }
        }
        _ => {
            linger(body, &parts.headers);
            Err(Refusal::method(ALLOWED))
        }
    }
}
