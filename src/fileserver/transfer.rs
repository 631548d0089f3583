//! Connects the asynchronous network code to the blocking store.
//!
//! A body is handled in pieces of about 1 MiB, each in its own blocking task, to which the writer or reader is moved.
//! One piece is in disk I/O while another is in network I/O. A transfer of any size thus holds two pieces in memory,
//! and a slow one holds no thread; with a thread per transfer, 500 slow clients would exhaust the pool. Read-ahead
//! starts after the first two pieces of a download (`store/reader.rs`). `intake.rs` handles uploads.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::store::{BlobStore, BlobStoreError, CopyReader, CopyRecord, VerifiedBlock};
use ringmaster_platform::task::{self, BlockingTask};
use ringmaster_types::{BlobId, Sha256};

/// See [`blocking_inline`]. Far below the size of the pool, which a directory node in the same process shares.
const MAX_BUSY_FOR_INLINE: usize = 8;

/// The reason why a body was not stored. No partial data remains.
#[derive(Debug, thiserror::Error)]
pub(super) enum IntakeError {
    #[error(transparent)]
    Store(#[from] BlobStoreError),
    #[error("the request body was interrupted: {0}")]
    Broken(Box<dyn std::error::Error + Send + Sync>),
    #[error("no data arrived for {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("the request body exceeds the limit of {0} bytes")]
    TooLarge(u64),
    #[error("the request body has {got} bytes, expected {expected}")]
    WrongLength { got: u64, expected: u64 },
    #[error("the request body has the digest {got}, expected {expected}")]
    WrongDigest { got: Sha256, expected: Sha256 },
    #[error("the request body has the CRC {got:08x}, expected {expected:08x}")]
    WrongCrc { got: u32, expected: u32 },
    #[error("the operation was interrupted: {0}")]
    Interrupted(String),
}

/// A copy whose first bytes have been read and checked.
pub(super) struct PrimedCopyRead {
    pub(super) record: CopyRecord,
    /// The byte range being read.
    pub(super) range: Range<u64>,
    reader: CopyReader,
    first: VerifiedBlock,
}

/// Opens a copy and reads its first block, so that damage there can still become an error response. `pick` selects the
/// range from the copy's size; its error is returned in the inner result.
///
/// # Errors
/// As [`BlobStore::read`]; also `Damaged` if the first chunk is damaged.
pub(super) async fn open<E: Send + 'static>(
    store: Arc<BlobStore>,
    blob_id: BlobId,
    for_repair: bool,
    pick: impl FnOnce(u64) -> Result<Range<u64>, E> + Send + 'static,
) -> Result<Result<PrimedCopyRead, E>, IntakeError> {
    let opened = blocking(move || {
        let reader = store.read(blob_id)?.for_repair(for_repair);
        let record = reader.record();
        let range = match pick(record.size) {
            Ok(range) => range,
            Err(error) => return Ok(Err(error)),
        };
        let mut reader = reader.select(&range);
        let mut first = reader.next_block();
        match first.failure.take() {
            Some(failure) if first.bytes.is_empty() => Err(failure),
            failure => Ok(Ok(PrimedCopyRead { record, range, reader, first: VerifiedBlock { failure, ..first } })),
        }
    });
    Ok(opened.await??)
}

impl PrimedCopyRead {
    /// Streams the data. A failed check always ends the stream with an error.
    pub(super) fn into_stream(self) -> impl Stream<Item = Result<Bytes, IntakeError>> + Send + 'static {
        enum CopyStreamState {
            Send(VerifiedBlock, CopyReader),
            Read(Box<dyn FnOnce() -> BlockingTask<(VerifiedBlock, CopyReader)> + Send>),
            Fail(BlobStoreError),
            End,
        }
        stream::unfold(CopyStreamState::Send(self.first, self.reader), |state| async move {
            let (block, reader) = match state {
                CopyStreamState::End => return None,
                CopyStreamState::Fail(error) => {
                    // The HTTP server discards unsent data when a body fails, but flushes while a body is pending.
                    // Yield so that the data before the bad chunk arrives. A client that resumes then starts at that
                    // chunk, and gets an error response instead of another broken connection.
                    tokio::task::yield_now().await;
                    return Some((Err(error.into()), CopyStreamState::End));
                }
                CopyStreamState::Send(block, reader) => (block, reader),
                CopyStreamState::Read(reading) => match join_task(reading()).await {
                    Ok(read) => read,
                    Err(error) => return Some((Err(error), CopyStreamState::End)),
                },
            };
            let VerifiedBlock { bytes, failure } = block;
            match failure {
                Some(error) if bytes.is_empty() => Some((Err(error.into()), CopyStreamState::End)),
                Some(error) => Some((Ok(bytes), CopyStreamState::Fail(error))),
                None if bytes.is_empty() => None,
                None if reader.is_done() => Some((Ok(bytes), CopyStreamState::End)),
                None if reader.reads_ahead() => {
                    let reading = spawn_next_read(reader);
                    Some((Ok(bytes), CopyStreamState::Read(Box::new(|| reading))))
                }
                None => Some((Ok(bytes), CopyStreamState::Read(Box::new(|| spawn_next_read(reader))))),
            }
        })
    }
}

