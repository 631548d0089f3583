//! `/link/…`: public links, for visitors without an account.
//!
//! A link is an access key in a URL. It works at any node, for as long as the key is valid and its creator has access
//! to the item. A browser gets a page; every other client gets the bytes of a file from the same URL.
//!
//! A link with a password or a download limit first shows a form, and no preview. Posting the form sets a cookie that
//! admits the visitor to this link for an hour. So a chat program that fetches the URL uses up no download, and an
//! interrupted download can resume.

mod natural_sort;
mod pages;
pub(super) mod upload;

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::{Extensions, HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;

use super::SharedNode;
use super::read::content;
use super::request::{MAX_UNAUTHENTICATED_BYTES, Query, cookie, read_bounded};
use super::tickets::{URL_ENCODE_SET, attachment, disposition};
use super::zip::{archive, name_of};
use crate::caller_of;
use crate::error::HttpError;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{VisitedLink, invalid_link};
use ringmaster_directory::service::caller::{Caller, CallerCredential, SecretKey};
use ringmaster_directory::service::files::{PageParams, path_ref};
use ringmaster_domain::query::{MAX_PAGE, StatPage};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::keys::{LinkQuery, LinkVisitForm, decode_link};
use ringmaster_protocol::link_pass::{COOKIE, LIFETIME_MS};
use ringmaster_protocol::problem::Code;

/// A folder page shows up to 5,000 entries. Listings come in byte order, so a larger folder is in natural order only
/// within each page.
const LISTINGS_PER_PAGE: usize = 5;

const DOWNLOAD_LIMIT_REACHED: &str = "this link has reached its download limit: ask the sender for a new one";

#[derive(Deserialize)]
pub(crate) struct LinkFormatQuery {
    /// Send the bytes of a file to a browser too.
    #[serde(default)]
    raw: bool,
}

pub(crate) async fn open(
    State(node): State<SharedNode>,
    Path(link): Path<String>,
    method: Method,
    headers: HeaderMap,
    extensions: Extensions,
    Query(query): Query<LinkQuery>,
    Query(format): Query<LinkFormatQuery>,
) -> Response {
    let wants_html = wants_html(&headers);
    let result = follow(&node, &link, (method, headers), &extensions, (query, format.raw)).await;
    with_no_referrer(result.unwrap_or_else(|error| error_response(error, wants_html, false)))
}

/// Handles the form of a link that has a password or a download limit.
pub(crate) async fn visit(State(node): State<SharedNode>, Path(link): Path<String>, request: Request) -> Response {
    let wants_html = wants_html(request.headers());
    with_no_referrer(
        admit_visitor(&node, &link, request).await.unwrap_or_else(|error| error_response(error, wants_html, true)),
    )
}

fn wants_html(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(b"text/html"))
}

/// Whether a browser loads the URL in a tab. `text/html` alone does not tell: Java's HTTP client sends it by default.
fn is_navigation(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    wants_html(headers)
        && accept.contains("application/xhtml+xml")
        && headers.get("sec-fetch-dest").is_none_or(|destination| destination == "document")
}

