//! Extractors for JSON bodies, queries, file names, idempotency keys and lock tokens. Invalid input gets a descriptive
//! error instead of axum's default response.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;

use super::SharedNode;
use super::auth::authenticate_sender;
use super::digests::RequestDigests;
use super::linger::linger;
use super::parameter_guard::AcceptedParameters;
use crate::error::HttpError;
use crate::headers::condition::{ETagCondition, RequestConditions};
use crate::headers::dates::unmodified_since;
use crate::http::state::ApiState;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{LockToken, PageParams, path_ref};
use ringmaster_directory::service::request_budget::PartialRequest;
use ringmaster_domain::terms::{FileRef, LockProof, Precondition};
use ringmaster_domain::{FileId, FilePath};
use ringmaster_protocol::api::{FileSelector, IDEMPOTENCY_KEY, LOCK_TOKEN, MAX_JSON_BYTES};
use ringmaster_protocol::problem::Code;

/// How long a JSON body may take to arrive.
const JSON_BODY_DEADLINE: Duration = Duration::from_secs(8);
/// The default and the maximum number of rows per page.
const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 1000;

/// Maximum body bytes that are read before the sender is authenticated. Every valid unauthenticated request is smaller.
pub(crate) const MAX_UNAUTHENTICATED_BYTES: usize = 16 * 1024;

/// A JSON body. The media type is not checked, because `curl -d` declares a form. The sender is authenticated before
/// more than `MAX_UNAUTHENTICATED_BYTES` are read.
pub(crate) struct Json<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<ApiState> for Json<T> {
    type Rejection = HttpError;

    async fn from_request(request: Request, node: &ApiState) -> Result<Self, HttpError> {
        Ok(Self(read_json(node, request, MAX_JSON_BYTES).await?))
    }
}

/// A JSON body of an endpoint that needs no authentication, limited to `MAX_UNAUTHENTICATED_BYTES`.
pub(crate) struct UnauthenticatedJson<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<ApiState> for UnauthenticatedJson<T> {
    type Rejection = HttpError;

    async fn from_request(request: Request, node: &ApiState) -> Result<Self, HttpError> {
        Ok(Self(read_json(node, request, MAX_UNAUTHENTICATED_BYTES).await?))
    }
}

async fn read_json<T: DeserializeOwned>(node: &SharedNode, request: Request, limit: usize) -> ApiResult<T> {
    JsonBody::receive(node, request, limit).await?.parse()
}

/// A received request body whose digests are verified. Receiving is separate from parsing so that it is not generic.
struct JsonBody {
    body: PartialRequest,
    accepted: Option<AcceptedParameters>,
    uri: axum::http::Uri,
}

impl JsonBody {
    #[inline(never)]
    fn receive(node: &SharedNode, request: Request, max_bytes: usize) -> BoxFuture<'_, ApiResult<Self>> {
        Box::pin(async move {
            let (accepted, uri) = (request.extensions().get::<AcceptedParameters>().copied(), request.uri().clone());
            let digests = RequestDigests::of(request.headers());
            let body = read_bounded(node, request, max_bytes).await?;
            digests?.verify(body.bytes())?;
            Ok(Self { body, accepted, uri })
        })
    }

    fn parse<T: DeserializeOwned>(&self) -> ApiResult<T> {
        let bytes = self.body.bytes();
        let text: &[u8] = if bytes.trim_ascii().is_empty() { b"{}" } else { bytes };
        let parsed = serde_json::from_slice(text).map_err(|error| {
            ApiError::invalid(format!("the body is not valid JSON for this endpoint ({error}): send a JSON object"))
        })?;
        if let Some(accepted) = self.accepted {
            accepted.check_json(self.uri.query().unwrap_or(""), text)?;
        }
        Ok(parsed)
    }
}

pub(crate) async fn read_bounded(node: &SharedNode, request: Request, limit: usize) -> ApiResult<PartialRequest> {
    let (parts, body) = request.into_parts();
    let mut rest = body.into_data_stream();
    let mut buffer = node.request_budget.begin();
    let mut is_authenticated = false;
    let read = async {
        while let Some(chunk) = rest.next().await {
            let chunk = chunk.map_err(|error| {
                ApiError::incomplete_body("the body was interrupted: send it again, with the correct length")
                    .because(error)
            })?;
            let length = buffer.bytes().len() + chunk.len();
            if length > limit {
                let limit = limit / 1024;
                return Err(ApiError::new(
                    Code::TooLarge,
                    format!("the body is larger than {limit} KiB: send a smaller request"),
                ));
            }
            if length > MAX_UNAUTHENTICATED_BYTES && !is_authenticated {
                authenticate_sender(node, &parts).await?;
                is_authenticated = true;
            }
            buffer.add(&chunk)?;
        }
        Ok(())
    };
    let outcome = tokio::time::timeout(JSON_BODY_DEADLINE, read).await;
    let failure = match outcome {
        Ok(Ok(())) => return Ok(buffer),
        Ok(Err(error)) => error,
        Err(_) => ApiError::incomplete_body("the body did not arrive in time: send it again"),
    };
    linger(Body::from_stream(rest), &parts.headers);
    Err(failure)
}

