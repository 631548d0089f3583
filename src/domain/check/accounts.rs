//! Accounts, grants and locks.

use super::InvariantReport;
use crate::record::Record;
use crate::rows::{AccessKeyRow, AccountRemoval, GrantRow, Invite, NumberRow, SessionRow, Usage, User};
use crate::tables::{self, ExpiryTarget, IdCounter, keys};
use crate::{Fault, Fence, FileId, GroupId, Permission, Sha256, Table, UserId};

pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    accounts(report)?;
    invites(report)?;
    access_keys(report)?;
    removals(report)?;
    grants(report)?;
    locks(report)
}

fn accounts(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let next = IdCounter::User.peek(report.store)?;
    report.each(Table::Users, |report, store, key, value| {
        let user = User::from_bytes(value)?;
        let id = user.user_id;
        report.expect("user_has_its_id", key == keys::user(id), || format!("user {id} is stored as {key:?}"));
        report.expect("user_ids_are_below_the_next", (1..next).contains(&id.0), || format!("user {id}, next {next}"));
        let named = tables::user_id(store, &user.username)? == Some(id);
        report.expect("users_have_their_usernames", named, || format!("user {id}"));
        let known = match &user.identity {
            Some(identity) => tables::user_id_by_identity(store, identity)? == Some(id),
            None => !user.admin_by_issuer,
        };
        report.expect("users_are_known_by_their_identities", known, || format!("user {id}"));
        let has_timer = match user.unused_until {
            Some(at) => store.get(Table::Expiries, &keys::expiry(at, &ExpiryTarget::Unused(id)))?.is_some(),
            None => true,
        };
        report.expect("accounts_of_strangers_are_looked_at", has_timer, || format!("user {id}"));
        let removed = tables::removal(store, id)?.is_some();
        let rooted =
            removed || tables::entry(store, user.root)?.is_some_and(|root| root.is_directory() && root.owner == id);
        report.expect("users_have_roots", rooted, || format!("user {id}, root {}", user.root));
        Ok(())
    })?;
    report.each(Table::Usernames, |report, store, key, value| {
        let id = UserId(NumberRow::from_bytes(value)?.0);
        let holds = tables::user(store, id)?.is_some_and(|user| user.username.as_bytes() == key);
        report.expect("usernames_lead_to_their_users", holds, || format!("a username refers to {id}"));
        Ok(())
    })?;
    report.each(Table::Identities, |report, store, key, value| {
        let id = UserId(NumberRow::from_bytes(value)?.0);
        let identity = tables::user(store, id)?.and_then(|user| user.identity);
        let holds = identity.is_some_and(|identity| keys::identity(&identity) == key);
        report.expect("identities_lead_to_their_users", holds, || format!("an identity refers to {id}"));
        Ok(())
    })?;
    report.each(Table::Tokens, |report, store, key, value| {
        let hash = Sha256(key.try_into().map_err(|_| Fault("a token's key is damaged".to_owned()))?);
        let token = SessionRow::from_bytes(value)?;
        let known = tables::user(store, token.user)?.is_some();
        report.expect("sessions_belong_to_users", known, || format!("a session of user {}", token.user));
        let ends = store.get(Table::Expiries, &keys::expiry(token.expires_at, &ExpiryTarget::Session(hash)))?.is_some();
        report.expect("sessions_end", ends, || format!("a session of user {}", token.user));
        let listed = store.get(Table::Sessions, &keys::session(token.user, &hash))?.is_some();
        report.expect("sessions_are_known_by_user", listed, || format!("a session of user {}", token.user));
        Ok(())
    })?;
    report.each(Table::Sessions, |report, store, key, _| {
        let (user, hash) = keys::read_session(key)?;
        let open = tables::token(store, &hash)?.is_some_and(|token| token.user == user);
        report.expect("sessions_by_user_are_open", open, || format!("a session of user {user}"));
        Ok(())
    })
}

