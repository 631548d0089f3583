//! `/patch`, which changes some bytes of a file, and the routes for drafts: private copies of a file's content that can
//! be patched and committed later. A patch is described by its query, and its body is raw bytes. The receiving node
//! never redirects it.

use axum::Json as ResponseBody;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::wire;
use crate::error::{HttpError, HttpResult};
use crate::headers::condition::ETag;
use crate::http::body;
use crate::http::conditional::expected;
use crate::http::digests::RequestDigests;
use crate::http::linger::linger;
use crate::http::request::{Json, KeyedCaller, LockHeader, file_ref, parse_query};
use crate::http::state::ApiState;
use crate::http::write_routing::content_length;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{DeclaredBody, NewEdit, NewPatch, WritePosition};
use ringmaster_domain::posix::ByteRange;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, Version};
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::fs::{BASE_HEADER, CloseDraftRequest, HandleResponse, OpenDraftRequest, PosixUpdate};

/// The parameters that `/fs/draft/patch` shares with `/patch`.
const DRAFT_PARAMETERS: [&str; 7] = ["draft", "truncate", "holes", "writes", "extend", "offset", "append"];

/// Unknown parameters are refused, because a misspelled one would change other bytes than the client meant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PatchQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    draft: Option<u64>,
    truncate: Option<u64>,
    holes: Option<String>,
    writes: Option<String>,
    #[serde(default)]
    extend: u64,
    offset: Option<u64>,
    #[serde(default)]
    append: bool,
    #[serde(default)]
    writer: u64,
    origin: Option<u64>,
    lease: Option<u64>,
    mode: Option<u32>,
    uid: Option<u32>,
    gid: Option<u32>,
    atime_ns: Option<i64>,
    mtime_ns: Option<i64>,
    ctime_ns: Option<i64>,
}

#[derive(Clone, Copy)]
enum PatchEndpoint {
    File,
    Draft,
}

enum PatchRequestTarget {
    File(Box<NewPatch>),
    Draft(u64),
}

pub(crate) async fn patch(State(state): State<ApiState>, request: Request) -> HttpResult<Response> {
    receive(&state, request, PatchEndpoint::File).await
}

pub(crate) async fn patch_draft(State(state): State<ApiState>, request: Request) -> HttpResult<Response> {
    receive(&state, request, PatchEndpoint::Draft).await
}

pub(crate) async fn open_draft(
    KeyedCaller(caller): KeyedCaller,
    headers: HeaderMap,
    Json(body): Json<OpenDraftRequest>,
) -> HttpResult<ResponseBody<HandleResponse>> {
    let file = FileRef::Id(FileId(body.file_id));
    let precondition = expected(&caller, &file, &headers).await?.precondition();
    Ok(ResponseBody(caller.open_draft(file, body.empty, precondition).await?))
}

