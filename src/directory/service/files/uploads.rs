//! Resumable uploads, which arrive in consecutive requests. Data received before an interruption is kept, and any node
//! can resume.
//!
//! The last byte of an upload commits it as a file. The upload's id is random. The idempotency record of the request
//! that began it maps the client's key to that id, and the record of its completion maps the id to the file. A retry of
//! any request therefore finds the original outcome and has no second effect, even if the file has changed since.
//!
//! Clients treat an offset that equals the length as success. An upload that has all its bytes but is not yet committed
//! therefore reports an offset one byte short ([`resume_offset`]). When the client resends that byte, the commit is
//! retried.

use futures_util::future::BoxFuture;

use super::listing::PageParams;
use super::metadata::ContentMetadata;
use super::target::StoreTarget;
use crate::error::{ApiError, ApiResult};
use crate::hooks::DirectoryBug;
use crate::service::caller::{Caller, IdempotencyNamespace, OperationKey, entry};
use crate::transfer::digest::HashState;
use crate::transfer::retry::hash_only;
use crate::transfer::store_file::{
    BeginUploadParams, CommitFields, ExtentUpload, OutOfOrderExtent, finish_received, receive, receive_out_of_order,
    too_large, upload_error,
};
use crate::transfer::upload::{UploadBody, UploadError};
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query::{self, UploadPage, UploadStat};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{FileRef, UploadPurpose};
use ringmaster_domain::{
    Command, ContentId, FingerprintInput, Outcome, Rejection, Schema, Sha256, UserId, WallTime, command,
};
use ringmaster_protocol::problem::Code;

/// How long an idle upload is kept.
pub(super) const IDLE_TIMEOUT_MS: u64 = 24 * 60 * 60 * 1000;

/// The parameters of a new resumable upload.
pub struct NewUpload {
    pub target: StoreTarget,
    pub metadata: ContentMetadata,
    /// The total size, if known.
    pub length: Option<u64>,
}

/// The response to the beginning of an upload.
pub struct StartedUpload {
    pub upload_id: ContentId,
    /// The upload's initial expiry.
    pub expires_at: WallTime,
    /// The upload's current state; `None` if this is a retry and the upload has ended since.
    pub open: Option<UploadStat>,
}

/// Whether an upload is still open or has been completed.
pub enum ResumableUploadState {
    Open(Box<UploadStat>),
    /// The resulting file, and its size at completion.
    File(Box<Stat>, u64),
}

/// The state of an upload after one request.
pub struct ReceiveOutcome {
    /// The next byte to be sent.
    pub offset: u64,
    /// The resulting file, if the upload is now complete.
    pub finished: Option<Stat>,
}

