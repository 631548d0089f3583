//! Buffers that are aligned for direct I/O. Large ones are reused, because the page faults of fresh memory cost more
//! than the transfer itself.

use std::mem;
use std::ops::{Deref, DerefMut};

use parking_lot::{Mutex, MutexGuard};

use ringmaster_platform::crc::CHUNK_BYTES;
use ringmaster_platform::fs::DIRECT_ALIGNMENT;

/// The capacity of the largest buffers that are reused.
pub(crate) const POOLED_BYTES: usize = 1024 * 1024;

static POOLS: [AlignedBufferPool; 2] = [
    // Enough for a dozen transfers, which use two each.
    AlignedBufferPool::new(POOLED_BYTES, 24),
    // When many downloads stall, they fall back to buffers of one chunk. Without this pool, the allocator would keep
    // half a MiB of such freed buffers for each thread.
    AlignedBufferPool::new(CHUNK_BYTES, 128),
];

/// The unused buffers of one capacity.
struct AlignedBufferPool {
    capacity: usize,
    max_idle: usize,
    idle: Mutex<Vec<Vec<u8>>>,
}

impl AlignedBufferPool {
    const fn new(capacity: usize, max_idle: usize) -> Self {
        Self { capacity, max_idle, idle: Mutex::new(Vec::new()) }
    }

    /// The pool whose buffers hold `capacity` bytes and are less than twice as large.
    fn for_capacity(capacity: usize) -> Option<&'static Self> {
        POOLS.iter().find(|pool| (pool.capacity / 2 + 1..=pool.capacity).contains(&capacity))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.idle.lock()
    }
}

/// Bytes that begin at a multiple of [`DIRECT_ALIGNMENT`].
pub(crate) struct AlignedBuffer {
    /// Longer than the capacity by the alignment, since safe Rust cannot allocate aligned bytes.
    memory: Vec<u8>,
    start: usize,
    len: usize,
    capacity: usize,
}

impl AlignedBuffer {
    /// An empty buffer. It takes at most twice its capacity in memory, beside the alignment.
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        let pool = AlignedBufferPool::for_capacity(capacity);
        let reused = pool.and_then(|pool| pool.idle().pop());
        let memory = reused.unwrap_or_else(|| vec![0; pool.map_or(capacity, |pool| pool.capacity) + DIRECT_ALIGNMENT]);
        let start = memory.as_ptr().addr().wrapping_neg() % DIRECT_ALIGNMENT;
        Self { memory, start, len: 0, capacity }
    }

    /// A buffer to read into. It may hold the bytes of an earlier transfer.
    pub(crate) fn with_len(len: usize) -> Self {
        let mut buffer = Self::with_capacity(len);
        buffer.len = len;
        buffer
    }

    /// Appends as much of `bytes` as fits, and returns the rest.
    pub(crate) fn fill<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let (taken, rest) = bytes.split_at(bytes.len().min(self.capacity - self.len));
        self.memory[self.start + self.len..][..taken.len()].copy_from_slice(taken);
        self.len += taken.len();
        rest
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.start..][..self.len]
    }
}

impl DerefMut for AlignedBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..][..self.len]
    }
}

impl AsRef<[u8]> for AlignedBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for AlignedBuffer {
    fn drop(&mut self) {
        if let Some(pool) = AlignedBufferPool::for_capacity(self.capacity) {
            let mut idle = pool.idle();
            if idle.len() < pool.max_idle {
                idle.push(mem::take(&mut self.memory));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_aligned_and_take_no_more_than_their_capacity() {
        for capacity in [0, 1, 5000, CHUNK_BYTES - 1, CHUNK_BYTES, POOLED_BYTES - 1, POOLED_BYTES, POOLED_BYTES + 1] {
            let (mut buffer, bytes) = (AlignedBuffer::with_capacity(capacity), vec![7; capacity + 3]);
            assert!(buffer.is_empty() && buffer.as_ptr().addr().is_multiple_of(DIRECT_ALIGNMENT));
            assert!(buffer.fill(&bytes[..capacity / 2]).is_empty());
            assert_eq!(buffer.fill(&bytes[capacity / 2..]).len(), 3);
            assert!(buffer[..] == bytes[..capacity]);
        }
    }

    #[test]
    fn the_pools_are_bounded() {
        for pool in &POOLS {
            let buffers: Vec<_> = (0..2 * pool.max_idle).map(|_| AlignedBuffer::with_capacity(pool.capacity)).collect();
            drop(buffers);
            assert!(pool.idle().len() <= pool.max_idle);
        }
    }
}
