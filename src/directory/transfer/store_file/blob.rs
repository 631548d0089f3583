//! Places one blob, writes it to its file servers, and commits the log entry that references it. The entry carries a
//! *receipt* for each copy, which is the file server's confirmation that it stores the copy. A receipt becomes stale if
//! it is too old or its server's state has changed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use tokio::time::Instant;

use super::errors::{servers_changed, upload_error};
use crate::error::ApiResult;
use crate::health::monitor::address;
use crate::hooks::DirectoryRarePath;
use crate::node::{DirectoryNode, SharedNode};
use crate::placement::leases::UploadPlacement;
use crate::repair::deletion::DeletionIntent;
use crate::transfer::digest::HashState;
use crate::transfer::replay::ReplayableBody;
use crate::transfer::upload::{BlobUpload, SentBody, UploadBody, UploadError, discard, send};
use ringmaster_client::blobs::{BlobError, ServerAddress, StoredCopy};
use ringmaster_domain::terms::Receipt;
use ringmaster_domain::{
    BlobId, ClusterTime, CommandResult, ContentId, CopyId, Outcome, Proposal, Rejection, RejectionKind, ServerId,
    Sha256,
};
use ringmaster_domain::{CopyAt, ReadStore, command, query};
use ringmaster_platform::hashing::Md5Hasher;
use ringmaster_platform::task;

/// The most commits with stale receipts, each followed by a repair of the copies, before the client must retry.
const COMMIT_ATTEMPTS: u32 = 4;
/// How long beyond `detection.dead_after` a write waits for a failed server to be declared down. A poll of the nodes
/// takes up to two seconds, and may be repeated.
const DETECTION_MARGIN: Duration = Duration::from_secs(5);

/// The file servers that rejected this write for lack of space.
pub(super) type FullServers = BTreeSet<ServerId>;

/// The declared properties and the limits of a blob to write.
pub(crate) struct BlobSpec {
    pub(crate) length: Option<u64>,
    /// An upper bound on the size, if known. Placement uses it.
    pub(crate) size_hint: Option<u64>,
    pub(crate) max_bytes: u64,
    /// The size limit of the whole file, for error messages.
    pub(crate) max_file_bytes: u64,
    /// The expected SHA-256, if the client sent one.
    pub(crate) digest: Option<Sha256>,
    /// The file's hash state before this blob, if the blob is an extent of a larger file.
    pub(crate) file_hash: Option<HashState>,
}

/// A blob that is stored on file servers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WrittenBlob {
    pub(crate) blob_id: BlobId,
    pub(crate) size: u64,
    pub(crate) sha256: Sha256,
}

/// A blob that was sent to file servers, which keep nothing of it if this is dropped.
pub(super) struct UnsyncedBlob {
    pub(super) sent: SentBody,
    spec: BlobSpec,
    placement: UploadPlacement,
    /// The servers of earlier attempts.
    failed: Vec<ServerId>,
    /// The body, if it is small enough to be sent again.
    replay_buffer: Option<Vec<Bytes>>,
}

/// A durable blob that no log entry references yet.
pub(crate) struct UncommittedBlob {
    pub(crate) blob: WrittenBlob,
    /// The file's hash state after this blob.
    pub(crate) file_hash: Option<HashState>,
    copies: Vec<StoredCopy>,
    wanted_copies: usize,
    full_servers: FullServers,
    placement: UploadPlacement,
}

/// Writes blobs to file servers and commits them.
#[derive(Clone, Copy)]
pub(crate) struct BlobWriter<'a> {
    pub(crate) node: &'a SharedNode,
}

