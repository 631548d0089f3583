//! Accounts that are being removed.
//!
//! An account may have a million files, each of which records its owner. The first command therefore only records the
//! heir (the user who receives the files) and links the account's root into the heir's tree or trash, which moves
//! everything with one row. A batched walk then rewrites the owner of each entry. Until it finishes, `rules` treats the
//! account's entries as the heir's, and rejects moves and removals that would hide entries from the walk. Usage is
//! charged to the heir from the first command on.
//!
//! Recreating the entries for the heir would lose ids, versions, grants and locks.

use super::StateChange;
use crate::rows::{AccountRemoval, Bucket, Entry, Lock, NO_PARENT, REAP_PARENT, Retention, Usage, User};
use crate::rule_error::{RuleError, reject};
use crate::tables::{self, keys};
use crate::terms::PathRef;
use crate::{Fault, Fence, FileId, FilePath, RejectionKind, UserId, rules};

/// Names read per directory scan.
const PAGE: usize = 32;
/// Maximum scans per command. The row limit does not bound them, because entering a directory changes no row.
const MAX_SCANS: u32 = 250;
/// Locks, grants, trashed entries and sessions removed per step, of each kind.
const BATCH: usize = 50;
const UPLOAD_BATCH: usize = 10;
/// Maximum names tried for the directory in the heir's tree.
const MAX_NAME_ATTEMPTS: u32 = 100;

