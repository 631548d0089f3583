//! Recreates lost accounts, and removes the credentials, shares and memberships that refer to lost rows.

use std::collections::BTreeMap;

use super::rows::Salvage;
use crate::record::Record;
use crate::rows::{
    AccessKeyRow, AccountRemoval, Entry, Group, Invite, NO_PARENT, NO_PASSWORD, NumberRow, SessionRow, User,
};
use crate::tables::{self, keys};
use crate::{Fault, FileId, GroupId, Table, UserId};

/// Recreates the owner of every root directory whose user row is lost. Such an account is disabled, and has neither a
/// password nor the admin role.
pub(super) fn recreate_users(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    let mut names = BTreeMap::new();
    salvage.each(Table::Usernames, |salvage, key, value| {
        let id = UserId(NumberRow::from_bytes(value)?.0);
        if tables::user(salvage.store, id)?.is_none() {
            names.insert(id, String::from_utf8_lossy(key).into_owned());
        }
        Ok(())
    })?;
    let mut recreate = |salvage: &mut Salvage<'_>, user_id: UserId, root: FileId| {
        if tables::user(salvage.store, user_id)?.is_some() {
            return Ok(());
        }
        let user = User {
            user_id,
            username: names.remove(&user_id).unwrap_or_else(|| format!("recovered-{user_id}")),
            password_hash: NO_PASSWORD.to_owned(),
            admin: false,
            root,
            created_at: salvage.wall,
            // The lost account may have been disabled. Its access keys still exist, and would work again if it were
            // enabled.
            disabled: true,
            code: None,
            identity: None,
            admin_by_issuer: false,
            asks_first: false,
            unused_until: None,
        };
        salvage.report(format!("account {}: recreated as disabled, without its password and role", user.username));
        tables::put_user(salvage.store, &user)
    };
    salvage.each(Table::Entries, |salvage, _, value| {
        let entry = Entry::from_bytes(value)?;
        if entry.parent == NO_PARENT { recreate(salvage, entry.owner, entry.file_id) } else { Ok(()) }
    })?;
    salvage.each(Table::Removals, |salvage, key, value| {
        let id = UserId(keys::read_u64(key, Table::Removals)?);
        recreate(salvage, id, AccountRemoval::from_bytes(value)?.root)?;
        let user = tables::user(salvage.store, id)?;
        user.map_or(Ok(()), |user| tables::put_user(salvage.store, &User { disabled: true, ..user }))
    })?;
    names.into_values().for_each(|name| salvage.report(format!("account {name}: it is lost")));
    Ok(())
}

/// Reports the shares, access keys and groups whose rows are lost but which are still listed in a secondary index.
pub(super) fn report_lost_access(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    salvage.each(Table::GrantsByFile, |salvage, key, _| {
        let (file, user) = keys::read_pair(key, Table::GrantsByFile)?;
        if tables::any_grant(salvage.store, UserId(user), FileId(file))?.is_none() {
            salvage.report_at(FileId(file), &format!("its share with {} is lost", salvage.username(UserId(user))?))?;
        }
        Ok(())
    })?;
    salvage.each(Table::AccessKeysByUser, |salvage, key, _| {
        let (user, key) = keys::read_access_key_by_user(key)?;
        if tables::access_key(salvage.store, key)?.is_none() {
            salvage.report(format!("access key or link {key} of {}: it is lost", salvage.username(user)?));
        }
        Ok(())
    })?;
    salvage.each(Table::GroupNames, |salvage, key, value| {
        if tables::group(salvage.store, GroupId(NumberRow::from_bytes(value)?.0))?.is_none() {
            salvage.report(format!("group {}: it is lost, with its shares", String::from_utf8_lossy(key)));
        }
        Ok(())
    })
}

/// Unlinks a single sign-on identity from all accounts if more than one has it. This happens when an outdated row holds
/// an identity that has since moved, and there is no way to tell which row is outdated.
fn unlink_shared_identities(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    let mut holders: BTreeMap<_, Vec<User>> = BTreeMap::new();
    salvage.each(Table::Users, |_, _, value| {
        let user = User::from_bytes(value)?;
        if let Some(identity) = user.identity.clone() {
            holders.entry((identity.issuer, identity.subject)).or_default().push(user);
        }
        Ok(())
    })?;
    for user in holders.into_values().filter(|users| users.len() > 1).flatten() {
        salvage.report(format!("account {}: its single sign-on identity must be linked again", user.username));
        salvage.store.put(Table::Users, &keys::user(user.user_id), &without_identity(user).to_bytes())?;
    }
    Ok(())
}

