//! Locks on files and directories.
//!
//! A token's MAC derives from the data key, the user and a seed that is stored beside the MAC's hash. Any node can
//! recompute the token, but a reader of the store cannot. The seed derives from the operation id, so a retried `lock`
//! returns the same token.

use std::fmt;

use bytes::Bytes;
use futures_util::stream;

use super::{ContentMetadata, DeclaredLength, StoreRequest, StoreTarget};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, HeldLockStat, PathLockState};
use ringmaster_domain::response::LockStat;
use ringmaster_domain::terms::{FileRef, LockProof, NewLock, PathRef};
use ringmaster_domain::{
    Command, Depth, Fence, FingerprintInput, LockSeed, Outcome, Schema, Sha256, UserId, WallTime, command,
};
use ringmaster_platform::hashing::sha256;

/// The most locks of one user that are listed.
const MAX_LISTED_LOCKS: usize = 10_000;
const DEFAULT_TTL_MS: u64 = 60_000;

/// Proves ownership of a lock. Its text form is `fence.mac`.
#[derive(Clone, Copy)]
pub struct LockToken {
    fence: Fence,
    mac: [u8; 32],
}

impl fmt::Display for LockToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.fence, hex::encode(self.mac))
    }
}

impl LockToken {
    /// The token of an existing lock. Only the lock's holder can use it.
    pub fn of(caller: &Caller, lock: &LockStat) -> Self {
        Self { fence: lock.fence, mac: mac(caller, lock.owner_id, lock.seed) }
    }

    /// Parses a `fence.mac` token. A malformed token yields a proof that matches no lock, so it is ignored for an
    /// unlocked file and rejected for a locked one.
    pub fn proof_of(text: &str) -> LockProof {
        let parsed =
            text.split_once('.').and_then(|(fence, mac)| Some((fence.parse::<u64>().ok()?, hex::decode(mac).ok()?)));
        match parsed {
            Some((fence, mac)) => LockProof { fence: Fence(fence), mac_hash: hash_of(&mac) },
            None => LockProof { fence: Fence(u64::MAX), mac_hash: Sha256([0; 32]) },
        }
    }
}

/// Only this hash is stored, so a reader of the store cannot unlock.
fn hash_of(mac: &[u8]) -> Sha256 {
    sha256(mac)
}

fn mac(caller: &Caller, user: UserId, seed: LockSeed) -> [u8; 32] {
    caller.node().data_key().mac("lock", &[&user.0.to_be_bytes(), &seed.0.to_be_bytes()])
}

/// A lock that was just acquired or renewed.
#[derive(Clone, Copy, Debug)]
pub struct AcquiredLock {
    pub fence: Fence,
    pub expires_at: WallTime,
}

/// The parameters of a requested lock.
#[derive(Clone, Debug)]
pub struct LockParams {
    /// The lock's lifetime; one minute by default.
    pub ttl_ms: Option<u64>,
    /// Applies only to a directory.
    pub depth: Depth,
    /// The holder's description, visible to other users.
    pub note: String,
    /// Other shared locks may cover the same entry.
    pub shared: bool,
}

impl LockParams {
    fn check(&self, caller: &Caller) -> ApiResult<()> {
        if self.shared && caller.node().handle().schema() < Schema::SECOND {
            return Err(ApiError::invalid(
                "shared locks are not available until all directory nodes are upgraded: request an exclusive lock",
            ));
        }
        Ok(())
    }

    fn into_new_lock(self, caller: &Caller, user: UserId, seed: LockSeed) -> NewLock {
        NewLock {
            ttl_ms: self.ttl_ms.unwrap_or(DEFAULT_TTL_MS),
            mac_hash: hash_of(&mac(caller, user, seed)),
            seed,
            depth: self.depth,
            note: self.note,
            shared: self.shared,
        }
    }
}

impl Caller {
    /// Locks a file, or a directory.
    ///
    /// # Errors
    /// When the entry is already locked, or the caller may not change it.
    pub async fn lock(&self, file: FileRef, params: LockParams) -> ApiResult<(LockToken, AcquiredLock)> {
        params.check(self)?;
        // The commit checks the session again.
        let (actor, _) = self.preflight(|_, _| Ok(Ok(()))).await?;
        let (node, key, user) = (self.node(), self.operation_key(), actor.user);
        let seed = node.data_key().mac("lock seed", &[&user.0.to_be_bytes(), key.id.as_bytes()]);
        let seed = LockSeed(seed.first_chunk().copied().map_or(0, u128::from_be_bytes));
        let command = Command::Lock(command::Lock { user, file, lock: params.into_new_lock(self, user, seed) });
        let operation = Some(key.operation(node, user, &FingerprintInput::change(command.clone())));
        let held = acquired_lock(&node.propose(actor.proposal(operation, command)).await?)?;
        Ok((LockToken { fence: held.fence, mac: mac(self, user, seed) }, held))
    }

