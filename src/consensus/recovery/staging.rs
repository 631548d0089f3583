//! The folder in which a recovery builds the new log and state, and their exchange with the old ones.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::super::files;
use super::super::formation::{IDENTITY_FILE, NodeDataDir, STAGING};
use ringmaster_platform::fs::{self, File};
use ringmaster_types::Generation;

/// The folders of a data directory that a recovery replaces.
const STORES: [&str; 3] = ["raft", "state", "snapshots"];
/// In the staging folder: the `node.json` that the recovery replaces.
const OLD_IDENTITY: &str = "replaced.json";

/// The staging folder of a data directory. Until `seal` is called, it holds only copies and is removed when this value
/// is dropped.
pub(super) struct RecoveryStagingDir {
    path: PathBuf,
    is_sealed: bool,
}

impl RecoveryStagingDir {
    /// Replaces the leftovers of an uncommitted earlier attempt. The caller holds the lock.
    pub(super) fn create(dir: &Path) -> anyhow::Result<Self> {
        let device = fs::metadata(dir)?.dev();
        for store in STORES.map(|name| dir.join(name)) {
            let is_elsewhere = fs::symlink_metadata(&store).is_ok_and(|it| it.is_symlink() || it.dev() != device);
            ensure!(
                !is_elsewhere,
                "{} is a link or a mount point, which a recovery cannot rename: copy the data directory onto one file \
                 system (`cp -aL`) and recover the copy",
                store.display()
            );
        }
        remove(dir)?;
        let path = dir.join(STAGING);
        files::make_dir(&path)?;
        Ok(Self { path, is_sealed: false })
    }

    pub(super) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Copies the folder `source` to `name` in the staging folder, so that opening it leaves the original untouched.
    pub(super) fn copy(&self, source: &Path, name: &str) -> anyhow::Result<PathBuf> {
        let target = self.join(name);
        copy_tree(source, &target)?;
        Ok(target)
    }

    /// Adds the identity that is about to be replaced, and keeps the folder from now on.
    pub(super) fn seal(mut self, dir: &Path) -> anyhow::Result<()> {
        let identity = dir.join(IDENTITY_FILE);
        if exists(&identity)? {
            copy_file(&identity, &self.join(OLD_IDENTITY))?;
        }
        files::sync_dir(&self.path)?;
        self.is_sealed = true;
        Ok(())
    }
}

impl Drop for RecoveryStagingDir {
    fn drop(&mut self) {
        if !self.is_sealed {
            // The next recovery removes any leftovers.
            drop(files::remove_dir(&self.path));
        }
    }
}

/// Locks a data directory, which must belong to the current user so that its node can read what a recovery writes.
pub(super) fn lock(dir: &Path) -> anyhow::Result<NodeDataDir> {
    if let Ok(found) = fs::metadata(dir) {
        let (owner, user) = (found.uid(), rustix::process::geteuid().as_raw());
        ensure!(owner == user, "{} belongs to user {owner}: run this command as that user (`sudo -u`)", dir.display());
    }
    NodeDataDir::acquire(dir).context("recovery requires a stopped node")
}

/// Refuses a data directory that holds anything but the leftovers of an earlier attempt.
pub(super) fn ensure_vacant(dir: &Path) -> anyhow::Result<()> {
    let names = if exists(dir)? { files::list_names(dir)? } else { Vec::new() };
    if let Some(name) = names.iter().find(|name| ![STAGING, "LOCK", "lost+found", "node.new"].contains(&name.as_str()))
    {
        bail!("{} is not empty (it holds {name}): stop its node and move the folder aside", dir.display());
    }
    Ok(())
}

/// Moves the old stores to a folder of their own and the staged ones into their place. Returns that folder, if there
/// were old stores. It may be repeated after a crash at any point, because a store is moved aside only while its
/// replacement is still in the staging folder.
pub(super) fn swap(dir: &Path, generation: Generation) -> anyhow::Result<Option<PathBuf>> {
    let (staging, replaced_dir) = (dir.join(STAGING), dir.join(format!("before-generation-{generation}")));
    ensure!(
        exists(&staging)?,
        "{} is missing, so the interrupted recovery cannot be finished: put it back. The node's earlier files are in {} \
         and {}",
        staging.display(),
        dir.display(),
        replaced_dir.display()
    );
    let keep = |source: &Path, name: &str| {
        if !exists(source)? {
            return Ok(());
        }
        files::make_dir(&replaced_dir)?;
        rename(source, &replaced_dir.join(name))
    };
    keep(&staging.join(OLD_IDENTITY), IDENTITY_FILE)?;
    for name in STORES {
        if exists(&staging.join(name))? {
            keep(&dir.join(name), name)?;
            rename(&staging.join(name), &dir.join(name))?;
        }
    }
    Ok(exists(&replaced_dir)?.then_some(replaced_dir))
}

pub(super) fn remove(dir: &Path) -> anyhow::Result<()> {
    files::remove_dir(&dir.join(STAGING))
}

fn exists(path: &Path) -> anyhow::Result<bool> {
    fs::try_exists(path).with_context(|| format!("cannot look for {}", path.display()))
}

fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::rename(from, to).with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(files::sync_dir)
}

/// Table files never change, so they are linked instead of copied.
fn copy_tree(source: &Path, target: &Path) -> anyhow::Result<()> {
    let names = files::list_names(source)?;
    files::make_dir(target)?;
    for name in names {
        let (from, to) = (source.join(&name), target.join(&name));
        if fs::is_dir(&from) {
            copy_tree(&from, &to)?;
        } else if !name.ends_with(".sst") || fs::hard_link(&from, &to).is_err() {
            copy_file(&from, &to)?;
        }
    }
    files::sync_dir(target)
}

fn copy_file(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copied = fs::copy(from, to).and_then(|_| File::open(to)?.sync_all());
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}
