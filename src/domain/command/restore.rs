//! Restores a backup into a new cluster: first each content with its re-uploaded data, then the rows that reference
//! contents, and finally `RestoreDone`.
//!
//! Every step may be repeated, since existing rows are skipped. At the end the row counts are compared with the
//! backup's, so that no step can be omitted. Until then users' changes are rejected.

use super::set_policy::replace_policy;
use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::restored::{self, BackupRow};
use crate::rows::{
    self, AccessKeyRow, Entry, EntryKind, Group, OldVersion, Property, Retention, TrashedEntry, Usage, User,
};
use crate::rule_error::{RuleError, reject, require};
use crate::simulation::HealthBug;
use crate::tables::{self, IdCounter, MAX_RETENTIONS};
use crate::terms::{MAX_RESTORED_ROWS, RestoredRow};
use crate::{
    AccessKey, ClusterTime, Fence, FileId, GroupId, Outcome, ReadStore, RejectionKind, Sha256, UserId, Version, rules,
};

record! {
    /// Inserts rows of a backup's index into a cluster that never had a user. Until `RestoreDone`, only data of this
    /// backup is accepted.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Restore as "restored rows" {
        /// The index's SHA-256.
        pub backup: Sha256 = 1,
        /// At most `MAX_RESTORED_ROWS`.
        pub rows: Vec<RestoredRow> = 2,
        /// Cluster time of the backup. Expiring items keep the lifetime that they had left at that time.
        pub taken_at: ClusterTime = 3,
    }
}

impl CommandHandler for Restore {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut restore = change.admit_backup(&self.backup)?;
        let bounded = self.rows.len() <= MAX_RESTORED_ROWS;
        require(bounded, RejectionKind::InvalidRequest, "too many rows in one request: send at most 200")?;
        for row in &self.rows {
            let piece = restored::decode_row(row.table, &row.key, &row.value).map_err(restored::unreadable)?;
            restored::check_schema(change.store, row.table, &row.key, &row.value)?;
            put(change, piece, self.taken_at, &mut restore)?;
        }
        tables::put_restore(change.store, &restore)?;
        Ok(Outcome::Done)
    }
}

fn put(
    change: &mut StateChange<'_>,
    piece: BackupRow,
    taken_at: ClusterTime,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    match piece {
        BackupRow::Entry(entry) => put_entry(change, *entry, taken_at, restore),
        BackupRow::Version(file, old) => put_version(change, file, *old, taken_at, restore),
        BackupRow::Trash(place, row) => put_trashed(change, place, *row, taken_at, restore),
        BackupRow::Usage(user, bounds) => {
            let usage = tables::usage(change.store, user)?;
            let usage = Usage { max_bytes: bounds.max_bytes, max_files: bounds.max_files, ..usage };
            Ok(tables::put_usage(change.store, user, &usage)?)
        }
        BackupRow::Property(file, name, value) => put_property(change, file, Property { name, value }, restore),
        BackupRow::Retention(directory, row) => put_retention(change, directory, &row, restore),
        BackupRow::Bucket(id, row) => change.restore_bucket(id, &row, restore),
        BackupRow::BucketDocument(id, document) => change.restore_bucket_document(id, &document, restore),
        BackupRow::BucketName(name, row) => change.restore_bucket_name(&name, &row, restore),
        BackupRow::PublicAccessBlock(block) => change.restore_public_access_block(&block, restore),
        BackupRow::User(user) => put_user(change, &user, taken_at, restore),
        BackupRow::Grant(grant) => {
            restored::check_grant(&grant)?;
            if tables::any_grant(change.store, grant.user, grant.file_id)?.is_none() {
                tables::put_grant(change.store, &grant)?;
                restore.grants = restore.grants.saturating_add(1);
            }
            Ok(())
        }
        BackupRow::Group(id, group) => put_group(change, id, &group, restore),
        BackupRow::Key(key, row) => put_key(change, key, *row, taken_at, restore),
        BackupRow::Policy(policy) => {
            // The data was uploaded under the new cluster's own policy, which may ask for fewer copies than the
            // restored one. `replace_policy` starts the background scan that adds the missing copies.
            if tables::schema(change.store)? >= Some(Schema::THIRD) && !HealthBug::RestoreWithoutSweep.is_injected() {
                return replace_policy(change, &policy).map(drop);
            }
            rules::check_policy(&policy)?;
            Ok(tables::put_policy(change.store, &policy)?)
        }
        BackupRow::NextFileId(next) => {
            change.raise_counter(IdCounter::File, restored::restored_counter(change.store, next)?)
        }
        BackupRow::NextUserId(next) => {
            change.raise_counter(IdCounter::User, restored::restored_counter(change.store, next)?)
        }
        BackupRow::Fence(last) => {
            let last = tables::last_fence(change.store)?.max(Fence(restored::restored_counter(change.store, last)?));
            Ok(tables::put_last_fence(change.store, last)?)
        }
        BackupRow::Notifications(owner, bucket, row) => {
            if tables::notifications(change.store, owner, bucket)?.rules.is_empty() && !row.rules.is_empty() {
                change.set_notifications(owner, bucket, &row.rules)?;
                restore.bucket_rows = restore.bucket_rows.saturating_add(1);
            }
            Ok(())
        }
        BackupRow::Content(id, content) if content.is_patched() => change.restore_node(id, *content, restore),
        BackupRow::Content(..) | BackupRow::Left => {
            let detail = "this kind of row cannot be restored directly: use `ringmaster restore` of this release";
            Err(reject(RejectionKind::InvalidRequest, detail))
        }
    }
}

