//! Stores a file from a single request.
//!
//! A precheck rejects an impossible write before the client sends a large body. The data then goes to the file servers,
//! and one log entry makes it the file's content. Only that entry is authoritative; the precheck saves work, and needs
//! no round trip unless it rejects.
//!
//! If the client sent an idempotency key, an early rejection is also recorded under it, so that a delayed earlier
//! attempt cannot take effect after the client was told of the failure. If such a write may span several extents, its
//! precheck is linearizable: the entry that begins the upload does not check the key, and a lagging node could miss a
//! recorded outcome.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;

use super::metadata::ContentMetadata;
use super::target::StoreTarget;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{AuthenticatedUser, Caller, CommandActor, OperationKey, entry, fingerprint};
use crate::transfer::retry::{BodySummary, hash_only};
use crate::transfer::store_file::{
    CommitFields, FileWriteTask, IncomingFileSpec, change_command, over_quota, too_large, upload_error,
};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::query;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::IdempotencyRecord;
use ringmaster_domain::terms::{LockProof, NewContent, Receipt};
use ringmaster_domain::{
    BlobId, ClusterTime, Command, CopyId, Epoch, Fault, FingerprintInput, ReadStore, Rejection, RejectionKind,
    ServerId, Sha256, UserId, min_extent_bytes,
};
use ringmaster_protocol::problem::Code;

/// The most prechecks when the target keeps changing before a rejection can be recorded.
const MAX_PRECHECKS: u32 = 4;

/// The largest file whose copies can be rewritten several times within the lifetime of a node-generated idempotency
/// key. A larger file's key is retained as long as a client's.
const SHORT_TTL_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// A receipt (a file server's confirmation of a stored copy) that the state machine never accepts. It allows proposing
/// a write that cannot take effect. If the command is otherwise valid, its rejection is not final and is not recorded
/// under the idempotency key.
pub(super) const INVALID_RECEIPT: Receipt =
    Receipt { server_id: ServerId(0), epoch: Epoch(0), copy_id: CopyId(0), received_at: ClusterTime(0) };

const EMPTY_SUMMARY: BodySummary = BodySummary { size: 0, sha256: Sha256([0; 32]) };

/// The target of a write, and the declared length and digest of its body.
#[derive(Clone, Debug)]
pub struct StoreRequest {
    pub target: StoreTarget,
    pub length: DeclaredLength,
    /// The expected SHA-256 of the body, if the client sent one.
    pub digest: Option<Sha256>,
}

/// The declared size of a body, used for early space checks and for placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeclaredLength {
    Known(u64),
    /// An upper bound, such as the length of the form that contains the file.
    AtMost(u64),
    Unknown,
}

impl DeclaredLength {
    const fn known(self) -> Option<u64> {
        match self {
            Self::Known(length) => Some(length),
            Self::AtMost(_) | Self::Unknown => None,
        }
    }

    const fn at_most(self) -> Option<u64> {
        match self {
            Self::Known(length) | Self::AtMost(length) => Some(length),
            Self::Unknown => None,
        }
    }
}

/// A write that has passed its precheck. Its body has not been read yet.
pub struct AdmittedWrite<'a> {
    caller: &'a Caller,
    request: StoreRequest,
    actor: CommandActor,
    key: OperationKey,
    attempt: WriteAttempt,
}

/// Whether a write is new or a retry.
enum WriteAttempt {
    New {
        /// The bytes left in the quota of the tree's owner.
        quota_left: u64,
    },
    /// The operation already has an outcome, so the body is not stored. It is only hashed, to check that it matches the
    /// first attempt's.
    Retry(Box<IdempotencyRecord>),
}

impl Caller {
    /// Stores a file, and returns its entry once the copies are durable and a quorum has committed it. After a
    /// rejection, the unread data remains in `body`.
    ///
    /// # Errors
    /// When the write is rejected (if possible before the body is read), the body is interrupted or does not match its
    /// declaration, or file servers fail. After an unknown outcome, retry with the same idempotency key.
    #[inline(never)]
    pub fn store<'a>(
        &'a self,
        request: StoreRequest,
        metadata: ContentMetadata,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<Stat>> {
        Box::pin(async move { self.admit(request).await?.receive(metadata, body).await })
    }

    /// The precheck of [`Self::store`], for an API that learns the media type from the body.
    ///
    /// # Errors
    /// When the write would be rejected.
    #[inline(never)]
    pub fn admit(&self, request: StoreRequest) -> BoxFuture<'_, ApiResult<AdmittedWrite<'_>>> {
        Box::pin(self.precheck_store(request))
    }