/// Extractor for the decoded query string.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned + Send> FromRequestParts<ApiState> for Query<T> {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, HttpError> {
        Ok(Self(parse_query(&parts.uri)?))
    }
}

pub(crate) fn parse_query<T: DeserializeOwned>(uri: &axum::http::Uri) -> ApiResult<T> {
    // The form decoder would replace invalid UTF-8 with replacement characters, and so name a different file.
    if percent_encoding::percent_decode_str(uri.query().unwrap_or("")).decode_utf8().is_err() {
        return Err(ApiError::invalid("the query is not UTF-8: percent-encode the UTF-8 bytes of its values"));
    }
    axum::extract::Query::try_from_uri(uri).map(|query| query.0).map_err(|error| {
        ApiError::invalid(format!(
            "the query is not valid for this endpoint ({}): check the parameters, and percent-encode their values",
            error.body_text()
        ))
    })
}

/// The caller of a mutating request, with its optional `Idempotency-Key` and lock token attached.
pub(crate) struct KeyedCaller(pub(crate) Caller);

impl FromRequestParts<ApiState> for KeyedCaller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, node: &ApiState) -> Result<Self, HttpError> {
        let caller = Caller::from_request_parts(parts, node).await?;
        let lock = LockHeader::read(&parts.headers)?.proof(None);
        Ok(Self(caller.with_lock_tokens(lock).with_idempotency_key(idempotency_key(&parts.headers)?)?))
    }
}

/// Reads the `Idempotency-Key` header.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> ApiResult<Option<String>> {
    text(headers, IDEMPOTENCY_KEY)
}

/// The value of the `Lock-Token` header. If it is absent, the body may carry the token.
pub(crate) struct LockHeader(Option<String>);

impl FromRequestParts<ApiState> for LockHeader {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, HttpError> {
        Ok(Self::read(&parts.headers)?)
    }
}

impl LockHeader {
    pub(crate) fn read(headers: &HeaderMap) -> ApiResult<Self> {
        text(headers, LOCK_TOKEN).map(Self)
    }

    pub(crate) fn proof(&self, in_body: Option<String>) -> Option<LockProof> {
        self.0.as_deref().or(in_body.as_deref()).map(LockToken::proof_of)
    }

    /// Returns the caller and the lock token. A token from the body is attached to the caller, because [`KeyedCaller`]
    /// attaches only the header's.
    pub(crate) fn attach_to(&self, caller: Caller, in_body: Option<String>) -> (Caller, Option<LockProof>) {
        let proof = self.proof(in_body);
        (caller.with_lock_tokens(proof.filter(|_| self.0.is_none())), proof)
    }

    /// Returns the token for a call that acts on the lock itself, and so requires one.
    pub(crate) fn required(self, in_body: Option<String>) -> ApiResult<String> {
        if self.0.is_some() && in_body.is_some() && self.0 != in_body {
            return Err(ApiError::invalid("Lock-Token and lock_token refer to different locks: send only one of them"));
        }
        let detail = "no lock token was sent: send lock_token, or the Lock-Token header";
        self.0.or(in_body).ok_or_else(|| ApiError::new(Code::InvalidRequest, detail))
    }
}

/// Returns the value of a cookie.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, cookie_name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, _)| *name == cookie_name).map(|(_, value)| value)
}

/// Reads a single-valued header. Conflicting values are an error.
pub(super) fn text(headers: &HeaderMap, name: &str) -> ApiResult<Option<String>> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    if headers.get_all(name).iter().any(|other| other != value) {
        return Err(ApiError::invalid(format!("the header {name} has several values: send one")));
    }
    let text = value.to_str().map_err(|_| ApiError::invalid(format!("the header {name} must be plain ASCII")))?;
    Ok(Some(text.trim().to_owned()))
}

/// Validates the pagination parameters.
pub(crate) fn paging(cursor: Option<String>, limit: Option<usize>) -> ApiResult<PageParams> {
    match limit.unwrap_or(DEFAULT_PAGE_SIZE) {
        limit @ 1..=MAX_PAGE_SIZE => Ok(PageParams { cursor, limit }),
        _ => Err(ApiError::invalid("limit must be 1 to 1,000: use next_cursor to get further pages")),
    }
}

