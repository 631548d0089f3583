//! Validates the accounts and groups of a backup.

use super::{is_file_id, require_valid};
use crate::ids::MAX_ID;
use crate::rows::{Group, User};
use crate::rule_error::RuleError;
use crate::{GroupId, rules};

pub(crate) fn check_user(user: &User) -> Result<(), RuleError> {
    rules::check_username(&user.username)?;
    rules::check_password_hash(&user.password_hash)?;
    user.identity.as_ref().map_or(Ok(()), rules::check_identity)?;
    let has_valid_role = !user.admin_by_issuer || (user.admin && user.identity.is_some());
    require_valid(
        has_valid_role,
        "an account has the admin role from an identity provider, but is not an admin or has no linked identity",
    )?;
    require_valid((1..=MAX_ID).contains(&user.user_id.0), "an account has an invalid id")?;
    require_valid(is_file_id(user.root), "an account's root directory has an invalid id")
}

/// Validates a group without reading other rows.
pub(crate) fn check_group(id: GroupId, group: &Group) -> Result<(), RuleError> {
    rules::check_group_name(&group.name)?;
    require_valid((1..=MAX_ID).contains(&id.0), "a group has an invalid id")?;
    let has_valid_members =
        group.members.len() <= rules::MAX_MEMBERS && group.members.is_sorted_by(|one, next| one.user < next.user);
    require_valid(has_valid_members, "a group has too many members, or a duplicate member")
}
