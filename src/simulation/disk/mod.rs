//! A file system in memory that promises only what POSIX does.
//!
//! The data and length of a file are durable after a sync of the file, and a name after a sync of its directory. A
//! power cut keeps any subset of the other changes, except that sectors and renames are atomic, and that the changes of
//! one name keep their order. `file` models the data, `tree` the names, and `device` the injected errors. Start with
//! [`SimDisk`].

mod bare_host;
mod content;
mod device;
mod file;
mod mount;
mod mount_table;
mod sites;
#[cfg(test)]
mod tests;
mod tree;

use std::io;
use std::path::{Path, PathBuf};

use fastrand::Rng;

pub(crate) use self::device::DiskErrorRates;
use self::device::{CAPACITY_BYTES, DiskCaller, DiskInterruption, OnPowerCut, SimDevice};
use self::file::SurvivingChanges;
use self::mount::DiskMount;
pub(crate) use self::mount_table::MountTable;
pub(crate) use self::sites::{skip_sync, sync_sites};
use self::tree::InodeTree;

/// The disk of one machine. Clones refer to the same disk.
#[derive(Clone)]
pub(crate) struct SimDisk(SimDevice);

/// The contents of a disk at one moment, as in a snapshot of a virtual machine's volume.
#[derive(Clone)]
pub(crate) struct DiskImage(InodeTree);

impl SimDisk {
    pub(crate) fn new(name: &str, random: Rng) -> Self {
        Self(SimDevice::new(name.into(), InodeTree::default(), random))
    }

    /// Gives a new process access, and closes the previous mount. `on_power_cut` is called if the power fails while the
    /// mount is open.
    pub(crate) fn mount(&self, on_power_cut: OnPowerCut) -> DiskMount {
        let mut state = self.0.state();
        state.unmount();
        state.mounts += 1;
        state.on_power_cut = Some(on_power_cut);
        DiskMount { device: self.0.clone(), user: DiskCaller::Process(state.mounts) }
    }

    /// Closes the mount.
    pub(crate) fn unmount(&self) {
        self.0.state().unmount();
    }

    /// Closes the mount, and loses a random part of the unsynced changes.
    pub(crate) fn cut_power(&self) {
        self.0.cut_power();
    }

    /// Lets this many changes and syncs complete, and cuts the power just before or after the next. The count continues
    /// with the next process if this one ends first.
    pub(crate) fn cut_power_after(&self, operations: u64) {
        self.0.state().countdown = Some((operations, DiskInterruption::PowerCut));
    }

    /// As [`Self::cut_power_after`], but calls `end_process` instead, and the unsynced changes stay in the cache.
    pub(crate) fn interrupt_after(&self, operations: u64, end_process: Box<dyn FnOnce() + Send>) {
        self.0.state().countdown = Some((operations, DiskInterruption::Call(end_process)));
    }

    /// Cancels [`Self::cut_power_after`] and [`Self::interrupt_after`].
    pub(crate) fn cancel_power_cut(&self) {
        self.0.state().countdown = None;
    }

    /// Injects I/O errors. `DiskErrorRates::default()` ends them.
    pub(crate) fn set_errors(&self, errors: DiskErrorRates) {
        self.0.state().errors = errors;
    }

    /// Fills the disk with somebody else's data until only this many bytes are free. `None` removes that data.
    pub(crate) fn set_free_bytes(&self, free_bytes: Option<u64>) {
        let mut state = self.0.state();
        state.limit_bytes = free_bytes.map_or(CAPACITY_BYTES, |free| state.tree.used_bytes() + free);
    }

    pub(crate) fn set_read_only(&self, is_read_only: bool) {
        self.0.state().is_read_only = is_read_only;
    }

    /// Inverts the bits of `mask` in one byte of a file, leaving its modification time. Doing so again repairs it.
    pub(crate) fn corrupt(&self, path: &Path, offset: u64, mask: u8) -> io::Result<()> {
        let tree = &mut self.0.state().tree;
        Ok(tree.with_file(tree.find(path)?, |file| file.corrupt(offset, mask))?)
    }

    /// Leaves a file unsynced, as if it had just been copied there. Its bytes survive a power cut all the same.
    pub(crate) fn rewrite(&self, path: &Path) -> io::Result<()> {
        let tree = &mut self.0.state().tree;
        Ok(tree.with_file(tree.find(path)?, file::SimFile::rewrite)?)
    }

    /// Whether a file exists, and its name and all writes to it have been synced.
    pub(crate) fn is_synced(&self, path: &Path) -> bool {
        let durable = self.durable_copy().0.state().tree.find(path);
        let tree = &self.0.state().tree;
        durable.is_ok_and(|ino| tree.find(path) == Ok(ino) && tree.file(ino).is_ok_and(file::SimFile::is_synced))
    }

    /// An image that a power cut could leave now. The disk itself is unaffected.
    pub(crate) fn image(&self) -> DiskImage {
        let state = &mut *self.0.state();
        let mut tree = state.tree.clone();
        let [names, data] = [(); 2].map(|()| SurvivingChanges::choose(&mut state.random));
        tree.cut_power(names, data, &mut state.random);
        DiskImage(tree)
    }

    /// Replaces the contents. A running process loses power first.
    pub(crate) fn restore(&self, image: &DiskImage) {
        self.cut_power();
        self.0.state().tree = image.0.clone();
    }

    /// Removes all contents. A running process loses power first.
    pub(crate) fn wipe(&self) {
        self.restore(&DiskImage(InodeTree::default()));
    }

    /// Runs synchronous code with `platform::fs` on this disk, from inside or outside any process. It sees unsynced
    /// changes, and is exempt from injected errors and locks. Its changes are durable at once, and its reads do not
    /// affect the run.
    pub(crate) fn inspect<T>(&self, work: impl FnOnce() -> T) -> T {
        bare_host::within(DiskMount { device: self.0.clone(), user: DiskCaller::Outside }, work)
    }

    /// The files below a directory with their lengths, in the order of their names.
    pub(crate) fn files(&self, dir: impl AsRef<Path>) -> Vec<(PathBuf, u64)> {
        fn collect(tree: &InodeTree, ino: tree::Ino, path: PathBuf, files: &mut Vec<(PathBuf, u64)>) {
            match tree.entries(ino) {
                Ok(entries) => entries.iter().for_each(|(name, ino)| collect(tree, *ino, path.join(&**name), files)),
                Err(_) => files.push((path, tree.metadata(ino).len())),
            }
        }
        let (tree, mut files) = (&self.0.state().tree, Vec::new());
        if let Ok(ino) = tree.find(dir.as_ref()) {
            collect(tree, ino, dir.as_ref().to_owned(), &mut files);
        }
        files
    }

    /// An independent disk with the current contents, including unsynced changes.
    pub(crate) fn current_view(&self) -> Self {
        let state = self.0.state();
        Self(SimDevice::new(state.name.clone(), state.tree.clone(), Rng::with_seed(0)))
    }

    /// An independent disk with what remains if the power fails now and all unsynced changes are lost.
    pub(crate) fn durable_copy(&self) -> Self {
        let copy = self.current_view();
        copy.0.state().tree.cut_power(SurvivingChanges::None, SurvivingChanges::None, &mut Rng::with_seed(0));
        copy
    }
}
