//! Inodes and the durability of their names. A clone shares everything until it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Component, Path};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use rustix::io::{Errno, Result};

use super::file::{SimFile, SurvivingChanges};
use ringmaster_platform::fs::Metadata;
use ringmaster_platform::local::LocalFileKind;

/// An inode number. Numbers are not reused.
pub(super) type Ino = usize;
const ROOT: Ino = 0;

type SimFileName = Arc<OsStr>;
type SimDirEntries = BTreeMap<SimFileName, Ino>;

#[derive(Clone)]
enum InodeBody {
    File(SimFile),
    Directory { current: SimDirEntries, durable: SimDirEntries },
}

#[derive(Clone)]
struct SimInode {
    body: InodeBody,
    links: u32,
    modified: Duration,
}

impl SimInode {
    fn used_bytes(&self) -> u64 {
        match &self.body {
            InodeBody::File(file) if self.links > 0 => file.allocated(),
            _ => 0,
        }
    }
}

/// A name in a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct DirectorySlot {
    dir: Ino,
    name: SimFileName,
}

/// The edits of one system call, which are atomic. `None` removes a name.
type NameChange = Arc<[(DirectorySlot, Option<Ino>)]>;

#[derive(Clone)]
pub(super) struct InodeTree {
    inodes: Arc<Vec<Arc<SimInode>>>,
    /// Oldest first.
    unsynced: Arc<Vec<NameChange>>,
    used_bytes: u64,
    /// The time since 1970 for modification times. It never runs backwards.
    pub now: Duration,
}

impl Default for InodeTree {
    fn default() -> Self {
        let root = SimInode { body: empty_directory(), links: 1, modified: Duration::ZERO };
        Self { inodes: Arc::new(vec![Arc::new(root)]), unsynced: Arc::default(), used_bytes: 0, now: Duration::ZERO }
    }
}

fn empty_directory() -> InodeBody {
    InodeBody::Directory { current: SimDirEntries::new(), durable: SimDirEntries::new() }
}

impl InodeTree {
    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Relative paths start at the root.
    pub(super) fn find(&self, path: &Path) -> Result<Ino> {
        path.components().try_fold(ROOT, |dir, component| match component {
            Component::Normal(name) => self.entries(dir)?.get(name).copied().ok_or(Errno::NOENT),
            Component::RootDir | Component::CurDir => Ok(dir),
            Component::ParentDir | Component::Prefix(_) => Err(Errno::INVAL),
        })
    }

    pub(super) fn entries(&self, dir: Ino) -> Result<&SimDirEntries> {
        match &self.inodes[dir].body {
            InodeBody::Directory { current, .. } => Ok(current),
            InodeBody::File(_) => Err(Errno::NOTDIR),
        }
    }

    pub(super) fn file(&self, ino: Ino) -> Result<&SimFile> {
        match &self.inodes[ino].body {
            InodeBody::File(file) => Ok(file),
            InodeBody::Directory { .. } => Err(Errno::ISDIR),
        }
    }

    pub(super) fn metadata(&self, ino: Ino) -> Metadata {
        let (kind, len, allocated) = self
            .file(ino)
            .map_or((LocalFileKind::Directory, 0, 0), |file| (LocalFileKind::File, file.len(), file.allocated()));
        Metadata::simulated(kind, ino as u64 + 1, len, allocated, self.inodes[ino].modified)
    }

    /// Changes a file without updating its modification time.
    pub(super) fn with_file<T>(&mut self, ino: Ino, change: impl FnOnce(&mut SimFile) -> T) -> Result<T> {
        self.with_inode(ino, |inode| match &mut inode.body {
            InodeBody::File(file) => Ok(change(file)),
            InodeBody::Directory { .. } => Err(Errno::ISDIR),
        })
    }

    pub(super) fn modify(&mut self, ino: Ino, change: impl FnOnce(&mut SimFile)) -> Result<()> {
        // Each change has a time of its own, even within one simulated millisecond.
        self.now += Duration::from_nanos(1 << 10);
        let now = self.now;
        self.with_inode(ino, |inode| inode.modified = now);
        self.with_file(ino, change)
    }

    pub(super) fn create(&mut self, path: &Path, kind: LocalFileKind) -> Result<Ino> {
        let slot = self.vacant(path)?;
        let body =
            if kind == LocalFileKind::Directory { empty_directory() } else { InodeBody::File(SimFile::default()) };
        let ino = self.inodes.len();
        Arc::make_mut(&mut self.inodes).push(Arc::new(SimInode { body, links: 0, modified: self.now }));
        self.change_names([(slot, Some(ino))].into());
        Ok(ino)
    }