impl StateChange<'_> {
    /// The user who is charged for this owner's entries: the heir during a removal, and otherwise the owner.
    pub(crate) fn quota_owner(&self, owner: UserId) -> Result<UserId, Fault> {
        Ok(tables::removal(self.store, owner)?.map_or(owner, |removal| removal.heir))
    }

    /// Subtracts `files` from the number of files that an account under removal still owns.
    pub(crate) fn subtract_remaining_files(&mut self, user: UserId, files: u64) -> Result<(), Fault> {
        if files > 0
            && let Some(mut removal) = tables::removal(self.store, user)?
        {
            removal.files = removal.files.saturating_sub(files);
            tables::put_removal(self.store, user, &removal)?;
        }
        Ok(())
    }

    /// Starts removing an account. With `trash_of`, its files go to that admin's trash instead of the heir's tree.
    pub(crate) fn begin_removal(&mut self, user: User, heir: &User, trash_of: Option<UserId>) -> Result<(), RuleError> {
        self.end_access(user.user_id)?;
        self.leave_groups(user.user_id)?;
        // The heir, and those with whom the heir's root is shared, gain access. That must not revive locks that became
        // invalid when their holders lost write access.
        self.revoke_locks_in(user.user_id)?;
        for (hash, invite) in tables::invites(self.store, 1000)? {
            if invite.made_by == user.user_id {
                tables::delete_invite(self.store, &hash, &invite)?;
            }
        }
        let user_usage = tables::usage(self.store, user.user_id)?;
        let heir_usage = tables::usage(self.store, heir.user_id)?;
        let sum = Usage {
            bytes: heir_usage.bytes.saturating_add(user_usage.bytes),
            files: heir_usage.files.saturating_add(user_usage.files),
            uploads: heir_usage.uploads.saturating_add(user_usage.uploads),
            ..heir_usage
        };
        tables::put_usage(self.store, heir.user_id, &sum)?;
        tables::put_usage(self.store, user.user_id, &Usage::default())?;
        let removal = AccountRemoval {
            heir: heir.user_id,
            root: user.root,
            files: user_usage.files,
            through: None,
            walked: false,
        };

        let mut root = tables::require_entry(self.store, user.root)?;
        let has_children = tables::has_children(self.store, root.file_id)?;
        if !has_children || (trash_of.is_some() && self.policy.trash_ms == 0) {
            self.queue_for_reaping(root)?;
        } else if let Some(admin) = trash_of {
            self.hand_over_entry(&mut root, user.user_id, heir.user_id)?;
            let path = FilePath::parse(&format!("/{}", user.username)).unwrap_or_default();
            self.move_to_trash(root, path, admin, self.policy.trash_ms)?;
        } else {
            self.attach_to_heir(&user.username, root, &user, heir)?;
        }
        tables::put_removal(self.store, user.user_id, &removal)?;
        let user = User { disabled: true, admin: false, admin_by_issuer: false, code: None, ..user };
        Ok(tables::put_user(self.store, &user)?)
    }

    /// Turns the removed account's root into a top-level directory of the heir.
    fn attach_to_heir(&mut self, name: &str, mut root: Entry, user: &User, heir: &User) -> Result<(), RuleError> {
        for number in 1..=MAX_NAME_ATTEMPTS {
            let name = if number == 1 { format!("/{name}") } else { format!("/{name}-{number}") };
            let path = FilePath::parse(&name).unwrap_or_default();
            if tables::child(self.store, heir.root, &name[1..])?.is_some() {
                continue;
            }
            let vacant = rules::vacant_path_in(self.store, heir, &PathRef { owner: None, path })?;
            let below = rules::check_depth(&vacant.path, &root)?;
            (root.parent, root.name) = self.make_parents(&vacant, below)?;
            self.hand_over_entry(&mut root, user.user_id, heir.user_id)?;
            return Ok(tables::link(self.store, &root)?);
        }
        let detail = "the user who receives the files already has 100 directories of that name: rename some, or choose another \
             user";
        Err(reject(RejectionKind::AlreadyExists, detail))
    }

    /// Continues a removal until about `limit` rows have been touched.
    pub(crate) fn continue_removal(
        &mut self,
        user: UserId,
        mut removal: AccountRemoval,
        limit: u32,
        rows: &mut u32,
    ) -> Result<(), Fault> {
        while *rows < limit {
            if !self.release_user_resources(user, rows)? {
                break;
            }
        }
        if *rows < limit && !removal.walked {
            self.walk_removal(user, &mut removal, limit, rows)?;
            let files = tables::removal(self.store, user)?.map_or(0, |now| now.files);
            removal.files = files;
            tables::put_removal(self.store, user, &removal)?;
            *rows = rows.saturating_add(1);
        }
        // Deleted files are reaped (removed in the background) later, and only the removal row says that they must then
        // be subtracted from the heir's usage. So the row stays until they are gone.
        let gone = removal.files == 0 || !tables::has_children(self.store, REAP_PARENT)?;
        if removal.walked && gone && *rows < limit {
            tables::delete_removal(self.store, user)?;
            tables::put_usage(self.store, user, &Usage::default())?;
            if let Some(user) = tables::user(self.store, user)? {
                tables::delete_user(self.store, &user)?;
            }
            *rows = rows.saturating_add(4);
        }
        Ok(())
    }

    /// Removes a batch of the account's locks, grants, uploads, trash and sessions. Returns whether there were any.
    fn release_user_resources(&mut self, user: UserId, rows: &mut u32) -> Result<bool, Fault> {
        let before = *rows;
        for (fence, file) in tables::locks_of(self.store, user, Fence(0), BATCH)? {
            match tables::lock(self.store, file, fence)? {
                Some(lock) if (lock.owner, lock.fence) == (user, fence) => {
                    tables::delete_lock(self.store, file, &lock)?;
                }
                // A dangling index row would otherwise be found on every pass.
                _ => self.store.delete(crate::Table::LocksByOwner, &keys::lock_by_owner(user, fence))?,
            }
            *rows = rows.saturating_add(4);
        }
        for grant in tables::grants_of(self.store, user, FileId(0), BATCH)? {
            tables::delete_grant(self.store, user, grant.file_id)?;
            *rows = rows.saturating_add(2);
        }
        for (id, _) in tables::uploads_of(self.store, user, None, UPLOAD_BATCH)? {
            self.end_upload(user, id)?;
            *rows = rows.saturating_add(6);
        }
        for (deleted_at, file, _) in tables::trash_of(self.store, user, &[], BATCH)? {
            self.purge_from_trash(user, deleted_at, file)?;
            *rows = rows.saturating_add(7);
        }
        for hash in tables::sessions_of(self.store, user, &[], BATCH)? {
            if let Some(token) = tables::token(self.store, &hash)? {
                tables::delete_token(self.store, &hash, &token)?;
            }
            *rows = rows.saturating_add(3);
        }
        Ok(*rows > before)
    }

    /// Makes the heir the owner of the entries below the former root, in pre-order.
    fn walk_removal(
        &mut self,
        user: UserId,
        removal: &mut AccountRemoval,
        limit: u32,
        rows: &mut u32,
    ) -> Result<(), Fault> {
        let start = keys::entry(removal.root).to_vec();
        let mut from = removal.through.take().unwrap_or_else(|| start.clone());
        for _ in 0..MAX_SCANS {
            if *rows >= limit {
                break;
            }
            // A tree that awaits reaping needs no new owner. It may have been deleted since the last batch.
            let root = tables::entry(self.store, removal.root)?;
            if root.is_none_or(|root| root.parent == REAP_PARENT) {
                removal.walked = true;
                return Ok(());
            }
            let Some(directory) = from.first_chunk::<8>().map(|id| FileId(u64::from_be_bytes(*id))) else { break };
            let children = tables::children_with_deleted(self.store, directory, &from, PAGE)?;
            if children.is_empty() {
                if directory == removal.root {
                    removal.walked = true;
                    return Ok(());
                }
                from = match tables::entry(self.store, directory)? {
                    Some(entry) if entry.parent != NO_PARENT => keys::after(&tables::name_key(&entry)),
                    // The directory has been removed, so its parent is unknown: restart from the root.
                    _ => start.clone(),
                };
                continue;
            }
            for (key, id) in children {
                from = keys::after(&key);
                let Some(mut entry) = tables::entry(self.store, id)? else { continue };
                if entry.owner == user {
                    *rows = rows.saturating_add(self.hand_over_entry(&mut entry, user, removal.heir)?);
                    tables::put_entry(self.store, &entry)?;
                }
                if entry.is_directory() {
                    from = keys::entry(id).to_vec();
                    break;
                }
                if *rows >= limit {
                    break;
                }
            }
        }
        removal.through = Some(from);
        Ok(())
    }

    /// Transfers an entry and its related rows to the heir, and returns the number of rows touched. The caller writes
    /// the entry's row.
    fn hand_over_entry(&mut self, entry: &mut Entry, user: UserId, heir: UserId) -> Result<u32, Fault> {
        let id = entry.file_id;
        entry.owner = heir;
        // An owner needs no grant.
        tables::delete_grant(self.store, heir, id)?;
        if rules::may_be_locked(self.store, entry)? {
            let locks = tables::locks(self.store, id)?;
            self.end_lock(entry)?;
            for lock in locks {
                tables::put_lock(self.store, id, &Lock { tree: heir, ..lock })?;
            }
        }
        if entry.is_directory() {
            if let Some(own) = tables::retention(self.store, id)? {
                tables::put_retention(self.store, id, &Retention { owner: heir, ..own })?;
            }
            // It is no longer a bucket. Only the fields that describe the files below it stay.
            let Some(bucket) = tables::bucket(self.store, id)? else { return Ok(4) };
            let rows = tables::delete_bucket(self.store, id)?;
            let Bucket { versioning, has_public_objects, .. } = bucket;
            let inherited = Bucket { owner: heir, versioning, has_public_objects, ..Bucket::default() };
            if !inherited.is_empty() {
                tables::put_bucket(self.store, id, &inherited)?;
            }
            return Ok(4 + rows);
        }
        self.subtract_remaining_files(user, 1)?;
        Ok(8)
    }
}
