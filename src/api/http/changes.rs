//! `GET /changes`: the change feed, with long polling.

use std::time::Duration;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::request::{Query, file_ref};
use crate::error::HttpResult;
use ringmaster_client::request_id;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::MAX_PAGE;
use ringmaster_domain::rows::{EventKind, EventLocation, FeedEvent};
use ringmaster_protocol::api::{self, EntryKindName, FileSelector};
use ringmaster_protocol::changes::{CURSOR_EXPIRED, ChangeInfo, ChangeType, ChangesResponse, MAX_WAIT};
use ringmaster_protocol::problem::{MEDIA_TYPE, Problem};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChangeFeedQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    cursor: Option<String>,
    wait: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn list(caller: Caller, Query(parameters): Query<ChangeFeedQuery>) -> HttpResult<Response> {
    let ChangeFeedQuery { file_id, path, owner, cursor, wait, limit } = parameters;
    let file = file_ref(&FileSelector { file_id, path, owner })?;
    let wait = wait.as_deref().map_or(Ok(Duration::ZERO), parse_wait)?;
    let limit = limit.unwrap_or(MAX_PAGE);
    if !(1..=MAX_PAGE).contains(&limit) {
        return Err(ApiError::invalid("limit must be 1 to 1,000").into());
    }
    let response = caller.changes(file, cursor.as_deref(), wait, limit).await?.map_or_else(expired, |page| {
        let changes = page.events.iter().map(describe).collect();
        Json(ChangesResponse { changes, cursor: page.cursor, more: page.more }).into_response()
    });
    Ok(([(header::CACHE_CONTROL, "no-store")], response).into_response())
}

fn parse_wait(text: &str) -> ApiResult<Duration> {
    let wait = ringmaster_config::parse_duration(text).ok().filter(|wait| *wait <= MAX_WAIT);
    wait.ok_or_else(|| ApiError::invalid("wait must be a duration of at most 60s, such as 30s or 500ms"))
}

fn expired() -> Response {
    let problem = Problem {
        kind: format!("urn:ringmaster:error:{CURSOR_EXPIRED}"),
        title: "The cursor has expired".to_owned(),
        status: StatusCode::GONE.as_u16(),
        code: CURSOR_EXPIRED.to_owned(),
        detail: "the cursor is too old, or was not issued for this caller and entry: get a new one by omitting \
                 `cursor`, and then list again"
            .to_owned(),
        request_id: request_id::current().as_deref().unwrap_or_default().to_owned(),
    };
    (StatusCode::GONE, [(header::CONTENT_TYPE, MEDIA_TYPE)], Json(problem)).into_response()
}

fn describe(event: &FeedEvent) -> ChangeInfo {
    let parent = |location: &EventLocation| location.above.last().map(|id| id.0);
    ChangeInfo {
        change: match event.kind {
            EventKind::Created => ChangeType::Created,
            EventKind::Updated => ChangeType::Updated,
            EventKind::Moved => ChangeType::Moved,
            EventKind::Deleted => ChangeType::Deleted,
            EventKind::Attributes | EventKind::History => ChangeType::Attributes,
            EventKind::Grants => ChangeType::Grants,
        },
        file_id: event.file_id.0,
        kind: if event.file.is_some() { EntryKindName::File } else { EntryKindName::Directory },
        path: event.place.path.to_string(),
        parent_id: parent(&event.place),
        from: event.from.as_ref().map(|from| from.path.to_string()),
        from_parent_id: event.from.as_ref().and_then(parent),
        version: event.file.as_ref().map(|file| file.version.0),
        size: event.file.as_ref().map(|file| file.size),
        at: api::format_time(event.at),
    }
}
