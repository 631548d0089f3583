//! Places one blob, writes it to its file servers, and commits the log entry that references it.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use tokio::time::Instant;

use super::errors::{servers_changed, upload_error};
use crate::error::ApiResult;
use crate::health::monitor::address;
use crate::hooks::RarePath;
use crate::node::{App, Node};
use crate::placement::leases::Placed;
use crate::repair::deletion::Deletion;
use crate::transfer::digest::HashState;
use crate::transfer::replay::Replay;
use crate::transfer::upload::{Sent, Upload, UploadBody, UploadError, discard, send};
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
const VERDICT: Duration = Duration::from_secs(5);

/// The file servers that rejected this write for lack of space.
pub(super) type NoRoom = BTreeSet<ServerId>;

/// The declared properties and the limits of a blob to write.
pub(crate) struct Order {
    pub(crate) length: Option<u64>,
    /// An upper bound on the size, if known. Placement uses it.
    pub(crate) at_most: Option<u64>,
    pub(crate) max_bytes: u64,
    /// The size limit of the whole file, for error messages.
    pub(crate) limit: u64,
    /// The expected SHA-256, if the client sent one.
    pub(crate) digest: Option<Sha256>,
    /// The file's hash state before this blob, if the blob is an extent of a larger file.
    pub(crate) whole: Option<HashState>,
}

/// A blob that is stored on file servers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Blob {
    pub(crate) blob_id: BlobId,
    pub(crate) size: u64,
    pub(crate) sha256: Sha256,
}

/// A blob that was sent to file servers, which keep nothing of it if this is dropped.
pub(super) struct Unstored {
    pub(super) sent: Sent,
    order: Order,
    placed: Placed,
    /// The servers of earlier attempts.
    failed: Vec<ServerId>,
    /// The body, if it is small enough to be sent again.
    kept: Option<Vec<Bytes>>,
}

/// A durable blob that no log entry references yet.
pub(crate) struct Brought {
    pub(crate) blob: Blob,
    /// The file's hash state after this blob.
    pub(crate) whole: Option<HashState>,
    copies: Vec<StoredCopy>,
    wanted: usize,
    no_room: NoRoom,
    placed: Placed,
}

/// Writes blobs to file servers and commits them.
#[derive(Clone, Copy)]
pub(crate) struct BlobWriter<'a> {
    pub(crate) node: &'a App,
}

