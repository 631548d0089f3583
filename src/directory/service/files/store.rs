//! Bytes in.
//!
//! A look at the state first says whether the change could happen at all, so that a client is refused before it has sent a large
//! body. Then the bytes go to the file servers, and one log entry makes them the file's content. What decides is that entry; the
//! early look only spares work, and costs no round among the nodes unless it says no.
//!
//! Where the client has a name for its change, an early refusal is put in the log under it as well: an earlier attempt of the same
//! change may still be on its way, held up by a network that was cut, and must not take effect after its client was told that
//! nothing was done. So the look for a named change whose body may be in several extents is one at the state of now: the entry that
//! begins those is not judged by that name, and a node that lags knows neither of the refusal nor of what an earlier attempt did.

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

/// How often a file that changes under a refusal is looked at again.
const LOOKS: u32 = 4;

/// The largest file, in bytes, whose copies are made anew, more than once if need be, before a name of the node's own has run
/// out. That of a larger one is remembered as a client's is.
const QUICKLY_COPIED: u64 = 64 * 1024 * 1024;

/// A receipt that no state admits. A command that is not refused for another reason is refused for this one, which is not
/// final and is not recorded.
pub(super) const NOWHERE: Receipt =
    Receipt { server_id: ServerId(0), epoch: Epoch(0), copy_id: CopyId(0), received_at: ClusterTime(0) };

const NO_BYTES: Summary = Summary { size: 0, sha256: Sha256([0; 32]) };

/// What is known of a file before its bytes come.
#[derive(Clone, Debug)]
pub struct Storing {
    pub target: Target,
    pub length: Length,
    /// What the whole must hash to, where the client says so.
    pub digest: Option<Sha256>,
}

/// How many bytes come. What is known is refused early where there is no room, and goes where there is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    Known(u64),
    /// A form is a little longer than its file.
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

/// A change that could happen. Nothing of its body was asked for yet.
pub struct Admitted<'a> {
    caller: &'a Caller,
    storing: Storing,
    actor: Actor,
    name: OperationName,
    seen: Seen,
}

/// Whether the operation is a new one.
enum Seen {
    New {
        /// How many bytes the tree's owner has room for.
        room: u64,
    },
    /// It came to an end before; the bytes are only compared.
    Before(Box<Done>),
}

impl Caller {
    /// Stores a file, and answers with its entry once it is on the disks of its file servers and in the log of a majority. Of a
    /// body that is refused the rest is still in `body`.
    ///
    /// # Errors
    /// When the change is refused, before its bytes were asked for if that can be known; when the body breaks off or is none that
    /// was announced; when file servers went away. A client that does not know the outcome sends it again under the same name.
    #[inline(never)]
    pub fn store<'a>(
        &'a self,
        storing: Storing,
        described: Described,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<Stat>> {
        Box::pin(async move { self.admit(storing).await?.take(described, body).await })
    }

    /// The first half of [`Self::store`], for who learns the media type from the body: asks whether the change could happen.
    ///
    /// # Errors
    /// When it could not.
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
            // There may be more room than this node knows of, and the body would be cut off where it ends.
            let most = most.unwrap_or(node.settings.max_file_bytes);
            let is_short = |seen: &Result<Seen, _>| matches!(seen, Ok(Seen::New { room }) if *room < most);
            let (actor, seen) = match looked.filter(|(_, seen)| !is_short(seen)) {
                Some(looked) => looked,
                None => self.read(move |store, who| Ok((who.actor().for_commit(), look(store, who)?))).await?,
            };
            match seen {
                // What was done before is answered. Anything else would be refused when its bytes are stored.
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

    /// Has the refusal of a named operation applied and remembered, so that no other attempt of it takes effect later.
    /// Nothing where it would not be refused any more, or an attempt came to an end meanwhile.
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
    /// How many bytes there is room for, or why the change would be refused now.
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

    /// The request, once its bytes are known.
    fn asked(&self, user: UserId, whole: &Summary, described: &Described) -> Asked {
        Asked::change(self.command(user, whole, described))
    }

    /// The request as one that was refused before its bytes had come.
    fn refusal(&self, user: UserId) -> Asked {
        Asked::refused(self.command(user, &NO_BYTES, &Described::default()))
    }
}

impl<'a> Admitted<'a> {
    /// Brings the bytes in and makes them the content.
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
            // Another attempt of the same change was refused while the bytes came.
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
    /// The answer to a repeat.
    async fn answer_again(&self, user: UserId, done: Done, command: Command) -> ApiResult<Stat> {
        // What was remembered has been read here, and whatever else an answer needs came before it.
        let again = move |store: &dyn ReadStore| query::answer_again(store, user, &done, &command);
        entry(self.node().handle().read_local(again).await??)
    }
}
