//! Open files.

use std::fmt;
use std::fs::TryLockError;
use std::io::{self, ErrorKind, IoSlice, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::panic::Location;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::RwLock;

use super::disk::{FileLockKind, FileOpenFlags, HostFile, simulated};
use super::linux;
use super::metadata::Metadata;

/// Direct I/O needs addresses, lengths and offsets that are multiples of this: the largest sector size in common use.
pub const DIRECT_ALIGNMENT: usize = 4096;

/// As [`std::fs::OpenOptions`].
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    access: FileOpenFlags,
    mode: Option<u32>,
}

impl OpenOptions {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn read(&mut self, read: bool) -> &mut Self {
        self.access.read = read;
        self
    }

    pub fn write(&mut self, write: bool) -> &mut Self {
        self.access.write = write;
        self
    }

    pub fn create(&mut self, create: bool) -> &mut Self {
        self.access.create = create;
        self
    }

    pub fn create_new(&mut self, create_new: bool) -> &mut Self {
        self.access.create_new = create_new;
        self
    }

    pub fn truncate(&mut self, truncate: bool) -> &mut Self {
        self.access.truncate = truncate;
        self
    }

    /// The permissions of a new file, before the umask is applied.
    pub fn mode(&mut self, mode: u32) -> &mut Self {
        self.mode = Some(mode);
        self
    }

    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        if let Some(host) = simulated()? {
            let file = host.disk().open(path.as_ref(), self.access)?;
            return Ok(File(FileBackend::Simulated(SimulatedFileHandle { file, position: AtomicU64::new(0) })));
        }
        let FileOpenFlags { read, write, create, create_new, truncate } = self.access;
        let mut options = std::fs::OpenOptions::new();
        options.read(read).write(write).create(create).create_new(create_new).truncate(truncate);
        if let Some(mode) = self.mode {
            options.mode(mode);
        }
        options.open(path).map(File::from)
    }
}

/// As [`std::fs::File`] with [`std::os::unix::fs::FileExt`].
#[derive(Debug)]
pub struct File(FileBackend);

#[derive(Debug)]
enum FileBackend {
    /// `O_DIRECT` is a flag of the descriptor, and makes unaligned transfers fail. A direct transfer therefore holds
    /// the lock exclusively while the flag is set. All other calls share it.
    Real(RwLock<std::fs::File>),
    Simulated(SimulatedFileHandle),
}

impl From<std::fs::File> for File {
    fn from(file: std::fs::File) -> Self {
        Self(FileBackend::Real(RwLock::new(file)))
    }
}

impl File {
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().read(true).open(path)
    }

    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().write(true).create(true).truncate(true).open(path)
    }

    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        match &self.0 {
            FileBackend::Real(file) => file.read().metadata().map(Metadata::from),
            FileBackend::Simulated(open) => open.file.metadata(),
        }
    }

    pub fn set_len(&self, length: u64) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => file.read().set_len(length),
            FileBackend::Simulated(open) => open.file.set_len(length),
        }
    }

    /// As `fchown`.
    pub fn set_owner(&self, user: u32, group: u32) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => std::os::unix::fs::fchown(&*file.read(), Some(user), Some(group)),
            FileBackend::Simulated(_) => Ok(()),
        }
    }

    /// Syncs data and metadata. The simulator identifies each sync by the location of its caller, so that a test can
    /// skip that sync.
    #[track_caller]
    pub fn sync_all(&self) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => file.read().sync_all(),
            FileBackend::Simulated(open) => open.file.sync(Location::caller()),
        }
    }

    #[track_caller]
    pub fn sync_data(&self) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => file.read().sync_data(),
            FileBackend::Simulated(open) => open.file.sync(Location::caller()),
        }
    }

    pub fn try_lock(&self) -> Result<(), TryLockError> {
        match &self.0 {
            FileBackend::Real(file) => file.read().try_lock(),
            FileBackend::Simulated(open) => open.file.try_lock(FileLockKind::Exclusive),
        }
    }

    pub fn try_lock_shared(&self) -> Result<(), TryLockError> {
        match &self.0 {
            FileBackend::Real(file) => file.read().try_lock_shared(),
            FileBackend::Simulated(open) => open.file.try_lock(FileLockKind::Shared),
        }
    }

    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => file.read().read_exact_at(buffer, offset),
            FileBackend::Simulated(open) => {
                SimulatedFileCursor { file: &*open.file, position: &offset.into() }.read_exact(buffer)
            }
        }
    }

    pub fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => file.read().write_all_at(bytes, offset),
            FileBackend::Simulated(open) => {
                SimulatedFileCursor { file: &*open.file, position: &offset.into() }.write_all(bytes)
            }
        }
    }

    /// One read that bypasses the page cache, see [`DIRECT_ALIGNMENT`]. No other thread may use this handle meanwhile.
    ///
    /// # Errors
    /// Those of the system calls, including `EINVAL`, `EOPNOTSUPP` and `ENOSYS` where direct I/O is not supported.
    pub fn read_direct_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        match &self.0 {
            FileBackend::Real(file) => linux::directly(&mut file.write(), |file| file.read_at(buffer, offset)),
            FileBackend::Simulated(open) => open.file.read_direct_at(buffer, offset),
        }
    }

    /// As [`Self::read_direct_at`], for a write. It still needs a sync.
    pub fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        match &self.0 {
            FileBackend::Real(file) => linux::directly(&mut file.write(), |file| file.write_at(bytes, offset)),
            FileBackend::Simulated(open) => open.file.write_direct_at(bytes, offset),
        }
    }

    /// Allocates space for a part of the file without changing its length.
    ///
    /// # Errors
    /// Those of the system call, including `EOPNOTSUPP`, `ENOSYS` and `EINVAL` where it is not supported.
    pub fn preallocate(&self, part: Range<u64>) -> io::Result<()> {
        match &self.0 {
            FileBackend::Real(file) => linux::preallocate(&file.read(), part),
            FileBackend::Simulated(open) => open.file.preallocate(part),
        }
    }

    /// Advises the kernel to drop the clean pages of a part from its cache, and to start writing the dirty ones. Zero
    /// `bytes` means up to the end of the file.
    pub fn forget_cached(&self, start: u64, bytes: u64) {
        match &self.0 {
            FileBackend::Real(file) => linux::forget_cached(&file.read(), start, bytes),
            FileBackend::Simulated(open) => open.file.forget_cached(),
        }
    }
}

