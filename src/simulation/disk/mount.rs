//! The system calls of one process.

use std::ffi::OsString;
use std::fmt;
use std::io;
use std::ops::Range;
use std::panic::Location;
use std::path::{Path, PathBuf};

use rustix::io::{Errno, Result};

use super::content::PAGE_BYTES;
use super::device::{CAPACITY_BYTES, DiskCaller, IoClass, SimDevice, SimDeviceState};
use super::file::SimFile;
use super::sites;
use super::tree::Ino;
use crate::world::{self, CounterGroup};
use ringmaster_platform::fs::{self, FileLockKind, FileOpenFlags, FileSystemSpace, HostFile, Metadata, TryLockError};
use ringmaster_platform::local::LocalFileKind;

/// A process's access to its disk. Once it is closed, every operation fails with `EIO` and has no effect.
#[derive(Clone)]
pub(crate) struct DiskMount {
    pub(super) device: SimDevice,
    pub(super) user: DiskCaller,
}

impl DiskMount {
    /// Ends the access and releases the process's file locks. Its unsynced changes stay in the cache.
    pub(crate) fn close(&self) {
        let mut state = self.device.state();
        if state.is_mounted_by(self.user) {
            state.unmount();
        }
    }

    fn look_up<T>(&self, path: &Path, look: impl FnOnce(&mut SimDeviceState, Ino) -> Result<T>) -> io::Result<T> {
        self.device.call(self.user, IoClass::Lookup, (format_args!("look up"), path), |state| {
            let ino = state.tree.find(path)?;
            look(state, ino)
        })
    }

    fn change<T>(
        &self,
        what: fmt::Arguments<'_>,
        path: &Path,
        change: impl FnOnce(&mut SimDeviceState) -> Result<T>,
    ) -> io::Result<T> {
        self.device.call(self.user, IoClass::Write, (what, path), change)
    }

    fn handle(&self, state: &mut SimDeviceState, ino: Ino, path: &Path, access: FileOpenFlags) -> SimFileHandle {
        state.opened_files += 1;
        SimFileHandle { mount: self.clone(), number: state.opened_files, ino, path: path.to_owned(), access }
    }

    /// Changes the data of a file.
    fn modify(&self, state: &mut SimDeviceState, ino: Ino, change: impl FnOnce(&mut SimFile)) -> Result<()> {
        state.tree.modify(ino, change)?;
        if self.user == DiskCaller::Outside {
            state.tree.sync(ino);
        }
        Ok(())
    }

    /// The length up to which a file can grow.
    fn max_len(&self, state: &SimDeviceState, ino: Ino) -> Result<u64> {
        let free = if self.user == DiskCaller::Outside { CAPACITY_BYTES } else { state.free_bytes() };
        Ok(state.tree.file(ino)?.allocated() + free / PAGE_BYTES * PAGE_BYTES)
    }
}

fn no_space() -> Errno {
    world::count(CounterGroup::Fault, "ENOSPC");
    Errno::NOSPC
}

