//! The digests of a body, computed in one pass while it arrives.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use sha2::Digest as _;
use sha2::digest::common::hazmat::{SerializableState, SerializedState};
use tokio::sync::Notify;

use crate::hooks::tuned_count;
use ringmaster_domain::Sha256;
use ringmaster_platform::crc::BlobCrc;
use ringmaster_platform::hashing::{Md5Hasher, Sha256Hasher, update_together};
use ringmaster_platform::task::{self, BlockingTask};

/// The largest piece that is forwarded. The timeout per piece sets the minimum rate, so pieces should be small; each
/// wakes a task per server, so they should not be tiny. An estimate: no upload slower than 128 KiB in 3 s is useful.
pub(crate) const PIECE_BYTES: usize = 128 * 1024;

/// Less than this is hashed on the calling task, blocking it for about 20 µs. A handoff to another thread and back was
/// measured at 75 µs on two busy cores.
pub(super) const MAX_INLINE_BYTES: usize = 32 * 1024;
/// The most bytes that wait to be hashed: 2 ms of work, which covers a late wake-up of the task that reads the body.
pub(super) const MAX_QUEUED_BYTES: usize = 8 * PIECE_BYTES;
/// The most pieces that wait, so that a body in frames of one byte cannot fill the memory with their handles.
const MAX_QUEUED_PIECES: usize = 512;

/// Hashes a stream on the blocking pool while the next bytes arrive.
///
/// A job starts when the queue is half full and runs until it is empty, and a full queue blocks its producer until it
/// is half empty. So hashing, which is the slowest serial step of an upload, never waits for a fast client, each
/// wake-up moves at least half a queue, a slow client holds no thread, and a small body never leaves its task.
pub(crate) struct BodyHasher {
    shared: Arc<BodyHasherShared>,
    /// The latest job.
    job: Option<BlockingTask<()>>,
    /// The CRC of the bytes as they entered the queue.
    crc: BlobCrc,
}

struct BodyHasherShared {
    queue: Mutex<BodyHashQueue>,
    half_empty: Notify,
}

struct BodyHashQueue {
    pieces: VecDeque<Bytes>,
    bytes: usize,
    max_bytes: usize,
    /// `None` while a job is running.
    hashes: Option<Box<RunningHashes>>,
}

struct RunningHashes {
    /// `None` for the first extent of a file, whose digest is that of `file_hash`.
    blob_hash: Option<Sha256Hasher>,
    /// `None` if the body is not an extent of a larger file.
    file_hash: Option<sha2::Sha256>,
    md5: Option<Md5Hasher>,
    /// The CRC of the bytes as they were hashed.
    crc: BlobCrc,
}

/// The digests of a complete body.
pub(crate) struct BodyDigests {
    pub(crate) sha256: Sha256,
    /// The CRC that file servers verify. `None` if the bytes changed in memory before they were hashed.
    pub(crate) crc: Option<u32>,
    /// The file's SHA-256 up to the end of this body, if that is an extent.
    pub(crate) file_hash: Option<HashState>,
    /// The file's MD5 state up to the end of this body, if requested.
    pub(crate) md5: Option<Md5Hasher>,
}

/// The serialized intermediate state of a file's SHA-256, from which any node can continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashState(pub Vec<u8>);

impl HashState {
    /// The state before the first byte.
    pub fn start() -> Self {
        Self::of(&sha2::Sha256::default())
    }

    fn of(hash: &sha2::Sha256) -> Self {
        Self(hash.serialize().to_vec())
    }

    fn hash(&self) -> Option<sha2::Sha256> {
        let state = SerializedState::<sha2::Sha256>::try_from(&self.0[..]).ok()?;
        sha2::Sha256::deserialize(&state).ok()
    }

    /// The digest of the bytes hashed so far; `None` if the state is malformed.
    pub fn digest(&self) -> Option<Sha256> {
        self.hash().map(|hash| Sha256(hash.finalize().into()))
    }
}

/// The hashing job was cancelled because the runtime is shutting down.
#[derive(Debug)]
pub(crate) struct HashingAborted;

impl BodyHasher {
    pub(crate) fn new() -> Self {
        Self::resume(None, None).expect("there is no state to read")
    }

    /// For the next extent of a file, whose hashes continue from `file_hash` and `md5`. `None` if `file_hash` is
    /// malformed.
    pub(crate) fn resume(file_hash: Option<&HashState>, md5: Option<Md5Hasher>) -> Option<Self> {
        let blob_hash = file_hash.is_none_or(|state| *state != HashState::start()).then(Sha256Hasher::new);
        let file_hash = match file_hash {
            Some(state) => Some(state.hash()?),
            None => None,
        };
        let queue = BodyHashQueue {
            pieces: VecDeque::new(),
            bytes: 0,
            max_bytes: tuned_count("bytes waiting to be hashed", MAX_QUEUED_BYTES, 4096..=128 * 1024),
            hashes: Some(Box::new(RunningHashes { blob_hash, file_hash, md5, crc: BlobCrc::default() })),
        };
        let shared = Arc::new(BodyHasherShared { queue: Mutex::new(queue), half_empty: Notify::new() });
        Some(Self { shared, job: None, crc: BlobCrc::default() })
    }

