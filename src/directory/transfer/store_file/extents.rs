//! Uploads of several extents. Each extent is stored and committed separately, and a final entry creates the file.
//!
//! ```text
//! BeginUpload → (store an extent → AddExtents)… → check the copies of all extents → FinishUpload
//! ```
//!
//! The log also holds the hash state, so another node can resume after any extent. File servers can fail during an
//! upload of hours, so all extents are checked before the final entry, and the check waits for the repair of
//! under-replicated ones. It does not wait if the missing copy's server is expected back soon. The cluster keeps a
//! *loss counter*, which rises when copies are lost. `FinishUpload` carries the value that the check saw, and is
//! rejected if copies were lost since.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::CommitFields;
use super::blob::{BlobWriter, UncommittedBlob};
use crate::error::{ApiError, ApiResult};
use crate::hooks::tuned_count;
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use crate::transfer::digest::HashState;
use ringmaster_consensus::ConsensusHandle;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::plan::ClusterView;
use ringmaster_domain::query::{self, UploadStat};
use ringmaster_domain::terms::{NewExtent, UploadPurpose};
use ringmaster_domain::{ContentId, Fault, Outcome, ReadStore, RejectionKind, Sha256, UserId, command};
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

/// The most attempts when file servers change between the check and `FinishUpload`.
const MAX_FINISH_ATTEMPTS: u32 = 10;
/// This many attempts wait for under-replicated extents; later ones leave them pending repair.
const WAITING_ATTEMPTS: u32 = 3;
/// The longest wait for repairs in one attempt.
const REPAIR_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Extents checked per read.
const PAGE: usize = 256;

pub(crate) struct BeginUploadParams {
    pub(crate) upload_id: ContentId,
    pub(crate) content_type: String,
    pub(crate) attributes: Option<Box<VersionAttributes>>,
    pub(crate) length: Option<u64>,
    pub(crate) idle_ms: u64,
    pub(crate) purpose: UploadPurpose,
}

impl BeginUploadParams {
    pub(crate) fn command(self, user: UserId) -> command::BeginUpload {
        let Self { upload_id, content_type, attributes, length, idle_ms, purpose } = self;
        let hash = HashState::start().0;
        command::BeginUpload { user, upload_id, content_type, length, idle_ms, hash, attributes, purpose }
    }
}

/// Begins an upload whose data arrives in a single request, or finds the existing upload with that id. It needs no
/// idempotency key, because it has no visible effect and the final `FinishUpload` carries the request's key.
pub(super) async fn begin_upload(
    node: &SharedNode,
    actor: &CommandActor,
    begin: BeginUploadParams,
) -> ApiResult<UploadStat> {
    let (user, upload_id) = (actor.user, begin.upload_id);
    node.propose(actor.proposal(None, begin.command(user))).await?;
    Ok(node.handle().read(move |store| query::upload(store, user, upload_id)).await??)
}

/// An open upload to which this node appends extents.
pub(crate) struct ExtentUpload {
    node: SharedNode,
    actor: CommandActor,
    upload_id: ContentId,
    /// The total size of the committed extents.
    size: u64,
    /// The bytes stored after the last extent.
    tail: u64,
    hash: HashState,
    /// The file's total size, if the next entry must record it.
    length: Option<u64>,
    guard: Option<AbortUploadGuard>,
}

impl ExtentUpload {
    /// Resumes from the upload's stored state.
    pub(crate) fn of(node: &SharedNode, actor: CommandActor, found: &UploadStat) -> Self {
        Self {
            node: node.clone(),
            actor: actor.for_commit(),
            upload_id: found.upload_id,
            size: found.size,
            tail: found.upload.tail.len() as u64,
            hash: HashState(found.upload.hash.clone()),
            length: None,
            guard: None,
        }
    }

    /// Sets the file's total size.
    pub(crate) const fn set_length(&mut self, length: u64) {
        self.length = Some(length);
    }

