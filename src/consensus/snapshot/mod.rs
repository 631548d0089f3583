//! Snapshots: checkpoints of the state database, kept as directories.
//!
//! Each complete snapshot is a subdirectory `<index>-<term>-<leader>`, with the database in `db` and its log position
//! in `mark`. A snapshot is built under a name that starts with `new-`, and renamed once it is complete and synced.
//! Usually there is one snapshot; an older one is deleted when its last reader is done. Snapshots from other nodes
//! arrive in `incoming`, which survives a crash; see `receive`.

mod receive;
pub(crate) mod recovery;
mod send;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::Context;
use parking_lot::Mutex;

use super::hooks::ConsensusRarePath;
use super::records::{self, AppliedRecord};
use super::state::StateDb;
use super::types::{SnapshotMeta, TypeConfig};
use super::{damage, files};
use ringmaster_platform::fs;

pub(crate) use self::receive::{SnapshotChunk, SnapshotOffer, SnapshotReceiver};
pub(crate) use self::send::{SnapshotChunking, SnapshotDestination, install_timeout, send};

pub(crate) type RaftSnapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFiles>;

const TEMPORARY: &str = "new-";
const INCOMING: &str = "incoming";
const MARK: &str = "mark";
const DATABASE: &str = "db";

/// The snapshots of a node.
pub(crate) struct SnapshotStore {
    root: PathBuf,
    current: Mutex<Option<RaftSnapshot>>,
    /// Held while a snapshot gets its final name, because a local and a received snapshot may finish concurrently.
    finishing: Mutex<()>,
    taken: AtomicU64,
    temporary: AtomicU64,
}

/// The files of one snapshot. They are not deleted while a clone exists.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFiles(Arc<SnapshotFilesInner>);

#[derive(Debug)]
struct SnapshotFilesInner {
    dir: PathBuf,
    obsolete: AtomicBool,
    /// The node that sent this snapshot, if it was just received.
    sender: Option<u64>,
    verified: AtomicBool,
}

impl SnapshotFiles {
    fn new(dir: PathBuf) -> Self {
        Self(Arc::new(SnapshotFilesInner {
            dir,
            obsolete: AtomicBool::new(false),
            sender: None,
            verified: false.into(),
        }))
    }

    /// Wraps a received snapshot. Its files are deleted when the last clone is dropped, unless `SnapshotStore::adopt`
    /// has kept them.
    fn received(dir: PathBuf, sender: u64) -> Self {
        Self(Arc::new(SnapshotFilesInner {
            dir,
            obsolete: AtomicBool::new(true),
            sender: Some(sender),
            verified: false.into(),
        }))
    }

    pub(crate) fn sender(&self) -> Option<u64> {
        self.0.sender
    }

    /// Runs `verify` before this snapshot is sent, and remembers a success, so that an interrupted transfer resumes
    /// without another check. `send` forgets the success once it has sent all files.
    pub(crate) fn verify_once(&self, verify: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        if !self.0.verified.load(Ordering::Acquire) {
            verify()?;
            self.0.verified.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// The path of the snapshot's database.
    pub(crate) fn database(&self) -> PathBuf {
        self.0.dir.join(DATABASE)
    }

    fn name(&self) -> String {
        self.0.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn retire(&self) {
        self.0.obsolete.store(true, Ordering::Release);
    }
}

impl Drop for SnapshotFilesInner {
    fn drop(&mut self) {
        if self.obsolete.load(Ordering::Acquire)
            && let Err(error) = files::remove_dir(&self.dir)
        {
            tracing::warn!(%error, "cannot delete an old snapshot: it remains on disk until the next start");
        }
    }
}

impl SnapshotStore {
    /// Finds the newest complete snapshot in `root`, and deletes all others except incoming ones and those moved aside.
    /// A damaged snapshot is not an error, because a new one can be taken.
    ///
    /// # Errors
    /// When the directory cannot be read or changed.
    pub(crate) fn open(root: PathBuf) -> anyhow::Result<Self> {
        files::make_dir(&root)?;
        let mut newest: Option<RaftSnapshot> = None;
        let is_kept = |name: &String| name == INCOMING || name.starts_with(damage::DAMAGED_PREFIX);
        for name in files::list_names(&root)?.into_iter().filter(|name| !is_kept(name)) {
            let dir = root.join(&name);
            let complete = if name.starts_with(TEMPORARY) { None } else { read_snapshot(&dir) };
            let Some(snapshot) = complete else {
                files::remove_dir(&dir)?;
                continue;
            };
            let newer = newest.as_ref().is_none_or(|other| other.meta.last_log_id < snapshot.meta.last_log_id);
            let older = if newer { newest.replace(snapshot) } else { Some(snapshot) };
            if let Some(older) = older {
                older.snapshot.retire();
            }
        }
        Ok(Self {
            root,
            current: Mutex::new(newest),
            finishing: Mutex::default(),
            taken: AtomicU64::new(0),
            temporary: AtomicU64::new(0),
        })
    }

    pub(crate) fn current(&self) -> Option<RaftSnapshot> {
        self.current.lock().clone()
    }

    /// How many snapshots this process has taken.
    pub(crate) fn taken(&self) -> u64 {
        self.taken.load(Ordering::Relaxed)
    }

    /// Takes a snapshot while writes continue. If the current snapshot is at least as new, returns that one instead.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn take(&self, db: &StateDb) -> anyhow::Result<RaftSnapshot> {
        let (last, _) = db.applied_state()?;
        if let Some(current) = self.current().filter(|current| current.meta.last_log_id >= last) {
            return Ok(current);
        }
        let dir = self.temporary_dir()?;
        let mark = db.checkpoint(&dir.join(DATABASE))?;
        let snapshot = self.finish(&dir, &mark)?;
        self.taken.fetch_add(1, Ordering::Relaxed);
        ConsensusRarePath::SnapshotTaken.reached();
        Ok(snapshot)
    }

    /// Takes a snapshot that replaces the current one, even if the current one is at least as new.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn retake(&self, db: &StateDb) -> anyhow::Result<RaftSnapshot> {
        let dir = self.temporary_dir()?;
        let mark = db.checkpoint(&dir.join(DATABASE))?;
        self.finish_unless(&dir, &mark, |_| false)
    }

    /// Makes a snapshot that Raft has installed the current one, unless the current one is at least as new. If its
    /// database is outside this store's directory, it is first cloned into it.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn adopt(&self, snapshot: &SnapshotFiles, mark: &AppliedRecord) -> anyhow::Result<SnapshotFiles> {
        let ours = snapshot.0.dir.parent() == Some(&self.root);
        if ours && !snapshot.name().starts_with(TEMPORARY) {
            return Ok(snapshot.clone());
        }
        let dir = if ours {
            snapshot.0.dir.clone()
        } else {
            let dir = self.temporary_dir()?;
            files::clone_database(&snapshot.database(), &dir.join(DATABASE))?;
            dir
        };
        Ok(self.finish(&dir, mark)?.snapshot)
    }

