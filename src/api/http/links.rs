//! `/link/…`: a file or a folder by its url alone, for whoever has it.
//!
//! A link is an access key in a url. So it reads what it is bound to for as long as it holds and its maker may read that, at any
//! node, and is listed and revoked as keys are.
//!
//! One that asks for a password, or counts its downloads, opens a page first. A `POST` from there gives the browser a pass for an
//! hour, as a cookie for this link alone, and sends it on to the file. So a chat that looks at what a url is uses nothing up,
//! and a download that breaks off goes on.

mod pages;

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::{Extensions, HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use percent_encoding::utf8_percent_encode;

use super::App;
use super::read::content;
use super::request::{Query, STRANGERS_BYTES, cookie, read_bounded};
use super::tickets::{PLAIN, attachment, disposition};
use super::zip::{archive, name_of};
use crate::connection;
use crate::error::HttpError;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{Link, no_link};
use ringmaster_directory::service::caller::{Caller, Proof, SecretKey};
use ringmaster_directory::service::files::{Paging, path_ref};
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::keys::{LinkQuery, Visit, key_of};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::visit::{COOKIE, LIFETIME_MS};

/// Entries of one page.
const PAGE: usize = 500;

pub(crate) async fn open(
    State(node): State<App>,
    Path(link): Path<String>,
    method: Method,
    headers: HeaderMap,
    extensions: Extensions,
    Query(asked): Query<LinkQuery>,
) -> Response {
    let is_person = is_person(&headers);
    let followed = follow(&node, &link, (method, headers), &extensions, asked).await;
    told(followed.unwrap_or_else(|error| refused(error, is_person, false)))
}

/// Somebody wants to be let in.
pub(crate) async fn visit(State(node): State<App>, Path(link): Path<String>, request: Request) -> Response {
    let is_person = is_person(request.headers());
    told(let_in(&node, &link, request).await.unwrap_or_else(|error| refused(error, is_person, true)))
}

fn is_person(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(b"text/html"))
}

/// What somebody goes on to is told nothing of the link.
fn told(mut response: Response) -> Response {
    response.headers_mut().insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

/// Whoever follows a link.
fn visitor(node: &App, link: &str, extensions: &Extensions) -> ApiResult<Caller> {
    let (access_key, secret_key) = key_of(link).ok_or_else(no_link)?;
    let proof = Proof::Link(access_key, SecretKey(Arc::from(secret_key)));
    Ok(Caller::new(node.clone(), proof, connection(extensions)))
}

async fn follow(
    node: &App,
    link: &str,
    (method, headers): (Method, HeaderMap),
    extensions: &Extensions,
    asked: LinkQuery,
) -> ApiResult<Response> {
    let caller = visitor(node, link, extensions)?;
    let Link { top, terms, .. } = caller.link(cookie(&headers, COOKIE)).await?;
    let mut stat = caller.stat(FileRef::Id(top)).await?;
    if let Some(terms) = terms {
        if !terms.is_open() {
            return Err(no_link());
        }
        if !is_person(&headers) {
            let detail = "this link asks for a password, or counts its downloads: open it in a browser, or have \
                          `curl -L -b '' -d password=… -o FILE URL` fetch it";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        let visitor = format!("{:032x}", node.clock.random_u128());
        return Ok(pages::page(pages::gate(&stat, &terms, &visitor)));
    }
    let depth = stat.path.components().len();
    if let Some(inside) = asked.path.as_deref().filter(|path| *path != "/") {
        let path = format!("{}/{}", stat.path.to_string().trim_end_matches('/'), inside.trim_start_matches('/'));
        stat = caller.stat(FileRef::Path(path_ref(&path, Some(&stat.owner))?)).await?;
    }
    if stat.content.is_some() {
        let mut response = content(&caller, FileRef::Id(stat.file_id), None, method, headers).await?;
        let kept_as = match &asked.download {
            Some(name) => attachment(name)?,
            None => disposition("inline", name_of(&stat))?,
        };
        response.headers_mut().insert(header::CONTENT_DISPOSITION, kept_as);
        return Ok(response);
    }
    if asked.download.is_some() {
        return archive(caller, &stat, None, asked.download).await;
    }
    let page = caller.list(FileRef::Id(stat.file_id), Paging { cursor: asked.cursor, limit: PAGE }).await?;
    Ok(pages::page(pages::folder(&stat, depth, &page)))
}

async fn let_in(node: &App, link: &str, request: Request) -> ApiResult<Response> {
    let caller = visitor(node, link, request.extensions())?;
    let shown = cookie(request.headers(), COOKIE).map(str::to_owned);
    let mut visit = Visit::default();
    let body = read_bounded(node, request, STRANGERS_BYTES).await?;
    for (name, value) in url::form_urlencoded::parse(body.bytes()) {
        match &*name {
            "password" => visit.password = Some(value.into_owned()),
            "visitor" => visit.visitor = Some(value.into_owned()),
            _ => {}
        }
    }
    drop(body);
    let found = caller.link(shown.as_deref()).await?;
    let pass = caller.visit(&found, visit).await?;
    let stat = caller.stat(FileRef::Id(found.top)).await?;
    // A folder is looked at first.
    let on = match &stat.content {
        Some(_) => format!("/link/{link}?download={}", utf8_percent_encode(name_of(&stat), PLAIN)),
        None => format!("/link/{link}"),
    };
    let mut response = StatusCode::SEE_OTHER.into_response();
    let headers = response.headers_mut();
    headers.insert(header::LOCATION, HeaderValue::from_str(&on).map_err(ApiError::internal)?);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(pass) = pass {
        let secure = if node.url().is_some_and(|url| url.starts_with("https://")) { "; Secure" } else { "" };
        let seconds = LIFETIME_MS / 1000;
        let cookie = format!("{COOKIE}={pass}; Max-Age={seconds}; Path=/link/{link}; HttpOnly; SameSite=Lax{secure}");
        headers.insert(header::SET_COOKIE, HeaderValue::from_str(&cookie).map_err(ApiError::internal)?);
    }
    Ok(response)
}

/// `again` where somebody may have made a mistake.
fn refused(error: ApiError, is_person: bool, again: bool) -> Response {
    if !is_person {
        return HttpError(error).into_response();
    }
    let (status, wait) = (error.code.status(), error.after.map(|after| after.as_secs() + 1));
    let text = pages::refusal(&error.detail, again && error.code != Code::NotFound);
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut page = (status, pages::page(text)).into_response();
    if let Some(seconds) = wait {
        page.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    }
    page
}
