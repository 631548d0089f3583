//! Read tickets: signed URLs for downloads, images, audio and video. A browser fetches these by itself, without a login
//! token or a cookie.

pub(super) mod selection;

use axum::Json as Body;
use axum::extract::FromRequestParts;
use axum::http::HeaderValue;
use axum::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::request::{Json, file_ref};
use super::view;
use super::write_routing::holder;
use crate::caller_of;
use crate::error::{HttpError, HttpResult};
use crate::http::state::ApiState;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::{Caller, CallerCredential};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{Version, WallTime};
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::ticket::{Ticket, TicketScope};
use ringmaster_protocol::versions::{ReadTicket, TicketRequest};

/// The bytes to percent-encode. The remaining characters are safe in URLs and in `filename*` (RFC 8187).
pub(super) const URL_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A longer list of names is shortened. Percent-encoding can triple its length, and proxies accept URLs of about 8 KiB.
const MAX_PLAIN_NAMES_BYTES: usize = 1024;

/// Creates a signed URL for one version of a file (by default the current one), or for a directory as a zip archive.
pub(crate) async fn create(caller: Caller, Json(request): Json<TicketRequest>) -> HttpResult<Body<ReadTicket>> {
    let holder = holder(&caller.session().await?);
    let stat = caller
        .stat(file_ref(&FileSelector { file_id: request.file_id, path: request.path, owner: request.owner })?)
        .await?;
    let mut query = format!("file_id={}", stat.file_id.0);
    let mut add_parameter = |name: &str, value: &str| {
        query.push_str(&format!("&{name}={}", utf8_percent_encode(value, URL_ENCODE_SET)));
    };
    let path = if let Some(content) = &stat.content {
        let version = match request.version {
            // Opening an empty range checks access to the version without reading data.
            Some(version) => {
                let found = caller
                    .open(FileRef::Id(stat.file_id), Some(Version(version)), |_, content| Ok((content.version, 0..0)));
                found.await?.0
            }
            None => content.version,
        };
        add_parameter("version", &version.0.to_string());
        "/read"
    } else {
        if let Some(names) = &request.names {
            let is_long = names.len() > MAX_PLAIN_NAMES_BYTES;
            let short = if is_long { selection::shorten(&caller, &stat, names).await? } else { None };
            add_parameter("names", short.as_ref().unwrap_or(names));
        }
        "/zip"
    };
    if let Some(name) = &request.download {
        add_parameter("download", name);
    }
    let node = caller.node();
    let ticket = Ticket::mint(&node.data_key(), holder, &TicketScope::read(path, &query), node.clock.agreed_ms());
    let url = format!("{path}?{}", ticket.map_err(ApiError::internal)?.append_to(&query));
    Ok(Body(ReadTicket { url, expires_at: view::time(WallTime(holder.session_ends_ms)) }))
}

/// The caller of a download, identified by a login token, an access key or a ticket.
pub(crate) struct DownloadCaller(pub(crate) Caller);

impl FromRequestParts<ApiState> for DownloadCaller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, node: &ApiState) -> Result<Self, HttpError> {
        let query = parts.uri.query().unwrap_or("");
        let Some(ticket) = Ticket::find_in(query) else {
            return Caller::from_request_parts(parts, node).await.map(Self);
        };
        let scope = TicketScope::read(parts.uri.path(), query);
        let holder = Ticket::verify(&node.data_key(), ticket, &scope, node.clock.agreed_ms())
            .map_err(|error| ApiError::new(Code::Unauthenticated, error.to_string()))?;
        // The read itself checks that the session is still valid.
        let proof = CallerCredential::Ticket { user: holder.user_id, session: holder.session };
        Ok(Self(caller_of(&node.0, proof, &parts.headers, &parts.extensions)))
    }
}

/// Builds a `Content-Disposition` that makes a browser save the file as `name`.
pub(super) fn attachment(name: &str) -> ApiResult<HeaderValue> {
    disposition("attachment", name)
}

/// Builds a `Content-Disposition` value with a file name (RFC 6266).
pub(super) fn disposition(kind: &str, name: &str) -> ApiResult<HeaderValue> {
    let text = format!("{kind}; filename*=UTF-8''{}", utf8_percent_encode(name, URL_ENCODE_SET));
    HeaderValue::from_str(&text).map_err(ApiError::internal)
}
