//! Restores a backup into a new cluster: first each content with its re-uploaded data, then the rows that reference
//! contents, and finally `RestoreDone`.
//!
//! Every step may be repeated, since existing rows are skipped. At the end the row counts are compared with the
//! backup's, so that no step can be omitted. Until then users' changes are rejected.

use super::set_policy::replace_policy;
use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::restored::{self, Piece};
use crate::rows::{self, Entry, EntryKind, Group, OldVersion, ProgramKey, Property, Retention, Trashed, Usage, User};
use crate::simulation::Bug;
use crate::stop::{Stop, reject, require};
use crate::tables::{self, Counter, MAX_RETENTIONS};
use crate::terms::{MAX_RESTORED, RestoredRow};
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
        /// At most `MAX_RESTORED`.
        pub rows: Vec<RestoredRow> = 2,
        /// Cluster time of the backup. Expiring items keep the lifetime that they had left at that time.
        pub taken_at: ClusterTime = 3,
    }
}

impl Act for Restore {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let mut restore = change.admit_backup(&self.backup)?;
        let bounded = self.rows.len() <= MAX_RESTORED;
        require(bounded, RejectionKind::InvalidRequest, "too many rows in one request: send at most 200")?;
        for row in &self.rows {
            let piece = restored::piece(row.table, &row.key, &row.value).map_err(restored::unreadable)?;
            restored::check_schema(change.store, row.table, &row.key, &row.value)?;
            put(change, piece, self.taken_at, &mut restore)?;
        }
        tables::put_restore(change.store, &restore)?;
        Ok(Outcome::Done)
    }
}

fn put(change: &mut Change<'_>, piece: Piece, taken_at: ClusterTime, restore: &mut rows::Restore) -> Result<(), Stop> {
    match piece {
        Piece::Entry(entry) => put_entry(change, *entry, taken_at, restore),
        Piece::Version(file, old) => put_version(change, file, *old, taken_at, restore),
        Piece::Trash(place, row) => put_trashed(change, place, *row, taken_at, restore),
        Piece::Usage(user, bounds) => {
            let usage = tables::usage(change.store, user)?;
            let usage = Usage { max_bytes: bounds.max_bytes, max_files: bounds.max_files, ..usage };
            Ok(tables::put_usage(change.store, user, &usage)?)
        }
        Piece::Property(file, name, value) => put_property(change, file, Property { name, value }, restore),
        Piece::Retention(directory, row) => put_retention(change, directory, &row, restore),
        Piece::Bucket(id, row) => change.restore_bucket(id, &row, restore),
        Piece::BucketDocument(id, document) => change.restore_bucket_document(id, &document, restore),
        Piece::BucketName(name, row) => change.restore_bucket_name(&name, &row, restore),
        Piece::PublicAccessBlock(block) => change.restore_public_access_block(&block, restore),
        Piece::User(user) => put_user(change, &user, taken_at, restore),
        Piece::Grant(grant) => {
            restored::check_grant(&grant)?;
            if tables::any_grant(change.store, grant.user, grant.file_id)?.is_none() {
                tables::put_grant(change.store, &grant)?;
                restore.grants = restore.grants.saturating_add(1);
            }
            Ok(())
        }
        Piece::Group(id, group) => put_group(change, id, &group, restore),
        Piece::Key(key, row) => put_key(change, key, *row, taken_at, restore),
        Piece::Policy(policy) => {
            // The contents have arrived under the new cluster's own policy, which may ask for fewer copies.
            if tables::schema(change.store)? >= Some(Schema::THIRD) && !Bug::RestoreWithoutSweep.is_injected() {
                return replace_policy(change, &policy).map(drop);
            }
            rules::check_policy(&policy)?;
            Ok(tables::put_policy(change.store, &policy)?)
        }
        Piece::NextFileId(next) => change.give_none_below(Counter::File, restored::beyond(change.store, next)?),
        Piece::NextUserId(next) => change.give_none_below(Counter::User, restored::beyond(change.store, next)?),
        Piece::Fence(last) => {
            let last = tables::last_fence(change.store)?.max(Fence(restored::beyond(change.store, last)?));
            Ok(tables::put_last_fence(change.store, last)?)
        }
        Piece::Notifications(owner, bucket, row) => {
            if tables::notifications(change.store, owner, bucket)?.rules.is_empty() && !row.rules.is_empty() {
                change.set_notifications(owner, bucket, &row.rules)?;
                restore.bucket_rows = restore.bucket_rows.saturating_add(1);
            }
            Ok(())
        }
        Piece::Content(id, content) if content.is_patched() => change.restore_node(id, *content, restore),
        Piece::Content(..) | Piece::Left => {
            let detail = "this kind of row cannot be restored directly: use `ringmaster restore` of this release";
            Err(reject(RejectionKind::InvalidRequest, detail))
        }
    }
}

