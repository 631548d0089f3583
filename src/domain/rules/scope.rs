//! What programs may do, by the keys that their users gave them.

use super::reach::{NOT_BY_KEY, caller};
use crate::rows::{ProgramKey, User};
use crate::stop::{Stop, reject, require};
use crate::{AccessKey, ClusterTime, Command, Permission, ReadStore, RejectionKind, Scope, Sha256, tables};

/// An access key that holds, and whose it is.
pub(crate) fn standing_key(
    store: &dyn ReadStore,
    key: AccessKey,
    now: ClusterTime,
) -> Result<(ProgramKey, User), Stop> {
    let row = tables::program_key(store, key)?.filter(|row| row.expires_at.is_none_or(|end| end > now));
    let gone = || reject(RejectionKind::Unauthenticated, "this access key was revoked or has ended: make another");
    let row = row.ok_or_else(gone)?;
    let user = caller(store, row.user)?;
    Ok((row, user))
}

/// Refuses who asks under a login that has ended.
pub(crate) fn standing_session(store: &dyn ReadStore, token_hash: &Sha256, now: ClusterTime) -> Result<(), Stop> {
    let holds = tables::token(store, token_hash)?.is_some_and(|token| token.expires_at > now);
    let detail = "the login token is not valid or has run out: log in again with POST /login";
    require(holds, RejectionKind::Unauthenticated, detail)
}

/// Within what bounds a program acts by a key.
pub(crate) fn scope_of(key: AccessKey, row: &ProgramKey) -> Scope {
    Scope { key, user: row.user, bound_to: row.bound_to, permission: row.permission }
}

/// Refuses what no program may do, or not by this key.
pub(crate) fn check_by_key(command: &Command, scope: &Scope) -> Result<(), Stop> {
    require(command.is_for_programs(), RejectionKind::Forbidden, NOT_BY_KEY)?;
    let detail = "this access key may only read: make one that may write";
    require(scope.permission == Permission::Write, RejectionKind::Forbidden, detail)
}
