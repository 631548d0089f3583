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

use super::described::Described;
use super::target::Target;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Actor, Caller, Known, OperationName, entry, fingerprint};
use crate::transfer::retry::{Summary, hash_only};
use crate::transfer::store_file::{Incoming, Last, StoreFile, change_command, over_quota, too_large, upload_error};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::query;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::Done;
use ringmaster_domain::terms::{LockProof, NewContent, Receipt};
use ringmaster_domain::{
    Asked, BlobId, ClusterTime, Command, CopyId, Epoch, Fault, ReadStore, Rejection, RejectionKind, ServerId, Sha256,
    UserId, min_extent_bytes,
};
use ringmaster_protocol::problem::Code;

/// The most prechecks when the target keeps changing before a rejection can be recorded.
const LOOKS: u32 = 4;

/// The largest file whose copies can be rewritten several times within the lifetime of a node-generated idempotency
/// key. A larger file's key is retained as long as a client's.
const QUICKLY_COPIED: u64 = 64 * 1024 * 1024;

/// A receipt that `apply` never accepts. An otherwise valid command is rejected because of it, and that rejection is
/// not final or recorded.
pub(super) const NOWHERE: Receipt =
    Receipt { server_id: ServerId(0), epoch: Epoch(0), copy_id: CopyId(0), received_at: ClusterTime(0) };

const NO_BYTES: Summary = Summary { size: 0, sha256: Sha256([0; 32]) };

/// The target of a write, and the declared length and digest of its body.
#[derive(Clone, Debug)]
pub struct Storing {
    pub target: Target,
    pub length: Length,
    /// The expected SHA-256 of the body, if the client sent one.
    pub digest: Option<Sha256>,
}

/// The declared size of a body, used for early space checks and for placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    Known(u64),
    /// An upper bound, such as the length of the form that contains the file.
    AtMost(u64),
    Unknown,
}

impl Length {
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
pub struct Admitted<'a> {
    caller: &'a Caller,
    storing: Storing,
    actor: Actor,
    name: OperationName,
    seen: Seen,
}

/// Whether a write is new or a retry.
enum Seen {
    New {
        /// The bytes left in the quota of the tree's owner.
        room: u64,
    },
    /// The operation already has an outcome, so the body is only compared.
    Before(Box<Done>),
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
        storing: Storing,
        described: Described,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<Stat>> {
        Box::pin(async move { self.admit(storing).await?.take(described, body).await })
    }

    /// The precheck of [`Self::store`], for an API that learns the media type from the body.
    ///
    /// # Errors
    /// When the write would be rejected.
    #[inline(never)]
    pub fn admit(&self, storing: Storing) -> BoxFuture<'_, ApiResult<Admitted<'_>>> {
        Box::pin(self.precheck_store(storing))
    }

