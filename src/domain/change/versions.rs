//! Adds file versions, retains or drops old ones, and accounts for their usage.

use super::{DeleteOptions, StateChange};
use crate::response::AccessLevel;
use crate::rows::{Entry, EntryKind, File, FileVersion, OldVersion, PatchedFile, SubtreeSpan};
use crate::rule_error::{RuleError, inconsistent, require, split_rejection};
use crate::rules::{EffectiveRetention, PathLookup, ResolvedEntry, VacantPath};
use crate::terms::{LockProof, NewContent, NewLock};
use crate::{ContentId, Fault, FileId, FilePath, Outcome, RejectionKind, UserId, Version, id_floor, rules, tables};

/// Maximum old versions dropped per update. More than one is dropped only after the retention limit was lowered.
const MAX_DROPPED: usize = 8;
/// Maximum version numbers probed per update, since some versions may have expired.
const MAX_LOOKUPS: usize = 32;
/// Up to this many versions, the oldest is found with one scan. The gaps between their numbers can be of any size.
const MAX_SCANNED_VERSIONS: u64 = 64;

impl StateChange<'_> {
    /// Stores new content as a file at the destination that `rules::resolve_destination` returned.
    pub(crate) fn store_at(
        &mut self,
        found: PathLookup,
        new: &NewContent,
        locked: Option<&NewLock>,
        user: UserId,
    ) -> Result<Outcome, RuleError> {
        rules::check_content(new)?;
        rules::check_requested_lock(new.attributes.as_deref(), self.clocks())?;
        let (entry, path, access) = self.place_file(found, locked, user, |version| new.version(version, user))?;
        let extent = self.admit(new)?;
        self.put_content(ContentId::of(new.blob_id), entry.file_id, extent)?;
        self.stat(&entry, path, access)
    }

    /// Creates a file, or adds a version to the existing file, at the destination that `rules::resolve_destination`
    /// returned. With `locked`, it also locks the file for the user. The caller writes the content's row.
    pub(crate) fn place_file(
        &mut self,
        found: PathLookup,
        locked: Option<&NewLock>,
        user: UserId,
        file: impl FnOnce(Version) -> FileVersion,
    ) -> Result<(Entry, FilePath, AccessLevel), RuleError> {
        let (mut entry, path, access, above) = match found {
            PathLookup::Vacant(vacant) => {
                let entry = self.add_file(&vacant, file(Version(1)))?;
                (entry, vacant.path, vacant.access, vacant.ancestors.into_iter().rev().collect())
            }
            PathLookup::Entry(resolved) => {
                let retention = self.retention(&resolved)?;
                let ResolvedEntry { mut entry, path, access, ancestors: above, .. } = resolved;
                let Some(mut existing) = entry.file().cloned() else {
                    return Err(inconsistent(format!("entry {} is not a file", entry.file_id)));
                };
                let mut next = file(id_floor::next_version(self.store, entry.file_id, &existing)?);
                self.admit_imported(entry.owner, &next, Some(&entry))?;
                self.admit_acl(&mut next.attributes, above.iter().rev().copied())?;
                if let Some(history) = rules::history(self.store, above.iter().copied())? {
                    let size = next.size;
                    self.end_void_lock(&entry)?;
                    self.push_version(&mut entry, &history, |_| next)?;
                    self.charge_quota(entry.owner, size, 0)?;
                    tables::put_entry(self.store, &entry)?;
                } else {
                    self.supersede(&mut entry, &mut existing, self.stamp(next, None)?, &retention, Self::charge_quota)?;
                }
                (entry, path, access, above)
            }
        };
        if let Some(file) = entry.file() {
            self.list_patched(entry.file_id, &file.current)?;
        }
        if let Some(new) = locked {
            self.take_lock(user, &mut entry, above.into_iter(), new)?;
        }
        Ok((entry, path, access))
    }

    /// Creates a file. In a versioned bucket, a deleted file of that name is revived with `first` as its next version.
    fn add_file(&mut self, vacant: &VacantPath, mut first: FileVersion) -> Result<Entry, RuleError> {
        let size = first.size;
        self.count_link_upload(size)?;
        self.admit_acl(&mut first.attributes, vacant.ancestors.iter().copied())?;
        let history = rules::history(self.store, vacant.ancestors.iter().rev().copied())?;
        if let Some(history) = &history
            && let Some(mut entry) = rules::deleted_file(self.store, vacant)?
        {
            self.check_not_in_handover(&vacant.ancestors)?;
            self.admit_imported(vacant.owner, &first, Some(&entry))?;
            self.make_parents(vacant, SubtreeSpan::default())?;
            self.drop_properties(&entry)?;
            (entry.properties, entry.posix, entry.created_at) = (None, None, self.wall);
            self.push_version(&mut entry, history, |version| FileVersion { version, ..first })?;
            self.charge_quota(vacant.owner, size, 0)?;
            self.revive(&mut entry)?;
            return Ok(entry);
        }
        self.admit_imported(vacant.owner, &first, None)?;
        self.charge_quota(vacant.owner, size, 1)?;
        let first = self.stamp(first, history.as_ref())?;
        self.create(vacant, EntryKind::File(Box::new(File::new(first))))
    }

    /// Moves a file into, out of or within a versioned bucket: the destination gains a version, and the source is
    /// deleted. The caller has checked that the user may write to the destination.
    pub(crate) fn move_by_copy(
        &mut self,
        user: UserId,
        mut source: ResolvedEntry,
        destination: PathLookup,
        lock: Option<&LockProof>,
        break_locks: bool,
    ) -> Result<Outcome, RuleError> {
        let Some(from) = source.entry.file().cloned() else {
            return Err(inconsistent(format!("entry {} is moved as a file but is not one", source.entry.file_id)));
        };
        self.add_content_ref(from.current.content_id)?;
        let (mut entry, path, access) =
            self.place_file(destination, None, user, |version| from.current.copied(version, user))?;
        self.copy_properties(&source.entry, &mut entry)?;
        self.copy_posix(&source.entry, &mut entry)?;
        let is_versioned = rules::history(self.store, source.directories())?.is_some();
        let permanently = !is_versioned && !self.keep_only_history(&mut source.entry, from)?;
        let options = DeleteOptions { recursive: false, permanently, precondition: None, lock, break_locks };
        let detail = "this file is shared with more than 100 users or groups: remove some of the shares first";
        require(self.delete(user, source, &options)?, RejectionKind::InvalidRequest, detail)?;
        self.stat(&entry, path, access)
    }

    /// Makes the content and properties of `source` the next version of `destination`, and deletes `source`. Both are
    /// files of one tree, and the caller has checked that the user may update the destination.
    ///
    /// The content only changes its file, so the owner's usage cannot grow and the quota is not checked.
    pub(crate) fn move_into_version(
        &mut self,
        user: UserId,
        mut source: ResolvedEntry,
        mut destination: ResolvedEntry,
        lock: Option<&LockProof>,
        break_locks: bool,
    ) -> Result<Outcome, RuleError> {
        let (Some(from), Some(mut to)) = (source.entry.file().cloned(), destination.entry.file().cloned()) else {
            return Err(inconsistent(format!(
                "entry {} is moved into a version but is not a file",
                source.entry.file_id
            )));
        };
        let next = from.current.copied(id_floor::next_version(self.store, destination.entry.file_id, &to)?, user);
        self.add_content_ref(next.content_id)?;
        self.list_patched(destination.entry.file_id, &next)?;
        self.copy_properties(&source.entry, &mut destination.entry)?;
        let permanently = !self.keep_only_history(&mut source.entry, from)?;
        self.delete(
            user,
            source,
            &DeleteOptions { recursive: false, permanently, precondition: None, lock, break_locks },
        )?;
        let retention = self.retention(&destination)?;
        let count =
            |change: &mut Self, owner, bytes, files| change.add_usage(owner, bytes, files).map_err(RuleError::from);
        self.supersede(&mut destination.entry, &mut to, next, &retention, count)?;
        self.stat(&destination.entry, destination.path, destination.access)
    }

    /// Drops the current version of a file and puts the newest older one in its place, under a new number so that no
    /// ETag is reused. Returns false, and changes nothing, if there is no history to restore: no older version, or only
    /// the empty one with which WebDAV clients reserve a name.
    fn keep_only_history(&mut self, entry: &mut Entry, mut file: File) -> Result<bool, RuleError> {
        if file.kept == 0 {
            return Ok(false);
        }
        let newest = tables::versions_below(self.store, entry.file_id, file.current.version, 1)?.pop();
        let Some(newest) = newest.filter(|old| file.kept > 1 || old.file.size > 0) else { return Ok(false) };
        // The release comes first, because it charges the newest older version for the bytes that the two share.
        self.release_version(entry.file_id, entry.owner, &file.current, false)?;
        tables::delete_version(self.store, entry.file_id, &newest)?;
        let version = id_floor::version_after(self.store, entry.file_id, file.current.version)?;
        file.current = FileVersion { version, shared: 0, ..newest.file };
        self.list_patched(entry.file_id, &file.current)?;
        file.kept -= 1;
        if file.kept == 0 {
            file.oldest = Version(0);
        }
        entry.modified_at = newest.made_at;
        entry.kind = EntryKind::File(Box::new(file));
        tables::put_entry(self.store, entry)?;
        Ok(true)
    }

    /// Gives a file a new version and keeps the previous one as its retention allows. `charge` adds the new bytes to
    /// the owner's usage. Writes the entry's row; the caller writes the content's.
    pub(super) fn supersede(
        &mut self,
        entry: &mut Entry,
        file: &mut File,
        next: FileVersion,
        retention: &EffectiveRetention,
        charge: impl FnOnce(&mut Self, UserId, u64, u64) -> Result<(), RuleError>,
    ) -> Result<(), RuleError> {
        let (id, owner, size) = (entry.file_id, entry.owner, next.size);
        self.end_void_lock(entry)?;
        let mut before = std::mem::replace(&mut file.current, next);
        // Without versioning an overwrite withdraws the old content, so enabling versioning later must not expose it.
        before.edit(|attributes| (attributes.acl, attributes.acl_bucket) = (None, None));
        let (keep, until_ms) = (u64::from(retention.versions_keep), retention.versions_ms);
        if retention.keeps_versions() {
            if file.kept == 0 {
                file.oldest = before.version;
            }
            file.kept = file.kept.saturating_add(1);
            let until = self.now.plus_ms(until_ms);
            let wall_until = self.wall_in(until_ms);
            let old = OldVersion { file: before, made_at: entry.modified_at, until, wall_until };
            tables::put_version(self.store, id, &old)?;
        } else {
            self.release_version(id, owner, &before, false)?;
        }
        charge(self, owner, size, 0)?;
        self.drop_versions(id, owner, file, keep, MAX_DROPPED)?;
        entry.modified_at = file.current.date(self.wall);
        entry.kind = EntryKind::File(Box::new(file.clone()));
        Ok(tables::put_entry(self.store, entry)?)
    }

    /// Drops the oldest versions of a file until `keep` are left, or `limit` are dropped. The caller writes the entry's
    /// row. Returns the number dropped.
    pub(crate) fn drop_versions(
        &mut self,
        id: FileId,
        owner: UserId,
        file: &mut File,
        keep: u64,
        limit: usize,
    ) -> Result<usize, RuleError> {
        let (mut dropped, mut lookups) = (0, 0);
        while file.kept > keep
            && dropped < limit
            && lookups < limit.max(MAX_LOOKUPS)
            && file.oldest < file.current.version
        {
            lookups += 1;
            if let Some(old) = tables::version(self.store, id, file.oldest)? {
                self.drop_version(id, owner, file, &old, false)?;
                dropped += 1;
                file.oldest = Version(file.oldest.0.saturating_add(1));
            } else if file.kept <= MAX_SCANNED_VERSIONS {
                let left = tables::versions_below(self.store, id, file.current.version, MAX_SCANNED_VERSIONS as usize)?;
                file.oldest = left.last().map_or(file.current.version, |old| old.file.version);
            } else if file.oldest.0 < id_floor::id_floor(self.store)? {
                file.oldest = self.oldest_version(id, file)?;
            } else {
                file.oldest = Version(file.oldest.0.saturating_add(1));
            }
        }
        if file.oldest >= file.current.version {
            file.kept = 0;
        }
        if file.kept == 0 {
            file.oldest = Version(0);
        }
        Ok(dropped)
    }

    /// Finds the oldest version by bisection. After a restore or a rollback, version numbers jump ahead to the id
    /// floor, and that gap is too wide to step through.
    fn oldest_version(&self, id: FileId, file: &File) -> Result<Version, Fault> {
        let (mut low, mut high) = (file.oldest, file.current.version);
        while low < high {
            let middle = Version(low.0 + (high.0 - low.0).div_ceil(2));
            match tables::versions_below(self.store, id, middle, 1)?.pop() {
                Some(old) if old.file.version < middle => high = old.file.version,
                _ => low = middle,
            }
        }
        Ok(high)
    }

    /// Drops up to `limit` versions of a file that is being removed, regardless of gaps in their numbers. Returns the
    /// number dropped.
    pub(crate) fn drop_any_versions(
        &mut self,
        id: FileId,
        owner: UserId,
        file: &mut File,
        limit: usize,
    ) -> Result<usize, RuleError> {
        let dropped = self.drop_versions(id, owner, file, 0, limit)?;
        if dropped > 0 || file.kept == 0 {
            return Ok(dropped);
        }
        // The gap is too wide to find the oldest versions by number, so scan from the newest.
        let newest = tables::versions_below(self.store, id, file.current.version, limit)?;
        // Oldest first, because releasing a version can change the row of the one before it.
        for old in newest.iter().rev() {
            self.drop_version(id, owner, file, old, false)?;
        }
        if newest.is_empty() {
            file.kept = 0;
        }
        Ok(newest.len())
    }

    /// Destroys an old version. The caller writes the entry's row. A refusal changes nothing.
    pub(super) fn drop_version(
        &mut self,
        id: FileId,
        owner: UserId,
        file: &mut File,
        old: &OldVersion,
        bypass_governance: bool,
    ) -> Result<(), RuleError> {
        self.release_version(id, owner, &old.file, bypass_governance)?;
        Ok(self.unlist_version(id, file, old)?)
    }

    /// Takes an old version out of a file's history, without releasing its content.
    pub(super) fn unlist_version(&mut self, id: FileId, file: &mut File, old: &OldVersion) -> Result<(), Fault> {
        file.kept = file.kept.saturating_sub(1);
        if file.kept == 0 {
            file.oldest = Version(0);
        }
        file.null_version.take_if(|null| *null == old.file.version);
        tables::delete_version(self.store, id, old)
    }

    /// Releases the content and the quota of a version that ends, unless its object lock forbids that.
    pub(super) fn release_version(
        &mut self,
        id: FileId,
        owner: UserId,
        version: &FileVersion,
        bypass_governance: bool,
    ) -> Result<(), RuleError> {
        rules::check_destroy(version, self.clocks(), bypass_governance)?;
        if version.marker {
            return Ok(());
        }
        self.drop_content_ref(version.content_id)?;
        // The next older version may hold the same bytes, and is charged for them from now on.
        let mut inherited = 0;
        if version.origin() < version.version
            && version.charged() > 0
            && let Some(mut older) = tables::versions_below(self.store, id, version.version, 1)?.pop()
            && older.file.shared > 0
        {
            inherited = older.file.shared.min(version.charged());
            older.file.shared -= inherited;
            tables::put_version(self.store, id, &older)?;
        }
        Ok(self.subtract_usage(owner, version.charged() - inherited, 0)?)
    }

    /// Lists a file for compaction and hashing if its new current version is patched and has no digest.
    pub(crate) fn list_patched(&mut self, id: FileId, current: &FileVersion) -> Result<(), Fault> {
        if current.sha256.is_some()
            || !tables::content(self.store, current.content_id)?.is_some_and(|it| it.is_patched())
        {
            return Ok(());
        }
        let patches = tables::patched(self.store, id)?.map_or(0, |row| row.patches).saturating_add(1);
        tables::put_patched(self.store, id, &PatchedFile { patched_at: self.now, patches })
    }

    /// The timer of an old version has fired. If its bucket has become versioned since, or the version is locked, only
    /// the timer ends.
    pub(crate) fn end_version(&mut self, id: FileId, version: Version) -> Result<(), Fault> {
        let Some(old) = tables::version(self.store, id, version)? else { return Ok(()) };
        let Some(mut entry) = tables::entry(self.store, id)? else { return Ok(()) };
        let is_versioned = rules::history(self.store, rules::ancestors(self.store, &entry)?.into_iter())?.is_some();
        if is_versioned || split_rejection(self.release_version(id, entry.owner, &old.file, false))?.is_err() {
            return tables::put_version(self.store, id, &OldVersion::indefinite(old.file, old.made_at));
        }
        let EntryKind::File(file) = &mut entry.kind else { return tables::delete_version(self.store, id, &old) };
        self.unlist_version(id, file, &old)?;
        tables::put_entry(self.store, &entry)
    }

    /// Checks the owner's quota and adds to the usage.
    pub(crate) fn charge_quota(&mut self, owner: UserId, bytes: u64, files: u64) -> Result<(), RuleError> {
        let usage = tables::usage(self.store, self.quota_owner(owner)?)?;
        rules::check_quota(&usage, &self.policy, bytes, files)?;
        Ok(self.add_usage(owner, bytes, files)?)
    }

    /// Adds to the owner's usage without checking the quota.
    pub(crate) fn add_usage(&mut self, owner: UserId, bytes: u64, files: u64) -> Result<(), Fault> {
        let payer = self.quota_owner(owner)?;
        let mut usage = tables::usage(self.store, payer)?;
        usage.bytes = usage.bytes.saturating_add(bytes);
        usage.files = usage.files.saturating_add(files);
        tables::put_usage(self.store, payer, &usage)
    }

    pub(crate) fn subtract_usage(&mut self, owner: UserId, bytes: u64, files: u64) -> Result<(), Fault> {
        let payer = self.quota_owner(owner)?;
        if payer != owner {
            self.subtract_remaining_files(owner, files)?;
        }
        let mut usage = tables::usage(self.store, payer)?;
        usage.bytes = usage.bytes.saturating_sub(bytes);
        usage.files = usage.files.saturating_sub(files);
        tables::put_usage(self.store, payer, &usage)
    }
}
