//! The system calls that only Linux has. Only file servers use them; a client that is built for another system gets
//! errors.

pub(super) use calls::{directly, forget_cached, preallocate, read_cached_at};

#[cfg(target_os = "linux")]
mod calls {
    use std::fs::File;
    use std::io::{self, IoSliceMut};
    use std::num::NonZeroU64;
    use std::ops::Range;
    use std::path::Path;

    use rustix::fs::{
        Advice, CWD, FallocateFlags, Mode, OFlags, ResolveFlags, fadvise, fallocate, fcntl_getfl, fcntl_setfl, openat2,
    };
    use rustix::io::{ReadWriteFlags, preadv2};

    /// Sets `O_DIRECT` for one transfer only, because the same descriptor also serves unaligned ones. The exclusive
    /// reference keeps those out meanwhile.
    pub(crate) fn directly(file: &mut File, transfer: impl FnOnce(&File) -> io::Result<usize>) -> io::Result<usize> {
        let file = &*file;
        let flags = fcntl_getfl(file)?;
        fcntl_setfl(file, flags | OFlags::DIRECT)?;
        let transferred = transfer(file);
        fcntl_setfl(file, flags)?;
        transferred
    }

    pub(crate) fn preallocate(file: &File, part: Range<u64>) -> io::Result<()> {
        Ok(fallocate(file, FallocateFlags::KEEP_SIZE, part.start, part.end - part.start)?)
    }

    pub(crate) fn forget_cached(file: &File, start: u64, bytes: u64) {
        _ = fadvise(file, start, NonZeroU64::new(bytes), Advice::DontNeed);
    }

    pub(crate) fn read_cached_at(path: &Path, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        // Updating the access time would be a write.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOATIME | OFlags::NONBLOCK;
        let file = openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED)?;
        Ok(preadv2(&file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    use std::fs::File;
    use std::io;
    use std::ops::Range;
    use std::path::Path;

    use rustix::io::Errno;

    pub(crate) fn directly(_: &mut File, _: impl FnOnce(&File) -> io::Result<usize>) -> io::Result<usize> {
        Err(Errno::NOSYS.into())
    }

    pub(crate) fn preallocate(_: &File, _: Range<u64>) -> io::Result<()> {
        Err(Errno::NOSYS.into())
    }

    pub(crate) fn forget_cached(_: &File, _: u64, _: u64) {}

    pub(crate) fn read_cached_at(_: &Path, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(Errno::NOSYS.into())
    }
}