    async fn precheck_store(&self, storing: Storing) -> ApiResult<Admitted<'_>> {
        let node = self.node();
        let length = storing.length.known().unwrap_or(0);
        if length > node.settings.max_file_bytes {
            return Err(too_large(node.settings.max_file_bytes));
        }
        let (name, named) = (self.name(), self.change_name().is_some());
        for _ in 0..LOOKS {
            let (id, target, shown) = (name.id.clone(), storing.target.clone(), self.shown_locks().to_vec());
            let look = move |store: &dyn ReadStore, who: &Known| -> Result<Result<Seen, Rejection>, Fault> {
                if named && let Some(done) = query::operation(store, who.user, &id)? {
                    return Ok(Ok(Seen::Before(Box::new(done))));
                }
                Ok(target.room(store, who.user, &shown, length)?.map(|room| Seen::New { room }))
            };
            let most = storing.length.at_most();
            let is_for_certain = named && most.is_none_or(|most| most > min_extent_bytes());
            let looked = if is_for_certain { None } else { Some(self.look(look.clone()).await?) };
            // A lagging node may underestimate the remaining quota, and would cut the body off too early.
            let most = most.unwrap_or(node.settings.max_file_bytes);
            let is_short = |seen: &Result<Seen, _>| matches!(seen, Ok(Seen::New { room }) if *room < most);
            let (actor, seen) = match looked.filter(|(_, seen)| !is_short(seen)) {
                Some(looked) => looked,
                None => self.read(move |store, who| Ok((who.actor().for_commit(), look(store, who)?))).await?,
            };
            match seen {
                // Full directory disks would reject the commit, so reject a new write now. A retry still gets its
                // outcome.
                Ok(seen) => match node.handle().full_nodes() {
                    Some(nodes) if matches!(seen, Seen::New { .. }) => return Err(ApiError::directory_full(&nodes)),
                    _ => return Ok(Admitted { caller: self, storing, actor, name, seen }),
                },
                Err(rejection) if named && rejection.kind.is_final() => {
                    if let Some(rejection) = self.refuse_for_good(&storing.target, &actor, &name).await? {
                        return Err(rejection.into());
                    }
                }
                Err(rejection) => return Err(rejection.into()),
            }
        }
        Err(kept_changing())
    }

    /// Records the rejection under the idempotency key, so that no other attempt takes effect later. `None` if the
    /// write is no longer rejected, or another attempt has finished.
    async fn refuse_for_good(
        &self,
        target: &Target,
        actor: &Actor,
        name: &OperationName,
    ) -> ApiResult<Option<Rejection>> {
        let (node, user) = (self.node(), actor.user);
        let content = NewContent {
            blob_id: BlobId(node.clock.random_u128()),
            size: 0,
            sha256: Sha256([0; 32]),
            content_type: String::new(),
            receipts: vec![NOWHERE],
            attributes: None,
        };
        let operation = Some(name.operation(node, user, &target.refusal(user)));
        let proposal = actor.proposal(operation, change_command(target.purpose(&[]), user, None, content));
        Ok(match node.handle().propose(proposal).await? {
            Err(rejection) if rejection.kind == RejectionKind::IdempotencyKeyReused => None,
            Err(rejection) => rejection.kind.is_final().then_some(rejection),
            Ok(_) => None,
        })
    }
}

pub(super) fn kept_changing() -> ApiError {
    ApiError::new(Code::NoFileServer, "the file kept changing during the request, and nothing was stored: try again")
}

/// Whether the state of the target refuses the change, as opposed to its body or the file servers.
const fn is_about_target(error: &ApiError) -> bool {
    matches!(error.code, Code::NotFound | Code::Forbidden | Code::AlreadyExists | Code::VersionConflict | Code::Locked)
}

impl Target {
    /// The remaining quota in bytes, or the reason why the write would be rejected now.
    fn room(&self, store: &dyn ReadStore, user: UserId, shown: &[LockProof], length: u64) -> query::Asked<u64> {
        match self {
            Self::New(at) | Self::Locked(at, _) => query::precheck_write(store, user, at, None, shown, length),
            Self::Replacing(at, replace) => query::precheck_write(store, user, at, Some(replace), shown, length),
            Self::Version { file, precondition, lock } => {
                query::precheck_update(store, user, file, precondition.as_ref(), lock.as_ref(), shown, length)
            }
        }
    }

    /// The command for a body, without its copies.
    fn command(&self, user: UserId, whole: &Summary, described: &Described) -> Command {
        let content = NewContent {
            blob_id: BlobId(0),
            size: whole.size,
            sha256: whole.sha256,
            content_type: described.media_type.clone(),
            receipts: Vec::new(),
            attributes: described.attributes(),
        };
        change_command(self.purpose(&[]), user, None, content)
    }

    /// The request to fingerprint, once the body's size and digest are known.
    fn asked(&self, user: UserId, whole: &Summary, described: &Described) -> Asked {
        Asked::change(self.command(user, whole, described))
    }

