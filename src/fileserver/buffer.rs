//! Buffers that are aligned for direct I/O. Large ones are reused, because the page faults of fresh memory cost more than the
//! transfer itself.

use std::mem;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ringmaster_platform::fs::DIRECT_ALIGNMENT;

/// The capacity of the buffers that are reused.
pub(crate) const POOLED_BYTES: usize = 1024 * 1024;
/// The most buffers that a process keeps while they are unused: enough for a dozen transfers, which use two each.
const MAX_IDLE: usize = 24;

static IDLE: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

fn idle() -> MutexGuard<'static, Vec<Vec<u8>>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Bytes that begin at a multiple of [`DIRECT_ALIGNMENT`].
pub(crate) struct Buffer {
    /// Longer than the capacity by the alignment, since safe Rust cannot allocate aligned bytes.
    memory: Vec<u8>,
    start: usize,
    len: usize,
    capacity: usize,
}

impl Buffer {
    /// An empty buffer. It takes at most twice its capacity in memory, beside the alignment.
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        let memory = if (POOLED_BYTES / 2 + 1..=POOLED_BYTES).contains(&capacity) {
            let reused = idle().pop();
            reused.unwrap_or_else(|| vec![0; POOLED_BYTES + DIRECT_ALIGNMENT])
        } else {
            vec![0; capacity + DIRECT_ALIGNMENT]
        };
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

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.start..][..self.len]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..][..self.len]
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.memory.len() == POOLED_BYTES + DIRECT_ALIGNMENT {
            let mut idle = idle();
            if idle.len() < MAX_IDLE {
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
        for capacity in [0, 1, 5000, POOLED_BYTES - 1, POOLED_BYTES, POOLED_BYTES + 1] {
            let (mut buffer, bytes) = (Buffer::with_capacity(capacity), vec![7; capacity + 3]);
            assert!(buffer.is_empty() && buffer.as_ptr().addr().is_multiple_of(DIRECT_ALIGNMENT));
            assert!(buffer.fill(&bytes[..capacity / 2]).is_empty());
            assert_eq!(buffer.fill(&bytes[capacity / 2..]).len(), 3);
            assert!(buffer[..] == bytes[..capacity]);
        }
    }

    #[test]
    fn the_pool_is_bounded() {
        let buffers: Vec<_> = (0..2 * MAX_IDLE).map(|_| Buffer::with_capacity(POOLED_BYTES)).collect();
        drop(buffers);
        assert!(idle().len() <= MAX_IDLE);
    }
}
