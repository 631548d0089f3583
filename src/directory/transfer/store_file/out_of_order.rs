//! An extent of a resumable upload that arrives while earlier ones are still in flight.
//!
//! The SHA-256 of the whole file can only be computed in order. So the client states where that hash stands at the
//! start of the extent, and the node continues from there while it stores the bytes. The extent is appended when the
//! upload has reached its offset, and only if the upload's own hash equals the stated one. The file's digest therefore
//! never rests on the client's word.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::blob::{BlobSpec, BlobWriter, UncommittedBlob};
use super::extents::ExtentUpload;
use super::resumed::as_offset_conflict;
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use crate::transfer::digest::HashState;
use crate::transfer::upload::UploadBody;
use ringmaster_domain::query::{self, UploadStat};
use ringmaster_domain::terms::EXTENT_UNIT;
use ringmaster_protocol::problem::Code;

/// How long a stored extent waits for the earlier ones. Clients give a request up after 30 s without progress.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// The earlier extents may arrive at other nodes, so the local index is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The position and initial hash state that a request declares for its extent.
#[derive(Clone, Copy, Debug)]
pub struct OutOfOrderExtent {
    pub offset: u64,
    pub size: u64,
    /// The intermediate hash value of SHA-256 (FIPS 180-4) after `offset` bytes: eight big-endian words.
    pub hash_state: [u8; 32],
}

impl OutOfOrderExtent {
    fn check(&self, length: Option<u64>, extent_bytes: u64) -> ApiResult<()> {
        let is_aligned = self.offset.is_multiple_of(EXTENT_UNIT) && self.size.is_multiple_of(EXTENT_UNIT);
        if !is_aligned || !(1..=extent_bytes).contains(&self.size) {
            return Err(ApiError::invalid(format!(
                "with Ringmaster-Hash-State, Upload-Offset and Content-Length must be multiples of {EXTENT_UNIT}, and \
                 the body must have {EXTENT_UNIT} to {extent_bytes} bytes"
            )));
        }
        if length.is_none_or(|length| self.offset.saturating_add(self.size) >= length) {
            return Err(ApiError::invalid(
                "with Ringmaster-Hash-State, the body must end before the upload's declared length: send the last \
                 bytes without that header",
            ));
        }
        Ok(())
    }

    /// `sha2` stores the eight words and then the number of blocks, all little-endian.
    fn hash(&self) -> HashState {
        let mut state = HashState::start();
        let words = self.hash_state.chunks(4).flat_map(|word| word.iter().rev().copied());
        for (byte, value) in state.0.iter_mut().zip(words.chain((self.offset / EXTENT_UNIT).to_le_bytes())) {
            *byte = value;
        }
        state
    }
}

/// Stores an extent, and appends it to the upload when its turn has come. Nothing is kept of a request that fails.
///
/// # Errors
/// `offset_conflict` if the upload passes the offset or does not reach it in time, `checksum_mismatch` if it has
/// another hash there.
pub(crate) async fn receive_out_of_order(
    node: &SharedNode,
    actor: CommandActor,
    found: &UploadStat,
    extent: OutOfOrderExtent,
    body: UploadBody<'_>,
) -> ApiResult<()> {
    let OutOfOrderExtent { offset, size, .. } = extent;
    let policy = node.handle().read_local(|store| query::policy(store)).await?;
    extent.check(found.upload.length, policy.extent_bytes)?;
    if found.offset() > offset {
        return Err(not_at(offset, found));
    }
    let (writer, stated) = (BlobWriter { node }, extent.hash());
    let file_hash = Some(stated.clone());
    let spec = BlobSpec {
        length: Some(size),
        size_hint: Some(size),
        max_bytes: size,
        max_file_bytes: size,
        digest: None,
        file_hash,
    };
    let mut guard = UncommittedExtentGuard { writer, uncommitted: Some(writer.write_blob(spec, body).await?) };

    let (user, upload_id, deadline) = (actor.user, found.upload_id, Instant::now() + MAX_WAIT);
    let found = loop {
        let found = node.handle().read_local(move |store| query::upload(store, user, upload_id)).await??;
        if found.offset() >= offset || Instant::now() >= deadline {
            break found;
        }
        sleep(POLL_INTERVAL).await;
    };
    if found.offset() != offset {
        return Err(not_at(offset, &found));
    }
    let mut upload = ExtentUpload::of(node, actor, &found);
    if Some(upload.digest()?) != stated.digest() {
        let detail = format!(
            "the first {offset} bytes of the upload differ from the data sent, and no file was created: cancel the \
             upload, and upload the file again"
        );
        return Err(ApiError::new(Code::ChecksumMismatch, detail));
    }
    let uncommitted = guard.uncommitted.take().expect("only this line and the drop take it");
    upload.add(uncommitted, Vec::new()).await.map_err(as_offset_conflict)
}

fn not_at(offset: u64, found: &UploadStat) -> ApiError {
    let detail = format!("this upload is at byte {}, not {offset}: resume from the upload's offset", found.offset());
    ApiError::new(Code::OffsetConflict, detail)
}

/// Deletes the copies of an extent that is never proposed, also when the client disconnects during the wait.
struct UncommittedExtentGuard<'a> {
    writer: BlobWriter<'a>,
    uncommitted: Option<UncommittedBlob>,
}

impl Drop for UncommittedExtentGuard<'_> {
    fn drop(&mut self) {
        if let Some(uncommitted) = self.uncommitted.take() {
            self.writer.discard(uncommitted);
        }
    }
}