    async fn precheck_store(&self, request: StoreRequest) -> ApiResult<AdmittedWrite<'_>> {
        let node = self.node();
        let length = request.length.known().unwrap_or(0);
        if length > node.settings.max_file_bytes {
            return Err(too_large(node.settings.max_file_bytes));
        }
        let (key, has_client_key) = (self.operation_key(), self.idempotency_key().is_some());
        for _ in 0..MAX_PRECHECKS {
            let (id, target, lock_tokens) = (key.id.clone(), request.target.clone(), self.lock_tokens().to_vec());
            let precheck = move |store: &dyn ReadStore,
                                 principal: &AuthenticatedUser|
                  -> Result<Result<WriteAttempt, Rejection>, Fault> {
                if has_client_key && let Some(record) = query::operation(store, principal.user, &id)? {
                    return Ok(Ok(WriteAttempt::Retry(Box::new(record))));
                }
                Ok(target
                    .precheck(store, principal.user, &lock_tokens, length)?
                    .map(|quota_left| WriteAttempt::New { quota_left }))
            };
            let max_length = request.length.at_most();
            let needs_linearizable =
                has_client_key && max_length.is_none_or(|max_length| max_length > min_extent_bytes());
            let hint = if needs_linearizable { None } else { Some(self.preflight(precheck.clone()).await?) };
            // A lagging node may underestimate the remaining quota, and would cut the body off too early.
            let max_length = max_length.unwrap_or(node.settings.max_file_bytes);
            let is_short = |attempt: &Result<WriteAttempt, _>| matches!(attempt, Ok(WriteAttempt::New { quota_left }) if *quota_left < max_length);
            let (actor, attempt) = match hint.filter(|(_, attempt)| !is_short(attempt)) {
                Some(hint) => hint,
                None => {
                    self.read(move |store, principal| Ok((principal.actor().for_commit(), precheck(store, principal)?)))
                        .await?
                }
            };
            match attempt {
                // Full directory disks would reject the commit, so reject a new write now. A retry still gets its
                // outcome.
                Ok(attempt) => match node.handle().full_nodes() {
                    Some(nodes) if matches!(attempt, WriteAttempt::New { .. }) => {
                        return Err(ApiError::directory_full(&nodes));
                    }
                    _ => return Ok(AdmittedWrite { caller: self, request, actor, key, attempt }),
                },
                Err(rejection) if has_client_key && rejection.kind.is_final() => {
                    if let Some(rejection) = self.record_rejection(&request.target, &actor, &key).await? {
                        return Err(rejection.into());
                    }
                }
                Err(rejection) => return Err(rejection.into()),
            }
        }
        Err(concurrent_change_error())
    }

    /// Records the rejection under the idempotency key, so that no other attempt takes effect later. `None` if the
    /// write is no longer rejected, or another attempt has finished.
    async fn record_rejection(
        &self,
        target: &StoreTarget,
        actor: &CommandActor,
        key: &OperationKey,
    ) -> ApiResult<Option<Rejection>> {
        let (node, user) = (self.node(), actor.user);
        let content = NewContent {
            blob_id: BlobId(node.clock.random_u128()),
            size: 0,
            sha256: Sha256([0; 32]),
            content_type: String::new(),
            receipts: vec![INVALID_RECEIPT],
            attributes: None,
        };
        let operation = Some(key.operation(node, user, &target.rejected_fingerprint_input(user)));
        let proposal = actor.proposal(operation, change_command(target.purpose(&[]), user, None, content));
        Ok(match node.handle().propose(proposal).await? {
            Err(rejection) if rejection.kind == RejectionKind::IdempotencyKeyReused => None,
            Err(rejection) => rejection.kind.is_final().then_some(rejection),
            Ok(_) => None,
        })
    }
}

pub(super) fn concurrent_change_error() -> ApiError {
    ApiError::new(Code::NoFileServer, "the file kept changing during the request, and nothing was stored: try again")
}

/// Whether the state of the target refuses the change, as opposed to its body or the file servers.
const fn is_about_target(error: &ApiError) -> bool {
    matches!(error.code, Code::NotFound | Code::Forbidden | Code::AlreadyExists | Code::VersionConflict | Code::Locked)
}

impl StoreTarget {
    /// The remaining quota in bytes, or the reason why the write would be rejected now.
    fn precheck(
        &self,
        store: &dyn ReadStore,
        user: UserId,
        lock_tokens: &[LockProof],
        length: u64,
    ) -> query::QueryResult<u64> {
        match self {
            Self::New(at) | Self::Locked(at, _) => query::precheck_write(store, user, at, None, lock_tokens, length),
            Self::Replacing(at, replace) => query::precheck_write(store, user, at, Some(replace), lock_tokens, length),
            Self::Version { file, precondition, lock } => {
                query::precheck_update(store, user, file, precondition.as_ref(), lock.as_ref(), lock_tokens, length)
            }
        }
    }

    /// The command for a body, without its copies.
    fn command(&self, user: UserId, summary: &BodySummary, metadata: &ContentMetadata) -> Command {
        let content = NewContent {
            blob_id: BlobId(0),
            size: summary.size,
            sha256: summary.sha256,
            content_type: metadata.media_type.clone(),
            receipts: Vec::new(),
            attributes: metadata.attributes(),
        };
        change_command(self.purpose(&[]), user, None, content)
    }