fn put_entry(
    change: &mut StateChange<'_>,
    mut entry: Entry,
    taken_at: ClusterTime,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    if tables::entry(change.store, entry.file_id)?.is_some() {
        return Ok(());
    }
    // Properties and old versions are counted as they are restored.
    entry.properties = None;
    if let EntryKind::File(file) = &mut entry.kind {
        (file.kept, file.oldest, file.current.shared) = (0, Version(0), 0);
        change.reference_restored(&mut file.current, taken_at, restore)?;
        change.list_patched(entry.file_id, &file.current)?;
        change.add_usage(entry.owner, file.current.size, 1)?;
    }
    change.restore_deadline(entry.folder.as_mut().and_then(|folder| folder.attributes.as_deref_mut()), taken_at);
    change.link_restored(&entry)?;
    restore.entries = restore.entries.saturating_add(1);
    Ok(())
}

fn put_version(
    change: &mut StateChange<'_>,
    id: FileId,
    mut old: OldVersion,
    taken_at: ClusterTime,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    let early = || restored::invalid_backup("an old version precedes its file");
    let mut entry = tables::entry(change.store, id)?.ok_or_else(early)?;
    let EntryKind::File(file) = &mut entry.kind else {
        return Err(restored::invalid_backup("a directory has a version"));
    };
    restored::check_version(&old, file)?;
    if tables::version(change.store, id, old.file.version)?.is_some() {
        return Ok(());
    }
    if old.file.shared > 0 {
        // Versions arrive newest first. The newer version with which this one shared bytes may have been skipped as
        // damaged, so the shared size is checked against the version that was actually restored.
        let newer = if file.kept > 0 { tables::version(change.store, id, file.oldest)? } else { None };
        let newer = newer.as_ref().map_or(&file.current, |newer| &newer.file);
        let is_patch = (newer.origin()..newer.version).contains(&old.file.version);
        old.file.shared = if is_patch { old.file.shared.min(old.file.size).min(newer.size) } else { 0 };
    }
    change.reference_restored(&mut old.file, taken_at, restore)?;
    file.oldest = if file.kept == 0 { old.file.version } else { file.oldest.min(old.file.version) };
    file.kept = file.kept.saturating_add(1);
    if old.expires() {
        old.until = change.restored_until(old.until, taken_at);
    }
    change.add_usage(entry.owner, old.file.charged(), 0)?;
    tables::put_version(change.store, id, &old)?;
    tables::put_entry(change.store, &entry)?;
    restore.versions = restore.versions.saturating_add(1);
    Ok(())
}

fn put_trashed(
    change: &mut StateChange<'_>,
    (owner, deleted_at, id): (UserId, ClusterTime, FileId),
    mut row: TrashedEntry,
    taken_at: ClusterTime,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    if tables::trashed(change.store, owner, deleted_at, id)?.is_some() {
        return Ok(());
    }
    let known = tables::trashed_at(change.store, owner, id)? == Some(deleted_at);
    require(
        known,
        RejectionKind::InvalidRequest,
        "a trash record refers to an entry outside the trash: verify the backup",
    )?;
    row.until = change.restored_until(row.until, taken_at);
    tables::put_trashed(change.store, owner, deleted_at, id, &row)?;
    restore.trash = restore.trash.saturating_add(1);
    Ok(())
}

fn put_property(
    change: &mut StateChange<'_>,
    id: FileId,
    property: Property,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    let early = || restored::invalid_backup("a property precedes its entry");
    let mut entry = tables::entry(change.store, id)?.ok_or_else(early)?;
    rules::check_property_name(&property.name)?;
    if tables::property(change.store, id, &property.name)?.is_some() {
        return Ok(());
    }
    change.set_properties(&mut entry, &[property], &[])?;
    restore.properties = restore.properties.saturating_add(1);
    Ok(())
}

