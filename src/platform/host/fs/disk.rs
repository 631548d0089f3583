//! The interface of a simulated file system. Its methods return the errors of the system calls that they are named
//! after.

use std::ffi::OsString;
use std::fs::TryLockError;
use std::io;
use std::ops::Range;
use std::panic::Location;
use std::path::Path;
use std::sync::Arc;

use super::metadata::Metadata;
use crate::host::{self, SimulatedHost};
use ringmaster_types::simulation;

/// The simulated process whose disk the caller must use.
///
/// # Errors
/// If the simulator is running but the caller is outside any simulated process, as a late destructor may be. Such a
/// caller must not reach the real disk.
#[inline]
pub(super) fn simulated() -> io::Result<Option<Arc<dyn SimulatedHost>>> {
    match host::current() {
        None if simulation::hooks().is_some() => Err(io::Error::other("there is no disk outside a simulated process")),
        host => Ok(host),
    }
}

/// A file system as one simulated process sees it. It has no symbolic links and no permissions.
pub trait HostDisk: Send + Sync {
    /// Opens a file, or a directory in order to sync it.
    fn open(&self, path: &Path, access: FileOpenFlags) -> io::Result<Box<dyn HostFile>>;

    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// The entries of a directory, in no particular order.
    fn list(&self, dir: &Path) -> io::Result<Vec<(OsString, Metadata)>>;

    fn create_dir(&self, path: &Path) -> io::Result<()>;

    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    fn remove_dir(&self, path: &Path) -> io::Result<()>;

    fn remove_file(&self, path: &Path) -> io::Result<()>;

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn hard_link(&self, original: &Path, link: &Path) -> io::Result<()>;

    fn space(&self, dir: &Path) -> io::Result<FileSystemSpace>;

    /// As [`read_cached_at`](super::read_cached_at).
    fn read_cached_at(&self, path: &Path, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
}

/// An open file or directory of a [`HostDisk`]. Dropping it releases its lock.
pub trait HostFile: Send + Sync {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;

    /// As [`File::read_direct_at`](super::File::read_direct_at).
    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// As [`File::write_direct_at`](super::File::write_direct_at).
    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;

    fn metadata(&self) -> io::Result<Metadata>;

    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Allocates space without changing the length.
    fn preallocate(&self, part: Range<u64>) -> io::Result<()>;

    /// Drops the clean pages of the file from the cache.
    fn forget_cached(&self);

    /// Makes the data and length of a file, or the entries of a directory, durable. `site` is the code that asks for
    /// it.
    fn sync(&self, site: &'static Location<'static>) -> io::Result<()>;

    fn try_lock(&self, lock: FileLockKind) -> Result<(), TryLockError>;
}

/// The flags of [`OpenOptions`](super::OpenOptions).
#[derive(Clone, Copy, Debug, Default)]
pub struct FileOpenFlags {
    pub read: bool,
    pub write: bool,
    pub create: bool,
    pub create_new: bool,
    pub truncate: bool,
}

/// The kind of an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileLockKind {
    Shared,
    Exclusive,
}

/// The size and state of a file system.
#[derive(Clone, Copy, Debug)]
pub struct FileSystemSpace {
    /// The size in bytes.
    pub total: u64,
    /// The bytes that an unprivileged user can still write.
    pub free: u64,
    /// Zero on file systems that allocate inodes on demand.
    pub total_inodes: u64,
    pub free_inodes: u64,
    pub read_only: bool,
}
