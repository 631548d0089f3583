//! Reads and restores modes and symbolic links on this machine. Nothing here follows a link at the end of a path.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustix::fs::OFlags;

use super::MODE_BITS;
use crate::error::CliError;
use crate::replacement::{PREFIX, SUFFIX, exists_error, sync_folder};
use ringmaster_platform::local::{LocalFileKind, flags, folder_of, set_modified_ms};

const SET_GROUP_ID: u32 = 0o2000;

pub(crate) fn link_target(path: &Path) -> Result<String, CliError> {
    let target = fs::read_link(path).map_err(|error| io_error("read", path, &error))?;
    let invalid = |_| CliError::usage(format!("the target of {} is not valid UTF-8", path.display()));
    target.into_os_string().into_string().map_err(invalid)
}

/// Creates a link. With `replace`, it takes the place of a file or a link in one step.
pub(crate) fn make_link(path: &Path, target: &str, replace: bool) -> Result<(), CliError> {
    let created = match path.symlink_metadata().map(|found| LocalFileKind::of(found.file_type())) {
        Err(_) => symlink(target, path),
        Ok(LocalFileKind::File | LocalFileKind::Link) if !replace => return Err(exists_error(path)),
        Ok(LocalFileKind::File | LocalFileKind::Link) => tempfile::Builder::new()
            .prefix(PREFIX)
            .suffix(SUFFIX)
            .make_in(folder_of(path), |temporary| symlink(target, temporary))
            .and_then(|link| link.persist(path).map_err(|failed| failed.error)),
        Ok(kind) => {
            let refused = format!("{} is {kind}, which a symbolic link does not replace", path.display());
            return Err(CliError::refused(refused).hint("move it aside"));
        }
    };
    created.map_err(|error| io_error("create", path, &error))?;
    sync_folder(folder_of(path))
}

pub(crate) fn mode(path: &Path) -> Result<u32, CliError> {
    Ok(path.symlink_metadata().map_err(|error| io_error("read", path, &error))?.mode() & MODE_BITS)
}

/// Sets the mode of a file or a directory. A directory keeps its own set-group-ID bit, as with chmod(1).
pub(crate) fn set_mode(path: &Path, mode: u32) -> Result<(), CliError> {
    let set = || {
        let found = path.symlink_metadata()?;
        if found.mode() & MODE_BITS == mode {
            return Ok(());
        }
        let setgid = if found.is_dir() { found.mode() & SET_GROUP_ID } else { 0 };
        let permissions = Permissions::from_mode(mode & MODE_BITS | setgid);
        match open(path) {
            // The owner cannot open the file without read permission, so set the mode by path. The path is not a
            // symbolic link, because opening one fails with a different error.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => fs::set_permissions(path, permissions),
            opened => opened?.set_permissions(permissions),
        }
    };
    set().map_err(|error| io_error("set the mode of", path, &error))
}

/// Sets a file's modification time, if this user may.
pub(crate) fn try_set_modified(path: &Path, at_ms: u64) {
    let _ = open(path).and_then(|file| set_modified_ms(&file, at_ms));
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(flags(OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY)).open(path)
}

/// The directories whose final modes are set when a download ends. Until then, each is writable by its owner. Other
/// users gain no write permission early, because they could replace an entry with a symbolic link.
#[derive(Debug, Default)]
pub(crate) struct DirectoryModes(Mutex<BTreeMap<PathBuf, u32>>);

impl DirectoryModes {
    /// Prepares a directory for changes. It ends up with the mode `wanted`, or else with its present one.
    pub(crate) fn open(&self, path: &Path, wanted: Option<u32>) -> Result<(), CliError> {
        let current = mode(path)?;
        let wanted = wanted.unwrap_or(current);
        let interim = (wanted | 0o700) & (current | !0o022);
        set_mode(path, interim)?;
        if interim != wanted {
            self.0.lock().insert(path.to_owned(), wanted);
        }
        Ok(())
    }

    /// Sets the modes, children first, and returns the first error.
    pub(crate) fn finish(&self) -> Result<(), CliError> {
        let pending = std::mem::take(&mut *self.0.lock());
        let mut result = Ok(());
        for (path, mode) in pending.iter().rev().filter(|(path, _)| path.exists()) {
            result = result.and(set_mode(path, *mode));
        }
        result
    }
}

/// Sets the modes after a failed or interrupted download. Errors are ignored, because the download reports its own.
impl Drop for DirectoryModes {
    fn drop(&mut self) {
        let _ = self.finish();
    }
}

fn io_error(verb: &str, path: &Path, error: &io::Error) -> CliError {
    CliError::local(format_args!("cannot {verb} {}", path.display()), error)
}
