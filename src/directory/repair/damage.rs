//! Reports damaged and missing copies. A read error is confirmed first, because a report invalidates the copy and
//! queues a repair.

use std::sync::Arc;

use crate::error::ApiResult;
use crate::hooks::{DirectoryBug, DirectoryRarePath};
use crate::node::{DirectoryNode, SharedNode};
use ringmaster_client::blobs::{BlobError, ServerAddress};
use ringmaster_domain::terms::MAX_COPIES_LISTED;
use ringmaster_domain::{Command, CopyAt, Outcome, Proposal, Schema, ServerId, Sha256, command};
use ringmaster_platform::task;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DamageKind {
    Corrupt,
    Missing,
}

impl DirectoryNode {
    /// Rechecks a copy in the background after a read failed with `error`, and reports it if the damage is confirmed.
    /// `size` and `sha256` are the blob's values in the index.
    pub(crate) fn check_suspect_copy(
        self: &Arc<Self>,
        at: ServerAddress,
        copy: CopyAt,
        size: u64,
        sha256: Option<Sha256>,
        error: &BlobError,
    ) {
        let kind = match error {
            BlobError::Corrupt { .. } => DamageKind::Corrupt,
            BlobError::Missing { .. } => DamageKind::Missing,
            _ => return,
        };
        let Some(permit) = self.suspect_copies.try_begin_check(copy) else { return };
        let node: SharedNode = self.clone();
        task::spawn(async move {
            let _permit = permit;
            let mut stopped = node.handle().stopped();
            let check = async {
                if node.confirm_damage(kind, &at, copy, size, sha256).await
                    && let Err(error) = node.report_copies(&[copy]).await
                {
                    let cause = error.detail;
                    tracing::warn!(
                        server_id = %copy.server_id,
                        blob_id = %copy.blob_id,
                        cause,
                        "cannot report a damaged copy: the next read or scrub reports it"
                    );
                }
            };
            tokio::select! {
                () = check => {}
                // Shutdown does not wait for the verification of a large copy.
                _ = stopped.changed() => {}
            }
        });
    }

    async fn confirm_damage(
        &self,
        kind: DamageKind,
        at: &ServerAddress,
        copy: CopyAt,
        size: u64,
        sha256: Option<Sha256>,
    ) -> bool {
        match kind {
            DamageKind::Missing => self.is_copy_missing(at, copy).await == Some(true),
            DamageKind::Corrupt => match self.blobs.verify(at, copy.blob_id, copy.copy_id, size, None).await {
                Ok(verified) => sha256.is_some_and(|expected| expected != verified.sha256),
                Err(error) => matches!(error, BlobError::Corrupt { .. } | BlobError::Missing { .. }),
            },
        }
    }

    /// Whether the server reports the copy as missing or corrupt; `None` if the call fails otherwise.
    pub(crate) async fn is_copy_missing(&self, at: &ServerAddress, copy: CopyAt) -> Option<bool> {
        match self.blobs.head(at, copy.blob_id).await {
            Ok(found) => Some(found.copy_id != copy.copy_id),
            Err(BlobError::Missing { .. } | BlobError::Corrupt { .. }) => Some(true),
            Err(_) => None,
        }
    }

    /// Marks copies as damaged and queues their files for repair. Returns how many were newly marked.
    pub(crate) async fn report_copies(&self, copies: &[CopyAt]) -> ApiResult<u32> {
        let mut rows = 0;
        for batch in copies.chunks(MAX_COPIES_LISTED) {
            let reported = self.propose_rows(Command::Report(command::Report { copies: batch.to_vec() })).await?;
            self.counters.damaged_copies.inc_by(u64::from(reported));
            if reported > 0 {
                DirectoryRarePath::DamageReported.reached();
                let (server_id, first) = (batch[0].server_id, batch[0].blob_id);
                tracing::warn!(
                    %server_id,
                    copies = reported,
                    %first,
                    "copies are damaged or missing: their files are queued for repair"
                );
            }
            rows += reported;
        }
        Ok(rows)
    }

    /// Marks unreferenced copies as garbage. Returns how many were newly marked.
    pub(crate) async fn condemn_copies(&self, copies: &[CopyAt]) -> ApiResult<u32> {
        let mut rows = 0;
        for batch in copies.chunks(MAX_COPIES_LISTED) {
            let condemned = self.propose_rows(Command::Condemn(command::Condemn { copies: batch.to_vec() })).await?;
            self.counters.orphans.inc_by(u64::from(condemned));
            if condemned > 0 {
                let (server_id, first) = (batch[0].server_id, batch[0].blob_id);
                tracing::info!(%server_id, copies = condemned, %first, "surplus copies will be deleted");
            }
            rows += condemned;
        }
        Ok(rows)
    }

    /// Puts copies of blobs that no record names into quarantine, and returns how many were not there yet.
    pub(crate) async fn quarantine(
        &self,
        server_id: ServerId,
        orphans: &[command::OrphanCopy],
        predate_restart: bool,
    ) -> ApiResult<u32> {
        if DirectoryBug::NoOrphanQuarantine.is_injected() {
            let copy =
                |orphan: &command::OrphanCopy| CopyAt { server_id, blob_id: orphan.blob_id, copy_id: orphan.copy_id };
            return self.condemn_copies(&orphans.iter().map(copy).collect::<Vec<_>>()).await;
        }
        // Quarantine needs schema 2. Until all nodes are upgraded, orphans are left alone.
        if self.handle().schema() < Schema::SECOND {
            return Ok(0);
        }
        let mut rows = 0;
        let needs_confirmation = predate_restart && self.handle().schema() >= Schema::THIRD;
        for batch in orphans.chunks(MAX_COPIES_LISTED) {
            rows += self
                .propose_rows(command::Quarantine { server_id, orphans: batch.to_vec(), needs_confirmation }.into())
                .await?;
        }
        if rows > 0 {
            DirectoryRarePath::OrphanQuarantined.reached();
            self.counters.orphans.inc_by(rows.into());
            tracing::warn!(%server_id, copies = rows, "copies that belong to no file are in quarantine");
        }
        Ok(rows)
    }

    async fn propose_rows(&self, command: Command) -> ApiResult<u32> {
        match self.propose(Proposal::new(command)).await? {
            Outcome::Progress { rows, .. } => Ok(rows),
            _ => Ok(0),
        }
    }
}
