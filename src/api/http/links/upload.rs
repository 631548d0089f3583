//! `PUT /link/{link}/{name}`: a visitor adds a file through an upload link.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::visitor;
use crate::error::{HttpError, HttpResult};
use crate::http::digests::RequestDigests;
use crate::http::linger::linger;
use crate::http::request::{cookie, idempotency_key};
use crate::http::write_routing::content_length;
use crate::http::{SharedNode, body};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{LinkUpload, VisitedLink};
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::link_pass::COOKIE;
use ringmaster_protocol::links::UploadReceipt;
use ringmaster_protocol::problem::Code;

pub(crate) async fn put(
    State(node): State<SharedNode>,
    Path((link, name)): Path<(String, String)>,
    request: Request,
) -> HttpResult<(StatusCode, Json<UploadReceipt>)> {
    let (parts, request_body) = request.into_parts();
    let (caller, link, digests) = match read_head(&node, &link, &parts).await {
        Ok(head) => head,
        Err(error) => {
            linger(request_body, &parts.headers);
            return Err(error.into());
        }
    };
    let upload = LinkUpload { name: &name, length: content_length(&parts.headers), digest: digests.sha256() };
    let mut stream = digests.check(body::with_string_errors(request_body.into_data_stream()));
    let stored = caller.upload_by_link(&link, upload, &mut stream).await;
    if stored.is_err() {
        linger(Body::from_stream(stream), &parts.headers);
    }
    let size = stored.map_err(|error| digests.explain(error))?;
    Ok((StatusCode::CREATED, Json(UploadReceipt::new(name, size))))
}

async fn read_head(node: &SharedNode, link: &str, parts: &Parts) -> ApiResult<(Caller, VisitedLink, RequestDigests)> {
    let caller = visitor(node, link, &parts.headers, &parts.extensions)?;
    let link = caller.link(cookie(&parts.headers, COOKIE)).await?;
    body::check_codings(&parts.headers)?;
    if body::is_multipart(&parts.headers) {
        return Err(ApiError::invalid("this endpoint does not accept forms: send the file itself as the body"));
    }
    Ok((caller.with_idempotency_key(idempotency_key(&parts.headers)?)?, link, RequestDigests::of(&parts.headers)?))
}

/// `curl -T FILE URL` appends the file name only to a URL that ends in a slash, and users forget the slash.
pub(crate) async fn put_without_name(request: Request) -> Response {
    let (parts, request_body) = request.into_parts();
    linger(request_body, &parts.headers);
    let detail = "the URL has no file name: append /NAME to the link, or run `curl -T FILE URL/` with the final slash";
    let mut response = HttpError(ApiError::new(Code::MethodNotAllowed, detail)).into_response();
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD, POST"));
    response
}
