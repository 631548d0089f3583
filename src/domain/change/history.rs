//! Adds and destroys versions of a file in a versioned bucket. As in S3, the *null version* is the one that was written
//! while versioning was not enabled.

use super::StateChange;
use crate::attributes::VersionAttributes;
use crate::rows::{Entry, EntryKind, File, FileVersion, OldVersion, Versioning};
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::rules::{self, ClockReadings, VersionedBucket};
use crate::{FileId, RejectionKind, UserId, Version, iam, id_floor, tables};

/// The maximum number of older versions of one file. Delete markers and empty versions count against no quota, so they
/// need this limit.
const MAX_VERSIONS: u64 = 1_000_000;

impl StateChange<'_> {
    pub(crate) const fn clocks(&self) -> ClockReadings {
        ClockReadings { now: self.now, wall: self.wall }
    }

    /// Completes a new version with the fields that the state machine decides: its author, the kind of its id and its
    /// object lock.
    pub(super) fn stamp(
        &self,
        mut version: FileVersion,
        history: Option<&VersionedBucket>,
    ) -> Result<FileVersion, RuleError> {
        version.made_by = rules::author(self.store, version.made_by);
        if version.attributes.as_deref().is_some_and(VersionAttributes::has_object_lock) {
            rules::check_lock_enabled(history)?;
        }
        let has_id = match version.imported() {
            Some(origin) => !origin.is_null,
            None => history.is_some_and(|history| history.versioning == Versioning::Enabled),
        };
        let detail = "an imported version with an id needs versioning: enable it first";
        require(history.is_some() || !has_id, RejectionKind::InvalidRequest, detail)?;
        if history.is_none() && !version.is_versioned() {
            return Ok(version);
        }
        let lockable = history.filter(|_| !version.marker);
        version.edit(|attributes| {
            attributes.versioned = has_id;
            attributes.retain_until = lockable
                .and_then(|history| rules::initial_retain_until(attributes.retain_until, history, self.clocks()));
        });
        Ok(version)
    }

    /// Checks an object's new ACL against its bucket's settings, ties it to that bucket, and publishes the bucket's
    /// name if the ACL admits others. `ancestors` lists the object's directories from the root.
    pub(crate) fn admit_acl(
        &mut self,
        attributes: &mut Option<Box<VersionAttributes>>,
        mut ancestors: impl Iterator<Item = FileId>,
    ) -> Result<(), RuleError> {
        let Some(VersionAttributes { acl: Some(acl), acl_bucket, .. }) = attributes.as_deref_mut() else {
            attributes.iter_mut().for_each(|attributes| attributes.acl_bucket = None);
            attributes.take_if(|attributes| **attributes == VersionAttributes::default());
            return Ok(());
        };
        let outside = || reject(RejectionKind::InvalidRequest, "only an object in an existing bucket can have an ACL");
        let bucket = tables::require_entry(self.store, ancestors.nth(1).ok_or_else(outside)?)?;
        *acl_bucket = Some(bucket.file_id);
        let row = tables::bucket(self.store, bucket.file_id)?;
        let block = rules::public_access_block(self.store, row.as_ref())?;
        iam::check_object_acl(acl, bucket.owner, row.and_then(|row| row.ownership), block)?;
        if acl.is_shared(bucket.owner) {
            self.expose_bucket(bucket.file_id, acl.is_public())?;
        }
        Ok(())
    }

    /// Makes `next` the current version and keeps the previous one indefinitely. While versioning is suspended, `next`
    /// replaces the null version. The caller charges the new bytes and writes the entry's row.
    pub(super) fn push_version(
        &mut self,
        entry: &mut Entry,
        history: &VersionedBucket,
        next: impl FnOnce(Version) -> FileVersion,
    ) -> Result<(), RuleError> {
        let (id, owner) = (entry.file_id, entry.owner);
        let made_at = entry.modified_at;
        let file = file_of(entry)?;
        let detail = "this file already has the maximum of 1,000,000 versions: delete some, or add a lifecycle rule";
        require(file.kept < MAX_VERSIONS, RejectionKind::QuotaExceeded, detail)?;
        let version = id_floor::next_version(self.store, id, file)?;
        let next = self.stamp(next(version), Some(history))?;
        (file.null_version, file.highest) = (file.null(), None);
        let before = std::mem::replace(&mut file.current, next);
        if file.kept == 0 {
            file.oldest = before.version;
        }
        file.kept += 1;
        tables::put_version(self.store, id, &OldVersion::indefinite(before, made_at))?;
        if let Some(null) = file.null_version.filter(|_| !file.current.is_versioned()) {
            self.destroy_old_version(id, owner, file, null, false)?;
        }
        entry.modified_at = file.current.date(self.wall);
        Ok(())
    }

    /// Permanently deletes one version or delete marker of a file in a versioned bucket, unless its object lock forbids
    /// that. The next older version becomes current, which may delete or revive the name. The entry is removed with its
    /// last version.
    pub(crate) fn destroy_version(
        &mut self,
        mut entry: Entry,
        version: Version,
        bypass_governance: bool,
    ) -> Result<(), RuleError> {
        let (id, owner) = (entry.file_id, entry.owner);
        let ancestors = rules::ancestors(self.store, &entry)?;
        self.check_not_in_handover(&ancestors)?;
        let file = file_of(&mut entry)?;
        if version != file.current.version {
            self.destroy_old_version(id, owner, file, version, bypass_governance)?;
            return Ok(tables::put_entry(self.store, &entry)?);
        }
        let older = if file.kept > 0 { tables::versions_below(self.store, id, version, 1)?.pop() } else { None };
        let Some(mut older) = older else {
            rules::check_destroy(&file.current, self.clocks(), bypass_governance)?;
            // Clear the object lock, because background deletion may finish the removal and does not know that the
            // request bypassed governance mode.
            file.current.edit(|attributes| (attributes.retain_until, attributes.legal_hold) = (None, None));
            self.discard(entry)?;
            return Ok(self.prune(&ancestors)?);
        };
        self.release_version(id, owner, &file.current, bypass_governance)?;
        // The bytes that both versions shared were charged to the newer one. `release_version` has now charged them to
        // the older one.
        older.file.shared = 0;
        let is_null = file.null_version == Some(older.file.version);
        self.unlist_version(id, file, &older)?;
        file.highest = file.highest.or(Some(version));
        file.current = older.file;
        file.current.edit(|attributes| attributes.versioned = !is_null);
        self.list_patched(id, &file.current)?;
        let is_marker = file.current.marker;
        entry.modified_at = older.made_at;
        match (entry.deleted, is_marker) {
            (false, true) => {
                self.end_all_grants(id)?;
                self.hide(&mut entry)?;
                Ok(self.prune(&ancestors)?)
            }
            (true, false) => self.undelete(&mut entry, &ancestors),
            _ => Ok(tables::put_entry(self.store, &entry)?),
        }
    }

    fn destroy_old_version(
        &mut self,
        id: FileId,
        owner: UserId,
        file: &mut File,
        version: Version,
        bypass_governance: bool,
    ) -> Result<(), RuleError> {
        let Some(old) = tables::version(self.store, id, version)? else { return Ok(()) };
        self.drop_version(id, owner, file, &old, bypass_governance)
    }
}

fn file_of(entry: &mut Entry) -> Result<&mut File, RuleError> {
    match &mut entry.kind {
        EntryKind::File(file) => Ok(file),
        EntryKind::Directory(_) => Err(inconsistent(format!("entry {} is not a file", entry.file_id))),
    }
}
