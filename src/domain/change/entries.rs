//! Creates, moves, prunes and trashes entries.

use super::Change;
use crate::path::MAX_COMPONENTS;
use crate::response::Access;
use crate::rows::{BIN, DOOMED, Entry, EntryKind, NO_PARENT, Span, Trashed};
use crate::rules::{Describer, Spot};
use crate::stop::{Stop, astray, require};
use crate::tables::{Counter, keys};
use crate::{ClusterTime, Fault, FileId, FilePath, Outcome, RejectionKind, Schema, UserId, tables};

impl Change<'_> {
    /// Creates an entry and its missing parents. A deleted directory of that name is revived instead; for a file,
    /// `place_file` does that.
    pub(crate) fn create(&mut self, spot: &Spot, kind: EntryKind) -> Result<Entry, Stop> {
        let (parent, name) = self.make_parents(spot, Span::default())?;
        if matches!(kind, EntryKind::Directory(_))
            && let Some(id) = tables::deleted_child(self.store, parent, &name, true)?
        {
            self.check_not_in_handover(&spot.above)?;
            let known = tables::known_entry(self.store, id)?;
            let mut entry =
                Entry { implicit: false, created_at: self.wall, modified_at: self.wall, posix: None, ..known };
            self.revive(&mut entry)?;
            return Ok(entry);
        }
        let entry = self.entry(parent, &name, spot.owner, kind)?;
        tables::link(self.store, &entry)?;
        Ok(entry)
    }

    /// Like `create`, but in `DeletedNames`, at a free path that `rules::locate` has returned.
    pub(super) fn create_deleted(&mut self, spot: &Spot, kind: EntryKind) -> Result<(), Stop> {
        let (parent, name) = self.make_directories(spot, Span::default(), true)?;
        let entry = self.entry(parent, &name, spot.owner, kind)?;
        Ok(tables::link(self.store, &Entry { deleted: true, ..entry })?)
    }

    /// Creates or revives the missing directories of `vacant`, for an entry whose subtree has the span `below`. Returns
    /// the entry's parent and name.
    pub(crate) fn make_parents(&mut self, spot: &Spot, below: Span) -> Result<(FileId, String), Stop> {
        self.make_directories(spot, below, false)
    }

    /// Moves an entry to `vacant`, creating missing parents. It may not replace a deleted name, since two histories
    /// cannot be merged.
    pub(crate) fn relink(&mut self, entry: &mut Entry, spot: &Spot, below: Span) -> Result<(), Stop> {
        tables::unlink(self.store, entry)?;
        (entry.parent, entry.name) = self.make_parents(spot, below)?;
        let taken = tables::deleted_child(self.store, entry.parent, &entry.name, entry.is_directory())?.is_some();
        let detail = "this name still has the versions of deleted files: choose another name, or copy the files";
        require(!taken, RejectionKind::AlreadyExists, detail)?;
        if tables::schema(self.store)? >= Some(Schema::THIRD) {
            entry.moved_at = Some(self.wall);
        }
        Ok(tables::link(self.store, entry)?)
    }

    fn make_directories(&mut self, spot: &Spot, below: Span, deleted: bool) -> Result<(FileId, String), Stop> {
        let missing = spot.missing();
        let (name, directories) = missing.split_last().ok_or_else(|| astray("a path is both free and in use"))?;
        // The spans of the new directories, deepest first, and finally that of the nearest existing directory.
        let mut spans = vec![above(below, name)];
        for directory in directories.iter().rev() {
            spans.push(above(spans[spans.len() - 1], directory));
        }
        let mut parent = spot.nearest.file_id;
        self.raise_span(spot.nearest.clone(), spans.pop().unwrap_or_default())?;
        for directory in directories {
            let span = spans.pop().unwrap_or_default();
            let stays = self.keeps_parents && !deleted;
            if let Some(id) = tables::deleted_child(self.store, parent, directory, true)? {
                self.check_not_in_handover(&spot.above)?;
                let mut entry = Entry { stays, posix: None, ..tables::known_entry(self.store, id)? };
                self.revive(&mut entry)?;
                self.raise_span(entry, span)?;
                parent = id;
                continue;
            }
            let entry = self.entry(parent, directory, spot.owner, EntryKind::Directory(span))?;
            parent = entry.file_id;
            tables::link(self.store, &Entry { implicit: true, stays, deleted, ..entry })?;
        }
        Ok((parent, name.clone()))
    }

    /// Raises a directory's span to at least `below`, and propagates it upwards. An ancestor's span covers its
    /// children's, so the walk stops at the first span that is large enough, usually at once.
    fn raise_span(&mut self, mut directory: Entry, mut below: Span) -> Result<(), Stop> {
        // The root is at most `MAX_COMPONENTS` levels up. More levels mean a cycle or an invalid depth.
        for _ in 0..=MAX_COMPONENTS {
            let EntryKind::Directory(span) = &mut directory.kind else {
                return Err(astray(format!("entry {} is a file and has children", directory.file_id)));
            };
            if span.components >= below.components && span.bytes >= below.bytes {
                return Ok(());
            }
            span.components = span.components.max(below.components);
            span.bytes = span.bytes.max(below.bytes);
            below = above(*span, &directory.name);
            tables::put_entry(self.store, &directory)?;
            if directory.parent == NO_PARENT {
                return Ok(());
            }
            directory = tables::known_entry(self.store, directory.parent)?;
        }
        Err(astray(format!("entry {} is nested too deeply, or is its own ancestor", directory.file_id)))
    }

    fn entry(&mut self, parent: FileId, name: &str, owner: UserId, kind: EntryKind) -> Result<Entry, Stop> {
        Ok(Entry {
            file_id: FileId(Counter::File.take(self.store)?),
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
    pub(crate) fn keep(&mut self, entry: &mut Entry) -> Result<(), Fault> {
        if entry.implicit {
            (entry.implicit, entry.stays) = (false, false);
            tables::put_entry(self.store, entry)?;
        }
        Ok(())
    }

    /// Removes the implicit directories that a removal has left empty. `ancestors` lists the nearest first.
    pub(crate) fn prune(&mut self, above: &[FileId]) -> Result<(), Fault> {
        for id in above {
            if tables::has_children(self.store, *id)? {
                break;
            }
            let Some(mut directory) = tables::entry(self.store, *id)?.filter(|entry| entry.implicit) else { break };
            if directory.deleted && tables::has_deleted_children(self.store, *id)? {
                break;
            }
            if directory.stays || tables::bucket(self.store, *id)?.is_some_and(|row| row.versioning.is_some()) {
                return self.keep(&mut directory);
            }
            self.retire_directory(directory)?;
        }
        Ok(())
    }

    pub(crate) fn stat(&self, entry: &Entry, path: FilePath, access: Access) -> Result<Outcome, Stop> {
        Ok(Outcome::Stat(Box::new(Describer::new(self.store).stat(entry, path, access)?)))
    }

    /// Moves an entry under `REAP_PARENT`. Its subtree becomes unreachable by path and by id, so its grants and locks
    /// no longer apply.
    pub(crate) fn doom(&mut self, mut entry: Entry) -> Result<(), Fault> {
        tables::unlink(self.store, &entry)?;
        entry.parent = DOOMED;
        entry.name = keys::doomed_name(entry.file_id);
        tables::link(self.store, &entry)
    }

    /// Moves an entry to its owner's trash, where it is unreachable. The owner can restore it for `ms` milliseconds,
    /// regardless of the retention settings of directories below it.
    pub(crate) fn bin(&mut self, mut entry: Entry, path: FilePath, deleted_by: UserId, ms: u64) -> Result<(), Fault> {
        tables::unlink(self.store, &entry)?;
        entry.parent = BIN;
        entry.name = keys::binned_name(self.now, entry.file_id);
        tables::link(self.store, &entry)?;
        let (until, wall_until) = (self.now.plus_ms(ms), self.wall_in(ms));
        let row = Trashed { path, deleted_by, wall_deleted_at: self.wall, until, wall_until };
        tables::put_trashed(self.store, entry.owner, self.now, entry.file_id, &row)
    }

    /// Permanently deletes a trashed entry, on expiry or at its owner's request. Returns whether it was in the trash.
    pub(crate) fn unbin(&mut self, owner: UserId, deleted_at: ClusterTime, file: FileId) -> Result<bool, Fault> {
        let Some(row) = tables::trashed(self.store, owner, deleted_at, file)? else { return Ok(false) };
        tables::delete_trashed(self.store, owner, deleted_at, file, &row)?;
        if let Some(entry) = tables::entry(self.store, file)?.filter(|entry| entry.parent == BIN) {
            self.doom(entry)?;
        }
        Ok(true)
    }
}

/// The span that an entry called `name`, whose own span is `below`, requires of its parent.
fn above(below: Span, name: &str) -> Span {
    // Paths are bounded far below these types' limits.
    let bytes = u32::try_from(name.len()).unwrap_or(u32::MAX).saturating_add(1);
    Span { components: below.components.saturating_add(1), bytes: below.bytes.saturating_add(bytes) }
}
