//! Multipart uploads for all APIs. Parts are stored independently, in any order and at any node, and a list of them
//! becomes a file.
//!
//! ```text
//! BeginParts → (PutPart, or an upload of its own for a large one)… → check the list → CompleteParts → AddPieces…
//!                                                                      ↑ a new part  │  → check copies → FinishUpload
//! ```
//!
//! Two nodes may complete an upload with the same list concurrently, and the leader may change midway. Every command is
//! therefore idempotent, and a node that finds the upload ended looks up its outcome.

use parking_lot::Mutex;

use super::errors::{over_quota, servers_changed, too_large};
use super::extents::finish_content;
use super::{CommitFields, DigestVerifier, FileWriteTask, IncomingFileSpec};
use crate::error::{ApiError, ApiResult};
use crate::hooks::tuned_count;
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use crate::transfer::upload::UploadBody;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query::{self, ValidatedPartList};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::PartDigest;
use ringmaster_domain::terms::{MAX_PIECES_ADDED, Operation, UploadPurpose};
use ringmaster_domain::{Command, ContentId, Outcome, Rejection, RejectionKind, Sha256, command};
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_protocol::problem::Code;

/// The most validations of a list, when parts arrive meanwhile or another request completes the upload.
const MAX_ATTEMPTS: u32 = 10;

/// A part's number and digest, as the client lists them.
pub(crate) type ListedPart = (u32, PartDigest);

/// A part that was stored.
#[derive(Clone, Copy, Debug)]
pub struct StoredPart {
    pub size: u64,
    pub sha256: Sha256,
}

/// The identity of a part, and its declared properties.
pub(crate) struct PartSpec {
    pub upload_id: ContentId,
    pub number: u32,
    pub length: Option<u64>,
    pub digest: Option<Sha256>,
    /// The user's remaining quota in bytes, from `precheck_part`.
    pub(crate) quota_left: u64,
    pub(crate) verify: Option<DigestVerifier>,
}

/// Stores a part, replacing any part of the same number. `attributes` supplies its digests after the last byte. If the
/// outcome is unknown, send the part again.
pub(crate) async fn put_part(
    node: &SharedNode,
    actor: CommandActor,
    part: PartSpec,
    attributes: impl Fn() -> Option<Box<VersionAttributes>> + Send + Sync,
    body: UploadBody<'_>,
) -> ApiResult<StoredPart> {
    let PartSpec { upload_id, number, length, digest, quota_left, verify } = part;
    let max_bytes = node.settings.max_file_bytes;
    if length.is_some_and(|length| length > max_bytes) {
        return Err(too_large(max_bytes));
    }
    let incoming = IncomingFileSpec {
        length,
        size_hint: length,
        max_bytes: max_bytes.min(quota_left),
        // The content type belongs to the upload, not to its parts.
        content_type: String::new(),
        digest,
        verify,
    };
    let summary = Mutex::new(None);
    let on_complete = |size: u64, sha256: &Sha256| {
        *summary.lock() = Some(StoredPart { size, sha256: *sha256 });
        CommitFields { operation: None, attributes: attributes() }
    };
    let purpose = UploadPurpose::Part { upload_id, number };
    let stored = FileWriteTask { node, actor, purpose, content_id: None }.run(incoming, body, &on_complete).await;
    match stored {
        Err(error) if error.code == Code::TooLarge && quota_left < max_bytes => Err(over_quota(quota_left)),
        Err(error) => Err(error),
        Ok(_) => summary.into_inner().ok_or_else(|| ApiError::internal("a part was stored without a digest")),
    }
}

/// A digest that identifies a list of parts.
fn digest_of(list: &[ListedPart]) -> Sha256 {
    let mut hash = Sha256Hasher::new();
    for (number, digest) in list {
        hash.update(number.to_be_bytes());
        match digest {
            PartDigest::Sha256(sha256) => hash.update(sha256.0),
            PartDigest::Md5(md5) => {
                hash.update([0; 16]);
                hash.update(md5.0.to_be_bytes());
            }
        }
    }
    hash.finish()
}

/// Assembles the listed parts into a file. A retry with the same list resumes, or returns the outcome while that is
/// retained. `purpose` overrides the original target, and `attributes` are those derived from the parts.
/// `commit_fields` is called for each commit attempt.
///
/// # Errors
/// When the list or the target is rejected. The parts are kept, and the list may be changed until one has been
/// accepted.
pub(crate) async fn complete_parts(
    node: &SharedNode,
    actor: CommandActor,
    upload_id: ContentId,
    list: Vec<ListedPart>,
    attributes: Option<Box<VersionAttributes>>,
    purpose: Option<UploadPurpose>,
    commit_fields: &(dyn Fn() -> CommitFields + Sync),
) -> ApiResult<Stat> {
    let completion = MultipartAssembler {
        node,
        actor,
        upload_id,
        digest: digest_of(&list),
        list,
        attributes,
        purpose,
        commit_fields,
    };
    for _ in 0..MAX_ATTEMPTS {
        if let Some(stat) = completion.attempt().await? {
            return Ok(stat);
        }
    }
    Err(servers_changed().because("the upload kept changing while its parts were being assembled"))
}