pub(crate) async fn close_draft(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<CloseDraftRequest>,
) -> HttpResult<StatusCode> {
    caller.close_draft(body.draft).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn receive(state: &ApiState, request: Request, endpoint: PatchEndpoint) -> HttpResult<Response> {
    let (mut parts, body) = request.into_parts();
    let length = content_length(&parts.headers).or_else(|| body.size_hint().exact());
    let (caller, target, edit, digests) = match read_head(state, &mut parts, endpoint, length).await {
        Ok(head) => head,
        Err(error) => {
            linger(body, &parts.headers);
            return Err(error);
        }
    };
    let mut stream = digests.check(body::with_string_errors(body.into_data_stream()));
    let response = match target {
        PatchRequestTarget::File(patch) => caller.patch(*patch, &edit, &mut stream).await.map(|inode| {
            let etag = ETag { file_id: inode.file_id, version: inode.posix.version }.to_string();
            ([(header::ETAG, etag)], ResponseBody(wire::inode(inode))).into_response()
        }),
        PatchRequestTarget::Draft(id) => {
            caller.patch_draft(id, &edit, &mut stream).await.map(|draft| ResponseBody(draft).into_response())
        }
    };
    response.map_err(|error| {
        linger(Body::from_stream(stream), &parts.headers);
        HttpError(digests.explain(error))
    })
}

async fn read_head(
    state: &ApiState,
    parts: &mut Parts,
    endpoint: PatchEndpoint,
    length: Option<u64>,
) -> HttpResult<(Caller, PatchRequestTarget, NewEdit, RequestDigests)> {
    let KeyedCaller(caller) = KeyedCaller::from_request_parts(parts, state).await?;
    body::check_codings(&parts.headers)?;
    if body::is_multipart(&parts.headers) {
        return Err(ApiError::invalid("a patch cannot be a form: send its bytes as the body").into());
    }
    let (query, digests) = (parse_query::<PatchQuery>(&parts.uri)?, RequestDigests::of(&parts.headers)?);
    let edit = query.edit(DeclaredBody { length, digest: digests.sha256() })?;
    let target = match endpoint {
        PatchEndpoint::File => PatchRequestTarget::File(Box::new(query.into_patch(&caller, &parts.headers).await?)),
        PatchEndpoint::Draft => {
            let mut sent = url::form_urlencoded::parse(parts.uri.query().unwrap_or("").as_bytes());
            if let Some((name, _)) = sent.find(|(name, _)| !DRAFT_PARAMETERS.contains(&name.as_ref())) {
                let detail =
                    format!("`{name}` does not apply to a draft: send it with the /patch that commits the draft");
                return Err(ApiError::invalid(detail).into());
            }
            PatchRequestTarget::Draft(
                query.draft.ok_or_else(|| ApiError::invalid("no draft is specified: send draft=…"))?,
            )
        }
    };
    Ok((caller, target, edit, digests))
}

impl PatchQuery {
    fn edit(&self, body: DeclaredBody) -> ApiResult<NewEdit> {
        if self.offset.is_some() && (self.append || self.writes.is_some()) {
            return Err(ApiError::invalid("offset cannot be combined with append or writes: send only one of them"));
        }
        let rest = self.offset.map(WritePosition::Offset).or(self.append.then_some(WritePosition::End));
        let (holes, writes) = (ranges("holes", self.holes.as_deref())?, ranges("writes", self.writes.as_deref())?);
        Ok(NewEdit { truncate: self.truncate, holes, writes, extend: self.extend, rest, body })
    }

    async fn into_patch(self, caller: &Caller, headers: &HeaderMap) -> ApiResult<NewPatch> {
        let Self { draft, writer, origin, lease, mode, uid, gid, atime_ns, mtime_ns, ctime_ns, .. } = self;
        let file = file_ref(&FileSelector { file_id: self.file_id, path: self.path, owner: self.owner })?;
        let set = wire::posix_change(PosixUpdate { mode, uid, gid, atime_ns, mtime_ns, ctime_ns });
        let precondition = expected(caller, &file, headers).await?.precondition();
        let lock = LockHeader::read(headers)?.proof(None);
        let seen = base_versions(headers)?;
        Ok(NewPatch { file, draft, set, writer, origin: origin.map(Version), lease, precondition, lock, seen })
    }
}

fn base_versions(headers: &HeaderMap) -> ApiResult<Vec<Version>> {
    let items = headers.get_all(BASE_HEADER).iter().flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let versions: Option<Vec<_>> = items.map(|item| item.trim().parse().ok().map(Version)).collect();
    let malformed = || ApiError::invalid(format!("{BASE_HEADER} must be one or two version numbers, such as 7,9"));
    versions.filter(|versions| versions.len() <= 2).ok_or_else(malformed)
}

/// Parses `OFFSET:LENGTH,…`.
fn ranges(name: &str, list: Option<&str>) -> ApiResult<Vec<ByteRange>> {
    let range = |text: &str| {
        let (offset, length) = text.split_once(':')?;
        let range = ByteRange { offset: offset.parse().ok()?, length: length.parse().ok()? };
        range.offset.checked_add(range.length).map(|_| range)
    };
    let parsed: Option<Vec<_>> = list.into_iter().flat_map(|list| list.split(',')).map(range).collect();
    parsed.ok_or_else(|| {
        ApiError::invalid(format!("{name} is not a list of OFFSET:LENGTH: send, for example, {name}=0:512,4096:512"))
    })
}
