//! Holds the uncommitted bytes of one file at their offsets.
//!
//! One short contiguous run of bytes stays in memory, so that a small commit need not create and delete a file in the
//! cache folder.

use std::io;
use std::os::unix::fs::FileExt;

use tempfile::NamedTempFile;

use crate::cache::MountCache;

/// The longest run that stays in memory. For a longer one, uploading the bytes costs more than creating a temporary
/// file does.
const MAX_RUN: u64 = 64 << 10;
/// Writes go to a file once the mount has this many uncommitted bytes, which bounds the memory of all runs.
const MAX_DIRTY: u64 = 8 << 20;
/// Free space that the cache disk needs for a new in-memory run, because the runs of failed commits are saved there.
const MIN_FREE: u64 = 8 * MAX_DIRTY;

#[derive(Default)]
pub(crate) struct WriteSpool {
    /// The offset of `run`.
    start: u64,
    /// Empty once there is a file.
    run: Vec<u8>,
    /// A sparse file with the bytes at their offsets.
    file: Option<NamedTempFile>,
}

impl WriteSpool {
    pub(crate) fn write(&mut self, cache: &MountCache, offset: u64, data: &[u8]) -> io::Result<()> {
        if self.run.is_empty() {
            self.start = offset;
        }
        if self.file.is_none()
            && cache.dirty_bytes() < MAX_DIRTY
            && let Some(at) = offset.checked_sub(self.start).filter(|at| *at <= self.run.len() as u64)
            && at + data.len() as u64 <= MAX_RUN
            && (!self.run.is_empty() || cache.free_disk_bytes() >= MIN_FREE)
        {
            let range = at as usize..at as usize + data.len();
            self.run.resize(self.run.len().max(range.end), 0);
            self.run[range].copy_from_slice(data);
            return Ok(());
        }
        let file = self.file(cache)?;
        disk_io(data.len(), || file.as_file().write_all_at(data, offset))
    }

    /// Reads bytes that were written.
    pub(crate) fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if let Some(file) = &self.file {
            return disk_io(buffer.len(), || file.as_file().read_exact_at(buffer, offset));
        }
        let bytes = offset.checked_sub(self.start).and_then(|at| self.run.get(at as usize..)?.get(..buffer.len()));
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    /// Moves the bytes to a file if they are in memory. After an error they remain in memory.
    pub(crate) fn file(&mut self, cache: &MountCache) -> io::Result<&NamedTempFile> {
        match &mut self.file {
            Some(file) => Ok(file),
            none => {
                let file = cache.new_spool()?;
                file.as_file().write_all_at(&self.run, self.start)?;
                self.run = Vec::new();
                Ok(none.insert(file))
            }
        }
    }

    /// `None` if nothing was written.
    pub(crate) fn into_file(mut self, cache: &MountCache) -> io::Result<Option<NamedTempFile>> {
        if !self.run.is_empty() && self.file(cache).is_err() {
            cache.evict_to(0);
            self.file(cache)?;
        }
        Ok(self.file)
    }
}

/// Runs blocking I/O. Small transfers run inline, because the page cache completes them faster than the runtime can
/// move its other tasks to another thread.
fn disk_io<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= 256 << 10 { work() } else { tokio::task::block_in_place(work) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_short_run_stays_in_memory_and_no_byte_is_lost() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let cache = MountCache::open(folder.path(), 1 << 30)?;
        for (offset, length, in_memory) in
            [(11, 1, true), (12, 5, true), (14, 1, true), (15, 1, false), (9, 2, false), (14, MAX_RUN as usize, false)]
        {
            let (mut spool, mut expected) = (WriteSpool::default(), vec![0; 14.max(offset + length)]);
            for (at, data) in [(10, b"abcd".to_vec()), (offset, vec![b'x'; length])] {
                spool.write(&cache, at as u64, &data)?;
                expected[at..at + data.len()].copy_from_slice(&data);
            }
            let mut read = [0; 4];
            spool.read(10, &mut read)?;
            assert_eq!((&read[..], spool.file.is_none()), (&expected[10..14], in_memory), "{length} at {offset}");
            assert_eq!(spool.into_file(&cache)?.map(std::fs::read).transpose()?, Some(expected));
        }
        cache.add_dirty(MAX_DIRTY);
        let mut spool = WriteSpool::default();
        spool.write(&cache, 0, b"a")?;
        assert!(spool.file.is_some());
        Ok(())
    }
}
