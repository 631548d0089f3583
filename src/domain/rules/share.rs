//! Rules for sharing. Only an entry's owner may share it.

use super::reach::{Reached, reach};
use crate::rows::User;
use crate::stop::{Stop, astray, reject, require};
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
pub(crate) fn shareable(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    with: &str,
) -> Result<(Reached, Grantee), Stop> {
    let reached = reach(store, user, file)?;
    require(reached.is_owner(), RejectionKind::Forbidden, "only the owner can share this: ask the owner")?;
    if let Some((id, group)) = tables::group_named(store, with)? {
        return Ok((reached, Grantee { id: id.grantee(), name: group.name, is_group: true }));
    }
    let user = user_called(store, with, "there is no user or group of that name: check the spelling")?;
    Ok((reached, Grantee { id: user.user_id, name: user.username, is_group: false }))
}

/// Looks up an account for any caller. `missing_detail` is the error message if it does not exist.
pub(crate) fn user_called(store: &dyn ReadStore, name: &str, nobody: &str) -> Result<User, Stop> {
    let id = tables::user_id(store, name)?.ok_or_else(|| reject(RejectionKind::NotFound, nobody))?;
    let removed = tables::removal(store, id)?.is_some();
    require(!removed, RejectionKind::NotFound, "that account is being removed: choose another user")?;
    tables::user(store, id)?.ok_or_else(|| astray(format!("the username of account {id} is missing from the index")))
}
