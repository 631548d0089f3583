//! A new cluster is made from a backup. What may come, and when, is `apply`'s to say; here bytes find their file servers, by the
//! same way as in a write.

use futures_util::future::BoxFuture;

use crate::error::{ApiError, ApiResult};
use crate::node::App;
use crate::service::caller::Actor;
use crate::transfer::store_file::{Incoming, Last, StoreFile, too_large};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::terms::{MAX_RESTORED, Purpose, RestoredRow};
use ringmaster_domain::{ClusterTime, ContentId, ReadStore, Sha256, command, query, restored};
use ringmaster_protocol::restore::{Came, DataKey, Done, State, Status};

/// Contents that are asked about at once.
const MAX_ASKED: usize = 1000;

/// How far it is.
///
/// # Errors
/// When there is no leader.
pub async fn restore_status(node: &App) -> ApiResult<Status> {
    let look = |store: &dyn ReadStore| {
        let schema_version = query::schema(store)?.map_or(0, |schema| schema.0);
        let restore = (query::restore(store)?, query::is_unused(store)?);
        Ok((query::cluster_info(store)?, restore, schema_version, query::data_key(store)?))
    };
    let (cluster, (restore, unused), schema_version, data_key) = node.handle().read(look).await?;
    let cluster = cluster.ok_or_else(ApiError::no_leader)?;
    let state = match restore {
        Some(restore) if restore.done => State::Restored,
        Some(_) => State::Restoring,
        None if unused => State::New,
        None => State::InUse,
    };
    let came = restore.as_ref().map(|restore| Came {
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
    let data_key = data_key.as_ref().map(DataKey::of);
    let backup = restore.map(|restore| restore.backup.to_string());
    let (cluster_id, cluster_name) = (cluster.cluster_id.to_string(), cluster.name);
    Ok(Status { state, backup, cluster_id, cluster_name, schema_version, came, data_key })
}

/// Rows of the index of `backup`, which was taken at that time.
///
/// # Errors
/// When the cluster is in use, or another backup is being restored.
pub async fn restore_rows(node: &App, backup: Sha256, taken_at: ClusterTime, rows: Vec<RestoredRow>) -> ApiResult<()> {
    if rows.len() > MAX_RESTORED {
        return Err(ApiError::invalid(format!("too many rows in one request: send at most {MAX_RESTORED}")));
    }
    node.command(command::Restore { backup, rows, taken_at }.into()).await
}

/// Those of `contents` that have not come.
///
/// # Errors
/// When there is no leader.
pub async fn missing_contents(node: &App, contents: Vec<ContentId>) -> ApiResult<Vec<ContentId>> {
    if contents.len() > MAX_ASKED {
        return Err(ApiError::invalid(format!("too many contents in one request: ask for at most {MAX_ASKED}")));
    }
    Ok(node.handle().read(move |store| query::missing_contents(store, &contents)).await?)
}

/// The whole backup has come: users may change things from now on.
///
/// # Errors
/// When something is missing.
pub async fn restore_done(node: &App, backup: Sha256, came: Done) -> ApiResult<()> {
    let Done { entries, users, grants, contents, versions, trash, retentions, properties, keys, groups, .. } = came;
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

/// A content of a backup whose bytes come.
pub struct RestoredContent {
    pub backup: Sha256,
    pub content_id: ContentId,
    /// Its row in the index.
    pub row: Vec<u8>,
    /// How many bytes come, where that is known.
    pub length: Option<u64>,
}

/// Stores a content.
///
/// # Errors
/// When the bytes are not those of the row, or the row none of a backup.
#[inline(never)]
pub fn restore_content<'a>(
    node: &'a App,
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
        // What names it says of what type it is.
        let (length, content_type) = (Some(size), String::new());
        let incoming = Incoming { length, at_most: length, max_bytes, content_type, digest, verify: None };
        let purpose = Purpose::Restore { backup, row };
        // The command takes effect once by itself, so it needs no name. Nobody owns it.
        let storing = StoreFile { node, actor: Actor::NODE, purpose, content_id: Some(content_id) };
        storing.run(incoming, body, &|_, _| Last::default()).await.map(drop)
    })
}
