//! The few calls to the operating system whose failures need care.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

use rustix::io::Errno;

use super::BlobStoreError;
use ringmaster_platform::fs::{self, File};

/// The size and free space of a file system, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct UsableDiskSpace {
    pub(super) total: u64,
    pub(super) free: u64,
    /// The file system is mounted read-only.
    pub(super) read_only: bool,
}

/// With fewer free inodes the file system counts as full, because this many writers may each need one.
const MIN_FREE_INODES: u64 = 256;

pub(super) fn space(dir: &Path) -> Result<UsableDiskSpace, BlobStoreError> {
    let stat = fs::space(dir).map_err(failed("cannot measure the free space of", dir))?;
    // File systems that allocate inodes dynamically report a total of 0.
    let out_of_inodes = stat.total_inodes > 0 && stat.free_inodes < MIN_FREE_INODES.min(stat.total_inodes / 100);
    Ok(UsableDiskSpace {
        total: stat.total,
        free: if out_of_inodes { 0 } else { stat.free },
        read_only: stat.read_only,
    })
}

/// Preallocates a range of a file. Does nothing if the file system lacks support.
pub(super) fn preallocate(file: &File, path: &Path, range: Range<u64>) -> Result<(), BlobStoreError> {
    match file.preallocate(range) {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL)) => {
            Ok(())
        }
        result => result.map_err(failed("cannot reserve space for", path)),
    }
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<(), BlobStoreError> {
    fs::rename(from, to).map_err(failed("cannot rename a file to", to))
}

/// Removes a file, and returns whether it existed.
pub(super) fn remove(path: &Path) -> Result<bool, BlobStoreError> {
    match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(failed("cannot remove", path)(error)),
    }
}

pub(super) fn exists(path: &Path) -> Result<bool, BlobStoreError> {
    fs::try_exists(path).map_err(failed("cannot check for", path))
}

/// Adds the operation and path to an I/O error. A full disk becomes `Full`.
pub(super) fn failed<'a>(doing: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> BlobStoreError + 'a {
    move |error| {
        if is_full(&error) {
            return BlobStoreError::Full;
        }
        BlobStoreError::Io { doing: format!("{doing} {}", path.display()), error }
    }
}

/// Whether the error means an unreadable sector or corrupt file system metadata.
pub(super) fn is_damage(error: &io::Error) -> bool {
    [Errno::IO, Errno::UCLEAN, Errno::BADMSG].iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Starts writeback of a range without waiting. The next sync reports any failure.
pub(super) fn start_writeback(file: &File, range: Range<u64>) {
    // When asked to evict dirty pages, Linux starts their writeback and keeps them. `sync_file_range` would need
    // `unsafe`.
    if !range.is_empty() {
        file.forget_cached(range.start, range.end - range.start);
    }
}

pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge)
}
