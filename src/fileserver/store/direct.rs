//! Direct I/O for large copies. It takes a tenth of the CPU time of filling the page cache, and evicts nothing from it.
//!
//! Only aligned parts use direct I/O. The end of a copy and the checksums after it use the page cache, so that the file
//! needs no padding. The page cache is also the fallback if the file system refuses direct I/O.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::io::Errno;

use crate::buffer::AlignedBuffer;
use crate::hooks::{FileServerRarePath, tuned_count};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{DIRECT_ALIGNMENT, File};

/// The read rate, in bytes per second, from which a disk counts as fast. It is more than a SATA link delivers. The
/// network cannot carry much more, so such a disk gains little from the page cache.
const FAST_DISK_RATE: u64 = 700 * 1024 * 1024;
/// A disk counts as slow after this many slow reads in a row. A few may be due to busy processors.
const SLOW_READS: u32 = 64;
/// On a slow disk, one in this many reads is still direct, to detect a fast disk that was only busy for a while.
const PROBE_INTERVAL: u32 = 32;
/// A disk with an IOPS quota is fast until the quota is spent, and then blocks a read for about this long or longer.
const STALL_THRESHOLD: Duration = Duration::from_millis(40);
/// How many reads use the page cache after a direct read has stalled. This keeps stalled direct reads far below 1 % of
/// all reads.
const CACHED_AFTER_STALL: u32 = 1024;

/// A shorter transfer gains nothing, as measured on ext4.
fn min_bytes() -> usize {
    tuned_count("direct I/O bytes", 256 * 1024, 1_024..=4_608)
}