impl Caller {
    /// Begins an upload. A retry with the same idempotency key returns the same upload.
    ///
    /// # Errors
    /// When the target cannot be written now.
    #[inline(never)]
    pub fn begin_upload(&self, new: NewUpload) -> BoxFuture<'_, ApiResult<StartedUpload>> {
        Box::pin(async move {
            let NewUpload { target, metadata, length } = new;
            self.check_length(length)?;
            let mut attributes = metadata.attributes();
            if self.node().handle().schema() < Schema::SECOND {
                // Omit the headers. A retry may reach a node of the previous release, which stores no headers and would
                // otherwise treat the retry as a different request.
                attributes =
                    attributes.and_then(|declared| VersionAttributes { headers: Vec::new(), ..*declared }.kept());
            }
            let begin = BeginUploadParams {
                upload_id: self.new_upload_id("upload").await?,
                attributes,
                content_type: metadata.media_type,
                length,
                idle_ms: IDLE_TIMEOUT_MS,
                purpose: target.purpose(self.lock_tokens()),
            };
            let command = begin.command(self.user().await?);
            let (upload_id, expires_at) =
                started_upload(self.change_in(IdempotencyNamespace::Uploads, command.clone().into()).await?)?;
            if DirectoryBug::UploadRetryForgotten.is_injected() && self.is_unused(upload_id).await? {
                let again = command::BeginUpload { upload_id, ..command };
                self.node().propose(self.actor().await?.proposal(None, again)).await?;
            }
            let open = self.read(move |store, principal| query::upload(store, principal.user, upload_id)).await?.ok();
            Ok(StartedUpload { upload_id, expires_at, open })
        })
    }

    /// Handles a retry of the request that began an upload, when the upload already has all its bytes or has ended. The
    /// body is not stored, only compared with those bytes. An upload that is still open is then committed.
    ///
    /// # Errors
    /// When the body differs from the upload's bytes or is only a part of them, when the upload was abandoned, and when
    /// it cannot become its file.
    #[inline(never)]
    pub fn receive_retry<'a>(
        &'a self,
        id: ContentId,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<ReceiveOutcome>> {
        Box::pin(async move {
            let upload = self
                .upload(id)
                .await
                .map_err(|error| if error.code == Code::NotFound { upload_ended_error() } else { error })?;
            let (size, digest) = match &upload {
                ResumableUploadState::Open(found) => (found.size, digest_so_far(found)),
                ResumableUploadState::File(stat, size) => {
                    let own = stat.content.as_ref().filter(|content| content.content_id == id);
                    (*size, own.and_then(|content| content.sha256))
                }
            };
            let max_bytes = self.node().settings.max_file_bytes;
            let sent = hash_only(body, max_bytes).await.map_err(|error| upload_error(error, max_bytes))?;
            if sent.size < size || digest.is_none() {
                return Err(upload_ended_error());
            }
            if digest != Some(sent.sha256) {
                let detail =
                    "this Idempotency-Key was used for an upload with different content: use a new key for each upload";
                return Err(ApiError::new(Code::IdempotencyKeyReused, detail));
            }
            let stat = match upload {
                ResumableUploadState::File(stat, _) => *stat,
                ResumableUploadState::Open(found) => self.commit_complete_upload(&found).await?,
            };
            Ok(ReceiveOutcome { offset: size, finished: Some(stat) })
        })
    }

    /// Commits a fully received upload to its original target.
    async fn commit_complete_upload(&self, found: &UploadStat) -> ApiResult<Stat> {
        let actor = self.actor().await?;
        let commit_fields = self.finish_commit_fields(&self.fresh_operation_key(), actor.user, found.upload_id, None);
        match finish_received(self.node(), actor, found, commit_fields).await {
            // The request that brought the last byte may have committed meanwhile.
            Err(error) if error.code == Code::NotFound => match self.upload(found.upload_id).await {
                Ok(ResumableUploadState::File(stat, _)) => Ok(*stat),
                _ => Err(error),
            },
            outcome => entry(outcome?),
        }
    }

    /// The operation under which an upload is finished. Its fingerprint leaves out what differs between two attempts.
    pub(super) fn finish_commit_fields(
        &self,
        key: &OperationKey,
        user: UserId,
        upload_id: ContentId,
        purpose: Option<UploadPurpose>,
    ) -> CommitFields {
        let request =
            command::FinishUpload { user, upload_id, size: 0, sha256: None, losses: 0, purpose, attributes: None };
        let operation = key.operation(self.node(), user, &FingerprintInput::change(Command::FinishUpload(request)));
        CommitFields { operation: Some(operation), attributes: None }
    }

    /// The state of an open or completed upload.
    ///
    /// # Errors
    /// When the caller has no such upload.
    pub async fn upload(&self, id: ContentId) -> ApiResult<ResumableUploadState> {
        let read = self.read(move |store, principal| {
            let open = query::upload(store, principal.user, id)?;
            Ok(match open {
                Ok(open) => Ok(ResumableUploadState::Open(Box::new(open))),
                Err(rejection) => match query::finished(store, principal.user, id)? {
                    Some((stat, size)) => Ok(ResumableUploadState::File(Box::new(stat), size)),
                    None => Err(rejection),
                },
            })
        });
        Ok(read.await??)
    }

    /// An upload that is still open.
    ///
    /// # Errors
    /// When the caller has no such upload.
    pub async fn open_upload(&self, id: ContentId) -> ApiResult<UploadStat> {
        Ok(self.read(move |store, principal| query::upload(store, principal.user, id)).await??)
    }

    /// Appends the body at `offset`; `body_bytes` is its size, if known. The last byte commits the file. `length` is
    /// the total size, if the client declares it in this request.
    ///
    /// # Errors
    /// When the offset or the length does not match; nothing is stored then. An interrupted body is stored as far as it
    /// arrived. If the commit is rejected, the upload stays and can be finished with another target.
    #[inline(never)]
    pub fn receive<'a>(
        &'a self,
        found: &'a UploadStat,
        (offset, body_bytes): (u64, u64),
        length: Option<u64>,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<ReceiveOutcome>> {
        Box::pin(async move {
            let node = self.node();
            if offset != found.offset() && offset != resume_offset(found) {
                return Err(conflict(resume_offset(found)));
            }
            if length.is_some() && found.upload.length.is_some() && length != found.upload.length {
                return Err(ApiError::invalid("this upload has a different length: omit Upload-Length"));
            }
            let length = found.upload.length.or(length);
            self.check_length(length)?;
            if length.is_some_and(|length| offset.saturating_add(body_bytes) > length) {
                return Err(too_many_bytes());
            }
            if let Some(nodes) = node.handle().full_nodes() {
                return Err(ApiError::directory_full(&nodes));
            }
            let actor = self.actor().await?;
            if length == Some(found.size) {
                if !reaches_end(body, found.size.saturating_sub(offset)).await? {
                    return Ok(ReceiveOutcome { offset, finished: None });
                }
                return Ok(ReceiveOutcome {
                    offset: found.size,
                    finished: Some(self.commit_complete_upload(found).await?),
                });
            }
            let commit_fields =
                || self.finish_commit_fields(&self.fresh_operation_key(), actor.user, found.upload_id, None);
            let received = receive(node, actor.clone(), found, length, body, commit_fields).await?;
            Ok(ReceiveOutcome { offset: received.offset, finished: received.finished.map(entry).transpose()? })
        })
    }

    /// Receives an extent that may arrive out of order, and appends it once all preceding bytes have arrived.
    ///
    /// # Errors
    /// When it is not a valid extent, the upload passes its offset or does not reach it in time, or has another hash
    /// there.
    #[inline(never)]
    pub fn receive_ahead<'a>(
        &'a self,
        found: &'a UploadStat,
        extent: OutOfOrderExtent,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<ReceiveOutcome>> {
        Box::pin(async move {
            if let Some(nodes) = self.node().handle().full_nodes() {
                return Err(ApiError::directory_full(&nodes));
            }
            receive_out_of_order(self.node(), self.actor().await?, found, extent, body).await?;
            Ok(ReceiveOutcome { offset: extent.offset + extent.size, finished: None })
        })
    }

    /// The largest extent that [`Self::receive_ahead`] takes.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub async fn extent_bytes(&self) -> ApiResult<u64> {
        Ok(self.node().handle().read_local(|store| query::policy(store)).await?.extent_bytes)
    }

    /// Handles a request that resumes an upload at `offset` although it has become a file of `size` bytes: its commit
    /// was still in flight when the client asked for the offset.
    ///
    /// # Errors
    /// When the body is anything but the last byte, or nothing at the end.
    #[inline(never)]
    pub fn receive_late<'a>(
        &'a self,
        stat: Stat,
        size: u64,
        offset: u64,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<ReceiveOutcome>> {
        Box::pin(async move {
            match size.checked_sub(offset) {
                Some(left @ (0 | 1)) if reaches_end(body, left).await? => {
                    Ok(ReceiveOutcome { offset: size, finished: Some(stat) })
                }
                _ => Err(ApiError::new(Code::NotFound, "this upload is already complete and accepts no more data")),
            }
        })
    }

    /// Commits a fully received upload, after a rejection or to a different target.
    ///
    /// # Errors
    /// When data is missing, or the target cannot be written.
    #[inline(never)]
    pub fn finish_upload(&self, id: ContentId, target: Option<StoreTarget>) -> BoxFuture<'_, ApiResult<Stat>> {
        Box::pin(async move {
            let found = match self.upload(id).await? {
                ResumableUploadState::Open(found) => found,
                ResumableUploadState::File(stat, _) => return check_completed_target(*stat, target.as_ref()),
            };
            let missing = found.upload.length.is_some_and(|all| all != found.size);
            if found.extents == 0 || !found.upload.tail.is_empty() || missing {
                return Err(ApiError::new(
                    Code::OffsetConflict,
                    format!(
                        "the upload is incomplete at byte {}: send the remaining data, then finish it",
                        found.offset()
                    ),
                ));
            }
            let (node, actor) = (self.node(), self.actor().await?);
            let purpose = target.map(|target| target.purpose(self.lock_tokens()));
            let commit_fields = self.finish_commit_fields(&self.operation_key(), actor.user, id, purpose.clone());
            entry(ExtentUpload::of(node, actor, &found).finish(purpose, commit_fields).await?)
        })
    }

    /// Aborts a resumable or multipart upload.
    ///
    /// # Errors
    /// When the caller has no such upload, or it is already complete.
    pub async fn end_upload(&self, upload_id: ContentId) -> ApiResult<()> {
        let (user, known): (_, Result<(), Rejection>) = self
            .read(move |store, principal| Ok((principal.user, query::has_upload(store, principal.user, upload_id)?)))
            .await?;
        known?;
        let (node, command) = (self.node(), command::EndUpload { user, upload_id });
        let outcome = node.propose(self.actor().await?.proposal(None, command)).await?;
        // If nothing was removed, either an earlier attempt aborted the upload or another request completed it.
        let ended = matches!(outcome, Outcome::Progress { rows, .. } if rows > 0);
        if !ended && node.handle().read(move |store| query::finished(store, user, upload_id)).await?.is_some() {
            let detail = "this upload has already completed and was not cancelled: delete the file instead";
            return Err(ApiError::new(Code::NotFound, detail));
        }
        Ok(())
    }

    /// The caller's open uploads of all kinds.
    ///
    /// # Errors
    /// When the cursor is invalid.
    pub async fn uploads(&self, PageParams { cursor, limit }: PageParams) -> ApiResult<UploadPage> {
        let uploads =
            self.read_many(move |store, principal| query::uploads(store, principal.user, cursor.as_deref(), limit));
        Ok(uploads.await??)
    }

    /// The id to propose for a new upload. It is random; a retry learns the first attempt's id from the idempotency
    /// record.
    ///
    /// Nodes of schema 1 keep no such record, and recognise a retry by an id that they derive from the key. That id is
    /// used while the cluster may have such nodes, and for as long as an upload that they began, or its content,
    /// exists.
    pub(super) async fn new_upload_id(&self, kind: &str) -> ApiResult<ContentId> {
        let (node, user) = (self.node(), self.user().await?);
        let random = ContentId(node.clock.random_u128());
        let Some(key) = self.idempotency_key() else { return Ok(random) };
        let mac = node.data_key().mac(kind, &[&user.0.to_be_bytes(), key.as_bytes()]);
        let derived = ContentId(u128::from_be_bytes(*mac.first_chunk().unwrap_or(&[0; 16])));
        let needs_derived = self.read(move |store, _| {
            Ok(query::schema(store)? < Some(Schema::SECOND)
                || query::has_upload(store, user, derived)?.is_ok()
                || query::missing_contents(store, &[derived])?.is_empty())
        });
        Ok(if needs_derived.await? { derived } else { random })
    }

    /// Whether no content has this id.
    async fn is_unused(&self, id: ContentId) -> ApiResult<bool> {
        let read = self.read(move |store, principal| {
            let is_sealed = query::missing_contents(store, &[id])?.is_empty();
            Ok(!is_sealed
                && query::has_upload(store, principal.user, id)?.is_err()
                && query::extents(store, id, 0, 1)?.is_empty())
        });
        read.await
    }

    fn check_length(&self, length: Option<u64>) -> ApiResult<()> {
        let max_bytes = self.node().settings.max_file_bytes;
        if length.is_some_and(|length| length > max_bytes) { Err(too_large(max_bytes)) } else { Ok(()) }
    }
}

