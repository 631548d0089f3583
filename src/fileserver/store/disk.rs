//! The few calls to the operating system whose failures need care.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

use rustix::io::Errno;

use super::StoreError;
use ringmaster_platform::fs::{self, File};

/// Bytes of a file system.
#[derive(Clone, Copy, Debug)]
pub(super) struct Space {
    pub(super) total: u64,
    pub(super) free: u64,
    /// It is mounted so that nothing can be written.
    pub(super) read_only: bool,
}

/// A copy takes an inode. Where fewer than this are free, the file system is as good as full: so many writers may be
/// at work.
const LEAST_INODES: u64 = 256;

pub(super) fn space(dir: &Path) -> Result<Space, StoreError> {
    let stat = fs::space(dir).map_err(failed("cannot measure the free space of", dir))?;
    // File systems that make inodes as they need them count none.
    let out_of_inodes = stat.total_inodes > 0 && stat.free_inodes < LEAST_INODES.min(stat.total_inodes / 100);
    Ok(Space { total: stat.total, free: if out_of_inodes { 0 } else { stat.free }, read_only: stat.read_only })
}

/// Reserves a part of a file that is about to be written. A file system that cannot do that is written to all the same.
pub(super) fn preallocate(file: &File, path: &Path, part: Range<u64>) -> Result<(), StoreError> {
    match file.preallocate(part) {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL)) => {
            Ok(())
        }
        result => result.map_err(failed("cannot reserve space for", path)),
    }
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    fs::rename(from, to).map_err(failed("cannot rename a file to", to))
}

/// Removes a file; one that is not there is no error.
pub(super) fn remove(path: &Path) -> Result<bool, StoreError> {
    match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(failed("cannot remove", path)(error)),
    }
}

pub(super) fn exists(path: &Path) -> Result<bool, StoreError> {
    fs::try_exists(path).map_err(failed("cannot check for", path))
}

/// An I/O error with what was being done. A full disk becomes its own kind.
pub(super) fn failed<'a>(doing: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> StoreError + 'a {
    move |error| {
        if is_full(&error) {
            return StoreError::Full;
        }
        StoreError::Io { doing: format!("{doing} {}", path.display()), error }
    }
}

/// Whether the disk itself cannot give back what was written: a sector, or what the file system keeps of a file.
pub(super) fn is_damage(error: &io::Error) -> bool {
    [Errno::IO, Errno::UCLEAN, Errno::BADMSG].iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Has the kernel begin to write a part of a file that was just written, without waiting for it. A failure is told by the next sync.
pub(super) fn begin_writing(file: &File, part: Range<u64>) {
    // Linux starts the write-back of what it is asked to forget, and keeps those pages. `sync_file_range` would need `unsafe`.
    if !part.is_empty() {
        file.forget_cached(part.start, part.end - part.start);
    }
}

pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge)
}