fn removals(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    report.each(Table::Removals, |report, store, key, value| {
        let (id, removal) = (UserId(keys::read_u64(key, Table::Removals)?), AccountRemoval::from_bytes(value)?);
        let disabled = tables::user(store, id)?.is_some_and(|user| user.disabled && user.root == removal.root);
        report.expect("who_is_removed_does_nothing", disabled, || format!("user {id}: {removal:?}"));
        let heir = tables::user(store, removal.heir)?.is_some() && tables::removal(store, removal.heir)?.is_none();
        report.expect("heirs_are_users", heir, || format!("user {id}: {removal:?}"));
        let paid = tables::usage(store, id)? == Usage::default();
        report.expect("heirs_pay_for_what_they_get", paid, || format!("user {id}: {removal:?}"));
        Ok(())
    })
}

fn invites(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    report.each(Table::Invites, |report, store, key, value| {
        let (hash, invite) = (keys::read_digest(key, Table::Invites)?, Invite::from_bytes(value)?);
        let known = tables::user(store, invite.made_by)?.is_some();
        report.expect("invitations_are_of_users", known, || format!("an invitation of user {}", invite.made_by));
        let ends = store.get(Table::Expiries, &keys::expiry(invite.expires_at, &ExpiryTarget::Invite(hash)))?.is_some();
        report.expect("invitations_end", ends, || format!("an invitation of user {}", invite.made_by));
        Ok(())
    })
}

fn access_keys(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    report.each(Table::AccessKeys, |report, store, key, value| {
        let (key, row) = (keys::read_access_key(key, Table::AccessKeys)?, AccessKeyRow::from_bytes(value)?);
        let known = tables::user(store, row.user)?.is_some();
        report.expect("access_keys_belong_to_users", known, || format!("key {key} of user {}", row.user));
        let listed = store.get(Table::AccessKeysByUser, &keys::access_key_by_user(row.user, key))?.is_some();
        report.expect("access_keys_are_known_by_user", listed, || format!("key {key} of user {}", row.user));
        let is_derived = row.imported_id.as_deref().is_none_or(|id| AccessKeyRow::key_of(id) == Some(key));
        report.expect("imported_keys_are_stored_under_their_ids", is_derived, || {
            format!("key {key} of user {}", row.user)
        });
        let may_manage = !row.manage || (row.permission == Permission::Write && row.terms.is_none());
        report
            .expect("only_write_keys_have_the_manage_right", may_manage, || format!("key {key} of user {}", row.user));
        let counted = row.terms.as_ref().is_none_or(|terms| {
            let permission = if terms.uploads.is_some() { Permission::Write } else { Permission::Read };
            row.permission == permission
                && terms.downloads.is_none_or(|max| terms.downloaded <= max)
                && terms.uploads.is_none_or(|used| used.files <= used.max_files && used.bytes <= used.max_bytes)
        });
        report.expect("links_are_followed_as_often_as_they_say", counted, || format!("key {key} of user {}", row.user));
        let ends = match row.expires_at {
            Some(at) => store.get(Table::Expiries, &keys::expiry(at, &ExpiryTarget::Key(key)))?.is_some(),
            None => true,
        };
        report.expect("access_keys_end_in_their_time", ends, || format!("key {key} of user {}", row.user));
        Ok(())
    })?;
    report.each(Table::AccessKeysByUser, |report, store, key, _| {
        let (user, key) = keys::read_access_key_by_user(key)?;
        let exists = tables::access_key(store, key)?.is_some_and(|row| row.user == user);
        report.expect("access_keys_by_user_stand", exists, || format!("key {key} of user {user}"));
        Ok(())
    })
}

