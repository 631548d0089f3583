//! Adds delete markers in versioned buckets, and moves entries into and out of the table `DeletedNames`.
//!
//! A file is in that table if and only if its current version is a delete marker. A directory is there if it is kept
//! only as the parent of deleted entries. Listings of live names therefore never have to skip deleted ones.

use super::StateChange;
use crate::rows::{Entry, EntryKind, File, FileVersion};
use crate::rule_error::{RuleError, inconsistent, require};
use crate::rules::{self, VacantPath, VersionedBucket};
use crate::tables::{self, keys};
use crate::{Fault, FileId, RejectionKind, UserId, Version};

/// One step of a recursive delete stops after this many rows. It may touch more to remove the directories that it has
/// emptied by then.
const STEP_ROWS: usize = 500;
/// Rows touched per entry: the entry, both of its names, its previous version and its directory's counts.
const ROWS_OF_ENTRY: usize = 5;
/// Rows touched per entry that has a lock, or a null version to replace.
const MAX_ROWS_OF_ENTRY: usize = 30;
/// Maximum grants removed from an entry per step. Each has two rows.
const MAX_GRANTS: usize = 100;
/// Names read per directory scan.
const PAGE: usize = 32;

/// One bounded step of a delete.
struct MarkingStep<'a> {
    user: UserId,
    history: &'a VersionedBucket,
    rows: usize,
    /// The path at which the step stopped, relative to its start and in reverse order.
    stopped_at: Vec<String>,
}