    fn temporary_dir(&self) -> anyhow::Result<PathBuf> {
        let number = self.temporary.fetch_add(1, Ordering::Relaxed);
        let dir = self.root.join(format!("{TEMPORARY}{number}"));
        files::remove_dir(&dir)?;
        files::make_dir(&dir)?;
        Ok(dir)
    }

    /// Gives a complete snapshot its final name and makes it the current one. If the current one is at least as new,
    /// the new one is deleted instead.
    fn finish(&self, dir: &Path, mark: &AppliedRecord) -> anyhow::Result<RaftSnapshot> {
        let last = mark.last.as_ref().map(Into::into);
        self.finish_unless(dir, mark, |current| current.meta.last_log_id >= last)
    }

    fn finish_unless(
        &self,
        dir: &Path,
        mark: &AppliedRecord,
        keep_current: impl FnOnce(&RaftSnapshot) -> bool,
    ) -> anyhow::Result<RaftSnapshot> {
        files::write_atomically(&dir.join(MARK), |file| file.write_all(&records::seal(MARK.as_bytes(), mark)))?;
        files::sync_dir(&dir.join(DATABASE))?;
        let _finishing = self.finishing.lock();
        if let Some(current) = self.current().filter(keep_current) {
            files::remove_dir(dir)?;
            return Ok(current);
        }
        let target = self.root.join(name_of(mark));
        files::remove_dir(&target)?;
        fs::rename(dir, &target).with_context(|| format!("cannot rename {} to {}", dir.display(), target.display()))?;
        files::sync_dir(&self.root)?;
        let snapshot = snapshot_at(target, mark.clone())?;
        let old = self.current.lock().replace(snapshot.clone());
        if let Some(old) = old.filter(|old| old.snapshot.0.dir != snapshot.snapshot.0.dir) {
            old.snapshot.retire();
        }
        Ok(snapshot)
    }
}

/// The name encodes the last entry, so two snapshots with the same name have the same content.
fn name_of(mark: &AppliedRecord) -> String {
    mark.last.as_ref().map_or_else(|| "empty".to_owned(), |id| format!("{:020}-{}-{}", id.index, id.term, id.leader))
}

/// Parses the last index from a snapshot's name.
fn covered_index(name: &str) -> Option<u64> {
    name.split('-').next()?.parse().ok()
}

fn read_snapshot(dir: &Path) -> Option<RaftSnapshot> {
    let bytes = fs::read(dir.join(MARK)).ok()?;
    let mark = records::open(MARK.as_bytes(), &bytes).ok()?;
    snapshot_at(dir.to_owned(), mark).ok()
}

fn snapshot_at(dir: PathBuf, mark: AppliedRecord) -> anyhow::Result<RaftSnapshot> {
    let (last_log_id, last_membership) = mark.into_parts()?;
    Ok(RaftSnapshot { meta: SnapshotMeta { last_log_id, last_membership }, snapshot: SnapshotFiles::new(dir) })
}
