//! Reads and changes names and attributes.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::wire;
use crate::error::HttpResult;
use crate::http::request::{Json, Keyed, LockHeader, Query, file_ref};
use crate::media_type;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::NewInode;
use ringmaster_domain::FileId;
use ringmaster_domain::posix::Nanos;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::fs::{Changed, Child, Create, Inode, InodeKind, InodePage, Rename, SetInode, Unlink};

/// The default and largest page: a mount reads whole directories.
const PAGE: usize = 1000;
const OCTETS: &str = "application/octet-stream";

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    file_id: u64,
    #[serde(default)]
    after: String,
    limit: Option<usize>,
}

pub(crate) async fn show(caller: Caller, Query(name): Query<FileName>) -> HttpResult<Body<Inode>> {
    Ok(Body(wire::inode(caller.inode(file_ref(&name)?).await?)))
}

pub(crate) async fn lookup(caller: Caller, Query(child): Query<Child>) -> HttpResult<Body<Inode>> {
    Ok(Body(wire::inode(caller.lookup(wire::child_ref(child)).await?)))
}

pub(crate) async fn list(caller: Caller, Query(query): Query<ListQuery>) -> HttpResult<Body<InodePage>> {
    let limit @ 1..=PAGE = query.limit.unwrap_or(PAGE) else {
        return Err(ApiError::invalid("limit must be 1 to 1,000: use after to get further pages").into());
    };
    let page = caller.inodes(FileId(query.file_id), query.after, limit).await?;
    Ok(Body(InodePage { inodes: page.inodes.into_iter().map(wire::inode).collect(), next: page.next }))
}

pub(crate) async fn create(Keyed(caller): Keyed, Json(body): Json<Create>) -> HttpResult<(StatusCode, Body<Changed>)> {
    let Create { at, kind, set, rdev, target, writer } = body;
    // The inferred content type is stored, because the S3 API does not infer one on reads.
    let content_type = if kind == InodeKind::File { media_type::for_name(&at.name, OCTETS) } else { OCTETS }.to_owned();
    let (at, kind, set) = (wire::child_ref(at), wire::kind(kind), wire::posix_change(set));
    let created = caller.create_inode(NewInode { at, kind, rdev, set, target, content_type, writer }).await?;
    Ok((StatusCode::CREATED, Body(wire::changed(created))))
}

pub(crate) async fn set(Keyed(caller): Keyed, lock: LockHeader, Json(body): Json<SetInode>) -> HttpResult<Body<Inode>> {
    let SetInode { file_id, path, owner, set } = body;
    let file = file_ref(&FileName { file_id, path, owner })?;
    Ok(Body(wire::inode(caller.set_inode(file, wire::posix_change(set), lock.proof(None)).await?)))
}

pub(crate) async fn unlink(Keyed(caller): Keyed, Json(body): Json<Unlink>) -> HttpResult<Body<Changed>> {
    Ok(Body(wire::changed(caller.unlink(wire::child_ref(body.at), body.directory, body.time_ns.map(Nanos)).await?)))
}

pub(crate) async fn rename(Keyed(caller): Keyed, Json(body): Json<Rename>) -> HttpResult<Body<Changed>> {
    let (from, to) = (wire::child_ref(body.from), wire::child_ref(body.to));
    Ok(Body(wire::changed(caller.rename_inode(from, to, body.no_replace, body.time_ns.map(Nanos)).await?)))
}
