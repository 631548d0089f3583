//! Restores a backup into a new cluster. The state machine validates the index rows and their order. This module stores
//! each *content* (the bytes of a file version) through the normal write path.

use futures_util::future::BoxFuture;

use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use crate::transfer::store_file::{CommitFields, FileWriteTask, IncomingFileSpec, too_large};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::terms::{MAX_RESTORED_ROWS, RestoredRow, UploadPurpose};
use ringmaster_domain::{ClusterTime, ContentId, ReadStore, Sha256, command, query, restored};
use ringmaster_protocol::restore::{
    RestoreDoneRequest, RestoreStateName, RestoreStatusResponse, RestoredRowCounts, WrappedKeyInfo,
};

const MAX_CONTENTS_PER_QUERY: usize = 1000;

/// The progress of the restore.
///
/// # Errors
/// When there is no leader.
pub async fn restore_status(node: &SharedNode) -> ApiResult<RestoreStatusResponse> {
    let read = |store: &dyn ReadStore| {
        let schema_version = query::schema(store)?.map_or(0, |schema| schema.0);
        let restore = (query::restore(store)?, query::is_unused(store)?);
        Ok((query::cluster_info(store)?, restore, schema_version, query::data_key(store)?))
    };
    let (cluster, (restore, unused), schema_version, data_key) = node.handle().read(read).await?;
    let cluster = cluster.ok_or_else(ApiError::no_leader)?;
    let state = match restore {
        Some(restore) if restore.done => RestoreStateName::Restored,
        Some(_) => RestoreStateName::Restoring,
        None if unused => RestoreStateName::New,
        None => RestoreStateName::InUse,
    };
    let counts = restore.as_ref().map(|restore| RestoredRowCounts {
        entries: restore.entries,
        users: restore.users,
        grants: restore.grants,
        contents: restore.contents,
        versions: restore.versions,
        trash: restore.trash,
        retentions: restore.settings(),
        properties: restore.properties,
        keys: restore.keys,
        groups: restore.groups,
    });
    let data_key = data_key.as_ref().map(WrappedKeyInfo::of);
    let backup = restore.map(|restore| restore.backup.to_string());
    let (cluster_id, cluster_name) = (cluster.cluster_id.to_string(), cluster.name);
    Ok(RestoreStatusResponse { state, backup, cluster_id, cluster_name, schema_version, came: counts, data_key })
}

/// Restores a batch of index rows from `backup`.
///
/// # Errors
/// When the cluster is in use, or another backup is being restored.
pub async fn restore_rows(
    node: &SharedNode,
    backup: Sha256,
    taken_at: ClusterTime,
    rows: Vec<RestoredRow>,
) -> ApiResult<()> {
    if rows.len() > MAX_RESTORED_ROWS {
        return Err(ApiError::invalid(format!("too many rows in one request: send at most {MAX_RESTORED_ROWS}")));
    }
    node.command(command::Restore { backup, rows, taken_at }.into()).await
}

/// The subset of `contents` that has not been restored yet.
///
/// # Errors
/// When there is no leader.
pub async fn missing_contents(node: &SharedNode, contents: Vec<ContentId>) -> ApiResult<Vec<ContentId>> {
    if contents.len() > MAX_CONTENTS_PER_QUERY {
        return Err(ApiError::invalid(format!(
            "too many contents in one request: ask for at most {MAX_CONTENTS_PER_QUERY}"
        )));
    }
    Ok(node.handle().read(move |store| query::missing_contents(store, &contents)).await?)
}

/// Completes the restore and opens the cluster to users' changes.
///
/// # Errors
/// When the numbers of restored rows differ from `counts`, a restored content is unreferenced, or the backup lacks a
/// row that a bucket needs.
pub async fn restore_done(node: &SharedNode, backup: Sha256, counts: RestoreDoneRequest) -> ApiResult<()> {
    let RestoreDoneRequest {
        entries,
        users,
        grants,
        contents,
        versions,
        trash,
        retentions,
        properties,
        keys,
        groups,
        ..
    } = counts;
    let command = command::RestoreDone {
        backup,
        entries,
        users,
        grants,
        contents,
        versions,
        trash,
        retentions,
        properties,
        keys,
        groups,
    };
    node.command(command.into()).await?;
    tracing::info!(%backup, entries, users, grants, contents, versions, trash, retentions, properties, keys, groups, "the cluster was restored from a backup and is in service");
    Ok(())
}

/// Describes a content that is uploaded from a backup.
pub struct RestoredContent {
    pub backup: Sha256,
    pub content_id: ContentId,
    /// Its row in the index.
    pub row: Vec<u8>,
    /// The body length in bytes, if known.
    pub length: Option<u64>,
}

/// Stores a content.
///
/// # Errors
/// When the row is invalid or the body does not match it.
#[inline(never)]
pub fn restore_content<'a>(
    node: &'a SharedNode,
    content: RestoredContent,
    body: UploadBody<'a>,
) -> BoxFuture<'a, ApiResult<()>> {
    Box::pin(async move {
        let RestoredContent { backup, content_id, row, length } = content;
        let (size, digest) =
            restored::content(&row).map_err(|fault| ApiError::invalid("the row cannot be read").because(fault))?;
        if length.is_some_and(|length| length != size) {
            return Err(ApiError::invalid("the body length does not match the row: verify the backup"));
        }
        let max_bytes = node.settings.max_file_bytes;
        if size > max_bytes {
            return Err(too_large(max_bytes));
        }
        // The content type is stored in the rows that reference the content.
        let (length, content_type) = (Some(size), String::new());
        let incoming = IncomingFileSpec { length, size_hint: length, max_bytes, content_type, digest, verify: None };
        let purpose = UploadPurpose::Restore { backup, row };
        // The command is idempotent, so it needs no idempotency key. It runs on behalf of no user.
        let write = FileWriteTask { node, actor: CommandActor::NODE, purpose, content_id: Some(content_id) };
        write.run(incoming, body, &|_, _| CommitFields::default()).await.map(drop)
    })
}
