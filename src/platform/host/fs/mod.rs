//! The files of a server: the subset of [`std::fs`] that servers use, with the same names, signatures and errors.
//!
//! Each function makes the same system calls as its namesake, except in a simulated process, where it uses that
//! process's [`HostDisk`]. The methods of the Unix extension traits are inherent, and the methods of [`Path`] that
//! reach the disk are functions. Programs that never run in the simulator use [`std::fs`] and [`local`](crate::local).

mod disk;
mod file;
mod linux;
mod listing;
mod metadata;
mod secure;

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use rustix::fs::{StatVfsMountFlags, statvfs};

use self::disk::simulated;
pub use self::disk::{FileLockKind, FileOpenFlags, FileSystemSpace, HostDisk, HostFile};
pub use self::file::{DIRECT_ALIGNMENT, File, OpenOptions};
pub use self::listing::{DirEntry, ReadDir, read_dir};
pub use self::metadata::Metadata;
pub use self::secure::{
    create_private, make_folder_private, make_folders, open_file, open_private, private, read_secret, sync_folder,
};
pub use crate::local::folder_of;
pub use std::fs::TryLockError;

pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    if simulated()?.is_none() {
        return std::fs::read(path);
    }
    let mut bytes = Vec::new();
    File::open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    if simulated()?.is_none() {
        return std::fs::read_to_string(path);
    }
    io::read_to_string(File::open(path)?)
}

pub fn write(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    File::create(path)?.write_all(bytes.as_ref())
}

pub fn copy(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<u64> {
    if simulated()?.is_none() {
        return std::fs::copy(from, to);
    }
    let bytes = read(from)?;
    write(to, &bytes).map(|()| bytes.len() as u64)
}

pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    match simulated()? {
        Some(host) => host.disk().rename(from.as_ref(), to.as_ref()),
        None => std::fs::rename(from, to),
    }
}

pub fn hard_link(original: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    match simulated()? {
        Some(host) => host.disk().hard_link(original.as_ref(), link.as_ref()),
        None => std::fs::hard_link(original, link),
    }
}

pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    match simulated()? {
        Some(host) => host.disk().remove_file(path.as_ref()),
        None => std::fs::remove_file(path),
    }
}

pub fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    match simulated()? {
        Some(host) => host.disk().remove_dir(path.as_ref()),
        None => std::fs::remove_dir(path),
    }
}

pub fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    if simulated()?.is_none() {
        return std::fs::remove_dir_all(path);
    }
    for entry in read_dir(&path)? {
        let entry = entry?;
        if entry.is_dir()? { remove_dir_all(entry.path()) } else { remove_file(entry.path()) }?;
    }
    remove_dir(path)
}

pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    match simulated()? {
        Some(host) => host.disk().create_dir(path.as_ref()),
        None => std::fs::create_dir(path),
    }
}

pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    match simulated()? {
        Some(host) => host.disk().create_dir_all(path.as_ref()),
        None => std::fs::create_dir_all(path),
    }
}

pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    match simulated()? {
        Some(host) => host.disk().metadata(path.as_ref()),
        None => std::fs::metadata(path).map(Metadata::from),
    }
}

pub fn symlink_metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    if simulated()?.is_some() { metadata(path) } else { std::fs::symlink_metadata(path).map(Metadata::from) }
}

pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    if simulated()?.is_some() { metadata(&path).map(|_| path.as_ref().to_owned()) } else { std::fs::canonicalize(path) }
}

/// As [`Path::exists`]: false also if the path cannot be examined.
pub fn exists(path: impl AsRef<Path>) -> bool {
    metadata(path).is_ok()
}

/// As [`Path::try_exists`].
pub fn try_exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// As [`Path::is_dir`].
pub fn is_dir(path: impl AsRef<Path>) -> bool {
    metadata(path).is_ok_and(|found| found.is_dir())
}

/// As [`Path::is_file`].
pub fn is_file(path: impl AsRef<Path>) -> bool {
    metadata(path).is_ok_and(|found| found.is_file())
}

/// Measures the file system that holds `dir`.
pub fn space(dir: impl AsRef<Path>) -> io::Result<FileSystemSpace> {
    if let Some(host) = simulated()? {
        return host.disk().space(dir.as_ref());
    }
    let stat = statvfs(dir.as_ref())?;
    Ok(FileSystemSpace {
        total: stat.f_blocks.saturating_mul(stat.f_frsize),
        free: stat.f_bavail.saturating_mul(stat.f_frsize),
        total_inodes: stat.f_files,
        free_inodes: stat.f_favail,
        read_only: stat.f_flag.contains(StatVfsMountFlags::RDONLY),
    })
}

/// Opens a file and reads from it without waiting for the disk. Returns the number of bytes read, which may be short.
///
/// # Errors
/// `EAGAIN` if the name or the data is not in the kernel's cache; `EOPNOTSUPP`, `ENOSYS`, `EINVAL` or `EPERM` if the
/// kernel, the file system or a sandbox refuses `openat2` or `RWF_NOWAIT`.
pub fn read_cached_at(path: &Path, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    if let Some(host) = simulated()? {
        return host.disk().read_cached_at(path, buffer, offset);
    }
    linux::read_cached_at(path, buffer, offset)
}
