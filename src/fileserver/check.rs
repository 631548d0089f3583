//! Verifies a stored copy by reading it.

use std::sync::Arc;

use super::store::{BlobStore, BlobStoreError, CopyReader, CopyRecord};
use super::throttle::ByteThrottle;
use super::transfer::{IntakeError, blocking};
use ringmaster_types::{BlobId, CopyId};

/// Reads every chunk of a copy from disk and verifies its checksum. If `expected` is set, the copy must have that id.
///
/// Each block of about 1 MiB is a separate blocking task, so user reads can run in between and a disconnecting caller
/// cancels the work. `pace`, if given, is charged per block.
///
/// # Errors
/// `Missing` if the copy is absent or replaced at the start or the end; `Damaged`; `Io`.
pub(super) async fn check(
    store: &Arc<BlobStore>,
    blob_id: BlobId,
    expected: Option<CopyId>,
    mut pace: Option<&mut ByteThrottle>,
) -> Result<CopyRecord, IntakeError> {
    let mut reader = open(store, blob_id).await?;
    let record = reader.record();
    if expected.is_some_and(|expected| expected != record.copy_id) {
        return Err(BlobStoreError::Missing.into());
    }
    while !reader.is_done() {
        let (bytes, rest) = check_block(reader).await?;
        reader = rest;
        match &mut pace {
            Some(pace) => pace.spend(bytes).await,
            None => tokio::task::yield_now().await,
        }
    }
    // An open copy stays readable after its deletion, so check that it still exists.
    let store = Arc::clone(store);
    let current = blocking(move || store.head(blob_id)).await??;
    if current.copy_id == record.copy_id { Ok(current) } else { Err(BlobStoreError::Missing.into()) }
}

/// Opens a copy for reading, bypassing the page cache.
pub(super) async fn open(store: &Arc<BlobStore>, blob_id: BlobId) -> Result<CopyReader, IntakeError> {
    let store = Arc::clone(store);
    Ok(blocking(move || store.read(blob_id).map(CopyReader::bypass_cache)).await??)
}

/// Verifies the next block. Returns its length and the reader.
pub(super) async fn check_block(mut reader: CopyReader) -> Result<(u64, CopyReader), IntakeError> {
    let (block, rest) = blocking(move || (reader.next_block(), reader)).await?;
    block.failure.map_or(Ok((block.bytes.len() as u64, rest)), |failure| Err(failure.into()))
}
