//! Multipart uploads for all APIs. Parts are stored independently, in any order and at any node, and a list of them
//! becomes a file.
//!
//! ```text
//! BeginParts → (PutPart, or an upload of its own for a large one)… → judge the list → CompleteParts → AddPieces…
//!                                                                      ↑ a part came │  → look as `extents` does → FinishUpload
//! ```
//!
//! Two nodes may complete an upload with the same list concurrently, and the leader may change midway. Every command is
//! therefore idempotent, and a node that finds the upload ended looks up its outcome.

use parking_lot::Mutex;

use super::errors::{over_quota, servers_changed, too_large};
use super::extents::finish_content;
use super::{Incoming, Last, StoreFile, Verify};
use crate::error::{ApiError, ApiResult};
use crate::hooks::tuned_count;
use crate::node::App;
use crate::service::caller::Actor;
use crate::transfer::upload::UploadBody;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::attributes::Attributes;
use ringmaster_domain::query::{self, Judged};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::PartDigest;
use ringmaster_domain::terms::{MAX_PIECES_ADDED, Operation, Purpose};
use ringmaster_domain::{Command, ContentId, Outcome, Rejection, RejectionKind, Sha256, command};
use ringmaster_platform::hashing::Hasher;
use ringmaster_protocol::problem::Code;

/// The most validations of a list, when parts arrive meanwhile or another request completes the upload.
const ROUNDS: u32 = 10;

/// A part's number and digest, as the client lists them.
pub(crate) type Listed = (u32, PartDigest);

/// A part that was stored.
#[derive(Clone, Copy, Debug)]
pub struct StoredPart {
    pub size: u64,
    pub sha256: Sha256,
}

/// The identity of a part, and its declared properties.
pub(crate) struct NewPart {
    pub upload_id: ContentId,
    pub number: u32,
    pub length: Option<u64>,
    pub digest: Option<Sha256>,
    /// The user's remaining quota in bytes, from `precheck_part`.
    pub(crate) room: u64,
    pub(crate) verify: Option<Verify>,
}

/// Stores a part, replacing any part of the same number. `attributes` supplies its digests after the last byte. If the
/// outcome is unknown, send the part again.
pub(crate) async fn put_part(
    node: &App,
    actor: Actor,
    part: NewPart,
    said: impl Fn() -> Option<Box<Attributes>> + Send + Sync,
    body: UploadBody<'_>,
) -> ApiResult<StoredPart> {
    let NewPart { upload_id, number, length, digest, room, verify } = part;
    let max_bytes = node.settings.max_file_bytes;
    if length.is_some_and(|length| length > max_bytes) {
        return Err(too_large(max_bytes));
    }
    let incoming = Incoming {
        length,
        at_most: length,
        max_bytes: max_bytes.min(room),
        // The content type belongs to the upload, not to its parts.
        content_type: String::new(),
        digest,
        verify,
    };
    let told = Mutex::new(None);
    let tell = |size: u64, sha256: &Sha256| {
        *told.lock() = Some(StoredPart { size, sha256: *sha256 });
        Last { operation: None, attributes: said() }
    };
    let purpose = Purpose::Part { upload_id, number };
    let stored = StoreFile { node, actor, purpose, content_id: None }.run(incoming, body, &tell).await;
    match stored {
        Err(error) if error.code == Code::TooLarge && room < max_bytes => Err(over_quota(room)),
        Err(error) => Err(error),
        Ok(_) => told.into_inner().ok_or_else(|| ApiError::internal("a part was stored without a digest")),
    }
}

/// A digest that identifies a list of parts.
fn digest_of(list: &[Listed]) -> Sha256 {
    let mut hash = Hasher::new();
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
    node: &App,
    actor: Actor,
    upload_id: ContentId,
    list: Vec<Listed>,
    attributes: Option<Box<Attributes>>,
    purpose: Option<Purpose>,
    last: &(dyn Fn() -> Last + Sync),
) -> ApiResult<Stat> {
    let completion = Completion { node, actor, upload_id, digest: digest_of(&list), list, attributes, purpose, last };
    for _ in 0..ROUNDS {
        if let Some(stat) = completion.round().await? {
            return Ok(stat);
        }
    }
    Err(servers_changed().because("the upload kept changing while its parts were being assembled"))
}