fn put_entry(
    change: &mut Change<'_>,
    mut entry: Entry,
    taken_at: ClusterTime,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    if tables::entry(change.store, entry.file_id)?.is_some() {
        return Ok(());
    }
    // Properties and old versions are counted as they are restored.
    entry.properties = None;
    if let EntryKind::File(file) = &mut entry.kind {
        (file.kept, file.oldest, file.current.shared) = (0, Version(0), 0);
        change.name_restored(&mut file.current, taken_at, restore)?;
        change.list_patched(entry.file_id, &file.current)?;
        change.count_room(entry.owner, file.current.size, 1)?;
    }
    change.restore_deadline(entry.folder.as_mut().and_then(|folder| folder.attributes.as_deref_mut()), taken_at);
    change.link_restored(&entry)?;
    restore.entries = restore.entries.saturating_add(1);
    Ok(())
}

fn put_version(
    change: &mut Change<'_>,
    id: FileId,
    mut old: OldVersion,
    taken_at: ClusterTime,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    let early = || restored::unfit("an old version precedes its file");
    let mut entry = tables::entry(change.store, id)?.ok_or_else(early)?;
    let EntryKind::File(file) = &mut entry.kind else { return Err(restored::unfit("a directory has a version")) };
    restored::check_version(&old, file)?;
    if tables::version(change.store, id, old.file.version)?.is_some() {
        return Ok(());
    }
    if old.file.shared > 0 {
        // Versions arrive newest first. The one that it shared bytes with may have been skipped as damaged.
        let newer = if file.kept > 0 { tables::version(change.store, id, file.oldest)? } else { None };
        let newer = newer.as_ref().map_or(&file.current, |newer| &newer.file);
        let is_patch = (newer.origin()..newer.version).contains(&old.file.version);
        old.file.shared = if is_patch { old.file.shared.min(old.file.size).min(newer.size) } else { 0 };
    }
    change.name_restored(&mut old.file, taken_at, restore)?;
    file.oldest = if file.kept == 0 { old.file.version } else { file.oldest.min(old.file.version) };
    file.kept = file.kept.saturating_add(1);
    if old.expires() {
        old.until = change.restored_until(old.until, taken_at);
    }
    change.count_room(entry.owner, old.file.charged(), 0)?;
    tables::put_version(change.store, id, &old)?;
    tables::put_entry(change.store, &entry)?;
    restore.versions = restore.versions.saturating_add(1);
    Ok(())
}

fn put_trashed(
    change: &mut Change<'_>,
    (owner, deleted_at, id): (UserId, ClusterTime, FileId),
    mut row: Trashed,
    taken_at: ClusterTime,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    if tables::trashed(change.store, owner, deleted_at, id)?.is_some() {
        return Ok(());
    }
    let known = tables::binned_at(change.store, owner, id)? == Some(deleted_at);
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
    change: &mut Change<'_>,
    id: FileId,
    property: Property,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    let early = || restored::unfit("a property precedes its entry");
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
    change: &mut Change<'_>,
    directory: FileId,
    row: &Retention,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    restored::check_retention(row, tables::entry(change.store, directory)?.as_ref())?;
    if tables::retention(change.store, directory)?.is_some() {
        return Ok(());
    }
    let few = restore.retentions < MAX_RETENTIONS as u64;
    require(few, RejectionKind::InvalidRequest, "the backup has too many retention settings: verify the backup")?;
    tables::put_retention(change.store, directory, row)?;
    restore.retentions = restore.retentions.saturating_add(1);
    Ok(())
}

