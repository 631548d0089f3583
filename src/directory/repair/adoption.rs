//! Handles stray copies. A copy is *stray* if an inventory finds it on a file server, but the extent's record in the
//! index lists only copies on other servers.
//!
//! Usually a repair created the copy and failed to commit it. But if the index is older than the disks, it may be the
//! last copy. It is therefore *condemned* (marked as garbage) only after enough listed copies have been read and
//! verified. Otherwise it is *adopted* (added to the record).

use anyhow::anyhow;

use crate::error::ApiError;
use crate::health::monitor::address;
use crate::hooks::{DirectoryBug, DirectoryRarePath};
use crate::node::{DirectoryNode, SharedNode};
use ringmaster_client::blobs::{BlobError, StoredCopy};
use ringmaster_domain::redundancy::RedundancyModel;
use ringmaster_domain::rows::{Extent, Server};
use ringmaster_domain::terms::{Receipt, ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{CopyAt, ExtentAt, Outcome, Proposal, Replica, command, query};

/// Stray copies that one node verifies at once. A file server verifies four copies at a time.
pub(crate) const MAX_CONCURRENT_ADOPTIONS: usize = 8;
/// The most copies that a record names.
const MAX_REPLICAS: usize = 5;

/// The result of reading a copy.
enum CopyVerification {
    Good(StoredCopy),
    Bad,
    Unknown,
}

/// Adopts or condemns a stray copy of the extent at `at`, or leaves it for the next inventory.
pub(crate) async fn settle(node: &SharedNode, stray: CopyAt, at: ExtentAt) -> anyhow::Result<()> {
    let failed = |error: ApiError| anyhow!(error.detail);
    let read = move |store: &dyn ringmaster_domain::ReadStore| {
        Ok((query::record_of_blob(store, at, stray.blob_id)?, query::servers(store)?, RedundancyModel::read(store)?))
    };
    let (Some(extent), servers, model) = node.handle().read(read).await? else { return Ok(()) };
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    for replica in &extent.replicas {
        let copy = CopyAt { server_id: replica.server_id, blob_id: stray.blob_id, copy_id: replica.copy_id };
        match node.verify_copy(&servers, &extent, copy).await {
            CopyVerification::Good(_) => good.push(replica.server_id),
            CopyVerification::Bad => bad.push(copy),
            CopyVerification::Unknown => {}
        }
    }
    // If the stray adds a machine or zone, garbage collection spares it and repair adopts it in place of another copy.
    if model.margin_on(&good).disks >= model.target().disks || DirectoryBug::NoAdoption.is_injected() {
        DirectoryRarePath::StrayCondemned.reached();
        return node.condemn_copies(&[stray]).await.map(drop).map_err(failed);
    }
    node.report_copies(&bad).await.map_err(failed)?;
    let CopyVerification::Good(copy) = node.verify_copy(&servers, &extent, stray).await else { return Ok(()) };
    let received_at = node.handle().cluster_time();
    let receipt = Receipt { server_id: copy.server_id, epoch: copy.epoch, copy_id: copy.copy_id, received_at };

    // Read the record again, because reporting bad copies changes its revision.
    let (Some(extent), ..) = node.handle().read(read).await? else { return Ok(()) };
    let (damaged, others): (Vec<Replica>, Vec<Replica>) = extent.replicas.iter().partition(|replica| replica.damaged);
    let mut slots: Vec<ReplicaSlot> = others.iter().map(|replica| ReplicaSlot::Kept(replica.server_id)).collect();
    slots.push(ReplicaSlot::Made(receipt));
    let spare = MAX_REPLICAS.saturating_sub(slots.len());
    slots.extend(damaged.iter().take(spare).map(|replica| ReplicaSlot::Kept(replica.server_id)));
    let changes = vec![ReplicaSetChange { at, blob_id: stray.blob_id, placement_rev: extent.placement_rev, slots }];
    let proposal = Proposal {
        operation: None,
        key: None,
        session: None,
        permit: None,
        client: None,
        command: command::Rehome { changes }.into(),
    };
    if matches!(node.propose(proposal).await.map_err(failed)?, Outcome::Rehomed { refused } if refused.is_empty()) {
        DirectoryRarePath::StrayAdopted.reached();
        node.counters.adopted.inc();
        if extent.lost {
            tracing::info!(server_id = %stray.server_id, blob_id = %stray.blob_id, "written-off data is readable again");
        }
        tracing::info!(
            server_id = %stray.server_id,
            blob_id = %stray.blob_id,
            "added an unreferenced copy to the index"
        );
    }
    Ok(())
}

impl DirectoryNode {
    async fn verify_copy(&self, servers: &[Server], extent: &Extent, copy: CopyAt) -> CopyVerification {
        let server = servers.iter().find(|server| server.server_id == copy.server_id && server.is_serving());
        let Some(at) = server.map(address) else { return CopyVerification::Unknown };
        let pace = Some(self.settings.replication.server_bytes_per_second);
        match self.repair_blobs.verify(&at, copy.blob_id, copy.copy_id, extent.size, pace).await {
            Ok(found) if (found.size, found.sha256) == (extent.size, extent.sha256) => CopyVerification::Good(found),
            Ok(_) | Err(BlobError::Missing { .. } | BlobError::Corrupt { .. }) => CopyVerification::Bad,
            Err(_) => CopyVerification::Unknown,
        }
    }
}