impl fs::HostDisk for DiskMount {
    fn open(&self, path: &Path, access: FileOpenFlags) -> io::Result<Box<dyn HostFile>> {
        let ino = match access.write {
            false => self.look_up(path, |_, ino| Ok(ino)),
            true => self.change(format_args!("open for writing"), path, |state| match state.tree.find(path) {
                Ok(_) if access.create_new => Err(Errno::EXIST),
                Ok(ino) if access.truncate => self.modify(state, ino, |file| file.set_len(0)).map(|()| ino),
                Ok(ino) => state.tree.file(ino).map(|_| ino),
                Err(Errno::NOENT) if access.create || access.create_new => state.tree.create(path, LocalFileKind::File),
                Err(errno) => Err(errno),
            }),
        }?;
        Ok(Box::new(self.handle(&mut self.device.state(), ino, path, access)))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.look_up(path, |state, ino| Ok(state.tree.metadata(ino)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<(OsString, Metadata)>> {
        self.look_up(dir, |SimDeviceState { tree, random, .. }, dir| {
            let entries = tree.entries(dir)?.iter();
            let mut entries: Vec<_> = entries.map(|(name, ino)| (name.to_os_string(), tree.metadata(*ino))).collect();
            if self.user != DiskCaller::Outside {
                random.shuffle(&mut entries);
            }
            Ok(entries)
        })
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.change(format_args!("create the directory"), path, |state| {
            if self.user != DiskCaller::Outside && state.free_bytes() < PAGE_BYTES && state.tree.find(path).is_err() {
                return Err(no_space());
            }
            state.tree.create(path, LocalFileKind::Directory).map(drop)
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        match self.metadata(path) {
            Ok(found) if found.is_dir() => Ok(()),
            Ok(_) => Err(Errno::EXIST.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                path.parent().map_or(Ok(()), |parent| self.create_dir_all(parent))?;
                self.create_dir(path)
            }
            Err(error) => Err(error),
        }
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.change(format_args!("remove the directory"), path, |state| {
            state.tree.remove(path, LocalFileKind::Directory)
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(format_args!("remove"), path, |state| state.tree.remove(path, LocalFileKind::File))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(format_args!("rename {} to", from.display()), to, |state| state.tree.rename(from, to))
    }

    fn hard_link(&self, original: &Path, link: &Path) -> io::Result<()> {
        self.change(format_args!("link {} to", original.display()), link, |state| state.tree.link(original, link))
    }

    fn space(&self, dir: &Path) -> io::Result<FileSystemSpace> {
        self.look_up(dir, |state, _| {
            let (free, read_only) = (state.free_bytes(), state.is_read_only);
            Ok(FileSystemSpace { total: CAPACITY_BYTES, free, total_inodes: 0, free_inodes: 0, read_only })
        })
    }

    fn read_cached_at(&self, path: &Path, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.device.call(self.user, IoClass::Read, (format_args!("read"), path), |state| {
            if self.user != DiskCaller::Outside && state.random.u8(..4) == 0 {
                return Err(Errno::AGAIN);
            }
            Ok(state.tree.file(state.tree.find(path)?)?.read(buffer, offset))
        })
    }
}

struct SimFileHandle {
    mount: DiskMount,
    /// Identifies the holder of a lock.
    number: u64,
    ino: Ino,
    /// The name under which it was opened.
    path: PathBuf,
    access: FileOpenFlags,
}

impl SimFileHandle {
    fn call<T>(
        &self,
        class: IoClass,
        what: fmt::Arguments<'_>,
        operation: impl FnOnce(&mut SimDeviceState) -> Result<T>,
    ) -> io::Result<T> {
        if (class == IoClass::Read && !self.access.read) || (class == IoClass::Write && !self.access.write) {
            return Err(Errno::BADF.into());
        }
        self.mount.device.call(self.mount.user, class, (what, &self.path), operation)
    }

    /// Refuses some direct transfers, as some file systems do. A misaligned one panics: after `EINVAL` the caller would
    /// fall back to the page cache, and the bug would go unnoticed.
    fn admit_direct(&self, memory: &[u8], offset: u64) -> Result<()> {
        let is_aligned = [memory.as_ptr().addr(), memory.len(), offset as usize]
            .iter()
            .all(|at| at.is_multiple_of(fs::DIRECT_ALIGNMENT));
        assert!(is_aligned, "misaligned direct I/O of {} bytes at {offset} of {}", memory.len(), self.path.display());
        let is_refused = self.mount.user != DiskCaller::Outside && self.mount.device.state().random.u8(..8) == 0;
        if is_refused { Err(Errno::INVAL) } else { Ok(()) }
    }
}

impl HostFile for SimFileHandle {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.call(IoClass::Read, format_args!("read"), |state| Ok(state.tree.file(self.ino)?.read(buffer, offset)))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        self.call(IoClass::Write, format_args!("write {} bytes at {offset} of", bytes.len()), |state| {
            let length = self.mount.max_len(state, self.ino)?.saturating_sub(offset).min(bytes.len() as u64) as usize;
            if length == 0 {
                return Err(no_space());
            }
            self.mount.modify(state, self.ino, |file| file.write(&bytes[..length], offset)).map(|()| length)
        })
    }

    fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.admit_direct(buffer, offset)?;
        self.call(IoClass::Read, format_args!("read"), |state| {
            Ok(state.tree.file(self.ino)?.read_direct(buffer, offset))
        })
    }

    /// The bytes wait in the disk's own cache, so a power cut treats them as any other unsynced write.
    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.admit_direct(bytes, offset)?;
        self.write_at(bytes, offset)
    }

    fn metadata(&self) -> io::Result<Metadata> {
        let state = self.mount.device.state();
        match self.mount.user == DiskCaller::Outside || state.is_mounted_by(self.mount.user) {
            true => Ok(state.tree.metadata(self.ino)),
            false => Err(Errno::IO.into()),
        }
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.call(IoClass::Write, format_args!("set the length to {length} of"), |state| {
            self.mount.modify(state, self.ino, |file| file.set_len(length))
        })
    }

    fn preallocate(&self, part: Range<u64>) -> io::Result<()> {
        self.call(IoClass::Write, format_args!("allocate {part:?} of"), |state| match part {
            _ if part.is_empty() => Err(Errno::INVAL),
            _ if part.end > self.mount.max_len(state, self.ino)? => Err(no_space()),
            _ => state.tree.with_file(self.ino, |file| file.preallocate(part.end)),
        })
    }

    fn forget_cached(&self) {
        let mut state = self.mount.device.state();
        if state.is_mounted_by(self.mount.user) {
            _ = state.tree.with_file(self.ino, SimFile::evict);
        }
    }

    fn sync(&self, site: &'static Location<'static>) -> io::Result<()> {
        if self.mount.user == DiskCaller::Outside {
            return Ok(());
        }
        self.call(IoClass::Sync, format_args!("sync ({}:{})", site.file(), site.line()), |state| {
            if !sites::record(site) {
                return Ok(());
            }
            if state.fails(IoClass::Sync, &self.path) {
                _ = state.tree.with_file(self.ino, |file| file.fail_sync(&mut state.random));
                return Err(Errno::IO);
            }
            state.tree.sync(self.ino);
            Ok(())
        })
    }

    fn try_lock(&self, lock: FileLockKind) -> std::result::Result<(), TryLockError> {
        let mut state = self.mount.device.state();
        if self.mount.user == DiskCaller::Outside {
            return Ok(());
        }
        if !state.is_mounted_by(self.mount.user) {
            return Err(TryLockError::Error(Errno::IO.into()));
        }
        state.locks.retain(|(holder, ..)| *holder != self.number);
        if state.locks.iter().any(|(_, ino, held)| *ino == self.ino && [*held, lock].contains(&FileLockKind::Exclusive))
        {
            return Err(TryLockError::WouldBlock);
        }
        state.locks.push((self.number, self.ino, lock));
        Ok(())
    }
}

impl Drop for SimFileHandle {
    fn drop(&mut self) {
        self.mount.device.state().locks.retain(|(holder, ..)| *holder != self.number);
    }
}
