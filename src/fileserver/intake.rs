//! Receiving a copy. The body is gathered in aligned buffers, and one is written while the next one is filled.

use std::error::Error;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::buffer::{AlignedBuffer, POOLED_BYTES};
use super::store::{BlobStore, BlobStoreError, CopyWriter, DurableCopy, NewCopy};
use super::transfer::{IntakeError, blocking, join_task, spawn_counted};
use crate::hooks::{FileServerRarePath, tuned_count};
use ringmaster_platform::fs::DIRECT_ALIGNMENT;
use ringmaster_platform::task::BlockingTask;
use ringmaster_protocol::blob::BlobDigests;
use ringmaster_types::Sha256;

/// The size of one write.
fn piece_bytes() -> usize {
    DIRECT_ALIGNMENT * tuned_count("transfer piece pages", POOLED_BYTES / DIRECT_ALIGNMENT, 1..=8)
}

/// The conditions that a body must meet to be stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct IntakeLimits {
    pub(super) max_bytes: u64,
    pub(super) sha256: Option<Sha256>,
    /// The maximum time without data from the sender.
    pub(super) stall_timeout: Duration,
}

/// Where the digest of a copy comes from.
#[derive(Clone, Copy, Debug)]
enum DigestSource {
    /// This server computes the digest, and compares it with the expected one, if any.
    Computed(Option<Sha256>),
    /// The sender computed the digest. The CRC shows that both sides saw the same bytes.
    Sent(BlobDigests),
}

/// Stores a body and returns once it is durable. If the future is dropped, nothing is left behind.
///
/// # Errors
/// See [`IntakeError`].
pub(super) async fn receive_copy<E: Into<Box<dyn Error + Send + Sync>>>(
    store: Arc<BlobStore>,
    new: NewCopy,
    limits: IntakeLimits,
    body: impl Stream<Item = Result<Bytes, E>>,
) -> Result<DurableCopy, IntakeError> {
    receive_hashed_copy(store, new, limits, body, None).await
}

/// As [`receive_copy`]. With `digests`, which must be set by the end of the body, no SHA-256 is computed or compared.
///
/// # Errors
/// See [`IntakeError`].
pub(super) async fn receive_hashed_copy<E: Into<Box<dyn Error + Send + Sync>>>(
    store: Arc<BlobStore>,
    new: NewCopy,
    limits: IntakeLimits,
    body: impl Stream<Item = Result<Bytes, E>>,
    digests: Option<&OnceLock<BlobDigests>>,
) -> Result<DurableCopy, IntakeError> {
    if new.length.is_some_and(|length| length > limits.max_bytes) {
        return Err(IntakeError::TooLarge(limits.max_bytes));
    }
    let capacity = new.length.map_or(piece_bytes(), |length| length.min(piece_bytes() as u64) as usize);
    let mut output = PipelinedCopyWriter { store, new, is_hashing: digests.is_none(), writer: None, writing: None };
    // Detect a full disk before the body is sent. For a packed copy, that is not worth the thread switch.
    if !new.length.is_some_and(|length| output.store.is_packed(length)) {
        let store = Arc::clone(&output.store);
        output.writer = Some(blocking(move || store.begin(new)).await??);
    }
    let (mut body, mut piece, mut received) = (pin!(body), AlignedBuffer::with_capacity(capacity), 0);
    loop {
        let frame = match timeout(limits.stall_timeout, body.next()).await {
            Err(_) => return Err(IntakeError::Stalled(limits.stall_timeout)),
            Ok(Some(Err(error))) => return Err(IntakeError::Broken(error.into())),
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => break,
        };
        received += frame.len() as u64;
        if received > limits.max_bytes {
            return Err(IntakeError::TooLarge(limits.max_bytes));
        }
        if let Some(expected) = new.length.filter(|expected| *expected < received) {
            return Err(IntakeError::WrongLength { got: received, expected });
        }
        // A full buffer is written only when more data arrives, so that the last buffer can be written and committed in
        // one blocking task.
        let mut rest = piece.fill(&frame);
        while !rest.is_empty() {
            output.wait().await?;
            output.start_writing(mem::replace(&mut piece, AlignedBuffer::with_capacity(capacity)));
            rest = piece.fill(rest);
        }
    }
    if let Some(expected) = new.length.filter(|expected| *expected != received) {
        return Err(IntakeError::WrongLength { got: received, expected });
    }
    let digest_source = match digests.map(OnceLock::get) {
        None => DigestSource::Computed(limits.sha256),
        Some(Some(digests)) => DigestSource::Sent(*digests),
        Some(None) => return Err(IntakeError::Broken("its announced trailers are missing or malformed".into())),
    };
    output.wait().await?;
    let write = output.write(piece);
    blocking(move || commit(write()?, digest_source)).await?
}

/// The copy that is being written. If it is dropped unfinished, its file is removed on a blocking thread, because
/// removing a large file takes time.
struct PipelinedCopyWriter {
    store: Arc<BlobStore>,
    new: NewCopy,
    is_hashing: bool,
    /// `None` while a piece is being written, and before the copy has begun.
    writer: Option<CopyWriter>,
    writing: Option<BlockingTask<Result<CopyWriter, BlobStoreError>>>,
}