fn put_retention(
    change: &mut StateChange<'_>,
    directory: FileId,
    row: &Retention,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    restored::check_retention(row, tables::entry(change.store, directory)?.as_ref())?;
    if tables::retention(change.store, directory)?.is_some() {
        return Ok(());
    }
    let below_limit = restore.retentions < MAX_RETENTIONS as u64;
    require(
        below_limit,
        RejectionKind::InvalidRequest,
        "the backup has too many retention settings: verify the backup",
    )?;
    tables::put_retention(change.store, directory, row)?;
    restore.retentions = restore.retentions.saturating_add(1);
    Ok(())
}

fn put_user(
    change: &mut StateChange<'_>,
    user: &User,
    taken_at: ClusterTime,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    restored::check_user(user)?;
    if tables::user(change.store, user.user_id)?.is_some() {
        return Ok(());
    }
    check_unique_grantee(change.store, &user.username, GroupId(user.user_id.0))?;
    if let Some(identity) = &user.identity {
        let taken = tables::user_id_by_identity(change.store, identity)?.is_some();
        require(!taken, RejectionKind::InvalidRequest, "the backup has a duplicate identity: verify the backup")?;
    }
    let root = tables::entry(change.store, user.root)?;
    restored::check_root(user, root.as_ref())?;
    // One-time codes are not restored; the user must request a new one.
    let unused_until = user.unused_until.map(|until| change.restored_until(until, taken_at));
    tables::put_user(change.store, &User { code: None, unused_until, ..user.clone() })?;
    change.raise_counter(IdCounter::User, user.user_id.0.saturating_add(1))?;
    restore.users = restore.users.saturating_add(1);
    Ok(())
}

/// Checks that no user or group has this name or id.
fn check_unique_grantee(store: &dyn ReadStore, name: &str, id: GroupId) -> Result<(), RuleError> {
    let taken = tables::user_id(store, name)?.is_some() || tables::group_id(store, name)?.is_some();
    require(!taken, RejectionKind::InvalidRequest, "the backup has a duplicate username: verify the backup")?;
    let id_taken = tables::user(store, id.grantee())?.is_some() || tables::group(store, id)?.is_some();
    require(!id_taken, RejectionKind::InvalidRequest, "the backup has a group with the id of a user: verify the backup")
}

fn put_group(
    change: &mut StateChange<'_>,
    id: GroupId,
    group: &Group,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    restored::check_group(id, group)?;
    if tables::group(change.store, id)?.is_some() {
        return Ok(());
    }
    check_unique_grantee(change.store, &group.name, id)?;
    let below_limit = restore.groups < rules::MAX_GROUPS as u64;
    require(below_limit, RejectionKind::InvalidRequest, "the backup exceeds the limit on groups: verify the backup")?;
    for member in &group.members {
        let early = || reject(RejectionKind::InvalidRequest, "a group precedes its members: verify the backup");
        let user = tables::user(change.store, member.user)?.ok_or_else(early)?;
        let detail = "a user without a linked identity has a group from an identity provider: verify the backup";
        require(!member.by_issuer || user.identity.is_some(), RejectionKind::InvalidRequest, detail)?;
        change.add_user_group(id, member.user)?;
    }
    tables::put_group(change.store, id, group)?;
    change.raise_counter(IdCounter::User, id.0.saturating_add(1))?;
    restore.groups = restore.groups.saturating_add(1);
    Ok(())
}

fn put_key(
    change: &mut StateChange<'_>,
    key: AccessKey,
    mut row: AccessKeyRow,
    taken_at: ClusterTime,
    restore: &mut rows::RestoreProgress,
) -> Result<(), RuleError> {
    rules::check_key(&row.name, &row.sealed)?;
    rules::check_link_terms(row.terms.as_ref(), row.bound_to.is_some(), row.permission)?;
    if tables::access_key(change.store, key)?.is_some() {
        return Ok(());
    }
    let known = tables::user(change.store, row.user)?.is_some();
    require(known, RejectionKind::InvalidRequest, "an access key precedes its user: verify the backup")?;
    let below_limit = tables::keys_of(change.store, row.user, rules::MAX_KEYS)?.len() < rules::MAX_KEYS;
    require(
        below_limit,
        RejectionKind::InvalidRequest,
        "the backup has too many access keys for one user: verify the backup",
    )?;
    row.expires_at = row.expires_at.map(|until| change.restored_until(until, taken_at));
    tables::put_access_key(change.store, key, &row)?;
    restore.keys = restore.keys.saturating_add(1);
    Ok(())
}
