//! The folder of the state, with its generations.
//!
//! Layout of the directory: one subdirectory for each generation of the database (`1`, `2`, …) and the file `current`,
//! which names one of them. A snapshot is installed by building the next generation beside the current one and
//! then replacing `current` by an atomic rename: a crash at any point leaves the old database or the new one, and
//! the other is swept away at the next start.
//!
//! Renaming the database's own directory would look simpler, but RocksDB opens its files by path whenever it needs
//! them, so every reader would have to be stopped first. This way running queries finish on the old generation, which
//! is deleted when the last of them lets go of it.
//!
//! A damaged generation is never deleted. It is moved to a folder `damaged-N` beside the others.

use std::io::Write;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::Context;

use super::super::damage::{self, DamagedStoreError};
use super::super::files;
use super::super::hooks::ConsensusBug;
use super::backend::{StateBackend, StateOpenMode};
use super::on_disk;
use ringmaster_platform::fs;

const CURRENT: &str = "current";

/// The name of a note (a small file in a generation's folder) which records that the generation disagrees with a quorum
/// of nodes. It holds the reason. Such a generation is never opened again, and is moved aside instead of deleted.
pub(crate) const DISAGREES: &str = "DISAGREES";

/// The empty note of a generation that had a checksum error. Such a generation is verified whenever it is opened, and
/// is moved aside instead of deleted.
pub(super) const CORRUPT: &str = "CORRUPT";

/// A directory with generations.
pub(super) struct StateGenerations {
    root: PathBuf,
    rocks: ringmaster_rocks::RocksOptionsFactory,
    /// The current generation.
    generation: AtomicU64,
}

/// One generation of the database. Its files stay while it is open.
pub(super) struct StateGeneration {
    dir: PathBuf,
    /// Taken when this is dropped, so that the database closes before its files are removed.
    backend: Option<Box<dyn StateBackend>>,
    obsolete: AtomicBool,
    access: StateOpenMode,
    corrupt: AtomicBool,
}

impl StateGenerations {
    pub(super) fn new(rocks: &ringmaster_rocks::RocksOptionsFactory, root: PathBuf) -> Self {
        Self { root, rocks: rocks.clone(), generation: AtomicU64::new(0) }
    }

    fn next(&self) -> u64 {
        self.generation.load(Ordering::Relaxed) + 1
    }

    /// Opens the current generation, or creates an empty one.
    pub(super) fn open(&self) -> anyhow::Result<StateGeneration> {
        let root = &self.root;
        files::make_dir(root)?;
        let present = generations(root)?;
        let generation = match read_file(&root.join(CURRENT))? {
            Some(bytes) => String::from_utf8_lossy(&bytes)
                .trim()
                .parse()
                .map_err(|_| DamagedStoreError::at(root, format!("its file {CURRENT} does not contain a number")))?,
            None if present.is_empty() => {
                point_to(root, 1)?;
                1
            }
            None => return Err(DamagedStoreError::at(root, format!("its file {CURRENT} is missing"))),
        };
        let dir = root.join(generation.to_string());
        if let Some(reason) = read_file(&dir.join(DISAGREES))? {
            let what = String::from_utf8_lossy(&reason).into_owned();
            return Err(DamagedStoreError { place: dir, what, disagreed: true }.into());
        }
        // RocksDB would create an empty database over what is left of the old one.
        if read_file(&dir.join("CURRENT"))?.is_none() {
            let is_data = |name: &String| name.ends_with(".sst") || name.ends_with(".log");
            let has_data = fs::is_dir(&dir) && files::list_names(&dir)?.iter().any(is_data);
            if has_data || present.iter().any(|other| *other != generation) {
                return Err(DamagedStoreError::at(&dir, "its file CURRENT is missing"));
            }
            // RocksDB would create the folder without syncing its name.
            files::make_dir(&dir)?;
        }
        self.generation.store(generation, Ordering::Relaxed);
        if read_file(&dir.join(CORRUPT))?.is_some() {
            match verify_blocks(&dir) {
                // All blocks are valid now, so the earlier error arose in memory or on the way from the disk, or the
                // file was restored.
                Ok(()) => fs::remove_file(dir.join(CORRUPT))?,
                Err(error) if is_bad_block(&error) => {
                    return StateGeneration::open(&self.rocks, dir, StateOpenMode::Corrupt);
                }
                Err(error) => return Err(error),
            }
        }
        match StateGeneration::open(&self.rocks, dir.clone(), StateOpenMode::Write) {
            Err(error) if is_bad_block(&error) => {
                let generation = StateGeneration::open(&self.rocks, dir, StateOpenMode::Corrupt)?;
                generation.set_note(CORRUPT, &[])?;
                Ok(generation)
            }
            opened => opened,
        }
    }