    /// Aborts the upload when this is dropped, unless it was finished.
    pub(crate) fn abort_on_drop(&mut self) {
        self.guard = Some(AbortUploadGuard {
            handle: self.node.handle().clone(),
            user: self.actor.user,
            upload_id: self.upload_id,
        });
    }

    /// The next byte to be sent.
    pub(crate) const fn offset(&self) -> u64 {
        self.size + self.tail
    }

    /// The total size of the committed extents.
    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// The hash state after the committed extents.
    pub(crate) const fn hash(&self) -> &HashState {
        &self.hash
    }

    pub(crate) fn digest(&self) -> ApiResult<Sha256> {
        self.hash.digest().ok_or_else(|| ApiError::internal("cannot read the hash state of an upload"))
    }

    /// Commits the next extent, which includes the previous tail. `tail` is the data received after it.
    pub(crate) async fn add(&mut self, uncommitted: UncommittedBlob, tail: Vec<u8>) -> ApiResult<()> {
        let hash = uncommitted.file_hash.clone().unwrap_or_else(|| self.hash.clone());
        let size = uncommitted.blob.size;
        let writer = BlobWriter { node: &self.node };
        let (actor, upload_id, at, previous_tail, length) =
            (&self.actor, self.upload_id, self.size, self.tail, self.length);
        let tail_length = tail.len() as u64;
        writer
            .commit(uncommitted, |blob, receipts| {
                let (blob_id, size, sha256) = (blob.blob_id, blob.size, blob.sha256);
                let extents = vec![NewExtent { blob_id, size, sha256, receipts }];
                let (hash, tail) = (hash.0.clone(), tail.clone());
                let user = actor.user;
                let command =
                    command::AddExtents { user, upload_id, at, had: previous_tail, extents, hash, tail, length };
                actor.proposal(None, command)
            })
            .await?;
        self.size += size;
        self.tail = tail_length;
        self.hash = hash;
        Ok(())
    }

    /// Stores data that is too short for an extent. `tail` includes the previous tail.
    pub(crate) async fn keep_tail(&mut self, tail: Vec<u8>) -> ApiResult<()> {
        let tail_length = tail.len() as u64;
        let command = command::AddExtents {
            user: self.actor.user,
            upload_id: self.upload_id,
            at: self.size,
            had: self.tail,
            extents: Vec::new(),
            hash: self.hash.0.clone(),
            tail,
            length: self.length,
        };
        self.node.propose(self.actor.proposal(None, command)).await?;
        self.tail = tail_length;
        Ok(())
    }

    /// Commits the upload as a file.
    ///
    /// # Errors
    /// When an extent has no valid copy, or is on fewer machines than `min_copies`. The upload is kept, and can be
    /// finished when a file server is back.
    pub(crate) async fn finish(
        &self,
        purpose: Option<UploadPurpose>,
        commit_fields: CommitFields,
    ) -> ApiResult<Outcome> {
        let size_and_digest = (self.size, Some(self.digest()?));
        finish_content(&self.node, &self.actor, self.upload_id, size_and_digest, purpose, commit_fields).await
    }
}

/// Commits an upload as a file of `size` bytes. `sha256` is known only if the data arrived in order.
pub(super) async fn finish_content(
    node: &SharedNode,
    actor: &CommandActor,
    upload_id: ContentId,
    (size, sha256): (u64, Option<Sha256>),
    purpose: Option<UploadPurpose>,
    CommitFields { operation, attributes }: CommitFields,
) -> ApiResult<Outcome> {
    for round in 0..MAX_FINISH_ATTEMPTS {
        let losses = check_extents(node, upload_id, round < WAITING_ATTEMPTS).await?;
        let (purpose, attributes) = (purpose.clone(), attributes.clone());
        let user = actor.user;
        let command = command::FinishUpload { user, upload_id, size, sha256, losses, purpose, attributes };
        match node.handle().propose(actor.proposal(operation.clone(), command)).await? {
            Err(rejection) if rejection.kind == RejectionKind::StaleReceipt => {}
            Err(rejection) => return Err(rejection.into()),
            Ok(outcome) => return Ok(outcome),
        }
    }
    Err(super::errors::servers_changed())
}