    pub(super) fn link(&mut self, original: &Path, link: &Path) -> Result<()> {
        let ino = self.find(original)?;
        self.file(ino).map_err(|_| Errno::PERM)?;
        self.change_names([(self.vacant(link)?, Some(ino))].into());
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &Path, kind: LocalFileKind) -> Result<()> {
        let (slot, ino) = self.slot(path)?;
        self.check_removable(ino.ok_or(Errno::NOENT)?, kind == LocalFileKind::Directory)?;
        self.change_names([(slot, None)].into());
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> Result<()> {
        let ((source, moved), (target, replaced)) = (self.slot(from)?, self.slot(to)?);
        let moved = moved.ok_or(Errno::NOENT)?;
        match replaced {
            Some(replaced) if replaced == moved => return Ok(()),
            _ if to.starts_with(from) => return Err(Errno::INVAL),
            Some(replaced) => self.check_removable(replaced, self.entries(moved).is_ok())?,
            None => {}
        }
        self.change_names([(target, Some(moved)), (source, None)].into());
        Ok(())
    }

    /// Makes the data of a file or the entries of a directory durable, but not its own name.
    pub(super) fn sync(&mut self, ino: Ino) {
        if self.with_file(ino, SimFile::sync).is_err() {
            self.persist(|_, change| change.iter().any(|(slot, _)| slot.dir == ino));
        }
    }

    /// The number of name changes that are not durable.
    pub(super) fn unsynced_names(&self) -> usize {
        self.unsynced.len()
    }

    /// Makes the name changes durable that were made since [`Self::unsynced_names`] returned `first`.
    pub(super) fn sync_names_from(&mut self, first: usize) {
        if first < self.unsynced.len() {
            self.persist(|index, _| index >= first);
        }
    }

    /// Returns whether anything was unsynced.
    pub(super) fn cut_power(&mut self, names: SurvivingChanges, data: SurvivingChanges, random: &mut Rng) -> bool {
        let mut was_dirty = !self.unsynced.is_empty();
        let prefix = random.usize(..=self.unsynced.len());
        self.persist(|index, _| match names {
            SurvivingChanges::None => false,
            SurvivingChanges::All => true,
            SurvivingChanges::Prefix => index < prefix,
            SurvivingChanges::Subset => random.bool(),
        });
        for (slot, _) in std::mem::take(&mut self.unsynced).iter().flat_map(|change| change.iter()) {
            let InodeBody::Directory { durable, .. } = &self.inodes[slot.dir].body else { continue };
            self.set_current(slot, durable.get(&slot.name).copied());
        }
        for ino in 0..self.inodes.len() {
            if self.inodes[ino].links > 0 && self.file(ino).is_ok_and(|file| !file.is_durable()) {
                was_dirty = true;
                _ = self.with_file(ino, |file| file.cut_power(data, random));
            }
        }
        was_dirty
    }

    /// Makes the selected name changes durable, together with the earlier changes of the same names.
    fn persist(&mut self, mut is_selected: impl FnMut(usize, &NameChange) -> bool) {
        let (mut selected, mut slots) = (Vec::new(), BTreeSet::new());
        for (index, change) in self.unsynced.iter().enumerate().rev() {
            if is_selected(index, change) || change.iter().any(|(slot, _)| slots.contains(slot)) {
                slots.extend(change.iter().map(|(slot, _)| slot));
                selected.push(index);
            }
        }
        let changes: Vec<_> = selected.iter().map(|index| Arc::make_mut(&mut self.unsynced).remove(*index)).collect();
        for (slot, target) in changes.iter().rev().flat_map(|change| change.iter()) {
            self.with_inode(slot.dir, |dir| {
                if let InodeBody::Directory { durable, .. } = &mut dir.body {
                    set(durable, &slot.name, *target);
                }
            });
        }
    }

    fn change_names(&mut self, change: NameChange) {
        change.iter().for_each(|(slot, target)| self.set_current(slot, *target));
        Arc::make_mut(&mut self.unsynced).push(change);
    }

    fn set_current(&mut self, slot: &DirectorySlot, target: Option<Ino>) {
        let replaced = self.with_inode(slot.dir, |dir| match &mut dir.body {
            InodeBody::Directory { current, .. } => set(current, &slot.name, target),
            InodeBody::File(_) => None,
        });
        if let Some(ino) = target {
            self.with_inode(ino, |inode| inode.links += 1);
        }
        if let Some(ino) = replaced {
            self.with_inode(ino, |inode| inode.links -= 1);
        }
    }

    fn with_inode<T>(&mut self, ino: Ino, change: impl FnOnce(&mut SimInode) -> T) -> T {
        let inode = Arc::make_mut(&mut Arc::make_mut(&mut self.inodes)[ino]);
        self.used_bytes -= inode.used_bytes();
        let result = change(inode);
        self.used_bytes += inode.used_bytes();
        result
    }

    /// The last name of a path, and the inode that has it.
    fn slot(&self, path: &Path) -> Result<(DirectorySlot, Option<Ino>)> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Err(Errno::EXIST) };
        let dir = self.find(parent)?;
        Ok((DirectorySlot { dir, name: name.into() }, self.entries(dir)?.get(name).copied()))
    }

    fn vacant(&self, path: &Path) -> Result<DirectorySlot> {
        match self.slot(path)? {
            (slot, None) => Ok(slot),
            (_, Some(_)) => Err(Errno::EXIST),
        }
    }

    fn check_removable(&self, ino: Ino, as_directory: bool) -> Result<()> {
        match as_directory {
            true if self.entries(ino)?.is_empty() => Ok(()),
            true => Err(Errno::NOTEMPTY),
            false => self.file(ino).map(drop),
        }
    }
}

fn set(entries: &mut SimDirEntries, name: &SimFileName, target: Option<Ino>) -> Option<Ino> {
    match target {
        Some(ino) => entries.insert(Arc::clone(name), ino),
        None => entries.remove(name),
    }
}