fn spawn_next_read(mut reader: CopyReader) -> BlockingTask<(VerifiedBlock, CopyReader)> {
    spawn_counted(move || (reader.next_block(), reader))
}

/// Counts one blocking task, running or queued, until dropped.
struct BlockingTaskGuard;

/// The number of blocking tasks in this process.
static BLOCKING_TASKS: AtomicUsize = AtomicUsize::new(0);

impl BlockingTaskGuard {
    /// Also returns the number of other blocking tasks.
    fn begin() -> (Self, usize) {
        (Self, BLOCKING_TASKS.fetch_add(1, Ordering::Relaxed))
    }
}

impl Drop for BlockingTaskGuard {
    fn drop(&mut self) {
        BLOCKING_TASKS.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(super) fn spawn_counted<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
    let (busy, _) = BlockingTaskGuard::begin();
    task::spawn_blocking(move || {
        let _busy = busy;
        work()
    })
}

/// Runs `work` on the blocking pool.
///
/// # Errors
/// If `work` panics, or the runtime is shutting down.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, IntakeError> {
    join_task(spawn_counted(work)).await
}

/// As [`blocking`], but on the current thread, which saves two thread wake-ups. The runtime's other tasks move to
/// another thread. The calling task does nothing else meanwhile, and cannot be cancelled.
///
/// The other thread comes from the blocking pool, so the runtime would stall if a hung disk had exhausted the pool. The
/// work therefore runs inline only while few threads are busy.
///
/// # Errors
/// As [`blocking`].
pub(super) async fn blocking_inline<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, IntakeError> {
    let (_busy, others) = BlockingTaskGuard::begin();
    if others >= MAX_BUSY_FOR_INLINE || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return blocking(work).await;
    }
    block_in_place(|| catch_unwind(AssertUnwindSafe(work)))
        .map_err(|_| IntakeError::Interrupted("the task panicked".to_owned()))
}

/// Runs a blocking store call for a background task. On failure, logs the error with `task_name`, waits for `pause` and
/// returns `None`.
pub(super) async fn query_store<T: Send + 'static>(
    store: &Arc<BlobStore>,
    task_name: &str,
    pause: Duration,
    query_store: impl FnOnce(&BlobStore) -> Result<T, BlobStoreError> + Send + 'static,
) -> Option<T> {
    let store = Arc::clone(store);
    let error = match blocking(move || query_store(&store)).await {
        Ok(Ok(result)) => return Some(result),
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::error!(error, "{task_name} cannot read the store; retrying");
    tokio::time::sleep(pause).await;
    None
}

pub(super) async fn join_task<T: 'static>(task: BlockingTask<T>) -> Result<T, IntakeError> {
    task.await.map_err(|error| IntakeError::Interrupted(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hung_blocking_work_never_stalls_the_runtime() {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime =
            runtime.worker_threads(1).max_blocking_threads(2 * MAX_BUSY_FOR_INLINE).build().expect("a runtime");
        let disk = Arc::new(std::sync::RwLock::new(()));
        let _hangs = disk.write().expect("no panic");
        for _ in 0..4 * MAX_BUSY_FOR_INLINE {
            let (disk, (runs, has_run)) = (Arc::clone(&disk), std::sync::mpsc::channel());
            runtime.spawn(async move {
                tokio::spawn(async move { runs.send(()) });
                blocking_inline(move || drop(disk.read())).await
            });
            has_run.recv_timeout(Duration::from_secs(60)).expect("the other task runs");
        }
    }
}
