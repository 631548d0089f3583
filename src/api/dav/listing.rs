//! PROPFIND: streams entries and their properties, one page at a time.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;

use super::conditions::lock_state;
use super::error::{DavError, DavResult};
use super::request::DavDepth;
use super::shares::{self, SharedFolderChild};
use super::url::DavPath;
use super::xml::{self, DavPropertyName, PropfindSelection};
use super::{live, locks};
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::PageParams;
use ringmaster_domain::FileId;
use ringmaster_domain::query::ActiveLock;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::problem::Code;

/// Entries per query. The response always includes every page.
const PAGE_SIZE: usize = 500;
const MULTISTATUS_START: &str = "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<D:multistatus xmlns:D=\"DAV:\">";
const MULTISTATUS_END: &str = "</D:multistatus>\n";

pub(super) async fn list(caller: Caller, target: DavPath, depth: DavDepth, selection: PropfindSelection) -> DavResult {
    let stat = match caller.stat(target.file()).await {
        Ok(stat) => stat,
        Err(error) if error.code == Code::NotFound => {
            let children = shares::children(&caller, &target).await?.ok_or(error)?;
            check_finite(depth)?;
            let listing = PropfindListing { caller, target, selection, quota: None, covering_locks: Vec::new() };
            return listing.path_to_shares(if depth == DavDepth::One { children } else { Vec::new() }).await;
        }
        Err(error) => return Err(error.into()),
    };
    // A file has no members, so its depth is ignored (RFC 4918, section 10.2).
    if stat.content.is_none() {
        check_finite(depth)?;
    }
    // The caller's quota does not apply to another user's tree.
    let wants_quota =
        target.is_own() && matches!(&selection, PropfindSelection::Listed(names) if names.iter().any(live::is_quota));
    let quota = if wants_quota { Some(live::QuotaProperties::of(&caller).await?) } else { None };
    let covering_locks = if wants_locks(&selection) { lock_state(&caller, &target).await?.locks } else { Vec::new() };
    let listing = Arc::new(PropfindListing { caller, target, selection, quota, covering_locks });
    let list_children = depth == DavDepth::One && stat.content.is_none();
    let first = format!("{MULTISTATUS_START}{}", listing.rows(vec![stat]).await?);
    if !list_children {
        return Ok(multistatus(Body::from(first + MULTISTATUS_END)));
    }
    let begin = PropfindStep::First(first);
    let pages = stream::try_unfold(begin, move |step| {
        let listing = listing.clone();
        async move { listing.page(step).await.map_err(|error| std::io::Error::other(error.detail)) }
    });
    Ok(multistatus(Body::from_stream(pages)))
}

fn check_finite(depth: DavDepth) -> Result<(), DavError> {
    if depth == DavDepth::Infinity {
        let detail = "recursive listings are not supported: send Depth: 1 for each directory";
        return Err(DavError::new(StatusCode::FORBIDDEN, Code::Forbidden, detail));
    }
    Ok(())
}

fn wants_locks(selection: &PropfindSelection) -> bool {
    match selection {
        PropfindSelection::All => true,
        PropfindSelection::Names => false,
        PropfindSelection::Listed(names) => names.iter().any(live::is_lock),
    }
}

pub(super) fn multistatus(body: Body) -> Response {
    let mut response = (StatusCode::MULTI_STATUS, body).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml; charset=utf-8"));
    response
}

/// Builds a complete `multistatus` document for a single entry.
pub(super) fn single_response(href: &str, propstats: &[(StatusCode, Vec<String>)]) -> String {
    format!("{MULTISTATUS_START}{}{MULTISTATUS_END}", row(href, propstats))
}

fn row(href: &str, propstats: &[(StatusCode, Vec<String>)]) -> String {
    let mut row = format!("<D:response><D:href>{href}</D:href>");
    for (status, properties) in propstats {
        let _ = write!(
            row,
            "<D:propstat><D:prop>{}</D:prop><D:status>HTTP/1.1 {} {}</D:status></D:propstat>",
            properties.concat(),
            status.as_u16(),
            status.canonical_reason().unwrap_or(""),
        );
    }
    row + "</D:response>"
}

/// The next part of a streamed PROPFIND response.
enum PropfindStep {
    /// The XML for the directory itself.
    First(String),
    /// A page of the directory's children, starting at this cursor.
    From(Option<String>),
    Ended,
}

struct PropfindListing {
    caller: Caller,
    target: DavPath,
    selection: PropfindSelection,
    quota: Option<live::QuotaProperties>,
    /// The locks that cover the listed entry itself.
    covering_locks: Vec<ActiveLock>,
}

impl PropfindListing {
    /// Lists a folder that the caller cannot access, but that has entries below it which are shared with the caller.
    async fn path_to_shares(&self, children: Vec<SharedFolderChild>) -> DavResult {
        let folder = |href: String| row(&href, &self.propstats(|name| live::value_of_path_to_share(&name.local), &[]));
        let mut text = format!("{MULTISTATUS_START}{}", folder(self.target.href(self.target.path(), true)));
        let mut stats = Vec::new();
        for child in children {
            match child {
                SharedFolderChild::Share(stat) => stats.push(*stat),
                SharedFolderChild::Path(target) if target.path().is_root() => {
                    text += &folder(target.href(target.path(), true))
                }
                SharedFolderChild::Path(target) => text += &folder(self.target.href(target.path(), true)),
            }
        }
        for page in stats.chunks(PAGE_SIZE) {
            text += &self.rows(page.to_vec()).await?;
        }
        Ok(multistatus(Body::from(text + MULTISTATUS_END)))
    }

