//! New entries.

use super::Change;
use crate::path::MAX_COMPONENTS;
use crate::response::Access;
use crate::rows::{BIN, DOOMED, Entry, EntryKind, NO_PARENT, Span, Trashed};
use crate::rules::{Describer, Spot};
use crate::stop::{Stop, astray, require};
use crate::tables::{Counter, keys};
use crate::{ClusterTime, Fault, FileId, FilePath, Outcome, RejectionKind, Schema, UserId, tables};

impl Change<'_> {
    /// Makes an entry, and its parents where they are missing. A deleted directory of that name is revived instead; for a file,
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

    /// The same in `DeletedNames`, for a spot that `rules::locate` has found.
    pub(super) fn create_deleted(&mut self, spot: &Spot, kind: EntryKind) -> Result<(), Stop> {
        let (parent, name) = self.make_directories(spot, Span::default(), true)?;
        let entry = self.entry(parent, &name, spot.owner, kind)?;
        Ok(tables::link(self.store, &Entry { deleted: true, ..entry })?)
    }

    /// Creates or revives the directories that a spot's path still needs, for an entry below which paths reach `below` far.
    /// Returns the entry's parent and name.
    pub(crate) fn make_parents(&mut self, spot: &Spot, below: Span) -> Result<(FileId, String), Stop> {
        self.make_directories(spot, below, false)
    }

    /// The same for an entry that is moved to the spot. It may not take the place of a deleted name, since two histories cannot be
    /// merged.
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
        // What lies below each of the new directories, and last below the nearest one that is there: from the end.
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

    /// Notes that paths below a directory now reach `below` far. An ancestor's span covers its children's, so the
    /// way up ends at the first one that is large enough: most often at once.
    fn raise_span(&mut self, mut directory: Entry, mut below: Span) -> Result<(), Stop> {
        // A root is at most as many steps up as a path has components. More are a circle, or deeper than any path.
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

    /// Somebody means a directory itself: it stays when it is empty.
    pub(crate) fn keep(&mut self, entry: &mut Entry) -> Result<(), Fault> {
        if entry.implicit {
            (entry.implicit, entry.stays) = (false, false);
            tables::put_entry(self.store, entry)?;
        }
        Ok(())
    }

    /// Something has gone from `above`, the nearest directory first: those that were made for it alone go too.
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

    /// From here on nothing reaches what is below: not a path, for the name is gone; not an id, for its ancestors end
    /// among what is doomed; and so no grant and no lock.
    pub(crate) fn doom(&mut self, mut entry: Entry) -> Result<(), Fault> {
        tables::unlink(self.store, &entry)?;
        entry.parent = DOOMED;
        entry.name = keys::doomed_name(entry.file_id);
        tables::link(self.store, &entry)
    }

    /// Puts an entry into its owner's trash. It is out of reach like what is doomed, but for its owner, who may have it
    /// back until its time has come, after `ms` milliseconds: what directories below it say counts no more.
    pub(crate) fn bin(&mut self, mut entry: Entry, path: FilePath, deleted_by: UserId, ms: u64) -> Result<(), Fault> {
        tables::unlink(self.store, &entry)?;
        entry.parent = BIN;
        entry.name = keys::binned_name(self.now, entry.file_id);
        tables::link(self.store, &entry)?;
        let (until, wall_until) = (self.now.plus_ms(ms), self.wall_in(ms));
        let row = Trashed { path, deleted_by, wall_deleted_at: self.wall, until, wall_until };
        tables::put_trashed(self.store, entry.owner, self.now, entry.file_id, &row)
    }

    /// The time of an entry in the trash has come, or its owner does not want it back.
    pub(crate) fn unbin(&mut self, owner: UserId, deleted_at: ClusterTime, file: FileId) -> Result<bool, Fault> {
        let Some(row) = tables::trashed(self.store, owner, deleted_at, file)? else { return Ok(false) };
        tables::delete_trashed(self.store, owner, deleted_at, file, &row)?;
        if let Some(entry) = tables::entry(self.store, file)?.filter(|entry| entry.parent == BIN) {
            self.doom(entry)?;
        }
        Ok(true)
    }
}

/// How far paths reach below the parent of something called `name`, below which they reach `below` far.
fn above(below: Span, name: &str) -> Span {
    // Paths are bounded far below these types' limits.
    let bytes = u32::try_from(name.len()).unwrap_or(u32::MAX).saturating_add(1);
    Span { components: below.components.saturating_add(1), bytes: below.bytes.saturating_add(bytes) }
}
