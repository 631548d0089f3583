//! File and directory operations that survive a power failure.

use std::io;
use std::path::Path;

use anyhow::Context;

use ringmaster_platform::fs::{self, File};

/// Makes a directory and its parents, durably.
#[track_caller]
pub(crate) fn make_dir(dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create the directory {}", dir.display()))?;
    sync_dir(dir)?;
    sync_parent(dir)
}

/// Makes the names in a directory durable.
#[track_caller]
pub(crate) fn sync_dir(dir: &Path) -> anyhow::Result<()> {
    let failed = || format!("cannot sync the directory {}", dir.display());
    File::open(dir).with_context(failed)?.sync_all().with_context(failed)
}

#[track_caller]
fn sync_parent(path: &Path) -> anyhow::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => Ok(()),
    }
}

/// Writes a file so that a crash leaves either the old or the complete new content.
#[track_caller]
pub(crate) fn write_atomically(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> anyhow::Result<()> {
    let (temporary, failed) = (path.with_extension("new"), || format!("cannot write {}", path.display()));
    let mut file = fs::private().create(true).truncate(true).open(&temporary).with_context(failed)?;
    write(&mut file).with_context(failed)?;
    file.sync_all().with_context(failed)?;
    fs::rename(&temporary, path).with_context(failed)?;
    sync_parent(path)
}

/// Removes a directory recursively. A missing directory is not an error.
pub(crate) fn remove_dir(dir: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}

/// Returns the sorted names in a directory. Names that are not UTF-8 are skipped, because this program creates none.
pub(crate) fn list_names(dir: &Path) -> anyhow::Result<Vec<String>> {
    let list = || -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.extend(entry?.file_name().into_string());
        }
        names.sort_unstable();
        Ok(names)
    };
    list().with_context(|| format!("cannot list {}", dir.display()))
}

/// Makes `target` a database of its own with the content of the closed database `source`. Table files never change, so
/// they are linked; all others are copied.
pub(crate) fn clone_database(source: &Path, target: &Path) -> anyhow::Result<()> {
    make_dir(target)?;
    for name in list_names(source)? {
        let (from, to) = (source.join(&name), target.join(&name));
        // Hard links fail across file systems, which tests and unusual mounts may involve.
        let linked = name.ends_with(".sst") && fs::hard_link(&from, &to).is_ok();
        if !linked {
            fs::copy(&from, &to)
                .and_then(|_| File::open(&to)?.sync_all())
                .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
        }
    }
    sync_dir(target)
}