    /// Removes the other generations. To be called once the current one is known to be sound.
    pub(super) fn remove_others(&self) -> anyhow::Result<()> {
        let current = self.generation.load(Ordering::Relaxed);
        let mut others = generations(&self.root)?.into_iter().filter(|generation| *generation != current);
        others.try_for_each(|generation| discard(&self.root.join(generation.to_string())))
    }

    /// Opens a checkpoint without changing it.
    pub(super) fn read(&self, checkpoint: &Path, access: StateOpenMode) -> anyhow::Result<StateGeneration> {
        StateGeneration::open(&self.rocks, checkpoint.to_owned(), access)
    }

    /// Builds the generation after the current one from a checkpoint, which stays as it is.
    pub(super) fn build(&self, checkpoint: &Path) -> anyhow::Result<StateGeneration> {
        let dir = self.root.join(self.next().to_string());
        files::remove_dir(&dir)?;
        files::clone_database(checkpoint, &dir)?;
        StateGeneration::open(&self.rocks, dir, StateOpenMode::Write)
    }

    /// Makes the generation that was built last the current one, durably.
    pub(super) fn switch(&self) -> anyhow::Result<()> {
        point_to(&self.root, self.next())?;
        self.generation.store(self.next(), Ordering::Relaxed);
        Ok(())
    }
}

/// Opens the current generation in `root` without changing anything.
///
/// # Errors
/// When there is none, or it cannot be read.
pub(super) fn open_read_only(
    rocks: &ringmaster_rocks::RocksOptionsFactory,
    root: &Path,
) -> anyhow::Result<StateGeneration> {
    StateGeneration::open(rocks, current_dir(root)?, StateOpenMode::Read)
}

/// The folder of the current generation in `root`.
pub(crate) fn current_dir(root: &Path) -> anyhow::Result<PathBuf> {
    let path = root.join(CURRENT);
    let text = fs::read_to_string(&path).with_context(|| {
        format!("cannot read {}, which points to the state: is this the data_dir of a directory node?", path.display())
    })?;
    let generation: u64 =
        text.trim().parse().with_context(|| format!("{} does not contain a number", path.display()))?;
    let dir = root.join(generation.to_string());
    anyhow::ensure!(fs::is_file(dir.join("CURRENT")), "{} is named in {CURRENT} but does not exist", dir.display());
    Ok(dir)
}

/// Removes writes from the history of the closed state in a simulated node's `data_dir`, as when one of several
/// write-ahead logs is lost. `pick` gets the number of writes and selects those to remove.
///
/// # Errors
/// When there is no state, or the disk fails.
#[cfg(feature = "simulation")]
pub fn lose_writes(data_dir: &Path, pick: impl FnOnce(usize) -> std::ops::Range<usize>) -> anyhow::Result<()> {
    Ok(ringmaster_rocks::model::lose_writes(&current_dir(&data_dir.join("state"))?, pick)?)
}

impl StateGeneration {
    fn open(
        rocks: &ringmaster_rocks::RocksOptionsFactory,
        dir: PathBuf,
        access: StateOpenMode,
    ) -> anyhow::Result<Self> {
        let (backend, corrupt) =
            (Some(open_backend(rocks, &dir, access)?), AtomicBool::new(access == StateOpenMode::Corrupt));
        Ok(Self { backend, dir, obsolete: AtomicBool::new(false), access, corrupt })
    }

