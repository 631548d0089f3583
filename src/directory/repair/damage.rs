//! Reports damaged and missing copies. A read error is confirmed first, because a report invalidates the copy and
//! queues a repair.

use std::sync::Arc;

use crate::error::ApiResult;
use crate::hooks::{Bug, RarePath};
use crate::node::{App, Node};
use ringmaster_client::blobs::{BlobError, ServerAddress};
use ringmaster_domain::terms::MAX_COPIES_LISTED;
use ringmaster_domain::{Command, CopyAt, Outcome, Proposal, Schema, ServerId, Sha256, command};
use ringmaster_platform::task;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sign {
    Corrupt,
    Missing,
}

impl Node {
    /// Rechecks a copy in the background after a read failed with `error`, and reports it if the damage is confirmed.
    /// `size` and `sha256` are the blob's values in the index.
    pub(crate) fn doubt(
        self: &Arc<Self>,
        at: ServerAddress,
        copy: CopyAt,
        size: u64,
        sha256: Option<Sha256>,
        error: &BlobError,
    ) {
        let sign = match error {
            BlobError::Corrupt { .. } => Sign::Corrupt,
            BlobError::Missing { .. } => Sign::Missing,
            _ => return,
        };
        let Some(turn) = self.doubts.turn(copy) else { return };
        let node: App = self.clone();
        task::spawn(async move {
            let _turn = turn;
            let mut stopped = node.handle().stopped();
            let look = async {
                if node.confirms(sign, &at, copy, size, sha256).await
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
                () = look => {}
                // Shutdown does not wait for the verification of a large copy.
                _ = stopped.changed() => {}
            }
        });
    }

    async fn confirms(&self, sign: Sign, at: &ServerAddress, copy: CopyAt, size: u64, sha256: Option<Sha256>) -> bool {
        match sign {
            Sign::Missing => self.lacks(at, copy).await == Some(true),
            Sign::Corrupt => match self.blobs.verify(at, copy.blob_id, copy.copy_id, size, None).await {
                Ok(sound) => sha256.is_some_and(|wanted| wanted != sound.sha256),
                Err(error) => matches!(error, BlobError::Corrupt { .. } | BlobError::Missing { .. }),
            },
        }
    }

    /// Whether the server reports the copy as missing or corrupt; `None` if the call fails otherwise.
    pub(crate) async fn lacks(&self, at: &ServerAddress, copy: CopyAt) -> Option<bool> {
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
                RarePath::DamageReported.reached();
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
        orphans: &[command::Orphan],
        predate_restart: bool,
    ) -> ApiResult<u32> {
        if Bug::NoOrphanQuarantine.is_injected() {
            let copy =
                |orphan: &command::Orphan| CopyAt { server_id, blob_id: orphan.blob_id, copy_id: orphan.copy_id };
            return self.condemn_copies(&orphans.iter().map(copy).collect::<Vec<_>>()).await;
        }
        // Until every node knows the quarantine, orphans stay where they are.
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
            RarePath::OrphanQuarantined.reached();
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