macro_rules! forward {
    ($method:ident($($argument:ident: $type:ty)?) -> $result:ty) => {
        fn $method(&mut self $(, $argument: $type)?) -> io::Result<$result> {
            match &self.0 {
                FileBackend::Real(file) => (&mut &*file.read()).$method($($argument)?),
                FileBackend::Simulated(open) => SimulatedFileCursor { file: &*open.file, position: &open.position }.$method($($argument)?),
            }
        }
    };
}

/// Implements the I/O traits. Methods that std specialises for files are forwarded, so that the system calls stay the
/// same.
macro_rules! streams {
    ($file:ty) => {
        impl Read for $file {
            forward!(read(buffer: &mut [u8]) -> usize);
            forward!(read_to_end(buffer: &mut Vec<u8>) -> usize);
            forward!(read_to_string(buffer: &mut String) -> usize);
        }

        impl Write for $file {
            forward!(write(bytes: &[u8]) -> usize);
            forward!(write_vectored(parts: &[IoSlice<'_>]) -> usize);
            forward!(flush() -> ());
        }

        impl Seek for $file {
            forward!(seek(to: SeekFrom) -> u64);
        }
    };
}

streams!(File);
streams!(&File);

struct SimulatedFileHandle {
    file: Box<dyn HostFile>,
    position: AtomicU64,
}

impl fmt::Debug for SimulatedFileHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulated").field("position", &self.position).finish_non_exhaustive()
    }
}

/// Sequential access to a simulated file.
struct SimulatedFileCursor<'a> {
    file: &'a dyn HostFile,
    position: &'a AtomicU64,
}

impl SimulatedFileCursor<'_> {
    fn advance(&self, transfer: impl FnOnce(u64) -> io::Result<usize>) -> io::Result<usize> {
        let bytes = transfer(self.position.load(Relaxed))?;
        self.position.fetch_add(bytes as u64, Relaxed);
        Ok(bytes)
    }
}

impl Read for SimulatedFileCursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.advance(|position| self.file.read_at(buffer, position))
    }
}

impl Write for SimulatedFileCursor<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.advance(|position| self.file.write_at(bytes, position))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for SimulatedFileCursor<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let (base, distance) = match to {
            SeekFrom::Start(position) => (position, 0),
            SeekFrom::Current(distance) => (self.position.load(Relaxed), distance),
            SeekFrom::End(distance) => (self.file.metadata()?.len(), distance),
        };
        let position = base.checked_add_signed(distance).ok_or(ErrorKind::InvalidInput)?;
        self.position.store(position, Relaxed);
        Ok(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[repr(align(4096))]
    struct AlignedBlock([u8; DIRECT_ALIGNMENT]);

    #[test]
    fn unaligned_reads_succeed_during_direct_reads_of_the_same_descriptor() -> io::Result<()> {
        let file = File::from(tempfile::tempfile()?);
        file.write_all_at(&[7; DIRECT_ALIGNMENT], 0)?;
        std::thread::scope(|scope| {
            let direct = scope.spawn(|| {
                let mut block = AlignedBlock([0; DIRECT_ALIGNMENT]);
                for _ in 0..100 {
                    // The file system may not support direct I/O.
                    _ = file.read_direct_at(&mut block.0, 0);
                }
            });
            while !direct.is_finished() {
                file.read_exact_at(&mut [0; 3], 1)?;
            }
            Ok(())
        })
    }
}
