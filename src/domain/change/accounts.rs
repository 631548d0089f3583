//! Creates accounts, and removes self-registered accounts that are never used.

use super::StateChange;
use crate::rows::{Entry, EntryKind, NO_PARENT, SubtreeSpan, Usage, User};
use crate::rule_error::RuleError;
use crate::tables::IdCounter;
use crate::{Fault, FileId, Outcome, UserId, rules, tables};

/// How long a self-registered account may stay unused: a week.
const UNUSED_MS: u64 = 7 * 24 * 60 * 60 * 1000;

impl StateChange<'_> {
    /// Creates an account with an empty tree. The first account is the cluster's admin.
    pub(crate) fn create_account(&mut self, username: &str, password_hash: &str) -> Result<Outcome, RuleError> {
        rules::check_username(username)?;
        rules::check_password_hash(password_hash)?;
        rules::check_name_is_free(self.store, username)?;
        let user_id = UserId(IdCounter::User.take(self.store)?);
        let root = FileId(IdCounter::File.take(self.store)?);
        let admin = user_id.0 == 1;
        let user = User {
            user_id,
            username: username.to_owned(),
            password_hash: password_hash.to_owned(),
            admin,
            root,
            created_at: self.wall,
            disabled: false,
            code: None,
            identity: None,
            admin_by_issuer: false,
            asks_first: false,
            unused_until: None,
        };
        tables::put_user(self.store, &user)?;
        let directory = Entry {
            file_id: root,
            parent: NO_PARENT,
            name: String::new(),
            owner: user_id,
            created_at: self.wall,
            modified_at: self.wall,
            kind: EntryKind::Directory(SubtreeSpan::default()),
            properties: None,
            implicit: false,
            stays: false,
            folder: None,
            deleted: false,
            deletions: 0,
            posix: None,
            moved_at: None,
        };
        tables::put_entry(self.store, &directory)?;
        Ok(Outcome::User { user_id, username: user.username, admin })
    }

    /// Schedules the removal of a self-registered account unless it is used by then.
    pub(crate) fn schedule_unused_check(&mut self, user: UserId) -> Result<(), Fault> {
        let Some(user) = tables::user(self.store, user)? else { return Ok(()) };
        tables::put_user(self.store, &User { unused_until: Some(self.now.plus_ms(UNUSED_MS)), ..user })
    }

    /// Handles the timer of a self-registered account. An account in use becomes permanent, one with a session is
    /// checked again later, and any other is removed, so that flooding `/signup` leaves no rows behind.
    pub(crate) fn remove_if_unused(&mut self, user: UserId) -> Result<(), Fault> {
        let Some(user) = tables::user(self.store, user)?.filter(|user| user.unused_until.is_some()) else {
            return Ok(());
        };
        let id = user.user_id;
        if rules::is_in_use(self.store, &user)? {
            return tables::put_user(self.store, &User { unused_until: None, ..user });
        }
        // Also wait while a backup is running, which a hold indicates: a backup that contains the account's root
        // directory must contain the account too.
        if !tables::sessions_of(self.store, id, &[], 1)?.is_empty() || tables::count_holds(self.store, 1)? > 0 {
            return self.schedule_unused_check(id);
        }
        if let Some(root) = tables::entry(self.store, user.root)? {
            self.queue_for_reaping(root)?;
        }
        tables::put_usage(self.store, id, &Usage::default())?;
        tables::delete_user(self.store, &user)?;
        self.removed_accounts.push(user.username);
        Ok(())
    }

    /// Removes an account's external identity, and the admin right and groups that its provider granted. The caller
    /// writes the account's row.
    pub(crate) fn unlink_identity(&mut self, user: User) -> Result<User, RuleError> {
        let Some(identity) = &user.identity else { return Ok(user) };
        tables::delete_identity(self.store, identity)?;
        let changes = rules::group_changes_from_claims(self.store, user.user_id, &[])?;
        self.sync_provider_groups(user.user_id, &changes)?;
        let admin = user.admin && !user.admin_by_issuer;
        Ok(User { identity: None, admin, admin_by_issuer: false, ..user })
    }
}