    /// The request to fingerprint, once the body's size and digest are known.
    fn fingerprint_input(&self, user: UserId, summary: &BodySummary, metadata: &ContentMetadata) -> FingerprintInput {
        FingerprintInput::change(self.command(user, summary, metadata))
    }

    /// The request to fingerprint if it is rejected before its body arrives.
    fn rejected_fingerprint_input(&self, user: UserId) -> FingerprintInput {
        FingerprintInput::refused(self.command(user, &EMPTY_SUMMARY, &ContentMetadata::default()))
    }
}

impl<'a> AdmittedWrite<'a> {
    /// Receives the body and commits it as the file's content.
    ///
    /// # Errors
    /// As for [`Caller::store`].
    #[inline(never)]
    pub fn receive(self, metadata: ContentMetadata, body: UploadBody<'a>) -> BoxFuture<'a, ApiResult<Stat>> {
        Box::pin(self.store_body(metadata, body))
    }

    async fn store_body(self, metadata: ContentMetadata, body: UploadBody<'_>) -> ApiResult<Stat> {
        let Self { caller, request: StoreRequest { target, length, digest }, actor, key, attempt } = self;
        let (node, user) = (caller.node(), actor.user);
        let max_bytes = node.settings.max_file_bytes;
        let rejected_fingerprint = fingerprint(&node.data_key(), &target.rejected_fingerprint_input(user));
        let quota_left = match attempt {
            WriteAttempt::New { quota_left } => quota_left,
            WriteAttempt::Retry(record) => {
                let mut summary = EMPTY_SUMMARY;
                if record.fingerprint != rejected_fingerprint {
                    summary = hash_only(body, max_bytes).await.map_err(|error| upload_error(error, max_bytes))?;
                    if record.fingerprint
                        != fingerprint(&node.data_key(), &target.fingerprint_input(user, &summary, &metadata))
                    {
                        return Err(ApiError::new(
                            Code::IdempotencyKeyReused,
                            "this Idempotency-Key was used for another request: use a new key for each change",
                        ));
                    }
                }
                return caller.replay_outcome(user, *record, target.command(user, &summary, &metadata)).await;
            }
        };
        let incoming = IncomingFileSpec {
            length: length.known(),
            size_hint: length.at_most(),
            max_bytes: max_bytes.min(quota_left),
            content_type: metadata.media_type.clone(),
            digest,
            verify: metadata.verify.clone(),
        };
        let has_operation = AtomicBool::new(false);
        let commit_fields = |size: u64, sha256: &Sha256| {
            has_operation.store(true, Ordering::Relaxed);
            let fingerprint_input = target.fingerprint_input(user, &BodySummary { size, sha256: *sha256 }, &metadata);
            let mut operation = key.operation(node, user, &fingerprint_input);
            operation.until = operation.until.filter(|_| size <= SHORT_TTL_MAX_BYTES);
            CommitFields { operation: Some(operation), attributes: metadata.attributes() }
        };
        let purpose = target.purpose(caller.lock_tokens());
        let stored = FileWriteTask { node, actor: actor.clone(), purpose, content_id: None };
        match stored.run(incoming, body, &commit_fields).await {
            // Another attempt with the same key may have been rejected while the body arrived.
            Err(error) if error.code == Code::IdempotencyKeyReused => {
                let id = key.id.clone();
                let record = caller.read(move |store, _| query::operation(store, user, &id)).await?;
                match record.filter(|record| record.fingerprint == rejected_fingerprint) {
                    Some(record) => {
                        caller.replay_outcome(user, record, target.command(user, &EMPTY_SUMMARY, &metadata)).await
                    }
                    None => Err(error),
                }
            }
            // The log entry that begins a write of several extents carries no idempotency key, so its rejection must be
            // recorded separately here.
            Err(error)
                if caller.idempotency_key().is_some()
                    && !has_operation.load(Ordering::Relaxed)
                    && is_about_target(&error) =>
            {
                Err(caller
                    .record_rejection(&target, &actor, &key)
                    .await?
                    .map_or_else(concurrent_change_error, ApiError::from))
            }
            Err(error) if error.code == Code::TooLarge && quota_left < max_bytes => Err(over_quota(quota_left)),
            stored => entry(stored?),
        }
    }
}

impl Caller {
    /// Rebuilds the response for a retry from its idempotency record.
    async fn replay_outcome(&self, user: UserId, record: IdempotencyRecord, command: Command) -> ApiResult<Stat> {
        // A local read suffices: this node has applied the record, and so everything before it.
        let replay = move |store: &dyn ReadStore| query::original_result(store, user, &record, &command);
        entry(self.node().handle().read_local(replay).await??)
    }
}