    /// The request to fingerprint if it is rejected before its body arrives.
    fn refusal(&self, user: UserId) -> Asked {
        Asked::refused(self.command(user, &NO_BYTES, &Described::default()))
    }
}

impl<'a> Admitted<'a> {
    /// Receives the body and commits it as the file's content.
    ///
    /// # Errors
    /// As for [`Caller::store`].
    #[inline(never)]
    pub fn take(self, described: Described, body: UploadBody<'a>) -> BoxFuture<'a, ApiResult<Stat>> {
        Box::pin(self.store_body(described, body))
    }

    async fn store_body(self, described: Described, body: UploadBody<'_>) -> ApiResult<Stat> {
        let Self { caller, storing: Storing { target, length, digest }, actor, name, seen } = self;
        let (node, user) = (caller.node(), actor.user);
        let max_bytes = node.settings.max_file_bytes;
        let refusal = fingerprint(&node.data_key(), &target.refusal(user));
        let room = match seen {
            Seen::New { room } => room,
            Seen::Before(done) => {
                let mut whole = NO_BYTES;
                if done.fingerprint != refusal {
                    whole = hash_only(body, max_bytes).await.map_err(|error| upload_error(error, max_bytes))?;
                    if done.fingerprint != fingerprint(&node.data_key(), &target.asked(user, &whole, &described)) {
                        return Err(ApiError::new(
                            Code::IdempotencyKeyReused,
                            "this Idempotency-Key was used for another request: use a new key for each change",
                        ));
                    }
                }
                return caller.answer_again(user, *done, target.command(user, &whole, &described)).await;
            }
        };
        let incoming = Incoming {
            length: length.known(),
            at_most: length.at_most(),
            max_bytes: max_bytes.min(room),
            content_type: described.media_type.clone(),
            digest,
            verify: described.verify.clone(),
        };
        let has_operation = AtomicBool::new(false);
        let named = |size: u64, sha256: &Sha256| {
            has_operation.store(true, Ordering::Relaxed);
            let asked = target.asked(user, &Summary { size, sha256: *sha256 }, &described);
            let mut operation = name.operation(node, user, &asked);
            operation.until = operation.until.filter(|_| size <= QUICKLY_COPIED);
            Last { operation: Some(operation), attributes: described.attributes() }
        };
        let purpose = target.purpose(caller.shown_locks());
        let stored = StoreFile { node, actor: actor.clone(), purpose, content_id: None };
        match stored.run(incoming, body, &named).await {
            // Another attempt with the same key may have been rejected while the body arrived.
            Err(error) if error.code == Code::IdempotencyKeyReused => {
                let id = name.id.clone();
                let done = caller.read(move |store, _| query::operation(store, user, &id)).await?;
                match done.filter(|done| done.fingerprint == refusal) {
                    Some(done) => caller.answer_again(user, done, target.command(user, &NO_BYTES, &described)).await,
                    None => Err(error),
                }
            }
            // The entry that begins a write of several extents has no operation, so its refusal is not recorded under the key.
            Err(error)
                if caller.change_name().is_some()
                    && !has_operation.load(Ordering::Relaxed)
                    && is_about_target(&error) =>
            {
                Err(caller.refuse_for_good(&target, &actor, &name).await?.map_or_else(kept_changing, ApiError::from))
            }
            Err(error) if error.code == Code::TooLarge && room < max_bytes => Err(over_quota(room)),
            stored => entry(stored?),
        }
    }
}

impl Caller {
    /// Rebuilds the response for a retry from its idempotency record.
    async fn answer_again(&self, user: UserId, done: Done, command: Command) -> ApiResult<Stat> {
        // A local read suffices: this node has applied the record, and so everything before it.
        let again = move |store: &dyn ReadStore| query::answer_again(store, user, &done, &command);
        entry(self.node().handle().read_local(again).await??)
    }
}
