//! Inserts restored rows, with the same invariants as ordinary changes.

use super::StateChange;
use crate::attributes::VersionAttributes;
use crate::restored::{self, GAP};
use crate::rows::{ChildCounts, Content, Entry, FileVersion, NO_PARENT, RestoreProgress};
use crate::rule_error::{RuleError, reject, require};
use crate::tables::{self, IdCounter};
use crate::{ClusterTime, ContentId, Fault, Fence, RejectionKind, Sha256, rules};

impl StateChange<'_> {
    pub(crate) fn is_restoring(&self) -> Result<bool, Fault> {
        Ok(tables::restore(self.store)?.is_some_and(|restore| !restore.done))
    }

    /// Starts a restore in an unused cluster, or resumes the restore of the same backup.
    pub(crate) fn admit_backup(&mut self, backup: &Sha256) -> Result<RestoreProgress, RuleError> {
        let refused = |detail: &str| Err(reject(RejectionKind::AlreadyExists, detail));
        match tables::restore(self.store)? {
            Some(restore) if restore.done => {
                refused("a backup has already been restored into this cluster: restore into a new cluster")
            }
            Some(restore) if restore.backup != *backup => {
                refused("another backup is being restored into this cluster: finish that restore, or use a new cluster")
            }
            Some(restore) => Ok(restore),
            None if !rules::is_unused(self.store)? => refused("this cluster is in use: restore into a new cluster"),
            None => {
                // Ids and fencing tokens skip `GAP` values, which the old cluster may have issued after the backup. Do
                // that now, because a counter may have no row in the backup.
                tables::put_last_fence(self.store, Fence(GAP))?;
                for counter in [IdCounter::File, IdCounter::User] {
                    let first = counter.peek(self.store)?;
                    counter.set(self.store, first.saturating_add(GAP))?;
                }
                Ok(RestoreProgress {
                    backup: *backup,
                    entries: 0,
                    users: 0,
                    grants: 0,
                    done: false,
                    contents: 0,
                    unnamed: 0,
                    versions: 0,
                    trash: 0,
                    retentions: 0,
                    properties: 0,
                    keys: 0,
                    groups: 0,
                    bucket_rows: 0,
                    missing_bucket_rows: 0,
                    buckets: 0,
                })
            }
        }
    }

    /// Links an entry at its position in the backup. Its parent may be restored later.
    pub(crate) fn link_restored(&mut self, entry: &Entry) -> Result<(), RuleError> {
        restored::check_entry(entry)?;
        if entry.parent != NO_PARENT {
            if let Some(parent) = tables::entry(self.store, entry.parent)? {
                restored::check_parent(entry, &parent)?;
            }
            let taken = if entry.deleted {
                tables::deleted_child(self.store, entry.parent, &entry.name, entry.is_directory())?
            } else {
                tables::child(self.store, entry.parent, &entry.name)?
            };
            require(
                taken.is_none(),
                RejectionKind::InvalidRequest,
                "the backup has two entries with the same name in one directory: verify the backup",
            )?;
        }
        if !entry.is_directory() && tables::number_of_children(self.store, entry.file_id)? != ChildCounts::default() {
            return Err(restored::invalid_backup("the parent of an entry is a file"));
        }
        tables::link(self.store, entry)?;
        self.raise_counter(IdCounter::File, entry.file_id.0.saturating_add(1))?;
        if let Some(file) = entry.file()
            && file.last_fence > tables::last_fence(self.store)?
        {
            tables::put_last_fence(self.store, file.last_fence)?;
        }
        Ok(())
    }

    /// Sets a restored content's reference count to zero. The rows that reference it are restored later.
    pub(crate) fn clear_restored_refs(&mut self, id: ContentId) -> Result<(), RuleError> {
        let mut content = tables::require_content(self.store, id)?;
        content.refs = 0;
        Ok(tables::put_content(self.store, id, &content)?)
    }

    /// Restores a node of a patched content. Its children precede it.
    pub(crate) fn restore_node(
        &mut self,
        id: ContentId,
        content: Content,
        restore: &mut RestoreProgress,
    ) -> Result<(), RuleError> {
        if tables::content(self.store, id)?.is_some() {
            return Ok(());
        }
        restored::check_content(&content)?;
        let node = tables::as_tree(id, content.clone());
        if !rules::is_valid_node(self.store, &node)? {
            return Err(restored::invalid_backup("a patched content is malformed, or precedes its parts"));
        }
        for slice in &node.slices {
            let is_first = self.add_content_ref(slice.content_id)?.refs == 1;
            restore.unnamed = restore.unnamed.saturating_sub(u64::from(is_first));
        }
        restore.contents = restore.contents.saturating_add(1);
        restore.unnamed = restore.unnamed.saturating_add(1);
        Ok(tables::put_content(self.store, id, &Content { refs: 0, counted: None, ..content })?)
    }

    /// Converts the deadline of an object lock to this cluster's time. The remaining period is not capped, and never
    /// ends before the lock's retain-until date.
    pub(crate) fn restore_deadline(&self, attributes: Option<&mut VersionAttributes>, taken_at: ClusterTime) {
        if let Some(retain) = attributes.and_then(|attributes| attributes.retain_until.as_mut()) {
            let left = retain.deadline.0.saturating_sub(taken_at.0).max(retain.date.0.saturating_sub(self.wall.0));
            retain.deadline = self.now.plus_ms(left);
        }
    }

    /// Adds a restored version's reference to its content, which must precede it. A multipart file without a digest
    /// gains one, because a restore uploads it sequentially.
    pub(crate) fn reference_restored(
        &mut self,
        file: &mut FileVersion,
        taken_at: ClusterTime,
        restore: &mut RestoreProgress,
    ) -> Result<(), RuleError> {
        if file.marker {
            return restored::check_marker(file);
        }
        self.restore_deadline(file.attributes.as_deref_mut(), taken_at);
        let early = || restored::invalid_backup("a file precedes its content");
        let content = tables::content(self.store, file.content_id)?.ok_or_else(early)?;
        restored::check_content_matches(file, &content)?;
        file.sha256 = content.sha256().or(file.sha256);
        if content.refs == 0 {
            restore.unnamed = restore.unnamed.saturating_sub(1);
        }
        self.add_content_ref(file.content_id)?;
        Ok(())
    }

    /// Converts the expiry time `until`, from a backup taken at `taken_at`, to this cluster's time.
    pub(crate) fn restored_until(&self, until: ClusterTime, taken_at: ClusterTime) -> ClusterTime {
        self.now.plus_ms(until.0.saturating_sub(taken_at.0).clamp(1, restored::MAX_REMAINING_MS))
    }

    /// Ensures that a counter issues no id below `next`.
    pub(crate) fn raise_counter(&mut self, counter: IdCounter, next: u64) -> Result<(), RuleError> {
        if counter.peek(self.store)? < next {
            counter.set(self.store, next)?;
        }
        Ok(())
    }
}