impl PipelinedCopyWriter {
    /// Waits for the piece that is being written.
    async fn wait(&mut self) -> Result<(), IntakeError> {
        if let Some(writing) = self.writing.take() {
            self.writer = Some(join_task(writing).await??);
        }
        Ok(())
    }

    fn start_writing(&mut self, piece: AlignedBuffer) {
        self.writing = Some(spawn_counted(self.write(piece)));
    }

    /// The blocking work of writing `piece`. Call [`Self::wait`] first.
    fn write(&mut self, piece: AlignedBuffer) -> impl FnOnce() -> Result<CopyWriter, BlobStoreError> + Send + use<> {
        let (store, new, is_hashing, writer) = (Arc::clone(&self.store), self.new, self.is_hashing, self.writer.take());
        move || {
            let mut writer = writer.map_or_else(|| store.begin(new), Ok)?;
            if is_hashing { writer.write(&piece) } else { writer.write_unhashed(&piece) }?;
            Ok(writer)
        }
    }
}

impl Drop for PipelinedCopyWriter {
    fn drop(&mut self) {
        let unfinished = (self.writer.take(), self.writing.take());
        if !matches!(unfinished, (None, None)) && Handle::try_current().is_ok() {
            spawn_counted(move || drop(unfinished));
        }
    }
}

/// Makes the copy durable if its digest or CRC matches.
fn commit(writer: CopyWriter, digest_source: DigestSource) -> Result<DurableCopy, IntakeError> {
    let sha256 = match digest_source {
        DigestSource::Computed(expected) => {
            let got = writer.sha256();
            if let Some(expected) = expected.filter(|expected| *expected != got) {
                return Err(IntakeError::WrongDigest { got, expected });
            }
            got
        }
        DigestSource::Sent(BlobDigests { sha256, crc: expected }) => {
            let got = writer.crc();
            if got != expected {
                return Err(IntakeError::WrongCrc { got, expected });
            }
            FileServerRarePath::DigestsAccepted.reached();
            sha256
        }
    };
    Ok(writer.commit_as(sha256)?)
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use tempfile::TempDir;

    use super::*;
    use crate::store::BlobStoreOptions;
    use ringmaster_platform::clock::SharedClock;
    use ringmaster_platform::crc::BlobCrc;
    use ringmaster_platform::hashing::sha256;
    use ringmaster_types::{BlobId, CopyId};

    #[test]
    fn rejects_bit_flip_in_buffer() {
        let dir = TempDir::new().expect("a temporary directory");
        let room = BlobStoreOptions { capacity: None, pack_below: 1000 };
        let store = BlobStore::open(dir.path(), room, SharedClock::system()).expect("opens");
        let new = NewCopy { blob_id: BlobId(1), copy_id: CopyId(1), length: None, replaces: None };
        // Flip a bit in a packed copy, in the part of a large copy that is written with direct I/O, and in its
        // unaligned tail.
        for (size, at) in [(1000, 999), (900_000, 0), (900_000, 899_999)] {
            let (bytes, mut crc) = (vec![7; size], BlobCrc::default());
            crc.update(&bytes);
            let digests = BlobDigests { sha256: sha256(&bytes), crc: crc.finish() };
            for (digest_source, is_hashing) in
                [(DigestSource::Sent(digests), false), (DigestSource::Computed(Some(digests.sha256)), true)]
            {
                let mut piece = AlignedBuffer::with_capacity(size);
                piece.fill(&bytes);
                piece[at] ^= 1;
                let mut output =
                    PipelinedCopyWriter { store: Arc::clone(&store), new, is_hashing, writer: None, writing: None };
                let result = commit(output.write(piece)().expect("written"), digest_source);
                assert!(
                    matches!(result, Err(IntakeError::WrongCrc { .. } | IntakeError::WrongDigest { .. })),
                    "{result:?}"
                );
                assert!(matches!(store.head(new.blob_id), Err(BlobStoreError::Missing)));
                assert!(std::fs::read_dir(dir.path().join("tmp")).expect("there").next().is_none());
            }
        }
    }

    #[tokio::test]
    async fn stalled_upload_times_out_and_is_cleaned_up() {
        let dir = TempDir::new().expect("a temporary directory");
        let store =
            BlobStore::open(dir.path(), BlobStoreOptions { capacity: None, pack_below: 0 }, SharedClock::system())
                .expect("opens");
        let new = NewCopy { blob_id: BlobId(1), copy_id: CopyId(1), length: None, replaces: None };
        let limits = IntakeLimits { max_bytes: u64::MAX, sha256: None, stall_timeout: Duration::from_millis(50) };
        let begun = stream::iter([Ok::<_, std::io::Error>(Bytes::from(vec![1; 3_000_000]))]);
        let result = receive_copy(Arc::clone(&store), new, limits, begun.chain(stream::pending())).await;
        assert!(matches!(result, Err(IntakeError::Stalled(_))), "{result:?}");
        let deadline = std::time::Instant::now() + Duration::from_secs(10);
        while std::fs::read_dir(dir.path().join("tmp")).expect("there").next().is_some() {
            assert!(std::time::Instant::now() < deadline, "temporary files stay");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert!(matches!(store.head(BlobId(1)), Err(BlobStoreError::Missing)));
    }
}