fn without_identity(user: User) -> User {
    User { identity: None, admin: user.admin && !user.admin_by_issuer, admin_by_issuer: false, ..user }
}

pub(super) fn reconcile(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    unlink_shared_identities(salvage)?;
    salvage.each(Table::Users, |salvage, _, value| {
        let user = User::from_bytes(value)?;
        // An outdated row of a removed account can have the name of a newer one.
        if let Some(id) = tables::user_id(salvage.store, &user.username)?
            && let Some(older) = tables::user(salvage.store, id)?
        {
            tables::delete_user(salvage.store, &older)?;
            tables::put_user(
                salvage.store,
                &User { username: format!("recovered-{id}"), disabled: true, ..without_identity(older) },
            )?;
        }
        tables::put_user(salvage.store, &user)
    })?;
    salvage.each(Table::Tokens, |salvage, key, value| {
        let (hash, token) = (keys::read_digest(key, Table::Tokens)?, SessionRow::from_bytes(value)?);
        let write = if exists(salvage, token.user)? { tables::put_token } else { tables::delete_token };
        write(salvage.store, &hash, &token)
    })?;
    salvage.each(Table::Invites, |salvage, key, value| {
        let (hash, invite) = (keys::read_digest(key, Table::Invites)?, Invite::from_bytes(value)?);
        let write = if exists(salvage, invite.made_by)? { tables::put_invite } else { tables::delete_invite };
        write(salvage.store, &hash, &invite)
    })?;
    salvage.each(Table::AccessKeys, |salvage, key, value| {
        let (key, row) = (keys::read_access_key(key, Table::AccessKeys)?, AccessKeyRow::from_bytes(value)?);
        let write = if exists(salvage, row.user)? { tables::put_access_key } else { tables::delete_access_key };
        write(salvage.store, key, &row)
    })?;
    salvage.each(Table::Groups, |salvage, key, value| {
        reconcile_group(salvage, GroupId(keys::read_u64(key, Table::Groups)?), Group::from_bytes(value)?)
    })?;
    salvage.each(Table::Grants, |salvage, key, _| {
        let (user, file) = keys::read_pair(key, Table::Grants).map(|(user, file)| (UserId(user), FileId(file)))?;
        let is_valid = (exists(salvage, user)? || tables::group(salvage.store, GroupId(user.0))?.is_some())
            && tables::entry(salvage.store, file)?.is_some_and(|entry| entry.owner != user && !entry.deleted);
        match tables::any_grant(salvage.store, user, file)? {
            Some(grant) if is_valid => tables::put_grant(salvage.store, &grant),
            _ => tables::delete_grant(salvage.store, user, file),
        }
    })
}

fn exists(salvage: &Salvage<'_>, user: UserId) -> Result<bool, Fault> {
    Ok(tables::user(salvage.store, user)?.is_some())
}

fn reconcile_group(salvage: &mut Salvage<'_>, id: GroupId, mut group: Group) -> Result<(), Fault> {
    if tables::group_id(salvage.store, &group.name)?.is_some() || tables::user_id(salvage.store, &group.name)?.is_some()
    {
        salvage.report(format!("group {}: renamed to recovered-{id}, because its name is taken", group.name));
        group.name = format!("recovered-{id}");
    }
    for member in std::mem::take(&mut group.members) {
        let user = tables::user(salvage.store, member.user)?;
        if user.is_some_and(|user| !member.by_issuer || user.identity.is_some())
            && salvage.payer(member.user)? == member.user
        {
            let groups = [tables::groups_of(salvage.store, member.user)?, vec![id]].concat();
            tables::put_groups_of(salvage.store, member.user, groups)?;
            group.members.push(member);
        }
    }
    tables::put_group(salvage.store, id, &group)
}