impl BlobWriter<'_> {
    /// Stores all of `body`. The caller must commit or discard the result.
    pub(crate) async fn write_blob(&self, spec: BlobSpec, body: UploadBody<'_>) -> ApiResult<UncommittedBlob> {
        self.store(self.send(spec, None, body).await?).await
    }

    /// The first half of [`Self::write_blob`]: sends the body, and also adds it to `md5`.
    pub(super) async fn send(
        &self,
        spec: BlobSpec,
        md5: Option<Md5Hasher>,
        body: UploadBody<'_>,
    ) -> ApiResult<UnsyncedBlob> {
        self.send_avoiding(Vec::new(), spec, md5, body).await
    }

    async fn send_avoiding(
        &self,
        mut failed: Vec<ServerId>,
        spec: BlobSpec,
        md5: Option<Md5Hasher>,
        mut body: UploadBody<'_>,
    ) -> ApiResult<UnsyncedBlob> {
        let mut body = ReplayableBody::new(&mut body);
        loop {
            let blob_id = self.node.blob_ids.next(spec.size_hint, self.node.clock.random_u128());
            let placement = self.node.place(blob_id, spec.size_hint.unwrap_or(0), failed.clone()).await?;
            let attempt = BlobUpload {
                blob_id,
                targets: self.node.fresh_copies(&placement.targets),
                length: spec.length,
                max_bytes: spec.max_bytes,
                expected_sha256: spec.digest,
                whole: spec.file_hash.clone(),
            };
            let replayed: UploadBody<'_> = &mut body;
            match send(&self.node.blobs, attempt, md5.clone(), replayed).await {
                Ok(sent) => {
                    return Ok(UnsyncedBlob { sent, spec, placement, failed, replay_buffer: body.into_buffer() });
                }
                Err(error) => {
                    self.allow_retry(error, body.rewind(), &placement, &mut failed, spec.max_file_bytes).await?
                }
            }
        }
    }

    /// Adds the servers of a failed attempt to `failed`. Returns the error unless other servers are to be tried.
    async fn allow_retry(
        &self,
        error: UploadError,
        can_replay: bool,
        placement: &UploadPlacement,
        failed: &mut Vec<ServerId>,
        max_file_bytes: u64,
    ) -> ApiResult<()> {
        self.node.record_upload_failure(&error);
        failed.extend(placement.targets.iter().map(|at| at.server_id));
        let servers_fault = matches!(error, UploadError::NoServerLeft(_) | UploadError::Full);
        if servers_fault && can_replay && self.has_other_servers(failed).await {
            DirectoryRarePath::UploadRestarted.reached();
            return Ok(());
        }
        Err(match error {
            UploadError::Full => self.node.storage_full_error().await,
            error => upload_error(error, max_file_bytes),
        })
    }

    /// The second half of [`Self::write_blob`]: makes the copies durable.
    pub(super) async fn store(&self, mut unsynced: UnsyncedBlob) -> ApiResult<UncommittedBlob> {
        let (placement, uploaded) = loop {
            let UnsyncedBlob { sent, spec, placement, mut failed, replay_buffer } = unsynced;
            let digest = Some(sent.digests.sha256);
            match sent.store().await {
                Ok(uploaded) => break (placement, uploaded),
                Err(error) => {
                    self.allow_retry(error, replay_buffer.is_some(), &placement, &mut failed, spec.max_file_bytes)
                        .await?
                }
            }
            drop(placement);
            let mut body =
                stream::iter(replay_buffer.unwrap_or_default().into_iter().map(Ok::<_, String>).collect::<Vec<_>>());
            unsynced = Box::pin(self.send_avoiding(failed, BlobSpec { digest, ..spec }, None, &mut body)).await?;
        };
        let wanted_copies = placement.targets.len();
        self.node.counters.received.inc_by(uploaded.size);
        let mut full_servers = FullServers::default();
        uploaded.causes.iter().for_each(|cause| self.record_error(cause, &mut full_servers));
        let copies = self.replace_lost_copies(&uploaded, wanted_copies, &mut full_servers).await;
        let blob = WrittenBlob { blob_id: uploaded.blob_id, size: uploaded.size, sha256: uploaded.sha256 };
        Ok(UncommittedBlob { blob, file_hash: uploaded.whole, copies, wanted_copies, full_servers, placement })
    }

    /// Whether a usable server remains outside `failed`, which grows with each attempt.
    async fn has_other_servers(&self, failed: &[ServerId]) -> bool {
        let ring = self.node.handle().read_local(|store| query::ring(store)).await;
        ring.is_ok_and(|ring| {
            ring.servers.iter().any(|server| {
                let id = server.server_id;
                server.is_eligible() && !failed.contains(&id) && !self.node.servers.is_unfit(id)
            })
        })
    }

    /// Commits the blob in one log entry. If a receipt is stale or more copies are possible, repairs the copies and
    /// proposes again under the same operation.
    pub(crate) async fn commit(
        &self,
        uncommitted: UncommittedBlob,
        proposal: impl Fn(&WrittenBlob, Vec<Receipt>) -> Proposal,
    ) -> ApiResult<Outcome> {
        let UncommittedBlob { blob, mut copies, wanted_copies, mut full_servers, placement, .. } = uncommitted;
        let mut received_at = placement.cluster_time;
        let deadline = Instant::now() + self.node.settings.dead_after + DETECTION_MARGIN;
        if copies.len() < wanted_copies {
            // An entry with too few copies would be rejected. No proposal references these yet, so they can be deleted
            // on failure.
            let original = copies.clone();
            let repaired = self.repair_copies(&blob, copies, &mut full_servers, deadline).await;
            (copies, received_at) = repaired.inspect_err(|_| self.node.discard_copies(blob.blob_id, original))?;
        }
        let mut last_rejection = String::new();
        for _ in 0..COMMIT_ATTEMPTS {
            let result: CommandResult =
                self.node.handle().propose(proposal(&blob, receipts(&copies, received_at))).await?;
            match result {
                Err(rejection) if rejection.kind == RejectionKind::StaleReceipt => {
                    DirectoryRarePath::StaleReceipt.reached();
                    last_rejection = rejection.detail;
                    let original = copies.clone();
                    let repaired = self.repair_copies(&blob, copies, &mut full_servers, deadline).await;
                    (copies, received_at) = repaired.inspect_err(|_| self.condemn(&blob, &original))?;
                }
                Err(rejection) => {
                    self.release_refused(&blob, &copies, &rejection);
                    return Err(rejection.into());
                }
                Ok(outcome) => {
                    if copies.len() < wanted_copies {
                        DirectoryRarePath::WriteWithFewerCopies.reached();
                    }
                    self.discard_if_retry(&blob, &copies, &outcome);
                    return Ok(outcome);
                }
            }
        }
        self.condemn(&blob, &copies);
        Err(servers_changed().because(last_rejection))
    }

    /// Deletes a blob that was never proposed.
    pub(crate) fn discard(&self, uncommitted: UncommittedBlob) {
        self.node.discard_copies(uncommitted.blob.blob_id, uncommitted.copies);
    }

    /// Frees the copies of a refused commit, so that they do not become orphans. Best effort.
    ///
    /// After a final rejection, no late retry of the proposal can reference the copies, but an earlier attempt whose
    /// response was lost may have done so. They are therefore deleted only if a quorum confirms that they are unused.
    /// After any other rejection a retry can still succeed, so they are marked as garbage by a command, which the log
    /// orders relative to that retry.
    fn release_refused(&self, blob: &WrittenBlob, copies: &[StoredCopy], rejection: &Rejection) {
        if rejection.kind.is_final() { self.discard_if_unused(blob, copies) } else { self.condemn(blob, copies) }
    }

    /// Marks the copies as garbage, except those that a record references.
    fn condemn(&self, blob: &WrittenBlob, copies: &[StoredCopy]) {
        let (node, blob_id) = (self.node.clone(), blob.blob_id);
        let at = |copy: &StoredCopy| CopyAt { server_id: copy.server_id, blob_id, copy_id: copy.copy_id };
        let copies = copies.iter().map(at).collect();
        task::spawn(async move {
            if let Err(error) = node.command(command::Condemn { copies }.into()).await {
                tracing::debug!(
                    %blob_id,
                    ?error,
                    "the copies of a refused upload are left for the inventory to remove"
                );
            }
        });
    }

    /// Deletes proposed copies once a quorum has confirmed that no record references them.
    fn discard_if_unused(&self, blob: &WrittenBlob, copies: &[StoredCopy]) {
        let (node, blob_id, copies) = (self.node.clone(), blob.blob_id, copies.to_vec());
        task::spawn(async move {
            match node.confirm_deletion(DeletionIntent::Unused { blob_id: blob_id.0 }).await {
                Ok(()) => node.discard_copies(blob_id, copies),
                Err(error) => {
                    tracing::debug!(
                        %blob_id,
                        %error,
                        "the copies of an unused upload are left for the inventory to remove"
                    )
                }
            }
        });
    }

    /// Deletes the copies if the operation had already taken effect with an earlier attempt's blob.
    fn discard_if_retry(&self, blob: &WrittenBlob, copies: &[StoredCopy], outcome: &Outcome) {
        let is_retry = match outcome {
            Outcome::Stat(stat) => {
                let ours = ContentId::of(blob.blob_id);
                stat.content.as_ref().is_some_and(|stored| stored.content_id != ours)
            }
            Outcome::Progress { rows, .. } => *rows == 0,
            Outcome::Inode { .. } | Outcome::Handle { .. } => return self.discard_if_unrecorded(blob, copies),
            _ => false,
        };
        if is_retry {
            self.discard_if_unused(blob, copies);
        }
    }

    /// Deletes the copies if the index has no trace of them, for an outcome that names no blob. A missing reference is
    /// not enough: a later patch may have released the blob, whose copies then linger as garbage for running reads and
    /// backups.
    fn discard_if_unrecorded(&self, blob: &WrittenBlob, copies: &[StoredCopy]) {
        let (node, blob, copies) = (self.node.clone(), *blob, copies.to_vec());
        let at = |copy: &StoredCopy| CopyAt { server_id: copy.server_id, blob_id: blob.blob_id, copy_id: copy.copy_id };
        let locations: Vec<CopyAt> = copies.iter().map(at).collect();
        let is_recorded = move |store: &dyn ReadStore| {
            locations.iter().try_fold(query::is_referenced(store, blob.blob_id)?, |found, copy| {
                Ok(found || !matches!(query::copy_state(store, *copy)?, query::CopyState::Unknown))
            })
        };
        task::spawn(async move {
            // The local state usually has the record, which saves a linearizable read.
            if matches!(node.handle().read_hint(is_recorded.clone()).await, Ok(false))
                && matches!(node.handle().read(is_recorded).await, Ok(false))
            {
                BlobWriter { node: &node }.discard_if_unused(&blob, &copies);
            }
        });
    }
}