    async fn page(&self, step: PropfindStep) -> ApiResult<Option<(Bytes, PropfindStep)>> {
        let cursor = match step {
            PropfindStep::First(text) => return Ok(Some((text.into(), PropfindStep::From(None)))),
            PropfindStep::From(cursor) => cursor,
            PropfindStep::Ended => return Ok(None),
        };
        let page = self.caller.list(self.target.file(), PageParams { cursor, limit: PAGE_SIZE }).await?;
        let mut rows = self.rows(page.stats).await?;
        let next = if page.next.is_some() { PropfindStep::From(page.next) } else { PropfindStep::Ended };
        if matches!(next, PropfindStep::Ended) {
            rows.push_str(MULTISTATUS_END);
        }
        Ok(Some((rows.into(), next)))
    }

    async fn rows(&self, stats: Vec<Stat>) -> ApiResult<String> {
        let mut dead_properties = self.dead_properties(&stats).await?;
        let mut rows = String::new();
        for stat in &stats {
            let locks = self.locks(stat).await?;
            let live = |name: &DavPropertyName| match live::is_lock(name) {
                true => Some(locks.clone()),
                false => live::value(&name.local, stat, self.quota.as_ref()),
            };
            let found = self.propstats(live, &dead_properties.remove(&stat.file_id).unwrap_or_default());
            rows += &row(&self.target.href(&stat.path, stat.content.is_none()), &found);
        }
        Ok(rows)
    }

    /// Fetches the dead (client-defined) properties of these entries, unless only live properties were requested.
    async fn dead_properties(&self, stats: &[Stat]) -> ApiResult<HashMap<FileId, Vec<Property>>> {
        if matches!(&self.selection, PropfindSelection::Listed(names) if names.iter().all(live::is_live)) {
            return Ok(HashMap::new());
        }
        let files = stats.iter().map(|stat| FileRef::Id(stat.file_id)).collect();
        let lists = self.caller.properties_of_all(files).await?;
        Ok(lists.into_iter().map(|list| (list.file_id, list.properties)).collect())
    }

    /// The value of `lockdiscovery` for the listed entry or one of its members.
    async fn locks(&self, stat: &Stat) -> ApiResult<String> {
        let element = |lock: &ActiveLock| locks::lock_discovery(&self.caller, &self.target, &lock.lock, &lock.path);
        if !wants_locks(&self.selection) || stat.path == *self.target.path() {
            return Ok(self.covering_locks.iter().map(element).collect());
        }
        Ok(match (&stat.lock, stat.path.split_last()) {
            // A `Stat` has only the oldest of several shared locks.
            (Some(lock), Some((_, name))) if lock.shared => {
                lock_state(&self.caller, &self.target.child(name)?).await?.locks.iter().map(element).collect()
            }
            (Some(lock), _) => locks::lock_discovery(&self.caller, &self.target, lock, &stat.path),
            (None, _) => {
                let is_deep = |lock: &&ActiveLock| lock.lock.depth == Some(ringmaster_domain::Depth::Infinity);
                self.covering_locks.iter().filter(is_deep).map(element).collect()
            }
        })
    }

    /// The wanted properties of one entry by status. `live` gives the values that the server maintains.
    fn propstats(
        &self,
        live: impl Fn(&DavPropertyName) -> Option<String>,
        dead_properties: &[Property],
    ) -> Vec<(StatusCode, Vec<String>)> {
        let dead_properties = dead_properties
            .iter()
            .filter_map(|property| Some((DavPropertyName::from_stored(&property.name)?, xml::value(&property.value))));
        match &self.selection {
            PropfindSelection::All => {
                let defaults = live::default_names().filter_map(|name| Some(name.element(&live(&name)?)));
                vec![(
                    StatusCode::OK,
                    defaults.chain(dead_properties.map(|(name, value)| name.element(&value))).collect(),
                )]
            }
            PropfindSelection::Names => {
                let defaults = live::default_names().filter(|name| live(name).is_some());
                vec![(
                    StatusCode::OK,
                    defaults.chain(dead_properties.map(|(name, _)| name)).map(|name| name.element("")).collect(),
                )]
            }
            PropfindSelection::Listed(names) => {
                let dead_properties: HashMap<DavPropertyName, _> = dead_properties.collect();
                let (mut found, mut missing) = (Vec::new(), Vec::new());
                for name in names {
                    let value = if live::is_live(name) {
                        live(name)
                    } else {
                        dead_properties.get(name).map(|value| value.to_string())
                    };
                    match value {
                        Some(value) => found.push(name.element(&value)),
                        None => missing.push(name.element("")),
                    }
                }
                let parts = [(StatusCode::OK, found), (StatusCode::NOT_FOUND, missing)];
                let parts: Vec<_> = parts.into_iter().filter(|(_, names)| !names.is_empty()).collect();
                // A `response` element needs at least one `propstat`.
                if parts.is_empty() { vec![(StatusCode::OK, Vec::new())] } else { parts }
            }
        }
    }
}
