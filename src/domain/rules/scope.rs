//! Validates access keys and sessions, and restricts the commands that a key may send.

use super::resolve::{ACCESS_KEY_NOT_ALLOWED, caller};
use crate::rows::{AccessKeyRow, REAP_PARENT, User};
use crate::rule_error::{RuleError, reject, require};
use crate::{
    AccessKey, AccessScope, ClusterTime, Command, Permission, ReadStore, RejectionKind, Sha256, UserId, tables,
};

/// A valid access key and its user.
pub(crate) fn valid_key(
    store: &dyn ReadStore,
    key: AccessKey,
    now: ClusterTime,
) -> Result<(AccessKeyRow, User), RuleError> {
    let row = tables::access_key(store, key)?.filter(|row| row.expires_at.is_none_or(|end| end > now));
    let revoked =
        || reject(RejectionKind::Unauthenticated, "the access key was revoked or has expired: create a new one");
    let mut row = row.ok_or_else(revoked)?;
    // A delete marker ends the keys that are bound to an entry, although a later write revives the entry under the same
    // id.
    if let Some(bound) = row.bound_to
        && tables::entry(store, bound)?.is_some_and(|entry| entry.deletions != row.bound_deletions)
    {
        row.bound_to = Some(REAP_PARENT);
    }
    let user = caller(store, row.user)?;
    Ok((row, user))
}

/// Refuses a request whose session has ended.
pub(crate) fn check_session(store: &dyn ReadStore, token_hash: &Sha256, now: ClusterTime) -> Result<(), RuleError> {
    let is_valid = tables::token(store, token_hash)?.is_some_and(|token| token.expires_at > now);
    let detail = "the session is invalid or has expired: log in again";
    require(is_valid, RejectionKind::Unauthenticated, detail)
}

/// The scope of the requests made with a key.
pub(crate) fn scope_of(key: AccessKey, row: &AccessKeyRow) -> AccessScope {
    let upload_only = row.terms.as_ref().is_some_and(|terms| terms.uploads.is_some());
    let AccessKeyRow { user, bound_to, permission, manage, .. } = *row;
    AccessScope { key, user, bound_to, permission, upload_only, manage, author: user, authorized_in: None }
}

/// The actual author of a change that runs as `user`. User 0 stands for an anonymous client.
pub(crate) fn author(store: &dyn ReadStore, user: UserId) -> UserId {
    store.scope().filter(|scope| scope.user == user).map_or(user, |scope| scope.author)
}

/// Refuses a command that is closed to all access keys, or to this one.
pub(crate) fn check_key_allows(command: &Command, scope: &AccessScope) -> Result<(), RuleError> {
    require(command.is_for_programs(), RejectionKind::Forbidden, ACCESS_KEY_NOT_ALLOWED)?;
    let is_allowed = !scope.upload_only || super::upload_link::only_adds_a_file(command);
    require(is_allowed, RejectionKind::Forbidden, "an upload link can only add new files")?;
    let detail = "this access key is read-only: create a key with write permission";
    let is_for_readers = matches!(
        command,
        Command::Subscribe(_) | Command::RenewLease(_) | Command::EndLease(_) | Command::SetRangeLock(_)
    );
    require(is_for_readers || scope.permission == Permission::Write, RejectionKind::Forbidden, detail)
}