    pub(super) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Acquire)
    }

    /// Marks the generation as corrupt, and returns whether it was not marked before. A read-only generation is never
    /// marked.
    pub(super) fn set_corrupt(&self) -> bool {
        self.access == StateOpenMode::Write && !self.corrupt.swap(true, Ordering::AcqRel)
    }

    /// Its folder, for messages.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Reads a note: a small file that belongs to this generation and is not part of its checkpoints.
    pub(super) fn note(&self, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
        read_file(&self.dir.join(name))
    }

    /// Writes a note, atomically and durably.
    #[track_caller]
    pub(super) fn set_note(&self, name: &str, bytes: &[u8]) -> anyhow::Result<()> {
        files::write_atomically(&self.dir.join(name), |file| file.write_all(bytes))
    }

    /// Marks the generation's files for removal when it closes.
    pub(super) fn retire(&self) {
        self.obsolete.store(true, Ordering::Release);
    }
}

fn open_backend(
    rocks: &ringmaster_rocks::RocksOptionsFactory,
    dir: &Path,
    access: StateOpenMode,
) -> anyhow::Result<Box<dyn StateBackend>> {
    #[cfg(feature = "simulation")]
    if ringmaster_platform::host::is_simulated() {
        return super::model::open(dir, access);
    }
    on_disk::open(rocks, dir, access)
}

/// Reads every block of the closed database in `dir`.
pub(crate) fn verify_blocks(dir: &Path) -> anyhow::Result<()> {
    if ConsensusBug::NoBlockVerification.is_injected() {
        return Ok(());
    }
    #[cfg(feature = "simulation")]
    if ringmaster_platform::host::is_simulated() {
        return super::model::verify_blocks(dir);
    }
    on_disk::verify_blocks(dir)
}

/// Whether the damage is confined to a block of a table file.
fn is_bad_block(error: &anyhow::Error) -> bool {
    error.downcast_ref::<DamagedStoreError>().is_some_and(|damaged| damaged.what.contains("block checksum mismatch"))
}

impl Deref for StateGeneration {
    type Target = dyn StateBackend;

    fn deref(&self) -> &Self::Target {
        self.backend.as_deref().expect("closed only when it is dropped")
    }
}

impl Drop for StateGeneration {
    fn drop(&mut self) {
        drop(self.backend.take());
        if self.obsolete.load(Ordering::Acquire)
            && let Err(error) = discard(&self.dir)
        {
            tracing::warn!(%error, "cannot delete an old state database: it remains on disk until the next start");
        }
    }
}

fn point_to(root: &Path, generation: u64) -> anyhow::Result<()> {
    files::write_atomically(&root.join(CURRENT), |file| writeln!(file, "{generation}"))
}

fn read_file(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("cannot read {}", path.display())),
    }
}

fn generations(root: &Path) -> anyhow::Result<Vec<u64>> {
    Ok(files::list_names(root)?.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Removes a closed generation that is not current, or moves it aside if it is corrupt or disagreed with a quorum.
fn discard(dir: &Path) -> anyhow::Result<()> {
    match (read_file(&dir.join(DISAGREES))?.or(read_file(&dir.join(CORRUPT))?), dir.parent(), dir.file_name()) {
        (Some(_), Some(root), Some(name)) => {
            let aside = damage::move_aside(root, &[name.to_string_lossy().into_owned()])?;
            tracing::warn!("the damaged state was moved to {}", aside.display());
            Ok(())
        }
        _ => files::remove_dir(dir),
    }
}

/// Moves the closed state in `root` to a new folder there, and returns that folder.
///
/// # Errors
/// When the disk fails.
pub(crate) fn move_aside(root: &Path) -> anyhow::Result<PathBuf> {
    // Move the file `current` first. Generations without that file count as damaged, so the next start finishes an
    // interrupted move.
    let pointer = read_file(&root.join(CURRENT))?.map(|_| CURRENT.to_owned());
    let names: Vec<String> = pointer.into_iter().chain(generations(root)?.iter().map(u64::to_string)).collect();
    damage::move_aside(root, &names)
}
