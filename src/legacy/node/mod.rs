//! Upgrades the data directory of a stopped directory node.
//!
//! The old databases are only read. The new ones are built and verified in `upgrading/`, which an interrupted run
//! discards. Then `node.json` moves to `before-upgrade/`. From that point no release starts on the directory, and an
//! interrupted run only has to finish the renames. The new `node.json` comes last.

mod databases;
mod raft;
mod stores;

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use ringmaster_platform::local;
use serde_json::Value;

use crate::convert::with_tls;
use crate::data_dir::{IDENTITY, PROMISED_SCHEMA, STAGING, is_half_switched, old_identity};

/// The folder that keeps the old data.
const KEPT: &str = "before-upgrade";
/// The folders that the upgrade replaces, one at a time. At least one of `raft` and `state` is thus always in place, so
/// an older release never mistakes the data directory for an empty one.
const FOLDERS: [&str; 3] = ["raft", "state", "snapshots"];

/// The result of [`upgrade`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Upgraded {
    /// False if the directory already had a current format.
    pub converted: bool,
    /// The folder with the old data, if there is one.
    pub kept: Option<PathBuf>,
    /// The peer URLs of the cluster's first members.
    pub members: Vec<String>,
}

/// Converts a node's data directory in place. It may be interrupted at any point and repeated.
///
/// # Errors
/// When `dir` is no node's data directory, its node runs, or its data cannot be converted. The old data is intact then.
pub fn upgrade(dir: &Path) -> anyhow::Result<Upgraded> {
    ensure!(
        dir.join(IDENTITY).exists() || is_half_switched(dir),
        "{} is not the data directory of a directory node: it has no {IDENTITY}. Specify the folder set in \
         `node.data_dir`, or the configuration file",
        dir.display()
    );
    let _lock = lock(dir)?;
    let (staging, kept) = (dir.join(STAGING), dir.join(KEPT));
    let identity = old_identity(dir);
    let converted = identity.is_some() || is_half_switched(dir);
    if let Some(identity) = identity {
        check_layout(dir)?;
        stage(dir, identity).with_context(|| format!("cannot upgrade {}, whose data is unchanged", dir.display()))?;
        local::make_folders(&kept, 0o700)?;
        rename(&dir.join(IDENTITY), &kept.join(IDENTITY))?;
    }
    if converted {
        for name in FOLDERS.into_iter().chain([IDENTITY]) {
            if staging.join(name).try_exists()? {
                if dir.join(name).try_exists()? {
                    rename(&dir.join(name), &kept.join(name))?;
                }
                rename(&staging.join(name), &dir.join(name))?;
            }
        }
    }
    // The staging folder is empty by now, or absent.
    let _ = fs::remove_dir(&staging);

    let path = dir.join(IDENTITY);
    let text = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let identity: Value = serde_json::from_slice(&text)
        .with_context(|| format!("{} is damaged: restore it from a backup of this directory", path.display()))?;
    let members = identity["members"].as_array().into_iter().flatten();
    let members = members.filter_map(|member| Some(member["peer"].as_str()?.to_owned())).collect();
    Ok(Upgraded { converted, kept: kept.exists().then_some(kept), members })
}

/// Takes the lock that a node of any release holds while it runs.
fn lock(dir: &Path) -> anyhow::Result<File> {
    let path = dir.join("LOCK");
    let file = local::open_private(&path).with_context(|| format!("cannot open {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!("{} is in use by another process: stop it first", dir.display()),
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("cannot lock {}", path.display())),
    }
}

/// Fails if the directory's layout would make one of the upgrade's renames fail or overwrite existing data.
fn check_layout(dir: &Path) -> anyhow::Result<()> {
    let kept = dir.join(KEPT);
    let is_free = match fs::read_dir(&kept) {
        Ok(mut names) => names.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    ensure!(is_free, "{} already exists: move it aside, then run the command again", kept.display());
    let device = fs::metadata(dir)?.dev();
    for path in FOLDERS.map(|name| dir.join(name)) {
        let Ok(found) = fs::symlink_metadata(&path) else { continue };
        ensure!(
            found.is_dir() && found.dev() == device,
            "{} is a link or a mount point, which the upgrade cannot rename: replace it with a copy for the upgrade",
            path.display()
        );
    }
    Ok(())
}

/// Builds the complete new content of the directory in the staging folder.
fn stage(dir: &Path, mut identity: Value) -> anyhow::Result<()> {
    let staging = dir.join(STAGING);
    // Discard the staging folder of an interrupted run, because it is stale if the old release has run since.
    if staging.try_exists()? {
        fs::remove_dir_all(&staging).with_context(|| format!("cannot remove {}", staging.display()))?;
    }
    local::make_folders(&staging, 0o700).with_context(|| format!("cannot create {}", staging.display()))?;
    let owner = fs::metadata(dir.join(IDENTITY))?.uid();
    if fs::metadata(&staging)?.uid() != owner {
        fs::remove_dir(&staging)?;
        bail!(
            "the node would be unable to open files created by this user: run the command as the data's owner (`sudo \
             -u '#{owner}'`)"
        );
    }
    for name in FOLDERS {
        local::make_folders(&staging.join(name), 0o700)?;
    }
    // A node that has not joined a cluster yet has stored nothing.
    if !identity["cluster_id"].is_null() {
        databases::convert(dir, &staging)?;
    }
    identity[PROMISED_SCHEMA] = 1.into();
    for member in identity.get_mut("members").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(Value::String(peer)) = member.get_mut("peer") {
            *peer = with_tls(peer);
        }
    }
    write(&staging.join(IDENTITY), &format!("{identity:#}\n"))
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let write = || {
        let mut file = local::create_private(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        local::sync_folder(local::folder_of(path))
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Renames durably, and never over something else.
fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    ensure!(!to.try_exists()?, "{} already exists: move it aside, then run the command again", to.display());
    let rename = || {
        fs::rename(from, to)?;
        local::sync_folder(local::folder_of(to))?;
        local::sync_folder(local::folder_of(from))
    };
    rename().with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))
}
