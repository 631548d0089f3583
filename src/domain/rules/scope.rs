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
    let gone = || reject(RejectionKind::Unauthenticated, "the access key was revoked or has expired: create a new one");
    let row = row.ok_or_else(gone)?;
    let user = caller(store, row.user)?;
    Ok((row, user))
}

/// Refuses who asks under a login that has ended.
pub(crate) fn standing_session(store: &dyn ReadStore, token_hash: &Sha256, now: ClusterTime) -> Result<(), Stop> {
    let holds = tables::token(store, token_hash)?.is_some_and(|token| token.expires_at > now);
    let detail = "the session is invalid or has expired: log in again";
    require(holds, RejectionKind::Unauthenticated, detail)
}

/// Within what bounds a program acts by a key.
pub(crate) fn scope_of(key: AccessKey, row: &ProgramKey) -> Scope {
    let upload_only = row.terms.as_ref().is_some_and(|terms| terms.uploads.is_some());
    Scope { key, user: row.user, bound_to: row.bound_to, permission: row.permission, upload_only }
}

/// Refuses what no program may do, or not by this key.
pub(crate) fn check_by_key(command: &Command, scope: &Scope) -> Result<(), Stop> {
    require(command.is_for_programs(), RejectionKind::Forbidden, NOT_BY_KEY)?;
    let is_allowed = !scope.upload_only || super::upload_link::only_adds_a_file(command);
    require(is_allowed, RejectionKind::Forbidden, "an upload link can only add new files")?;
    let detail = "this access key is read-only: create a key with write permission";
    require(scope.permission == Permission::Write, RejectionKind::Forbidden, detail)
}