/// Checks that every extent has valid copies, optionally waiting for repairs. Returns the loss counter as of the check.
async fn check_extents(node: &SharedNode, id: ContentId, wait_for_repair: bool) -> ApiResult<u64> {
    let deadline = Instant::now() + REPAIR_WAIT;
    loop {
        let losses = node.handle().read(move |store| query::losses(store)).await?;
        let (mut from, mut under_replicated, mut below_minimum) = (0, false, false);
        loop {
            let (grace_periods, now) = (node.settings.grace_periods, node.handle().cluster_time());
            let reading = node.handle().read_local(move |store| {
                let view = ClusterView::read(store, |_| BTreeSet::new())?.waiting(grace_periods, now);
                ExtentCheckPage::read(store, &view, id, from)
            });
            let page = reading.await?;
            if let Some(offset) = page.lost {
                return Err(lost(offset));
            }
            under_replicated |= page.under_replicated;
            below_minimum |= page.below_minimum;
            match page.next {
                Some(next) => from = next,
                None => break,
            }
        }
        if !(under_replicated || below_minimum) || !wait_for_repair || Instant::now() >= deadline {
            return if below_minimum { Err(node.explain_min_copies(too_few_machines()).await) } else { Ok(losses) };
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn lost(offset: u64) -> ApiError {
    ApiError::new(
        Code::NoReplicaAvailable,
        format!(
            "no file server that holds the data from byte {offset} is up, and no file was created: finish the upload \
             when one is back, or upload the file again"
        ),
    )
}

fn too_few_machines() -> ApiError {
    ApiError::new(
        Code::NoFileServer,
        "part of the upload is on fewer machines than min_copies requires, and no file was created: finish the upload \
         when the file servers are back, or upload the file again",
    )
}

/// The result of checking one page of extents.
struct ExtentCheckPage {
    /// The offset of the first extent without a valid copy.
    lost: Option<u64>,
    /// An extent has fewer copies than possible, and none is expected back soon.
    under_replicated: bool,
    /// An extent's valid copies are on fewer machines than `min_copies` requires.
    below_minimum: bool,
    next: Option<u64>,
}

impl ExtentCheckPage {
    fn read(store: &dyn ReadStore, view: &ClusterView, id: ContentId, from: u64) -> Result<Self, Fault> {
        let page = tuned_count("page of an upload's extents", PAGE, 1..=8);
        let found = query::extents(store, id, from, page)?;
        let next = found.last().filter(|_| found.len() == page);
        Ok(Self {
            lost: found.iter().find(|at| at.counted.is_empty()).map(|at| at.offset),
            under_replicated: found.iter().any(|at| view.is_short(&at.extent)),
            below_minimum: found.iter().any(|at| !view.redundancy().meets_minimum(&at.extent)),
            next: next.map(|commit_fields| commit_fields.offset.saturating_add(commit_fields.extent.size)),
        })
    }
}

/// Aborts an unfinished upload when its request ends. The node proposes this on its own behalf, because the request's
/// session or key may have ended.
struct AbortUploadGuard {
    handle: ConsensusHandle,
    user: UserId,
    upload_id: ContentId,
}

impl Drop for AbortUploadGuard {
    fn drop(&mut self) {
        let (handle, user, upload_id) = (self.handle.clone(), self.user, self.upload_id);
        task::spawn(async move {
            let command = command::EndUpload { user, upload_id };
            if let Err(error) = handle.propose(CommandActor::NODE.proposal(None, command)).await {
                tracing::debug!(%upload_id, %error, "cannot cancel an upload; it expires automatically");
            }
        });
    }
}