fn receipts(copies: &[StoredCopy], received_at: ClusterTime) -> Vec<Receipt> {
    let receipt = |copy: &StoredCopy| Receipt {
        server_id: copy.server_id,
        epoch: copy.epoch,
        copy_id: copy.copy_id,
        received_at,
    };
    copies.iter().map(receipt).collect()
}

impl DirectoryNode {
    /// A fresh copy id for each target of one attempt.
    pub(crate) fn fresh_copies(&self, targets: &[ServerAddress]) -> Vec<(ServerAddress, CopyId)> {
        targets.iter().map(|address| (address.clone(), CopyId(self.clock.random_u128()))).collect()
    }

    /// Deletes copies that no record will ever reference. Best effort; the inventory finds any that remain.
    fn discard_copies(&self, blob_id: BlobId, copies: Vec<StoredCopy>) {
        let (blobs, handle) = (self.blobs.clone(), self.handle().clone());
        task::spawn(async move {
            let Ok(servers) = handle.read_local(|store| query::servers(store)).await else { return };
            let at = |copy: &StoredCopy| servers.iter().find(|server| server.server_id == copy.server_id).map(address);
            let found = copies.iter().filter_map(|copy| Some((at(copy)?, copy.copy_id))).collect();
            discard(&blobs, blob_id, found).await;
        });
    }

    fn record_upload_failure(&self, error: &UploadError) {
        if let UploadError::NoServerLeft(causes) = error {
            causes.iter().for_each(|cause| self.record_blob_error(cause));
        }
    }

    /// Updates a server's health after a failed call: an unreachable server becomes suspect, and an unwritable one gets
    /// no new data.
    pub(crate) fn record_blob_error(&self, error: &BlobError) {
        match error {
            BlobError::Unreachable { server_id, cause } => self.servers.mark_suspect(*server_id, cause),
            BlobError::Unwritable { server_id, cause } => self.servers.record_write_error(*server_id, cause),
            _ => {}
        }
    }
}