fn put_user(
    change: &mut Change<'_>,
    user: &User,
    taken_at: ClusterTime,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    restored::check_user(user)?;
    if tables::user(change.store, user.user_id)?.is_some() {
        return Ok(());
    }
    check_new(change.store, &user.username, GroupId(user.user_id.0))?;
    if let Some(identity) = &user.identity {
        let taken = tables::identified(change.store, identity)?.is_some();
        require(!taken, RejectionKind::InvalidRequest, "the backup has a duplicate identity: verify the backup")?;
    }
    let root = tables::entry(change.store, user.root)?;
    restored::check_root(user, root.as_ref())?;
    // One-time codes are not restored; the user must request a new one.
    let unused_until = user.unused_until.map(|until| change.restored_until(until, taken_at));
    tables::put_user(change.store, &User { code: None, unused_until, ..user.clone() })?;
    change.give_none_below(Counter::User, user.user_id.0.saturating_add(1))?;
    restore.users = restore.users.saturating_add(1);
    Ok(())
}

/// Checks that no user or group has this name or id.
fn check_new(store: &dyn ReadStore, name: &str, id: GroupId) -> Result<(), Stop> {
    let taken = tables::user_id(store, name)?.is_some() || tables::group_id(store, name)?.is_some();
    require(!taken, RejectionKind::InvalidRequest, "the backup has a duplicate username: verify the backup")?;
    let given = tables::user(store, id.grantee())?.is_some() || tables::group(store, id)?.is_some();
    require(!given, RejectionKind::InvalidRequest, "the backup has a group with the id of a user: verify the backup")
}

fn put_group(change: &mut Change<'_>, id: GroupId, group: &Group, restore: &mut rows::Restore) -> Result<(), Stop> {
    restored::check_group(id, group)?;
    if tables::group(change.store, id)?.is_some() {
        return Ok(());
    }
    check_new(change.store, &group.name, id)?;
    let few = restore.groups < rules::MAX_GROUPS as u64;
    require(few, RejectionKind::InvalidRequest, "the backup exceeds the limit on groups: verify the backup")?;
    for member in &group.members {
        let early = || reject(RejectionKind::InvalidRequest, "a group precedes its members: verify the backup");
        let user = tables::user(change.store, member.user)?.ok_or_else(early)?;
        let detail = "a user without a linked identity has a group from an identity provider: verify the backup";
        require(!member.by_issuer || user.identity.is_some(), RejectionKind::InvalidRequest, detail)?;
        change.note_group(id, member.user)?;
    }
    tables::put_group(change.store, id, group)?;
    change.give_none_below(Counter::User, id.0.saturating_add(1))?;
    restore.groups = restore.groups.saturating_add(1);
    Ok(())
}

fn put_key(
    change: &mut Change<'_>,
    key: AccessKey,
    mut row: ProgramKey,
    taken_at: ClusterTime,
    restore: &mut rows::Restore,
) -> Result<(), Stop> {
    rules::check_key(&row.name, &row.sealed)?;
    rules::check_link_terms(row.terms.as_ref(), row.bound_to.is_some(), row.permission)?;
    if tables::program_key(change.store, key)?.is_some() {
        return Ok(());
    }
    let known = tables::user(change.store, row.user)?.is_some();
    require(known, RejectionKind::InvalidRequest, "an access key precedes its user: verify the backup")?;
    let few = tables::keys_of(change.store, row.user, rules::MAX_KEYS)?.len() < rules::MAX_KEYS;
    require(few, RejectionKind::InvalidRequest, "the backup has too many access keys for one user: verify the backup")?;
    row.expires_at = row.expires_at.map(|until| change.restored_until(until, taken_at));
    tables::put_program_key(change.store, key, &row)?;
    restore.keys = restore.keys.saturating_add(1);
    Ok(())
}