fn grants(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    report.each(Table::Grants, |report, store, key, value| {
        let (user, file) = keys::read_pair(key, Table::Grants)?;
        let (user, file) = (UserId(user), FileId(file));
        let reverse = store.get(Table::GrantsByFile, &keys::grant_by_file(file, user))?.is_some();
        report.expect("grants_have_their_reverse", reverse, || format!("grant on {file} to {user}"));
        let known = tables::user(store, user)?.is_some() || tables::group(store, GroupId(user.0))?.is_some();
        let holds = known && tables::entry(store, file)?.is_some_and(|entry| entry.owner != user);
        let may_wait = !GrantRow::from_bytes(value)?.waits || tables::user(store, user)?.is_some();
        report.expect("grants_wait_for_users_alone", may_wait, || format!("grant on {file} to {user}"));
        report.expect("grants_join_others_with_entries", holds, || format!("grant on {file} to {user}"));
        Ok(())
    })?;
    report.each(Table::GrantsByFile, |report, store, key, _| {
        let (file, user) = keys::read_pair(key, Table::GrantsByFile)?;
        let forward = tables::any_grant(store, UserId(user), FileId(file))?.is_some();
        report.expect("grants_have_their_reverse", forward, || format!("reverse grant on {file} to {user}"));
        Ok(())
    })
}

fn locks(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let last = tables::last_fence(report.store)?;
    report.each(Table::Locks, |report, store, key, _| {
        let file = FileId(keys::read_u64(key, Table::Locks)?);
        let (locks, entry) = (tables::locks(store, file)?, tables::entry(store, file)?);
        for lock in &locks {
            let detail = || format!("lock on {file}: {lock:?}");
            let by_owner = tables::locked_file(store, lock.owner, lock.fence)? == Some(file);
            report.expect("locks_are_known_by_owner", by_owner, detail);
            let listed = store.get(Table::LocksByTree, &keys::lock_by_tree(lock.tree, file))?.is_some();
            report.expect("locks_are_known_by_tree", listed, detail);
            let ends = store.get(Table::Expiries, &keys::expiry(lock.expires_at, &ExpiryTarget::Lock(file)))?.is_some();
            report.expect("locks_end", ends, detail);
            report
                .expect("fences_are_below_the_counter", lock.fence <= last, || format!("lock on {file}, last {last}"));
            let matches_entry = entry.as_ref().is_some_and(|entry| match entry.file() {
                Some(file) if lock.shared => file.last_fence >= lock.fence && lock.depth.is_none(),
                Some(file) => file.last_fence == lock.fence && lock.depth.is_none(),
                None => lock.depth.is_some(),
            });
            report.expect("locks_are_on_files_that_know_the_fence", matches_entry, detail);
            report.expect("exclusive_locks_are_alone", lock.shared || locks.len() == 1, detail);
        }
        let held = tables::locked_depth(store, file)? == locks.iter().filter_map(|lock| lock.depth).max();
        report.expect("locked_directories_are_known", held, || format!("locks on {file}: {locks:?}"));
        Ok(())
    })?;
    report.each(Table::LockedDirectories, |report, store, key, _| {
        let id = FileId(keys::read_u64(key, Table::LockedDirectories)?);
        let locked = tables::locks(store, id)?.iter().any(|lock| lock.depth.is_some());
        report.expect("locked_directories_are_locked", locked, || format!("directory {id}"));
        Ok(())
    })?;
    report.each(Table::LocksByTree, |report, store, key, _| {
        let (tree, file) = keys::read_pair(key, Table::LocksByTree)?;
        let file = FileId(file);
        let entry = tables::entry(store, file)?;
        let holds = tables::locks(store, file)?.iter().any(|lock| lock.tree == UserId(tree))
            && entry.is_some_and(|entry| entry.owner == UserId(tree));
        report.expect("locks_of_a_tree_are_held", holds, || format!("lock on {file} in the tree of {tree}"));
        Ok(())
    })?;
    report.each(Table::LocksByOwner, |report, store, key, value| {
        let (owner, fence) = keys::read_pair(key, Table::LocksByOwner)?;
        let file = FileId(NumberRow::from_bytes(value)?.0);
        let holds = tables::lock(store, file, Fence(fence))?.is_some_and(|lock| lock.owner == UserId(owner));
        report.expect("locks_by_owner_are_held", holds, || format!("fence {fence} of user {owner} on {file}"));
        Ok(())
    })
}
