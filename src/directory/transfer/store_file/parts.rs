//! Uploads in parts, for whichever door they come through: each part is stored by itself, in any order and at any node, and
//! a list of them becomes a file.
//!
//! ```text
//! BeginParts → (PutPart, or an upload of its own for a large one)… → judge the list → CompleteParts → AddPieces…
//!                                                                      ↑ a part came │  → look as `extents` does → FinishUpload
//! ```
//!
//! Two nodes may complete one upload with one list at once, and a leader may go in the middle: each command may come twice,
//! and whoever finds that the upload has come to its end asks what became of it.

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

/// How often a list is judged anew, because a part came meanwhile or somebody else has completed the upload.
const ROUNDS: u32 = 10;

/// A part as a client names it.
pub(crate) type Listed = (u32, PartDigest);

/// A part that was stored.
#[derive(Clone, Copy, Debug)]
pub struct StoredPart {
    pub size: u64,
    pub sha256: Sha256,
}

/// Where a part goes, and what is known of it before its bytes have come.
pub(crate) struct NewPart {
    pub upload_id: ContentId,
    pub number: u32,
    pub length: Option<u64>,
    pub digest: Option<Sha256>,
    /// How many bytes its user has room for, as `precheck_part` has said.
    pub(crate) room: u64,
    pub(crate) verify: Option<Verify>,
}

/// Stores a part, in place of one of that number, with the digests that `said` tells when its last byte has come. What becomes
/// of it is known again by sending it again.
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
        // The upload has one.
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

/// What makes a list of parts this list.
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

/// Makes a file of the parts of a list. The same list goes on with what was begun, and hears what became of it for as long as
/// outcomes are remembered. `purpose` says what it becomes, where that is not what it was begun for, and `attributes` what is
/// known of the whole by its parts. `last` is called for each attempt at the commit.
///
/// # Errors
/// Whatever is refused keeps the parts: another list may do before the first was taken, and the same one afterwards.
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
    /// Nothing where the upload is not as it was: look again.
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
            // The next look tells.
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

    /// Whether the upload is there no more.
    async fn has_ended(&self) -> ApiResult<bool> {
        let (user, id) = (self.actor.user, self.upload_id);
        Ok(self.node.handle().read(move |store| query::upload_in_parts(store, user, id)).await?.is_err())
    }

    async fn propose(&self, operation: Option<Operation>, command: Command) -> ApiResult<Result<Outcome, Rejection>> {
        Ok(self.node.handle().propose(self.actor.proposal(operation, command)).await?)
    }

    /// Nothing where the list has to be judged anew.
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

    /// Nothing where somebody else has finished meanwhile.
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
    /// It was completed before.
    File(Box<Stat>),
    Judged(Judged),
}