struct MultipartAssembler<'a> {
    node: &'a SharedNode,
    actor: CommandActor,
    upload_id: ContentId,
    digest: Sha256,
    list: Vec<ListedPart>,
    attributes: Option<Box<VersionAttributes>>,
    purpose: Option<UploadPurpose>,
    commit_fields: &'a (dyn Fn() -> CommitFields + Sync),
}

impl MultipartAssembler<'_> {
    /// `None` if the upload has changed, and another attempt is needed.
    async fn attempt(&self) -> ApiResult<Option<Stat>> {
        let validated = match self.read_state().await? {
            PartListLookup::File(stat) => return Ok(Some(*stat)),
            PartListLookup::Validated(validated) => validated,
        };
        let Some(()) = self.accept_list(&validated).await? else { return Ok(None) };
        let Some(()) = self.add_pieces(&validated).await? else { return Ok(None) };
        match finish_content(
            self.node,
            &self.actor,
            self.upload_id,
            (validated.size, None),
            self.purpose.clone(),
            (self.commit_fields)(),
        )
        .await
        {
            Ok(Outcome::Stat(stat)) => Ok(Some(*stat)),
            Ok(other) => Err(ApiError::internal(format!("unexpected outcome of finishing an upload: {other:?}"))),
            // The next attempt reads the outcome.
            Err(error) if error.code == Code::OutcomeUnknown => Ok(None),
            Err(error) if error.code == Code::NotFound && self.has_ended().await? => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn read_state(&self) -> ApiResult<PartListLookup> {
        let (user, id, digest, list) = (self.actor.user, self.upload_id, self.digest, self.list.clone());
        let read_state = move |store: &dyn ringmaster_domain::ReadStore| {
            let done = query::completed(store, user, id, digest)?;
            Ok((done, query::validate_parts(store, user, id, &list, digest)?))
        };
        let (done, validated) = self.node.handle().read_as(QueryKind::Listing, read_state).await?;
        match done? {
            Some(stat) => Ok(PartListLookup::File(Box::new(stat))),
            None => Ok(PartListLookup::Validated(validated?)),
        }
    }

    /// Whether the upload no longer exists.
    async fn has_ended(&self) -> ApiResult<bool> {
        let (user, id) = (self.actor.user, self.upload_id);
        Ok(self.node.handle().read(move |store| query::multipart_upload(store, user, id)).await?.is_err())
    }

    async fn propose(&self, operation: Option<Operation>, command: Command) -> ApiResult<Result<Outcome, Rejection>> {
        Ok(self.node.handle().propose(self.actor.proposal(operation, command)).await?)
    }

    /// Proposes `CompleteParts`. `None` if the list must be validated again.
    async fn accept_list(&self, validated: &ValidatedPartList) -> ApiResult<Option<()>> {
        let command = command::CompleteParts {
            user: self.actor.user,
            upload_id: self.upload_id,
            revision: validated.revision,
            digest: self.digest,
            pieces: validated.pieces,
            size: validated.size,
            purpose: self.purpose.clone(),
            attributes: self.attributes.clone(),
        };
        // The command checks locks, and the request's lock tokens can only be sent in an `Operation`. Attach one only
        // if there are tokens.
        let operation = (self.commit_fields)().operation.filter(|operation| !operation.shown.is_empty());
        match self.propose(operation, command.into()).await? {
            Ok(_) => Ok(Some(())),
            Err(rejection) if rejection.kind == RejectionKind::StaleState => Ok(None),
            Err(rejection) => self.unless_ended(rejection).await,
        }
    }

    /// Adds the parts to the content, in batches. `None` if another request has ended the upload.
    async fn add_pieces(&self, validated: &ValidatedPartList) -> ApiResult<Option<()>> {
        let mut remaining = &validated.left[..];
        loop {
            let next = &remaining[..remaining.len().min(tuned_count("parts added at once", MAX_PIECES_ADDED, 1..=4))];
            let (user, upload_id, digest, pieces) = (self.actor.user, self.upload_id, self.digest, next.to_vec());
            match self.propose(None, command::AddPieces { user, upload_id, digest, pieces }.into()).await? {
                Ok(Outcome::Progress { more: false, .. }) => return Ok(Some(())),
                Ok(Outcome::Progress { rows: through, .. }) => {
                    remaining = &remaining[remaining.partition_point(|piece| piece.number <= through)..];
                }
                Ok(other) => {
                    return Err(ApiError::internal(format!(
                        "unexpected outcome of adding pieces to an upload: {other:?}"
                    )));
                }
                Err(rejection) => return self.unless_ended(rejection).await,
            }
        }
    }

    async fn unless_ended(&self, rejection: Rejection) -> ApiResult<Option<()>> {
        if rejection.kind == RejectionKind::NotFound && self.has_ended().await? {
            return Ok(None);
        }
        Err(rejection.into())
    }
}

enum PartListLookup {
    /// The upload was already completed as this file.
    File(Box<Stat>),
    Validated(ValidatedPartList),
}