pub(crate) fn path(text: &str) -> ApiResult<FilePath> {
    Ok(FilePath::parse(text)?)
}

/// The file that a body or a query names.
pub(crate) fn file_ref(name: &FileSelector) -> ApiResult<FileRef> {
    match (name.file_id, name.path.as_deref()) {
        (Some(_), Some(_)) => Err(ApiError::invalid("both file_id and path are given: send only one of them")),
        (Some(id), None) => Ok(FileRef::Id(FileId(id))),
        (None, Some(text)) => Ok(FileRef::Path(path_ref(text, name.owner.as_deref())?)),
        (None, None) => Err(ApiError::invalid("no file is specified: send path=… or file_id=…")),
    }
}

/// The conditions of an upload, in the form that its commit checks. A condition that depends on the current entry is
/// refused; calls that can evaluate one use [`conditional`](super::conditional).
pub(crate) fn precondition(headers: &HeaderMap) -> ApiResult<Option<Precondition>> {
    translate(&conditions(headers)?, headers)
}

/// The conditions of a move or copy: those on the source, and whether `If-None-Match: *` requires a free destination.
pub(super) fn creation_conditions(headers: &HeaderMap) -> ApiResult<(Option<Precondition>, bool)> {
    let mut conditions = conditions(headers)?;
    let must_be_free = conditions.if_none_match.take_if(|tags| *tags == ETagCondition::Any).is_some();
    Ok((translate(&conditions, headers)?, must_be_free))
}

/// Evaluates the conditions of a change that succeeds only where nothing exists. There `If-Match` is always false, and
/// the other conditions are always true.
pub(super) fn check_new(headers: &HeaderMap) -> ApiResult<()> {
    if conditions(headers)?.if_match.is_some() {
        let detail =
            "If-Match requires an existing file, but this request creates one: leave it out, or update the file";
        return Err(ApiError::new(Code::VersionConflict, detail));
    }
    Ok(())
}

fn translate(conditions: &RequestConditions, headers: &HeaderMap) -> ApiResult<Option<Precondition>> {
    let expected = conditions.expected(unmodified_since(headers)).ok_or_else(|| {
        ApiError::invalid(
            "this endpoint supports neither If-Unmodified-Since nor a file's ETag in If-None-Match: send If-Match with \
             the ETag that the file must have",
        )
    })?;
    Ok(expected.precondition())
}

pub(crate) fn conditions(headers: &HeaderMap) -> ApiResult<RequestConditions> {
    RequestConditions::of(headers).map_err(|error| ApiError::invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue, Uri};

    use super::*;
    use ringmaster_protocol::uploads::UploadTargetQuery;
    use ringmaster_protocol::versions::{ReadFileQuery, ZipQuery};
    use ringmaster_testkit::fuzz::{try_bytes, try_text};

    #[test]
    fn fuzz_queries() {
        let valid = ["path=%2Fa%20b%2Fc&owner=ann&version=3&download=c", "file_id=7&limit=10&cursor=AA", "update=true"];
        try_text(&valid, |text| {
            let Ok(uri) = format!("/read?{text}").parse::<Uri>() else { return };
            drop((
                parse_query::<ReadFileQuery>(&uri),
                parse_query::<ZipQuery>(&uri),
                parse_query::<UploadTargetQuery>(&uri),
            ));
            let Ok(name) = parse_query::<FileSelector>(&uri) else { return };
            let written = name.path.as_ref().map(|path| {
                url::form_urlencoded::Serializer::new(String::from("/read?")).append_pair("path", path).finish()
            });
            if let Some(written) = written {
                let again = parse_query::<FileSelector>(&written.parse().expect("a url")).expect("what was written");
                assert_eq!(again.path, name.path);
            }
            drop(file_ref(&name));
        });
    }

    #[test]
    fn fuzz_headers() {
        let names = [header::IF_MATCH.as_str(), header::IF_NONE_MATCH.as_str(), IDEMPOTENCY_KEY, LOCK_TOKEN];
        let names = names.map(|name| HeaderName::from_bytes(name.as_bytes()).expect("a name"));
        let token = format!("7.{}", "2a".repeat(32));
        try_bytes(&["\"7-3\", W/\"8-1\"", "*", "a-name", &token], |bytes| {
            let Ok(value) = HeaderValue::from_bytes(bytes) else { return };
            let headers: HeaderMap = names.iter().map(|name| (name.clone(), value.clone())).collect();
            drop((idempotency_key(&headers), conditions(&headers), precondition(&headers)));
            if let Ok(header) = LockHeader::read(&headers) {
                header.proof(None).expect("there is one");
            }
        });
    }
}
