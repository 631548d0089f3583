//! The users and groups that policies and ACLs name.

use crate::{Fault, GroupId, ReadStore, UserId, tables};

/// A user or a group. For a group, `id` is the value of `GroupId::grantee`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    pub id: UserId,
    pub name: String,
    pub is_group: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrincipalRef {
    Id(UserId),
    Name(String),
}

impl PrincipalRef {
    /// A number is an id, and anything else a name.
    pub fn parse(text: &str) -> Self {
        text.parse().map_or_else(|_| Self::Name(text.to_owned()), |id| Self::Id(UserId(id)))
    }
}

/// # Errors
/// When the storage fails.
pub fn principal(store: &dyn ReadStore, wanted: &PrincipalRef) -> Result<Option<Principal>, Fault> {
    let id = match wanted {
        PrincipalRef::Id(id) => Some(*id),
        PrincipalRef::Name(name) => {
            tables::user_id(store, name)?.or(tables::group_id(store, name)?.map(GroupId::grantee))
        }
    };
    let Some(id) = id else { return Ok(None) };
    Ok(match tables::user(store, id)? {
        Some(user) => Some(Principal { id, name: user.username, is_group: false }),
        None => tables::group(store, GroupId(id.0))?.map(|group| Principal { id, name: group.name, is_group: true }),
    })
}