    /// Takes the next bytes. Waits only if the queue is full.
    pub(crate) async fn update(&mut self, piece: Bytes) -> Result<(), HashingAborted> {
        self.crc.update(&piece);
        let (idle, is_full) = self.shared.queue().push(piece);
        if let Some(hashes) = idle {
            self.start(hashes);
        }
        while is_full && self.shared.queue().is_half_full() {
            let job = self.job.as_mut().ok_or(HashingAborted)?;
            tokio::select! {
                biased;
                () = self.shared.half_empty.notified() => {}
                _ = job => self.job = None,
            }
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<BodyDigests, HashingAborted> {
        let (idle, bytes) = {
            let mut queue = self.shared.queue();
            (queue.hashes.take(), queue.bytes)
        };
        match idle {
            Some(hashes) if bytes < tuned_count("bytes hashed in place", MAX_INLINE_BYTES, 1024..=32 * 1024) => {
                self.job = None;
                self.shared.drain(hashes);
            }
            Some(hashes) => self.start(hashes),
            None => {}
        }
        if let Some(job) = self.job {
            job.await.map_err(|_| HashingAborted)?;
        }
        let RunningHashes { blob_hash, file_hash, md5, crc } =
            *self.shared.queue().hashes.take().ok_or(HashingAborted)?;
        let state = file_hash.as_ref().map(HashState::of);
        let sha256 =
            blob_hash.map_or_else(|| Sha256(file_hash.unwrap_or_default().finalize().into()), Sha256Hasher::finish);
        let (queued, hashed) = (self.crc.finish(), crc.finish());
        Ok(BodyDigests { sha256, crc: (queued == hashed).then_some(hashed), file_hash: state, md5 })
    }

    fn start(&mut self, hashes: Box<RunningHashes>) {
        let shared = Arc::clone(&self.shared);
        self.job = Some(task::spawn_blocking(move || shared.drain(hashes)));
    }
}

impl BodyHasherShared {
    fn queue(&self) -> MutexGuard<'_, BodyHashQueue> {
        self.queue.lock()
    }

    /// Hashes pieces until the queue is empty, and puts `hashes` back.
    fn drain(&self, mut hashes: Box<RunningHashes>) {
        loop {
            let mut queue = self.queue();
            let was_half_full = queue.is_half_full();
            let Some(piece) = queue.pieces.pop_front() else {
                queue.hashes = Some(hashes);
                return;
            };
            queue.bytes -= piece.len();
            let wakes = was_half_full && !queue.is_half_full();
            drop(queue);
            if wakes {
                self.half_empty.notify_one();
            }
            let RunningHashes { blob_hash, file_hash, md5, crc } = &mut *hashes;
            update_together(md5.as_mut(), blob_hash.as_mut(), file_hash.as_mut(), &piece);
            // The CRC is computed both before queueing and here. If the two match, the bytes did not change in memory,
            // so the digests describe the data of any file server that computes the same CRC.
            crc.update(&piece);
        }
    }
}

impl BodyHashQueue {
    /// Returns the hashes if a job is to start, and whether the queue is full.
    fn push(&mut self, piece: Bytes) -> (Option<Box<RunningHashes>>, bool) {
        self.bytes += piece.len();
        self.pieces.push_back(piece);
        let idle = if self.is_half_full() { self.hashes.take() } else { None };
        (idle, self.bytes >= self.max_bytes || self.pieces.len() >= MAX_QUEUED_PIECES)
    }

    fn is_half_full(&self) -> bool {
        self.bytes >= self.max_bytes / 2 || self.pieces.len() >= MAX_QUEUED_PIECES / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_platform::hashing::sha256;

    #[tokio::test]
    async fn the_hashes_of_a_file_continue_across_its_extents() {
        let file: Bytes = (0..3 * MAX_QUEUED_BYTES + 5).map(|at| (at % 251) as u8).collect();
        let (mut file_hash, mut md5) = (Some(HashState::start()), Some(Md5Hasher::new()));
        for extent in [file.slice(..64), file.slice(64..2 * MAX_QUEUED_BYTES), file.slice(2 * MAX_QUEUED_BYTES..)] {
            let mut digest = BodyHasher::resume(file_hash.as_ref(), md5).expect("a valid state");
            for piece in extent.chunks(PIECE_BYTES - 1) {
                digest.update(extent.slice_ref(piece)).await.expect("the runtime is running");
                assert!(digest.shared.queue().bytes < MAX_QUEUED_BYTES);
            }
            let hashed = digest.finish().await.expect("the runtime is running");
            let mut crc = BlobCrc::default();
            crc.update(&extent);
            assert_eq!((hashed.sha256, hashed.crc), (sha256(&extent), Some(crc.finish())));
            (file_hash, md5) = (hashed.file_hash, hashed.md5);
        }
        let mut expected = Md5Hasher::new();
        expected.update(&file);
        assert_eq!(file_hash.and_then(|file_hash| file_hash.digest()), Some(sha256(&file)));
        assert_eq!(md5.map(Md5Hasher::finish), Some(expected.finish()));
    }

    #[tokio::test]
    async fn a_bit_that_flips_in_the_queue_is_detected() {
        let mut digest = BodyHasher::new();
        digest.update(Bytes::from_static(b"abc")).await.expect("the runtime is running");
        digest.shared.queue().pieces[0] = Bytes::from_static(b"abb");
        assert_eq!(digest.finish().await.expect("the runtime is running").crc, None);
    }
}