    /// Creates an empty file and locks it atomically.
    ///
    /// # Errors
    /// When the path exists, or the caller lacks permission.
    pub async fn lock_new(&self, at: PathRef, params: LockParams) -> ApiResult<LockToken> {
        params.check(self)?;
        let user = self.user().await?;
        let seed = LockSeed(self.node().clock.random_u128());
        let target = StoreTarget::Locked(at, params.into_new_lock(self, user, seed));
        let empty_body = &mut stream::empty::<Result<Bytes, String>>();
        let created = self.store(
            StoreRequest { target, length: DeclaredLength::Known(0), digest: None },
            ContentMetadata::default(),
            empty_body,
        );
        let lock =
            created.await?.lock.ok_or_else(|| ApiError::internal("a file that was created with a lock has no lock"))?;
        Ok(LockToken { fence: lock.fence, mac: mac(self, user, seed) })
    }

    /// The ETag of the file at a path, if there is one, and the locks that apply there.
    ///
    /// # Errors
    /// When the path is not visible to the caller.
    pub async fn path_state(&self, at: PathRef) -> ApiResult<PathLockState> {
        Ok(self.read(move |store, principal| query::lock_state(store, principal.user, &at)).await??)
    }

    /// The subset of `tokens` whose locks the caller still holds.
    ///
    /// # Errors
    /// When there are too many tokens.
    pub async fn held_tokens(&self, tokens: Vec<LockProof>) -> ApiResult<Vec<LockProof>> {
        Ok(self.read(move |store, principal| query::held_tokens(store, principal.user, &tokens)).await??)
    }

    /// Extends a lock to `ttl_ms` from now, by default one minute.
    ///
    /// # Errors
    /// When the lock has ended.
    pub async fn renew(&self, lock: LockProof, ttl_ms: Option<u64>) -> ApiResult<AcquiredLock> {
        let ttl_ms = ttl_ms.unwrap_or(DEFAULT_TTL_MS);
        acquired_lock(&self.change(|user| command::Renew { user, lock, ttl_ms }.into()).await?)
    }

    /// # Errors
    /// When the lock has ended.
    pub async fn unlock(&self, lock: LockProof) -> ApiResult<()> {
        self.change(|user| command::Unlock { user, lock }.into()).await.map(drop)
    }

    /// Removes another user's lock on a file that the caller owns.
    ///
    /// # Errors
    /// When the caller does not own the file, or it is not locked.
    pub async fn break_lock(&self, file: FileRef) -> ApiResult<()> {
        self.change(|user| command::BreakLock { user, file }.into()).await.map(drop)
    }

    /// The locks that the caller holds.
    ///
    /// # Errors
    /// When the credentials are invalid.
    pub async fn locks(&self) -> ApiResult<Vec<HeldLockStat>> {
        let (mut held, mut cursor) = (Vec::new(), None::<String>);
        // Use one query per page, because resolving the paths takes many reads.
        loop {
            let from = cursor.take();
            let page = self.read_many(move |store, principal| {
                query::locks(store, principal.user, from.as_deref(), MAX_LISTED_LOCKS)
            });
            let page = page.await??;
            held.extend(page.locks);
            cursor = page.next;
            if cursor.is_none() || held.len() >= MAX_LISTED_LOCKS {
                return Ok(held);
            }
        }
    }
}

fn acquired_lock(outcome: &Outcome) -> ApiResult<AcquiredLock> {
    match outcome {
        Outcome::Locked { fence, expires_at, .. } => Ok(AcquiredLock { fence: *fence, expires_at: *expires_at }),
        other => Err(ApiError::unexpected(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz_rejects_malformed_tokens() {
        let token = LockToken { fence: Fence(7), mac: [9; 32] };
        let expected = LockToken::proof_of(&token.to_string());
        assert_eq!(expected, LockProof { fence: Fence(7), mac_hash: hash_of(&[9; 32]) });
        ringmaster_testkit::fuzz::try_text(&[token.to_string()], |text| {
            let is_accepted = LockToken::proof_of(text) == expected;
            // Hex digits may be upper case.
            assert!(!is_accepted || text.trim_start_matches(['+', '0']).eq_ignore_ascii_case(&token.to_string()));
        });
    }
}
