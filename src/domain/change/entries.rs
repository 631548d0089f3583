//! Creates, moves, prunes and trashes entries. In a versioned bucket, a deleted entry that still has versions is kept
//! in the table `DeletedNames`, from which it can be *revived*. A directory's *span* is an upper bound on the depth and
//! length of the paths below it.

use super::StateChange;
use crate::path::MAX_COMPONENTS;
use crate::response::AccessLevel;
use crate::rows::{Entry, EntryKind, NO_PARENT, REAP_PARENT, SubtreeSpan, TRASH_PARENT, TrashedEntry};
use crate::rule_error::{RuleError, inconsistent, require};
use crate::rules::{EntryDescriber, VacantPath};
use crate::tables::{IdCounter, keys};
use crate::{ClusterTime, Fault, FileId, FilePath, Outcome, RejectionKind, Schema, UserId, tables};

impl StateChange<'_> {
    /// Creates an entry and its missing parents. A deleted directory of that name is revived instead; for a file,
    /// `place_file` does that.
    pub(crate) fn create(&mut self, vacant: &VacantPath, kind: EntryKind) -> Result<Entry, RuleError> {
        let (parent, name) = self.make_parents(vacant, SubtreeSpan::default())?;
        if matches!(kind, EntryKind::Directory(_))
            && let Some(id) = tables::deleted_child(self.store, parent, &name, true)?
        {
            self.check_not_in_handover(&vacant.ancestors)?;
            let existing = tables::require_entry(self.store, id)?;
            let mut entry =
                Entry { implicit: false, created_at: self.wall, modified_at: self.wall, posix: None, ..existing };
            self.revive(&mut entry)?;
            return Ok(entry);
        }
        let entry = self.new_entry(parent, &name, vacant.owner, kind)?;
        tables::link(self.store, &entry)?;
        Ok(entry)
    }

    /// Like `create`, but in `DeletedNames`, at a free path that `rules::locate` has returned.
    pub(super) fn create_deleted(&mut self, vacant: &VacantPath, kind: EntryKind) -> Result<(), RuleError> {
        let (parent, name) = self.make_directories(vacant, SubtreeSpan::default(), true)?;
        let entry = self.new_entry(parent, &name, vacant.owner, kind)?;
        Ok(tables::link(self.store, &Entry { deleted: true, ..entry })?)
    }

    /// Creates or revives the missing directories of `vacant`, for an entry whose subtree has the span `below`. Returns
    /// the entry's parent and name.
    pub(crate) fn make_parents(
        &mut self,
        vacant: &VacantPath,
        below: SubtreeSpan,
    ) -> Result<(FileId, String), RuleError> {
        self.make_directories(vacant, below, false)
    }

    /// Moves an entry to `vacant`, creating missing parents. Fails if a deleted entry of that name still has versions,
    /// because two version histories cannot be merged.
    pub(crate) fn relink(
        &mut self,
        entry: &mut Entry,
        vacant: &VacantPath,
        below: SubtreeSpan,
    ) -> Result<(), RuleError> {
        tables::unlink(self.store, entry)?;
        (entry.parent, entry.name) = self.make_parents(vacant, below)?;
        let taken = tables::deleted_child(self.store, entry.parent, &entry.name, entry.is_directory())?.is_some();
        let detail = "this name still has the versions of deleted files: choose another name, or copy the files";
        require(!taken, RejectionKind::AlreadyExists, detail)?;
        if tables::schema(self.store)? >= Some(Schema::THIRD) {
            entry.moved_at = Some(self.wall);
        }
        Ok(tables::link(self.store, entry)?)
    }

    fn make_directories(
        &mut self,
        vacant: &VacantPath,
        below: SubtreeSpan,
        deleted: bool,
    ) -> Result<(FileId, String), RuleError> {
        let missing = vacant.missing();
        let (name, directories) = missing.split_last().ok_or_else(|| inconsistent("a path is both free and in use"))?;
        // The spans of the new directories, deepest first, and finally that of the nearest existing directory.
        let mut spans = vec![parent_span(below, name)];
        for directory in directories.iter().rev() {
            spans.push(parent_span(spans[spans.len() - 1], directory));
        }
        let mut parent = vacant.nearest.file_id;
        self.raise_span(vacant.nearest.clone(), spans.pop().unwrap_or_default())?;
        for directory in directories {
            let span = spans.pop().unwrap_or_default();
            let stays = self.keeps_parents && !deleted;
            if let Some(id) = tables::deleted_child(self.store, parent, directory, true)? {
                self.check_not_in_handover(&vacant.ancestors)?;
                let mut entry = Entry { stays, posix: None, ..tables::require_entry(self.store, id)? };
                self.revive(&mut entry)?;
                self.raise_span(entry, span)?;
                parent = id;
                continue;
            }
            let entry = self.new_entry(parent, directory, vacant.owner, EntryKind::Directory(span))?;
            parent = entry.file_id;
            tables::link(self.store, &Entry { implicit: true, stays, deleted, ..entry })?;
        }
        Ok((parent, name.clone()))
    }

    /// Raises a directory's span to at least `below`, and propagates it upwards. An ancestor's span covers its
    /// children's, so the walk stops at the first span that is large enough, usually at once.
    fn raise_span(&mut self, mut directory: Entry, mut below: SubtreeSpan) -> Result<(), RuleError> {
        // The root is at most `MAX_COMPONENTS` levels up. More levels mean a cycle or an invalid depth.
        for _ in 0..=MAX_COMPONENTS {
            let EntryKind::Directory(span) = &mut directory.kind else {
                return Err(inconsistent(format!("entry {} is a file and has children", directory.file_id)));
            };
            if span.components >= below.components && span.bytes >= below.bytes {
                return Ok(());
            }
            span.components = span.components.max(below.components);
            span.bytes = span.bytes.max(below.bytes);
            below = parent_span(*span, &directory.name);
            tables::put_entry(self.store, &directory)?;
            if directory.parent == NO_PARENT {
                return Ok(());
            }
            directory = tables::require_entry(self.store, directory.parent)?;
        }
        Err(inconsistent(format!("entry {} is nested too deeply, or is its own ancestor", directory.file_id)))
    }

    fn new_entry(&mut self, parent: FileId, name: &str, owner: UserId, kind: EntryKind) -> Result<Entry, RuleError> {
        Ok(Entry {
            file_id: FileId(IdCounter::File.take(self.store)?),
            parent,
            name: name.to_owned(),
            owner,
            created_at: self.wall,
            modified_at: match &kind {
                EntryKind::File(file) => file.current.date(self.wall),
                EntryKind::Directory(_) => self.wall,
            },
            kind,
            properties: None,
            implicit: false,
            stays: false,
            folder: None,
            deleted: false,
            deletions: 0,
            posix: None,
            moved_at: None,
        })
    }

    /// Marks an implicitly created directory as explicit, so that it stays when it becomes empty.
    pub(crate) fn make_explicit(&mut self, entry: &mut Entry) -> Result<(), Fault> {
        if entry.implicit {
            (entry.implicit, entry.stays) = (false, false);
            tables::put_entry(self.store, entry)?;
        }
        Ok(())
    }

    /// Removes the implicit directories that a removal has left empty. `ancestors` lists the nearest first.
    pub(crate) fn prune(&mut self, ancestors: &[FileId]) -> Result<(), Fault> {
        for id in ancestors {
            if tables::has_children(self.store, *id)? {
                break;
            }
            let Some(mut directory) = tables::entry(self.store, *id)?.filter(|entry| entry.implicit) else { break };
            if directory.deleted && tables::has_deleted_children(self.store, *id)? {
                break;
            }
            if directory.stays || tables::bucket(self.store, *id)?.is_some_and(|row| row.versioning.is_some()) {
                return self.make_explicit(&mut directory);
            }
            self.retire_directory(directory)?;
        }
        Ok(())
    }

    pub(crate) fn stat(&self, entry: &Entry, path: FilePath, access: AccessLevel) -> Result<Outcome, RuleError> {
        Ok(Outcome::Stat(Box::new(EntryDescriber::new(self.store).stat(entry, path, access)?)))
    }

    /// Moves an entry under `REAP_PARENT`. Its subtree becomes unreachable by path and by id, so its grants and locks
    /// no longer apply.
    pub(crate) fn queue_for_reaping(&mut self, mut entry: Entry) -> Result<(), Fault> {
        tables::unlink(self.store, &entry)?;
        entry.parent = REAP_PARENT;
        entry.name = keys::reap_name(entry.file_id);
        tables::link(self.store, &entry)
    }

    /// Moves an entry to its owner's trash, where it is unreachable. The owner can restore it for `ms` milliseconds,
    /// regardless of the retention settings of directories below it.
    pub(crate) fn move_to_trash(
        &mut self,
        mut entry: Entry,
        path: FilePath,
        deleted_by: UserId,
        ms: u64,
    ) -> Result<(), Fault> {
        tables::unlink(self.store, &entry)?;
        entry.parent = TRASH_PARENT;
        entry.name = keys::trash_name(self.now, entry.file_id);
        tables::link(self.store, &entry)?;
        let (until, wall_until) = (self.now.plus_ms(ms), self.wall_in(ms));
        let row = TrashedEntry { path, deleted_by, wall_deleted_at: self.wall, until, wall_until };
        tables::put_trashed(self.store, entry.owner, self.now, entry.file_id, &row)
    }

    /// Permanently deletes a trashed entry, on expiry or at its owner's request. Returns whether it was in the trash.
    pub(crate) fn purge_from_trash(
        &mut self,
        owner: UserId,
        deleted_at: ClusterTime,
        file: FileId,
    ) -> Result<bool, Fault> {
        let Some(row) = tables::trashed(self.store, owner, deleted_at, file)? else { return Ok(false) };
        tables::delete_trashed(self.store, owner, deleted_at, file, &row)?;
        if let Some(entry) = tables::entry(self.store, file)?.filter(|entry| entry.parent == TRASH_PARENT) {
            self.queue_for_reaping(entry)?;
        }
        Ok(true)
    }
}

/// The span that an entry called `name`, whose own span is `below`, requires of its parent.
fn parent_span(below: SubtreeSpan, name: &str) -> SubtreeSpan {
    // Paths are bounded far below these types' limits.
    let bytes = u32::try_from(name.len()).unwrap_or(u32::MAX).saturating_add(1);
    SubtreeSpan { components: below.components.saturating_add(1), bytes: below.bytes.saturating_add(bytes) }
}