struct Completion<'a> {
    node: &'a App,
    actor: Actor,
    upload_id: ContentId,
    digest: Sha256,
    list: Vec<Listed>,
    attributes: Option<Box<Attributes>>,
    purpose: Option<Purpose>,
    last: &'a (dyn Fn() -> Last + Sync),
}

impl Completion<'_> {
    /// `None` if the upload has changed, and another attempt is needed.
    async fn round(&self) -> ApiResult<Option<Stat>> {
        let judged = match self.look().await? {
            Looked::File(stat) => return Ok(Some(*stat)),
            Looked::Judged(judged) => judged,
        };
        let Some(()) = self.mark(&judged).await? else { return Ok(None) };
        let Some(()) = self.put_together(&judged).await? else { return Ok(None) };
        match finish_content(
            self.node,
            &self.actor,
            self.upload_id,
            (judged.size, None),
            self.purpose.clone(),
            (self.last)(),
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

    async fn look(&self) -> ApiResult<Looked> {
        let (user, id, digest, list) = (self.actor.user, self.upload_id, self.digest, self.list.clone());
        let look = move |store: &dyn ringmaster_domain::ReadStore| {
            let done = query::completed(store, user, id, digest)?;
            Ok((done, query::judge_parts(store, user, id, &list, digest)?))
        };
        let (done, judged) = self.node.handle().read_as(QueryKind::Listing, look).await?;
        match done? {
            Some(stat) => Ok(Looked::File(Box::new(stat))),
            None => Ok(Looked::Judged(judged?)),
        }
    }

    /// Whether the upload no longer exists.
    async fn has_ended(&self) -> ApiResult<bool> {
        let (user, id) = (self.actor.user, self.upload_id);
        Ok(self.node.handle().read(move |store| query::upload_in_parts(store, user, id)).await?.is_err())
    }

    async fn propose(&self, operation: Option<Operation>, command: Command) -> ApiResult<Result<Outcome, Rejection>> {
        Ok(self.node.handle().propose(self.actor.proposal(operation, command)).await?)
    }

    /// Proposes `CompleteParts`. `None` if the list must be validated again.
    async fn mark(&self, judged: &Judged) -> ApiResult<Option<()>> {
        let command = command::CompleteParts {
            user: self.actor.user,
            upload_id: self.upload_id,
            revision: judged.revision,
            digest: self.digest,
            pieces: judged.pieces,
            size: judged.size,
            purpose: self.purpose.clone(),
            attributes: self.attributes.clone(),
        };
        // The command checks locks, and only an operation can carry the request's tokens.
        let operation = (self.last)().operation.filter(|operation| !operation.shown.is_empty());
        match self.propose(operation, command.into()).await? {
            Ok(_) => Ok(Some(())),
            Err(rejection) if rejection.kind == RejectionKind::StaleState => Ok(None),
            Err(rejection) => self.unless_ended(rejection).await,
        }
    }

    /// Adds the parts to the content, in batches. `None` if another request has ended the upload.
    async fn put_together(&self, judged: &Judged) -> ApiResult<Option<()>> {
        let mut left = &judged.left[..];
        loop {
            let next = &left[..left.len().min(tuned_count("parts added at once", MAX_PIECES_ADDED, 1..=4))];
            let (user, upload_id, digest, pieces) = (self.actor.user, self.upload_id, self.digest, next.to_vec());
            match self.propose(None, command::AddPieces { user, upload_id, digest, pieces }.into()).await? {
                Ok(Outcome::Progress { more: false, .. }) => return Ok(Some(())),
                Ok(Outcome::Progress { rows: through, .. }) => {
                    left = &left[left.partition_point(|piece| piece.number <= through)..];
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

enum Looked {
    /// The upload was already completed as this file.
    File(Box<Stat>),
    Judged(Judged),
}
