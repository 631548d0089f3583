//! PROPFIND: streams entries and their properties, one page at a time.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;

use super::conditions::standing;
use super::error::{Answer, Refusal};
use super::request::Depth;
use super::shares::{self, Child};
use super::url::Place;
use super::xml::{self, Name, Wanted};
use super::{live, locks};
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::Paging;
use ringmaster_domain::FileId;
use ringmaster_domain::query::StandingLock;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::problem::Code;

/// Entries per query. The response always includes every page.
const PAGE: usize = 500;
const HEAD: &str = "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<D:multistatus xmlns:D=\"DAV:\">";
const END: &str = "</D:multistatus>\n";

pub(super) async fn list(caller: Caller, place: Place, depth: Depth, wanted: Wanted) -> Answer {
    let stat = match caller.stat(place.file()).await {
        Ok(stat) => stat,
        Err(error) if error.code == Code::NotFound => {
            let children = shares::children(&caller, &place).await?.ok_or(error)?;
            check_finite(depth)?;
            let listing = Listing { caller, place, wanted, space: None, covering: Vec::new() };
            return listing.path_to_shares(if depth == Depth::One { children } else { Vec::new() }).await;
        }
        Err(error) => return Err(error.into()),
    };
    // A file has no members, so its depth is ignored (RFC 4918, section 10.2).
    if stat.content.is_none() {
        check_finite(depth)?;
    }
    // The caller's quota does not apply to another user's tree.
    let asks_quota = place.is_own() && matches!(&wanted, Wanted::These(names) if names.iter().any(live::is_quota));
    let space = if asks_quota { Some(live::Space::of(&caller).await?) } else { None };
    let covering = if asks_locks(&wanted) { standing(&caller, &place).await?.locks } else { Vec::new() };
    let listing = Arc::new(Listing { caller, place, wanted, space, covering });
    let goes_on = depth == Depth::One && stat.content.is_none();
    let first = format!("{HEAD}{}", listing.rows(vec![stat]).await?);
    if !goes_on {
        return Ok(multistatus(Body::from(first + END)));
    }
    let begin = Step::First(first);
    let pages = stream::try_unfold(begin, move |step| {
        let listing = listing.clone();
        async move { listing.page(step).await.map_err(|error| std::io::Error::other(error.detail)) }
    });
    Ok(multistatus(Body::from_stream(pages)))
}

fn check_finite(depth: Depth) -> Result<(), Refusal> {
    if depth == Depth::Infinity {
        let detail = "recursive listings are not supported: send Depth: 1 for each directory";
        return Err(Refusal::new(StatusCode::FORBIDDEN, Code::Forbidden, detail));
    }
    Ok(())
}

fn asks_locks(wanted: &Wanted) -> bool {
    match wanted {
        Wanted::All => true,
        Wanted::Names => false,
        Wanted::These(names) => names.iter().any(live::is_lock),
    }
}

pub(super) fn multistatus(body: Body) -> Response {
    let mut response = (StatusCode::MULTI_STATUS, body).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml; charset=utf-8"));
    response
}

/// Builds a complete `multistatus` document for a single entry.
pub(super) fn one(href: &str, found: &[(StatusCode, Vec<String>)]) -> String {
    format!("{HEAD}{}{END}", row(href, found))
}

