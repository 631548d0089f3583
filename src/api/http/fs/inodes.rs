//! Reads and changes names and attributes.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::wire;
use crate::error::HttpResult;
use crate::http::request::{Json, KeyedCaller, LockHeader, Query, file_ref};
use crate::media_type;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::NewInode;
use ringmaster_domain::FileId;
use ringmaster_domain::posix::UnixNanos;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::fs::{
    ChildSelector, CreateInodeRequest, InodeChangeResponse, InodeInfo, InodeKindName, InodeList, RenameRequest,
    SetInodeRequest, UnlinkRequest,
};

/// The default and largest page: a mount reads whole directories.
const PAGE_SIZE: usize = 1000;
const OCTET_STREAM: &str = "application/octet-stream";

#[derive(Deserialize)]
pub(crate) struct InodeListQuery {
    file_id: u64,
    #[serde(default)]
    after: String,
    limit: Option<usize>,
}

pub(crate) async fn show(caller: Caller, Query(name): Query<FileSelector>) -> HttpResult<Body<InodeInfo>> {
    Ok(Body(wire::inode(caller.inode(file_ref(&name)?).await?)))
}

pub(crate) async fn lookup(caller: Caller, Query(child): Query<ChildSelector>) -> HttpResult<Body<InodeInfo>> {
    Ok(Body(wire::inode(caller.lookup(wire::child_ref(child)).await?)))
}

pub(crate) async fn list(caller: Caller, Query(query): Query<InodeListQuery>) -> HttpResult<Body<InodeList>> {
    let limit @ 1..=PAGE_SIZE = query.limit.unwrap_or(PAGE_SIZE) else {
        return Err(ApiError::invalid("limit must be 1 to 1,000: use after to get further pages").into());
    };
    let page = caller.inodes(FileId(query.file_id), query.after, limit).await?;
    Ok(Body(InodeList { inodes: page.inodes.into_iter().map(wire::inode).collect(), next: page.next }))
}

pub(crate) async fn create(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<CreateInodeRequest>,
) -> HttpResult<(StatusCode, Body<InodeChangeResponse>)> {
    let CreateInodeRequest { at, kind, set, rdev, target, writer } = body;
    // The inferred content type is stored, because the S3 API does not infer one on reads.
    let content_type =
        if kind == InodeKindName::File { media_type::for_name(&at.name, OCTET_STREAM) } else { OCTET_STREAM }
            .to_owned();
    let (at, kind, set) = (wire::child_ref(at), wire::kind(kind), wire::posix_change(set));
    let created = caller.create_inode(NewInode { at, kind, rdev, set, target, content_type, writer }).await?;
    Ok((StatusCode::CREATED, Body(wire::changed(created))))
}

pub(crate) async fn set(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    Json(body): Json<SetInodeRequest>,
) -> HttpResult<Body<InodeInfo>> {
    let SetInodeRequest { file_id, path, owner, set } = body;
    let file = file_ref(&FileSelector { file_id, path, owner })?;
    Ok(Body(wire::inode(caller.set_inode(file, wire::posix_change(set), lock.proof(None)).await?)))
}

pub(crate) async fn unlink(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<UnlinkRequest>,
) -> HttpResult<Body<InodeChangeResponse>> {
    Ok(Body(wire::changed(caller.unlink(wire::child_ref(body.at), body.directory, body.time_ns.map(UnixNanos)).await?)))
}

pub(crate) async fn rename(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<RenameRequest>,
) -> HttpResult<Body<InodeChangeResponse>> {
    let (from, to) = (wire::child_ref(body.from), wire::child_ref(body.to));
    Ok(Body(wire::changed(caller.rename_inode(from, to, body.no_replace, body.time_ns.map(UnixNanos)).await?)))
}
