//! `/fs/read`: reads a range of a file's current version, or of a draft (a client's private copy of a file). As with
//! `pread`, a range past the end is short or empty.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use crate::error::HttpResult;
use crate::http::read::CACHE_CONTROL;
use crate::http::request::Query;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::FileId;
use ringmaster_domain::response::ContentStat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::fs::{MAX_READ_BYTES, SIZE_HEADER, VERSION_HEADER};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RangeReadQuery {
    file_id: Option<u64>,
    draft: Option<u64>,
    #[serde(default)]
    offset: u64,
    length: u64,
}

pub(crate) async fn read(caller: Caller, Query(query): Query<RangeReadQuery>) -> HttpResult<Response> {
    if query.length > MAX_READ_BYTES {
        return Err(ApiError::invalid("length is limited to 64 MiB: read several ranges, or use /read").into());
    }
    let choose = |content: &ContentStat| {
        let range = query.offset.min(content.size)..query.offset.saturating_add(query.length).min(content.size);
        let length = range.end - range.start;
        ([("content-length", length), (VERSION_HEADER, content.version.0), (SIZE_HEADER, content.size)], range)
    };
    let (numbers, bytes) = match (query.file_id, query.draft) {
        (Some(id), None) => caller.open(FileRef::Id(FileId(id)), None, |_, content| Ok(choose(content))).await?,
        (None, Some(draft)) => caller.read_draft(draft, choose).await?,
        _ => return Err(ApiError::invalid("send exactly one of file_id and draft").into()),
    };
    let fixed = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CONTENT_SECURITY_POLICY, "sandbox"),
        (header::CACHE_CONTROL, CACHE_CONTROL),
    ];
    Ok((fixed, numbers, bytes.map_or_else(Body::empty, Body::from_stream)).into_response())
}
