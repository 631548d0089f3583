//! Rules for sharing. Only an entry's owner may share it.

use super::resolve::{ResolvedEntry, resolve};
use crate::rows::User;
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::terms::FileRef;
use crate::{ReadStore, RejectionKind, UserId, tables};

/// The user or group of a share.
#[derive(Clone, Debug)]
pub(crate) struct Grantee {
    /// A user id, or a group's grantee id.
    pub(crate) id: UserId,
    pub(crate) name: String,
    pub(crate) is_group: bool,
}

/// Resolves an entry that the user may share, and the named grantee.
pub(crate) fn resolve_share(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    grantee_name: &str,
) -> Result<(ResolvedEntry, Grantee), RuleError> {
    let resolved = resolve(store, user, file)?;
    require(resolved.is_owner(), RejectionKind::Forbidden, "only the owner can share this: ask the owner")?;
    if let Some((id, group)) = tables::group_named(store, grantee_name)? {
        return Ok((resolved, Grantee { id: id.grantee(), name: group.name, is_group: true }));
    }
    let user = user_by_name(store, grantee_name, "there is no user or group of that name: check the spelling")?;
    Ok((resolved, Grantee { id: user.user_id, name: user.username, is_group: false }))
}

/// Looks up an account for any caller. `missing_detail` is the error message if it does not exist.
pub(crate) fn user_by_name(store: &dyn ReadStore, name: &str, missing_detail: &str) -> Result<User, RuleError> {
    let id = tables::user_id(store, name)?.ok_or_else(|| reject(RejectionKind::NotFound, missing_detail))?;
    let removed = tables::removal(store, id)?.is_some();
    require(!removed, RejectionKind::NotFound, "that account is being removed: choose another user")?;
    tables::user(store, id)?
        .ok_or_else(|| inconsistent(format!("the username of account {id} is missing from the index")))
}