fn row(href: &str, found: &[(StatusCode, Vec<String>)]) -> String {
    let mut row = format!("<D:response><D:href>{href}</D:href>");
    for (status, properties) in found {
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
enum Step {
    /// The XML for the directory itself.
    First(String),
    /// A page of the directory's children, starting at this cursor.
    From(Option<String>),
    Ended,
}

struct Listing {
    caller: Caller,
    place: Place,
    wanted: Wanted,
    space: Option<live::Space>,
    /// The locks that cover the listed entry itself.
    covering: Vec<StandingLock>,
}

impl Listing {
    /// Lists a folder that only leads to shares.
    async fn path_to_shares(&self, children: Vec<Child>) -> Answer {
        let folder = |href: String| row(&href, &self.found(|name| live::value_of_path_to_share(&name.local), &[]));
        let mut text = format!("{HEAD}{}", folder(self.place.href(self.place.path(), true)));
        let mut stats = Vec::new();
        for child in children {
            match child {
                Child::Share(stat) => stats.push(*stat),
                Child::Path(place) if place.path().is_root() => text += &folder(place.href(place.path(), true)),
                Child::Path(place) => text += &folder(self.place.href(place.path(), true)),
            }
        }
        for page in stats.chunks(PAGE) {
            text += &self.rows(page.to_vec()).await?;
        }
        Ok(multistatus(Body::from(text + END)))
    }

    async fn page(&self, step: Step) -> ApiResult<Option<(Bytes, Step)>> {
        let cursor = match step {
            Step::First(text) => return Ok(Some((text.into(), Step::From(None)))),
            Step::From(cursor) => cursor,
            Step::Ended => return Ok(None),
        };
        let page = self.caller.list(self.place.file(), Paging { cursor, limit: PAGE }).await?;
        let mut rows = self.rows(page.stats).await?;
        let next = if page.next.is_some() { Step::From(page.next) } else { Step::Ended };
        if matches!(next, Step::Ended) {
            rows.push_str(END);
        }
        Ok(Some((rows.into(), next)))
    }

    async fn rows(&self, stats: Vec<Stat>) -> ApiResult<String> {
        let mut said = self.said(&stats).await?;
        let mut rows = String::new();
        for stat in &stats {
            let locks = self.locks(stat).await?;
            let live = |name: &Name| match live::is_lock(name) {
                true => Some(locks.clone()),
                false => live::value(&name.local, stat, self.space.as_ref()),
            };
            let found = self.found(live, &said.remove(&stat.file_id).unwrap_or_default());
            rows += &row(&self.place.href(&stat.path, stat.content.is_none()), &found);
        }
        Ok(rows)
    }

    /// Fetches the dead (client-defined) properties of these entries, unless only live properties were requested.
    async fn said(&self, stats: &[Stat]) -> ApiResult<HashMap<FileId, Vec<Property>>> {
        if matches!(&self.wanted, Wanted::These(names) if names.iter().all(live::is_live)) {
            return Ok(HashMap::new());
        }
        let files = stats.iter().map(|stat| FileRef::Id(stat.file_id)).collect();
        let lists = self.caller.properties_of_all(files).await?;
        Ok(lists.into_iter().map(|list| (list.file_id, list.properties)).collect())
    }

    /// The value of `lockdiscovery` for the listed entry or one of its members.
    async fn locks(&self, stat: &Stat) -> ApiResult<String> {
        let element = |lock: &StandingLock| locks::discovered(&self.caller, &self.place, &lock.lock, &lock.path);
        if !asks_locks(&self.wanted) || stat.path == *self.place.path() {
            return Ok(self.covering.iter().map(element).collect());
        }
        Ok(match (&stat.lock, stat.path.split_last()) {
            // A `Stat` has only the oldest of several shared locks.
            (Some(lock), Some((_, name))) if lock.shared => {
                standing(&self.caller, &self.place.child(name)?).await?.locks.iter().map(element).collect()
            }
            (Some(lock), _) => locks::discovered(&self.caller, &self.place, lock, &stat.path),
            (None, _) => {
                let is_deep = |lock: &&StandingLock| lock.lock.depth == Some(ringmaster_domain::Depth::Infinity);
                self.covering.iter().filter(is_deep).map(element).collect()
            }
        })
    }

    /// The wanted properties of one entry by status. `live` gives the values that the server maintains.
    fn found(&self, live: impl Fn(&Name) -> Option<String>, said: &[Property]) -> Vec<(StatusCode, Vec<String>)> {
        let said =
            said.iter().filter_map(|property| Some((Name::of_stored(&property.name)?, xml::value(&property.value))));
        match &self.wanted {
            Wanted::All => {
                let usual = live::usual().filter_map(|name| Some(name.element(&live(&name)?)));
                vec![(StatusCode::OK, usual.chain(said.map(|(name, value)| name.element(&value))).collect())]
            }
            Wanted::Names => {
                let usual = live::usual().filter(|name| live(name).is_some());
                vec![(StatusCode::OK, usual.chain(said.map(|(name, _)| name)).map(|name| name.element("")).collect())]
            }
            Wanted::These(names) => {
                let said: HashMap<Name, _> = said.collect();
                let (mut found, mut missing) = (Vec::new(), Vec::new());
                for name in names {
                    let value =
                        if live::is_live(name) { live(name) } else { said.get(name).map(|value| value.to_string()) };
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