impl StateChange<'_> {
    /// Deletes a live entry of a versioned bucket, and all that is below it, by adding delete markers. Returns false if
    /// entries or grants are left for another step. The caller prunes the directories above.
    pub(super) fn mark_deleted(
        &mut self,
        user: UserId,
        entry: Entry,
        history: &VersionedBucket,
    ) -> Result<bool, RuleError> {
        let (id, is_directory) = (entry.file_id, entry.is_directory());
        let resume = if is_directory { tables::marked_through(self.store, id)? } else { Vec::new() };
        let mut step = MarkingStep { user, history, rows: 0, stopped_at: Vec::new() };
        let complete = self.mark_tree(entry, &resume, &mut step)?;
        if !resume.is_empty() || !step.stopped_at.is_empty() {
            step.stopped_at.reverse();
            tables::put_marked_through(self.store, id, &step.stopped_at)?;
        }
        Ok(complete)
    }

    /// Marks an entry and its subtree as deleted. `resume` is the path at which the previous step stopped. It is only
    /// an optimization: a scan from the start would have to skip the database's tombstones for all names deleted so
    /// far.
    fn mark_tree(
        &mut self,
        mut entry: Entry,
        resume: &[String],
        step: &mut MarkingStep<'_>,
    ) -> Result<bool, RuleError> {
        let id = entry.file_id;
        rules::check_destroy_folder(&entry, self.clocks(), false)?;
        let mut from = resume.first().cloned().unwrap_or_default();
        while entry.is_directory() && tables::has_children(self.store, id)? {
            let page = tables::children(self.store, id, &keys::name(id, &from), PAGE)?;
            if page.is_empty() && std::mem::take(&mut from).is_empty() {
                return Err(inconsistent(format!("the children of directory {id} are counted but missing")));
            }
            for (name, child) in page {
                let below = resume.split_first().filter(|(first, _)| **first == name).map_or(&[][..], |(_, rest)| rest);
                if step.rows >= STEP_ROWS || !self.mark_tree(tables::require_entry(self.store, child)?, below, step)? {
                    step.stopped_at.push(name);
                    return Ok(false);
                }
                from = name;
            }
        }
        let (grants, complete) = self.end_grants(id)?;
        step.rows += 2 * grants;
        if !complete {
            self.make_explicit(&mut entry)?;
            return Ok(false);
        }
        if let Some(file) = entry.file() {
            let simple = file.null().is_none() && file.last_fence.0 == 0;
            step.rows += if simple { ROWS_OF_ENTRY } else { MAX_ROWS_OF_ENTRY };
            self.push_version(&mut entry, step.history, |version| FileVersion::delete_marker(version, step.user))?;
            self.hide(&mut entry)?;
        } else {
            step.rows += ROWS_OF_ENTRY + entry.properties.map_or(0, |sum| sum.names as usize);
            self.retire_directory(entry)?;
        }
        Ok(true)
    }

    /// Adds a delete marker to a file that is deleted already.
    pub(crate) fn mark_again(
        &mut self,
        user: UserId,
        mut entry: Entry,
        history: &VersionedBucket,
    ) -> Result<(), RuleError> {
        self.push_version(&mut entry, history, |version| FileVersion::delete_marker(version, user))?;
        Ok(tables::put_entry(self.store, &entry)?)
    }

    /// Creates a file whose only version is a delete marker, as S3 does for a key that never existed.
    pub(crate) fn mark_absent(
        &mut self,
        user: UserId,
        vacant: &VacantPath,
        history: &VersionedBucket,
    ) -> Result<(), RuleError> {
        self.check_not_in_handover(&vacant.ancestors)?;
        self.charge_quota(vacant.owner, 0, 1)?;
        let marker = self.stamp(FileVersion::delete_marker(Version(1), user), Some(history))?;
        self.create_deleted(vacant, EntryKind::File(Box::new(File::new(marker))))
    }

    /// Removes a directory that has no live children and no grants. If it has deleted children, it moves to
    /// `DeletedNames` instead.
    pub(super) fn retire_directory(&mut self, mut directory: Entry) -> Result<(), Fault> {
        if !tables::has_deleted_children(self.store, directory.file_id)? {
            return self.remove_entry(&directory, 0).map(drop);
        }
        self.drop_properties(&directory)?;
        tables::delete_retention(self.store, directory.file_id)?;
        tables::delete_bucket(self.store, directory.file_id)?;
        (directory.implicit, directory.stays, directory.folder, directory.properties) = (true, false, None, None);
        self.hide(&mut directory)
    }

    /// Moves a live entry without grants to `DeletedNames`, and writes its row.
    pub(super) fn hide(&mut self, entry: &mut Entry) -> Result<(), Fault> {
        self.end_lock(entry)?;
        tables::unlink(self.store, entry)?;
        entry.deleted = true;
        entry.deletions = entry.deletions.saturating_add(1);
        tables::link(self.store, entry)
    }

    /// Moves a deleted entry back under its live parent, and writes its row.
    pub(super) fn revive(&mut self, entry: &mut Entry) -> Result<(), RuleError> {
        let taken = tables::child(self.store, entry.parent, &entry.name)?.is_some();
        let detail = "a file and a directory cannot have the same name: first delete the one that now has this name";
        require(!taken, RejectionKind::AlreadyExists, detail)?;
        tables::unlink(self.store, entry)?;
        entry.deleted = false;
        Ok(tables::link(self.store, entry)?)
    }

    /// Revives a file and the deleted directories among `ancestors`, which are given nearest first.
    pub(super) fn undelete(&mut self, entry: &mut Entry, ancestors: &[FileId]) -> Result<(), RuleError> {
        for id in ancestors.iter().rev() {
            let mut directory = tables::require_entry(self.store, *id)?;
            if directory.deleted {
                self.revive(&mut directory)?;
            }
        }
        self.revive(entry)
    }

    /// Fails while one of `ancestors` is the tree of a removed account that is being transferred to another user. The
    /// transfer walks that tree, and could miss entries that move into or out of `DeletedNames` meanwhile.
    pub(super) fn check_not_in_handover(&self, ancestors: &[FileId]) -> Result<(), RuleError> {
        let removals = tables::removals(self.store)?;
        let walking = removals.iter().any(|(_, removal)| !removal.walked && ancestors.contains(&removal.root));
        let detail = "this account is receiving the files of a removed account: try again in a few minutes";
        require(!walking, RejectionKind::Locked, detail)
    }

    /// Ends the grants of an entry for a change that cannot continue in a second step.
    pub(super) fn end_all_grants(&mut self, id: FileId) -> Result<(), RuleError> {
        let detail = "this file is shared with more than 100 users or groups: remove some of the shares first";
        require(self.end_grants(id)?.1, RejectionKind::InvalidRequest, detail)
    }

    /// Returns how many grants have ended, and whether those were all.
    fn end_grants(&mut self, id: FileId) -> Result<(usize, bool), Fault> {
        let grantees = tables::grantees(self.store, id, MAX_GRANTS + 1)?;
        for grantee in grantees.iter().take(MAX_GRANTS) {
            tables::delete_grant(self.store, *grantee, id)?;
        }
        Ok((grantees.len(), grantees.len() <= MAX_GRANTS))
    }
}
