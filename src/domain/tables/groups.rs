//! Reads and writes user groups (`Groups`), and their indexes by name (`GroupNames`) and by member (`GroupsOf`).

use super::{keys, read, write};
use crate::record::Record;
use crate::rows::{Group, GroupList, NumberRow};
use crate::{Fault, GroupId, ReadStore, Store, Table, UserId};

pub(crate) fn group(store: &dyn ReadStore, id: GroupId) -> Result<Option<Group>, Fault> {
    read(store, Table::Groups, &keys::group(id))
}

pub(crate) fn group_id(store: &dyn ReadStore, name: &str) -> Result<Option<GroupId>, Fault> {
    Ok(read::<NumberRow>(store, Table::GroupNames, name.as_bytes())?.map(|id| GroupId(id.0)))
}

pub(crate) fn group_named(store: &dyn ReadStore, name: &str) -> Result<Option<(GroupId, Group)>, Fault> {
    let Some(id) = group_id(store, name)? else { return Ok(None) };
    Ok(group(store, id)?.map(|group| (id, group)))
}

/// At most `limit` groups by id, from `from` on.
pub(crate) fn groups_from(store: &dyn ReadStore, from: GroupId, limit: usize) -> Result<Vec<(GroupId, Group)>, Fault> {
    let rows = store.scan(Table::Groups, &keys::group(from), None, limit)?;
    rows.iter()
        .map(|(key, value)| Ok((GroupId(keys::read_u64(key, Table::Groups)?), Group::from_bytes(value)?)))
        .collect()
}

/// How many groups there are, counted up to `limit`.
pub(crate) fn number_of_groups(store: &dyn ReadStore, limit: usize) -> Result<usize, Fault> {
    Ok(store.scan(Table::GroupNames, &[], None, limit)?.len())
}

/// A user's groups, sorted by id. A user without groups has no row.
pub(crate) fn groups_of(store: &dyn ReadStore, user: UserId) -> Result<Vec<GroupId>, Fault> {
    Ok(read::<GroupList>(store, Table::GroupsOf, &keys::user(user))?.unwrap_or_default().0)
}

pub(crate) fn put_groups_of(store: &mut dyn Store, user: UserId, groups: Vec<GroupId>) -> Result<(), Fault> {
    if groups.is_empty() {
        return store.delete(Table::GroupsOf, &keys::user(user));
    }
    write(store, Table::GroupsOf, &keys::user(user), &GroupList(groups))
}

pub(crate) fn put_group(store: &mut dyn Store, id: GroupId, group: &Group) -> Result<(), Fault> {
    write(store, Table::Groups, &keys::group(id), group)?;
    write(store, Table::GroupNames, group.name.as_bytes(), &NumberRow(id.0))
}

pub(crate) fn delete_group(store: &mut dyn Store, id: GroupId, group: &Group) -> Result<(), Fault> {
    store.delete(Table::Groups, &keys::group(id))?;
    store.delete(Table::GroupNames, group.name.as_bytes())
}
