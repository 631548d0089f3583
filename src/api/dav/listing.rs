//! PROPFIND: entries with their properties, a page at a time, as they are read.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;

use super::error::{Answer, Refusal};
use super::request::Depth;
use super::url::Place;
use super::xml::{self, Name, Wanted};
use super::{live, locks};
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::Paging;
use ringmaster_domain::FileId;
use ringmaster_domain::query::{StandingLock, UsageStat};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::problem::Code;

/// Entries of one read. A client gets all of them, whatever their number.
const PAGE: usize = 500;
const HEAD: &str = "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<D:multistatus xmlns:D=\"DAV:\">";
const END: &str = "</D:multistatus>\n";

pub(super) async fn list(caller: Caller, place: Place, depth: Depth, wanted: Wanted) -> Answer {
    if depth == Depth::Infinity {
        return Err(Refusal::new(
            StatusCode::FORBIDDEN,
            Code::Forbidden,
            "a whole tree is not listed at once: send Depth: 1, and go down directory by directory",
        ));
    }
    let stat = caller.stat(place.file()).await?;
    // In somebody else's tree it would be the wrong one.
    let asks_quota = place.is_own() && matches!(&wanted, Wanted::These(names) if names.iter().any(live::is_quota));
    let usage = if asks_quota { Some(caller.usage().await?) } else { None };
    let asks_locks = match &wanted {
        Wanted::All => true,
        Wanted::Names => false,
        Wanted::These(names) => names.iter().any(live::is_lock),
    };
    let lock = if asks_locks { locks::above(&caller, &place).await? } else { None };
    let listing = Arc::new(Listing { caller, place, wanted, usage, lock });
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

pub(super) fn multistatus(body: Body) -> Response {
    let mut response = (StatusCode::MULTI_STATUS, body).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml; charset=utf-8"));
    response
}

/// The whole answer for one entry.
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

/// How far an answer has come.
enum Step {
    /// The directory itself is to be sent.
    First(String),
    /// What is in it, from there on.
    From(Option<String>),
    Ended,
}

struct Listing {
    caller: Caller,
    place: Place,
    wanted: Wanted,
    usage: Option<UsageStat>,
    /// The one that holds for all of the entries.
    lock: Option<StandingLock>,
}

impl Listing {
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
        let row = |stat: &Stat| {
            let href = self.place.href(&stat.path, stat.content.is_none());
            row(&href, &self.found(stat, said.remove(&stat.file_id).unwrap_or_default()))
        };
        Ok(stats.iter().map(row).collect())
    }

    /// What clients have said of these entries, where it is asked for.
    async fn said(&self, stats: &[Stat]) -> ApiResult<HashMap<FileId, Vec<Property>>> {
        if matches!(&self.wanted, Wanted::These(names) if names.iter().all(live::is_live)) {
            return Ok(HashMap::new());
        }
        let files = stats.iter().map(|stat| FileRef::Id(stat.file_id)).collect();
        let lists = self.caller.properties_of_all(files).await?;
        Ok(lists.into_iter().map(|list| (list.file_id, list.properties)).collect())
    }

    fn locks(&self, stat: &Stat) -> String {
        let own = stat.lock.as_ref().map(|lock| (lock, &stat.path));
        let found = own.or_else(|| self.lock.as_ref().map(|lock| (&lock.lock, &lock.path)));
        found.map_or_else(String::new, |(lock, path)| locks::discovered(&self.caller, &self.place, lock, path))
    }

    fn found(&self, stat: &Stat, said: Vec<Property>) -> Vec<(StatusCode, Vec<String>)> {
        let said =
            said.iter().filter_map(|property| Some((Name::of_stored(&property.name)?, xml::value(&property.value))));
        let live = |name: &Name| match live::is_lock(name) {
            true => Some(self.locks(stat)),
            false => live::value(&name.local, stat, self.usage.as_ref()),
        };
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
                // An answer has at least one part.
                if parts.is_empty() { vec![(StatusCode::OK, Vec::new())] } else { parts }
            }
        }
    }
}