/// The SHA-256 of the data received so far.
pub fn digest_so_far(found: &UploadStat) -> Option<Sha256> {
    HashState(found.upload.hash.clone()).digest()
}

/// Whether an open upload has all its bytes, and only lacks the commit.
pub fn awaits_commit(found: &UploadStat) -> bool {
    found.upload.length == Some(found.size)
}

/// The offset at which a client resumes an open upload. It is less than the length, unless that is 0.
pub fn resume_offset(found: &UploadStat) -> u64 {
    if awaits_commit(found) { found.size.saturating_sub(1) } else { found.offset() }
}

/// Reads a body whose bytes are stored already, and returns whether it has the `left` bytes up to the end of the
/// upload.
async fn reaches_end(body: UploadBody<'_>, left: u64) -> ApiResult<bool> {
    match hash_only(body, left).await {
        Ok(sent) => Ok(sent.size == left),
        Err(UploadError::TooLarge) => Err(too_many_bytes()),
        Err(error) => Err(upload_error(error, left)),
    }
}

/// Returns the file that an upload has become, unless the request asks for another one.
///
/// # Errors
/// When `target` is another file.
pub fn check_completed_target(stat: Stat, target: Option<&StoreTarget>) -> ApiResult<Stat> {
    let is_same = match target {
        None => true,
        Some(StoreTarget::Version { file: FileRef::Id(id), .. }) => *id == stat.file_id,
        Some(
            StoreTarget::New(at)
            | StoreTarget::Locked(at, _)
            | StoreTarget::Replacing(at, _)
            | StoreTarget::Version { file: FileRef::Path(at), .. },
        ) => at.path == stat.path && at.owner.as_ref().is_none_or(|owner| *owner == stat.owner),
    };
    if is_same {
        return Ok(stat);
    }
    let detail =
        format!("this upload was already completed as another file (file_id {}): copy or move that file", stat.file_id);
    Err(ApiError::new(Code::AlreadyExists, detail))
}

fn too_many_bytes() -> ApiError {
    ApiError::invalid("the data exceeds the declared length, and none of it was stored: send less data")
}

fn conflict(offset: u64) -> ApiError {
    ApiError::new(Code::OffsetConflict, format!("this upload is at byte {offset}: resume from that offset"))
}

/// Extracts the upload's id and expiry from the outcome of the command that began it.
pub(super) fn started_upload(outcome: Outcome) -> ApiResult<(ContentId, WallTime)> {
    match outcome {
        Outcome::Upload { upload_id, expires_at, .. } => Ok((upload_id, expires_at)),
        other => Err(ApiError::unexpected(&other)),
    }
}

fn upload_ended_error() -> ApiError {
    let detail = "the upload with this Idempotency-Key accepts no more data, and this data was not stored: use a new \
        key for a new upload";
    ApiError::new(Code::AlreadyExists, detail)
}