impl BlobWriter<'_> {
    /// Stores all of `body`. The caller must commit or discard the result.
    pub(crate) async fn bring(&self, order: Order, body: UploadBody<'_>) -> ApiResult<Brought> {
        self.store(self.send(order, None, body).await?).await
    }

    /// The first half of [`Self::write_blob`]: sends the body, and also adds it to `md5`.
    pub(super) async fn send(&self, order: Order, md5: Option<Md5Hasher>, body: UploadBody<'_>) -> ApiResult<Unstored> {
        self.send_avoiding(Vec::new(), order, md5, body).await
    }

    async fn send_avoiding(
        &self,
        mut failed: Vec<ServerId>,
        order: Order,
        md5: Option<Md5Hasher>,
        mut body: UploadBody<'_>,
    ) -> ApiResult<Unstored> {
        let mut body = Replay::new(&mut body);
        loop {
            let blob_id = self.node.blob_ids.next(order.at_most, self.node.clock.random_u128());
            let placed = self.node.place(blob_id, order.at_most.unwrap_or(0), failed.clone()).await?;
            let attempt = Upload {
                blob_id,
                targets: self.node.fresh_copies(&placed.targets),
                length: order.length,
                max_bytes: order.max_bytes,
                expected_sha256: order.digest,
                whole: order.whole.clone(),
            };
            let replayed: UploadBody<'_> = &mut body;
            match send(&self.node.blobs, attempt, md5.clone(), replayed).await {
                Ok(sent) => return Ok(Unstored { sent, order, placed, failed, kept: body.into_kept() }),
                Err(error) => self.allow_retry(error, body.rewind(), &placed, &mut failed, order.limit).await?,
            }
        }
    }

    /// Adds the servers of a failed attempt to `failed`. Returns the error unless other servers are to be tried.
    async fn allow_retry(
        &self,
        error: UploadError,
        can_replay: bool,
        placed: &Placed,
        failed: &mut Vec<ServerId>,
        limit: u64,
    ) -> ApiResult<()> {
        self.node.note_upload_failure(&error);
        failed.extend(placed.targets.iter().map(|at| at.server_id));
        let servers_fault = matches!(error, UploadError::NoServerLeft(_) | UploadError::Full);
        if servers_fault && can_replay && self.others_than(failed).await {
            RarePath::UploadRestarted.reached();
            return Ok(());
        }
        Err(match error {
            UploadError::Full => self.node.no_room().await,
            error => upload_error(error, limit),
        })
    }

    /// The second half of [`Self::write_blob`]: makes the copies durable.
    pub(super) async fn store(&self, mut unstored: Unstored) -> ApiResult<Brought> {
        let (placed, uploaded) = loop {
            let Unstored { sent, order, placed, mut failed, kept } = unstored;
            let digest = Some(sent.hashed.sha256);
            match sent.store().await {
                Ok(uploaded) => break (placed, uploaded),
                Err(error) => self.allow_retry(error, kept.is_some(), &placed, &mut failed, order.limit).await?,
            }
            drop(placed);
            let mut body = stream::iter(kept.unwrap_or_default().into_iter().map(Ok::<_, String>).collect::<Vec<_>>());
            unstored = Box::pin(self.send_avoiding(failed, Order { digest, ..order }, None, &mut body)).await?;
        };
        let wanted = placed.targets.len();
        self.node.counters.received.inc_by(uploaded.size);
        let mut no_room = NoRoom::default();
        uploaded.causes.iter().for_each(|cause| self.note(cause, &mut no_room));
        let copies = self.whole(&uploaded, wanted, &mut no_room).await;
        let blob = Blob { blob_id: uploaded.blob_id, size: uploaded.size, sha256: uploaded.sha256 };
        Ok(Brought { blob, whole: uploaded.whole, copies, wanted, no_room, placed })
    }

    /// Whether a usable server remains outside `failed`, which grows with each attempt.
    async fn others_than(&self, failed: &[ServerId]) -> bool {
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
        brought: Brought,
        proposal: impl Fn(&Blob, Vec<Receipt>) -> Proposal,
    ) -> ApiResult<Outcome> {
        let Brought { blob, mut copies, wanted, mut no_room, placed, .. } = brought;
        let mut received_at = placed.cluster_time;
        let until = Instant::now() + self.node.settings.dead_after + VERDICT;
        if copies.len() < wanted {
            // An entry with too few copies would be rejected. No proposal references these yet, so they can be deleted
            // on failure.
            let given = copies.clone();
            let mended = self.mended(&blob, copies, &mut no_room, until).await;
            (copies, received_at) = mended.inspect_err(|_| self.node.discard_copies(blob.blob_id, given))?;
        }
        let mut last = String::new();
        for _ in 0..COMMIT_ATTEMPTS {
            let answer: CommandResult =
                self.node.handle().propose(proposal(&blob, receipts(&copies, received_at))).await?;
            match answer {
                Err(rejection) if rejection.kind == RejectionKind::StaleReceipt => {
                    RarePath::StaleReceipt.reached();
                    last = rejection.detail;
                    let given = copies.clone();
                    let mended = self.mended(&blob, copies, &mut no_room, until).await;
                    (copies, received_at) = mended.inspect_err(|_| self.condemn(&blob, &given))?;
                }
                Err(rejection) => {
                    self.release_refused(&blob, &copies, &rejection);
                    return Err(rejection.into());
                }
                Ok(outcome) => {
                    if copies.len() < wanted {
                        RarePath::WriteWithFewerCopies.reached();
                    }
                    self.discard_if_repeated(&blob, &copies, &outcome);
                    return Ok(outcome);
                }
            }
        }
        self.condemn(&blob, &copies);
        Err(servers_changed().because(last))
    }

    /// Deletes a blob that was never proposed.
    pub(crate) fn discard(&self, brought: Brought) {
        self.node.discard_copies(brought.blob.blob_id, brought.copies);
    }

    /// Frees the copies of a refused commit, so that they do not become orphans. Best effort.
    ///
    /// After a final rejection no late retry of the proposal can reference them, but an earlier attempt whose response
    /// was lost may have. After any other rejection a retry can still succeed, so the log has to order the two.
    fn release_refused(&self, blob: &Blob, copies: &[StoredCopy], rejection: &Rejection) {
        if rejection.kind.is_final() { self.discard_if_unused(blob, copies) } else { self.condemn(blob, copies) }
    }

    /// Marks the copies as garbage, except those that a record references.
    fn condemn(&self, blob: &Blob, copies: &[StoredCopy]) {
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
    fn discard_if_unused(&self, blob: &Blob, copies: &[StoredCopy]) {
        let (node, blob_id, copies) = (self.node.clone(), blob.blob_id, copies.to_vec());
        task::spawn(async move {
            match node.confirm_deletion(Deletion::Unused { blob_id: blob_id.0 }).await {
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
    fn discard_if_repeated(&self, blob: &Blob, copies: &[StoredCopy], outcome: &Outcome) {
        let repeated = match outcome {
            Outcome::Stat(stat) => {
                let ours = ContentId::of(blob.blob_id);
                stat.content.as_ref().is_some_and(|stored| stored.content_id != ours)
            }
            Outcome::Progress { rows, .. } => *rows == 0,
            Outcome::Inode { .. } | Outcome::Handle { .. } => return self.discard_if_unrecorded(blob, copies),
            _ => false,
        };
        if repeated {
            self.discard_if_unused(blob, copies);
        }
    }

    /// Deletes the copies if the index has no trace of them, for an outcome that names no blob. A missing reference is
    /// not enough: a later patch may have released the blob, whose copies then linger as garbage for running reads and
    /// backups.
    fn discard_if_unrecorded(&self, blob: &Blob, copies: &[StoredCopy]) {
        let (node, blob, copies) = (self.node.clone(), *blob, copies.to_vec());
        let at = |copy: &StoredCopy| CopyAt { server_id: copy.server_id, blob_id: blob.blob_id, copy_id: copy.copy_id };
        let places: Vec<CopyAt> = copies.iter().map(at).collect();
        let is_recorded = move |store: &dyn ReadStore| {
            places.iter().try_fold(query::is_named(store, blob.blob_id)?, |found, copy| {
                Ok(found || !matches!(query::copy_state(store, *copy)?, query::CopyState::Unknown))
            })
        };
        task::spawn(async move {
            // The local state usually has the record, which saves a round among the nodes.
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

impl Node {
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

    fn note_upload_failure(&self, error: &UploadError) {
        if let UploadError::NoServerLeft(causes) = error {
            causes.iter().for_each(|cause| self.note_blob_error(cause));
        }
    }

    /// Updates a server's health after a failed call: an unreachable server becomes suspect, and an unwritable one gets
    /// no new data.
    pub(crate) fn note_blob_error(&self, error: &BlobError) {
        match error {
            BlobError::Unreachable { server_id, cause } => self.servers.suspect(*server_id, cause),
            BlobError::Unwritable { server_id, cause } => self.servers.refused(*server_id, cause),
            _ => {}
        }
    }
}
