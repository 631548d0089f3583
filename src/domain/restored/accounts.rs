//! Validates the accounts and groups of a backup.

use super::{fit, is_file_id};
use crate::ids::MAX_ID;
use crate::rows::{Group, User};
use crate::stop::Stop;
use crate::{GroupId, rules};

pub(crate) fn check_user(user: &User) -> Result<(), Stop> {
    rules::check_username(&user.username)?;
    rules::check_password_hash(&user.password_hash)?;
    user.identity.as_ref().map_or(Ok(()), rules::check_identity)?;
    let by_issuer = !user.admin_by_issuer || (user.admin && user.identity.is_some());
    fit(
        by_issuer,
        "an account has the admin role from an identity provider, but is not an admin or has no linked identity",
    )?;
    fit((1..=MAX_ID).contains(&user.user_id.0), "an account has an invalid id")?;
    fit(is_file_id(user.root), "an account's root directory has an invalid id")
}

/// Validates a group without reading other rows.
pub(crate) fn check_group(id: GroupId, group: &Group) -> Result<(), Stop> {
    rules::check_group_name(&group.name)?;
    fit((1..=MAX_ID).contains(&id.0), "a group has an invalid id")?;
    let listed =
        group.members.len() <= rules::MAX_MEMBERS && group.members.is_sorted_by(|one, next| one.user < next.user);
    fit(listed, "a group has too many members, or a duplicate member")
}
