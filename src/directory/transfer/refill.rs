//! Stores the bytes of a lost extent again.
//!
//! The blob keeps its id, so backups and returning disks still match it. Any number of copies is recorded, even below
//! `min_copies`, because one is better than none; repair makes the rest.

use super::store_file::upload_error;
use super::upload::{BlobUpload, UploadBody, send};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use ringmaster_client::blobs::{BlobError, ServerAddress, StoredCopy};
use ringmaster_domain::rows::Extent;
use ringmaster_domain::terms::{Receipt, ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{ClusterTime, CopyId, ExtentAt, Outcome, Proposal, command, query};
use ringmaster_protocol::problem::Code;

/// The most copies that a record names.
const MAX_REPLICAS: usize = 5;

/// The copy of the blob that a target already has.
enum ExistingCopy {
    None,
    Damaged(CopyId),
    /// Typically left by a refill that was interrupted before its commit.
    Intact(StoredCopy),
}

/// Stores `body` if it has the extent's size and digest, and records the copies. Copies that are not recorded in the
/// end are left for a retry or the inventory to adopt.
pub(crate) async fn refill(node: &SharedNode, at: ExtentAt, extent: &Extent, body: UploadBody<'_>) -> ApiResult<()> {
    let Extent { blob_id, size, sha256, .. } = *extent;
    let began = node.handle().cluster_time();
    let (candidates, _lease) = match node.place(blob_id, size, Vec::new()).await {
        Ok(placement) => (placement.targets.clone(), Some(placement)),
        Err(error) => {
            let mut servers = node.substitutes(&[], &[]).await?;
            let chosen = blob_id.0.checked_rem(servers.len() as u128).ok_or(error)?;
            (vec![servers.swap_remove(chosen as usize)], None)
        }
    };
    let (mut targets, mut damaged) = (Vec::new(), Vec::new());
    for server in candidates {
        match existing_copy(node, &server, extent).await {
            Ok(ExistingCopy::None) => targets.push(server),
            Ok(ExistingCopy::Damaged(copy_id)) => {
                targets.push(server.clone());
                damaged.push((server, copy_id));
            }
            Ok(ExistingCopy::Intact(copy)) => {
                if record(node, at, extent, &[copy], began).await? {
                    return Ok(());
                }
            }
            Err(error) => node.record_blob_error(&error),
        }
    }
    if targets.is_empty() {
        return Err(try_again());
    }
    let targets = node.fresh_copies(&targets);
    let upload = BlobUpload {
        blob_id,
        targets,
        length: Some(size),
        max_bytes: size,
        expected_sha256: Some(sha256),
        whole: None,
    };
    let sent = send(&node.blobs, upload, None, body).await.map_err(|error| upload_error(error, size))?;
    // A server can hold only one copy of a blob, so the damaged copy must be deleted first. That is safe now that the
    // digest of its replacement has been verified.
    for (server, copy_id) in damaged {
        if let Err(error) = node.blobs.delete(&server, blob_id, copy_id).await {
            node.record_blob_error(&error);
        }
    }
    let received_at = node.handle().cluster_time();
    let stored = sent.store().await.map_err(|error| upload_error(error, size))?;
    if record(node, at, extent, &stored.copies, received_at).await? { Ok(()) } else { Err(try_again()) }
}

async fn existing_copy(node: &SharedNode, server: &ServerAddress, extent: &Extent) -> Result<ExistingCopy, BlobError> {
    let copy_id = match node.blobs.head(server, extent.blob_id).await {
        Ok(copy) => copy.copy_id,
        // An upload replaces a copy that cannot be identified.
        Err(BlobError::Missing { .. } | BlobError::Corrupt { .. }) => return Ok(ExistingCopy::None),
        Err(error) => return Err(error),
    };
    match node.blobs.verify(server, extent.blob_id, copy_id, extent.size, None).await {
        Ok(copy) if (copy.size, copy.sha256) == (extent.size, extent.sha256) => Ok(ExistingCopy::Intact(copy)),
        Ok(_) | Err(BlobError::Corrupt { .. }) => Ok(ExistingCopy::Damaged(copy_id)),
        Err(error) => Err(error),
    }
}

/// Adds the copies to the record, and returns whether the extent is no longer lost.
async fn record(
    node: &SharedNode,
    at: ExtentAt,
    extent: &Extent,
    copies: &[StoredCopy],
    received_at: ClusterTime,
) -> ApiResult<bool> {
    let Some(mut current) = node.handle().read(move |store| query::lost_extent(store, at)).await? else {
        return Ok(true);
    };
    current.replicas.retain(|replica| copies.iter().all(|copy| copy.server_id != replica.server_id));
    current.replicas.sort_by_key(|replica| replica.damaged);
    let created = copies.iter().map(|copy| {
        ReplicaSlot::Made(Receipt { server_id: copy.server_id, epoch: copy.epoch, copy_id: copy.copy_id, received_at })
    });
    let slots =
        created.chain(current.replicas.iter().map(|it| ReplicaSlot::Kept(it.server_id))).take(MAX_REPLICAS).collect();
    let changes = vec![ReplicaSetChange { at, blob_id: extent.blob_id, placement_rev: current.placement_rev, slots }];
    let command = command::Rehome { changes }.into();
    let outcome = node.propose(Proposal::new(command)).await?;
    Ok(matches!(outcome, Outcome::Rehomed { refused } if refused.is_empty()))
}

fn try_again() -> ApiError {
    ApiError::new(Code::NoFileServer, "the file servers or the extent's copies changed during the refill: try again")
}