/// `None` if the file system does not support the transfer.
fn unless_refused(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS)) => {
            FileServerRarePath::DirectIoRefused.reached();
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// The beginning of `bytes` that is fit to be written directly at `offset`. It may be empty.
pub(super) fn writable(bytes: &[u8], offset: u64) -> &[u8] {
    let is_aligned =
        bytes.as_ptr().addr().is_multiple_of(DIRECT_ALIGNMENT) && offset.is_multiple_of(DIRECT_ALIGNMENT as u64);
    let length = bytes.len() - bytes.len() % DIRECT_ALIGNMENT;
    if is_aligned && length >= min_bytes() { &bytes[..length] } else { &[] }
}

/// Writes `bytes`, the first `direct` of them directly if the file system allows it. Returns how many were written
/// directly.
pub(super) fn write(file: &File, bytes: &[u8], direct: usize, offset: u64) -> io::Result<usize> {
    let written = match direct {
        0 => 0,
        _ => unless_refused(file.write_direct_at(&bytes[..direct], offset))?.unwrap_or(0),
    };
    if written > 0 {
        FileServerRarePath::DirectWrite.reached();
    }
    file.write_all_at(&bytes[written..], offset + written as u64)?;
    Ok(written)
}

/// Reads the large copies of one disk: with direct I/O while the disk is fast, and otherwise through the page cache,
/// which serves popular files from memory and reads ahead.
#[derive(Debug, Default)]
pub(super) struct AdaptiveDirectReads {
    /// Large reads since the last fast one.
    slow: AtomicU32,
    /// The remaining reads of [`CACHED_AFTER_STALL`].
    cached: AtomicU32,
}

impl AdaptiveDirectReads {
    /// Reads exactly `range`, which begins at a chunk boundary. A read `for_repair` is direct even on a slow disk,
    /// because the data is not read again, and the kernel's read-ahead would load the disk in bursts.
    pub(super) fn read(
        &self,
        clock: &SharedClock,
        file: &File,
        range: &Range<u64>,
        for_repair: bool,
    ) -> io::Result<AlignedBuffer> {
        let length = (range.end - range.start) as usize;
        let mut buffer = AlignedBuffer::with_len(length.next_multiple_of(DIRECT_ALIGNMENT));
        let mut read = 0;
        if length >= min_bytes() && (for_repair || self.is_next_direct()) {
            let started = clock.monotonic();
            if let Some(bytes) = unless_refused(file.read_direct_at(&mut buffer, range.start))? {
                FileServerRarePath::DirectRead.reached();
                self.record(bytes, clock.monotonic().saturating_sub(started));
                read = bytes.min(length);
            }
        }
        buffer.truncate(length);
        file.read_exact_at(&mut buffer[read..], range.start + read as u64)?;
        Ok(buffer)
    }

    fn is_next_direct(&self) -> bool {
        if self.cached.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok() {
            return false;
        }
        let slow = self.slow.fetch_add(1, Ordering::Relaxed);
        slow < SLOW_READS || slow.is_multiple_of(PROBE_INTERVAL)
    }

    fn record(&self, bytes: usize, elapsed: Duration) {
        if elapsed <= Duration::from_micros(bytes as u64 * 1_000_000 / FAST_DISK_RATE) {
            self.slow.store(0, Ordering::Relaxed);
        } else if elapsed >= STALL_THRESHOLD {
            self.cached.store(CACHED_AFTER_STALL, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;
    use ringmaster_platform::fs;

    const MIB: usize = 1024 * 1024;

    fn aligned(length: usize) -> AlignedBuffer {
        let mut buffer = AlignedBuffer::with_capacity(length);
        buffer.fill(&(0..length).map(|at| (at % 251) as u8).collect::<Vec<u8>>());
        buffer
    }

    #[test]
    fn only_large_aligned_parts_are_written_directly() {
        let bytes = aligned(MIB);
        assert_eq!(writable(&bytes, 8192).len(), MIB);
        assert_eq!(writable(&bytes[..MIB - 1], 0).len(), MIB - DIRECT_ALIGNMENT);
        for (bytes, offset) in [(&bytes[1..], 0), (&bytes[..], 512), (&bytes[..min_bytes() - 1], 0)] {
            assert!(writable(bytes, offset).is_empty());
        }
    }

    #[test]
    fn works_without_direct_io_support() {
        // The kernel refuses O_DIRECT on a character device, as on a file system that lacks it.
        let file = File::options().read(true).write(true).open("/dev/zero").expect("opened");
        assert_eq!(write(&file, &aligned(MIB), MIB, 0).expect("written"), 0);
        let read =
            AdaptiveDirectReads::default().read(&SharedClock::system(), &file, &(0..MIB as u64), false).expect("read");
        assert!(read[..] == vec![0; MIB]);
    }

    #[test]
    fn a_refused_transfer_falls_back_to_the_page_cache() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        let file = fs::private().read(true).create_new(true).open(dir.path().join("file")).expect("created");
        // The odd offset stands for a disk that needs a larger alignment.
        let bytes = aligned(MIB);
        write(&file, &bytes, MIB, 1).expect("written");
        let read = |range| AdaptiveDirectReads::default().read(&SharedClock::system(), &file, &range, false);
        assert!(read(1..MIB as u64 + 1).expect("read")[..] == bytes[..]);
        assert_eq!(read(0..MIB as u64 + 2).err().map(|error| error.kind()), Some(ErrorKind::UnexpectedEof));
    }

    #[test]
    fn a_fast_disk_that_stalls_is_read_through_the_page_cache_for_a_while() {
        let reads = AdaptiveDirectReads::default();
        reads.record(MIB, STALL_THRESHOLD);
        reads.record(MIB, Duration::ZERO);
        assert!((0..CACHED_AFTER_STALL).all(|_| !reads.is_next_direct()));
        assert!(reads.is_next_direct());
    }

    #[test]
    fn a_slow_disk_is_read_through_the_page_cache_until_a_probe_is_fast() {
        let reads = AdaptiveDirectReads::default();
        let direct_reads = |count: u32, millis: u64| {
            let direct = (0..count).filter(|_| reads.is_next_direct());
            direct.map(|_| reads.record(MIB, Duration::from_millis(millis))).fold(0, |count, ()| count + 1)
        };
        assert_eq!(direct_reads(100, 1), 100);
        assert_eq!(direct_reads(SLOW_READS + 2 * PROBE_INTERVAL, 8), SLOW_READS + 2);
        assert_eq!(direct_reads(100, 1), 100);
    }
}