/// Keeps the link's secret URL out of the `Referer` header of later requests.
fn with_no_referrer(mut response: Response) -> Response {
    response.headers_mut().insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

/// Builds a caller whose credential is the link.
fn visitor(node: &SharedNode, link: &str, headers: &HeaderMap, extensions: &Extensions) -> ApiResult<Caller> {
    let (access_key, secret_key) = decode_link(link).ok_or_else(invalid_link)?;
    let proof = CallerCredential::Link(access_key, SecretKey(Arc::from(secret_key)));
    Ok(caller_of(node, proof, headers, extensions))
}

async fn follow(
    node: &SharedNode,
    link: &str,
    (method, headers): (Method, HeaderMap),
    extensions: &Extensions,
    (query, raw): (LinkQuery, bool),
) -> ApiResult<Response> {
    let caller = visitor(node, link, &headers, extensions)?;
    let VisitedLink { root: top, sender, terms, uploads, has_password, .. } =
        caller.link(cookie(&headers, COOKIE)).await?;
    let mut stat = caller.stat(FileRef::Id(top)).await.map_err(as_no_link)?;
    if let Some(terms) = terms {
        if !terms.is_open() {
            return Err(ApiError::new(Code::NotFound, DOWNLOAD_LIMIT_REACHED));
        }
        if !wants_html(&headers) {
            let detail = "this link has a password or a download limit: open it in a browser, or run \
                          `curl -L -b '' -d password=… -o FILE URL`";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        let visitor = format!("{:032x}", node.clock.random_u128());
        return Ok(pages::page(pages::access_form(&stat, &sender, &terms, &visitor)));
    }
    if let Some(limits) = uploads {
        if query != LinkQuery::default() || raw {
            return Err(ApiError::new(Code::Forbidden, "this link accepts uploads only"));
        }
        return Ok(pages::page(pages::upload(&stat, &sender, &limits, has_password)));
    }
    let context = pages::LinkPageContext { sender: &sender, depth: stat.path.components().len() };
    if let Some(inside) = query.path.as_deref().filter(|path| *path != "/") {
        let path = format!("{}/{}", stat.path.to_string().trim_end_matches('/'), inside.trim_start_matches('/'));
        stat = caller.stat(FileRef::Path(path_ref(&path, Some(&stat.owner))?)).await?;
    }
    if stat.content.is_some() {
        if query.download.is_none() && !raw && is_navigation(&headers) {
            return Ok(pages::page(pages::file(&stat, context)));
        }
        let mut response = content(&caller, FileRef::Id(stat.file_id), None, method, headers).await?;
        let content_disposition = match &query.download {
            Some(name) => attachment(name)?,
            None => disposition("inline", name_of(&stat))?,
        };
        response.headers_mut().insert(header::CONTENT_DISPOSITION, content_disposition);
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept, sec-fetch-dest"));
        return Ok(response);
    }
    if query.download.is_some() {
        return archive(caller, &stat, None, query.download).await;
    }
    let page = sorted_page(&caller, &stat, query.cursor).await?;
    Ok(pages::page(pages::folder(&stat, context, &page)))
}

/// An item in the trash, or one that the link's creator can no longer read, looks like a revoked link.
fn as_no_link(error: ApiError) -> ApiError {
    if error.code == Code::NotFound { invalid_link() } else { error }
}

/// The entries of one HTML page: folders first, then in natural order.
async fn sorted_page(caller: &Caller, folder: &Stat, cursor: Option<String>) -> ApiResult<StatPage> {
    let mut page = StatPage { stats: Vec::new(), next: cursor };
    for _ in 0..LISTINGS_PER_PAGE {
        let part =
            caller.list(FileRef::Id(folder.file_id), PageParams { cursor: page.next.take(), limit: MAX_PAGE }).await?;
        page.stats.extend(part.stats);
        page.next = part.next;
        if page.next.is_none() {
            break;
        }
    }
    page.stats.sort_by_cached_key(|entry| (entry.content.is_some(), natural_sort::key(name_of(entry))));
    Ok(page)
}

async fn admit_visitor(node: &SharedNode, link: &str, request: Request) -> ApiResult<Response> {
    let caller = visitor(node, link, request.headers(), request.extensions())?;
    let existing_pass = cookie(request.headers(), COOKIE).map(str::to_owned);
    let (mut visit, mut wants_page) = (LinkVisitForm::default(), false);
    let body = read_bounded(node, request, MAX_UNAUTHENTICATED_BYTES).await?;
    for (name, value) in url::form_urlencoded::parse(body.bytes()) {
        match &*name {
            "password" => visit.password = Some(value.into_owned()),
            "visitor" => visit.visitor = Some(value.into_owned()),
            "then" => wants_page = value == "page",
            _ => {}
        }
    }
    drop(body);
    let found = caller.link(existing_pass.as_deref()).await?;
    let pass = caller.visit(&found, visit).await?;
    let stat = caller.stat(FileRef::Id(found.root)).await.map_err(as_no_link)?;
    let location = if stat.content.is_some() && !wants_page {
        format!("/link/{link}?download={}", utf8_percent_encode(name_of(&stat), URL_ENCODE_SET))
    } else {
        format!("/link/{link}")
    };
    let mut response = StatusCode::SEE_OTHER.into_response();
    let headers = response.headers_mut();
    headers.insert(header::LOCATION, HeaderValue::from_str(&location).map_err(ApiError::internal)?);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(pass) = pass {
        let secure = if node.url().is_some_and(|url| url.starts_with("https://")) { "; Secure" } else { "" };
        let seconds = LIFETIME_MS / 1000;
        let cookie = format!("{COOKIE}={pass}; Max-Age={seconds}; Path=/link/{link}; HttpOnly; SameSite=Lax{secure}");
        headers.insert(header::SET_COOKIE, HeaderValue::from_str(&cookie).map_err(ApiError::internal)?);
    }
    Ok(response)
}

/// Renders an error, as a page if `wants_html`. `offer_retry` adds a "Try again" link, for mistakes such as a wrong
/// password.
fn error_response(error: ApiError, wants_html: bool, offer_retry: bool) -> Response {
    if !wants_html {
        return HttpError(error).into_response();
    }
    let (status, wait) = (error.code.status(), error.retry_after.map(|after| after.as_secs() + 1));
    let text = pages::error(&error.detail, offer_retry && error.code != Code::NotFound);
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut page = (status, pages::page(text)).into_response();
    if let Some(seconds) = wait {
        page.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    }
    page
}
