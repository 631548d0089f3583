//! Appends one request to a resumable upload. Data received before an interruption is kept, and any node can resume.

use std::task::Poll;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};

use super::CommitFields;
use super::blob::{BlobSpec, BlobWriter};
use super::extents::ExtentUpload;
use super::pipeline::{ExtentSource, SentExtent, append_extents};
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use crate::transfer::aligned::BlockAlignedBody;
use crate::transfer::digest::HashState;
use crate::transfer::sections::SectionedBody;
use crate::transfer::upload::UploadBody;
use ringmaster_domain::Outcome;
use ringmaster_domain::query::{self, UploadStat};
use ringmaster_protocol::problem::Code;

/// The state of an upload after one request.
pub(crate) struct AppendOutcome {
    /// The next byte to be sent.
    pub offset: u64,
    /// The outcome of the commit, if the upload is now complete.
    pub finished: Option<Outcome>,
}

/// Appends the body, and commits the file after its last byte, calling `commit_fields` then. `length` is the total size
/// if known, possibly first declared in this request.
///
/// # Errors
/// When the body is interrupted, after storing the data received. If the commit is rejected, the upload stays and can
/// be finished with another target.
pub(crate) async fn receive(
    node: &SharedNode,
    actor: CommandActor,
    found: &UploadStat,
    length: Option<u64>,
    body: UploadBody<'_>,
    commit_fields: impl FnOnce() -> CommitFields + Send,
) -> ApiResult<AppendOutcome> {
    let policy = node.handle().read_local(|store| query::policy(store)).await?;
    let max_bytes = length.unwrap_or(node.settings.max_file_bytes).min(node.settings.max_file_bytes);
    let mut upload = ExtentUpload::of(node, actor, found);
    if let Some(length) = length {
        upload.set_length(length);
    }
    let mut interruption = None;
    let mut body = until_interrupted(body, &mut interruption);
    let mut source = ResumedExtentSource {
        writer: BlobWriter { node },
        body: SectionedBody::new(Bytes::from(found.upload.tail.clone()), &mut body),
        extent_bytes: policy.extent_bytes,
        length,
        max_bytes,
        offset: found.size,
        hash: Some(upload.hash().clone()),
        has_ended: false,
        remainder: Vec::new(),
    };
    // Propose only if there are leftover bytes or a new length to record. A needless proposal would conflict with an
    // extent that the client is sending in parallel.
    let needs_proposal = match source.send_next().await? {
        Some(first) => {
            upload = append_extents(node, upload, first, &mut source).await.map_err(as_offset_conflict)?;
            !source.remainder.is_empty()
        }
        None => source.remainder != found.upload.tail || (length.is_some() && found.upload.length.is_none()),
    };
    if needs_proposal {
        upload.keep_tail(std::mem::take(&mut source.remainder)).await.map_err(as_offset_conflict)?;
    }
    let offset = upload.offset();
    if length == Some(upload.size()) && matches!(source.body.has_more().await, Ok(true)) {
        return Err(ApiError::invalid(
            "the data exceeds the declared length, and no file was created: cancel the upload, or finish it as it is",
        ));
    }
    drop(source);
    drop(body);
    if length == Some(upload.size()) {
        return Ok(AppendOutcome { offset, finished: Some(upload.finish(None, commit_fields()).await?) });
    }
    match interruption {
        Some(cause) => Err(ApiError::incomplete_body(format!(
            "the request body was interrupted, and the data received so far is kept: check the upload's offset \
             (currently byte {offset}), and resume from there"
        ))
        .because(cause)),
        None => Ok(AppendOutcome { offset, finished: None }),
    }
}

/// The extents in one request of a resumable upload. All but the file's last one are multiples of a SHA-256 block.
struct ResumedExtentSource<'a, 'body> {
    writer: BlobWriter<'a>,
    /// The request body. An interruption ends the stream without an error.
    body: SectionedBody<'a, BoxStream<'body, Result<Bytes, String>>>,
    extent_bytes: u64,
    /// The size of the file, if it was declared.
    length: Option<u64>,
    max_bytes: u64,
    /// Where the next extent starts.
    offset: u64,
    /// The state of the file's SHA-256 at `offset`.
    hash: Option<HashState>,
    has_ended: bool,
    /// The last bytes of the body, if they are too few to start an extent.
    remainder: Vec<u8>,
}

impl ExtentSource for ResumedExtentSource<'_, '_> {
    fn send_next(&mut self) -> BoxFuture<'_, ApiResult<Option<SentExtent>>> {
        Box::pin(async move {
            if self.has_ended {
                return Ok(None);
            }
            let remaining = self.length.map(|length| length.saturating_sub(self.offset));
            self.body.begin(self.extent_bytes);
            let mut blocks = BlockAlignedBody::new(&mut self.body, remaining);
            if blocks.has_some().await != Ok(true) {
                (self.remainder, self.has_ended) = (blocks.left(), true);
                return Ok(None);
            }
            let spec = BlobSpec {
                length: None,
                size_hint: remaining.map(|remaining| remaining.min(self.extent_bytes)),
                max_bytes: self.max_bytes.saturating_sub(self.offset),
                max_file_bytes: self.max_bytes,
                digest: None,
                file_hash: self.hash.take(),
            };
            let blob = self.writer.send(spec, None, &mut blocks).await?;
            let tail = blocks.left();
            self.offset += blob.sent.size;
            self.hash = blob.sent.digests.file_hash.clone();
            self.has_ended = !tail.is_empty() || self.length == Some(self.offset);
            Ok(Some(SentExtent { blob, tail }))
        })
    }

    fn is_resumable(&self) -> bool {
        true
    }
}

/// Commits an upload that has all its bytes. An empty upload first gets an empty extent.
pub(crate) async fn finish_received(
    node: &SharedNode,
    actor: CommandActor,
    found: &UploadStat,
    commit_fields: CommitFields,
) -> ApiResult<Outcome> {
    let mut upload = ExtentUpload::of(node, actor, found);
    if found.extents == 0 {
        let spec = BlobSpec {
            length: Some(0),
            size_hint: Some(0),
            max_bytes: 0,
            max_file_bytes: 0,
            digest: None,
            file_hash: Some(HashState::start()),
        };
        let mut empty_body = stream::empty::<Result<Bytes, String>>();
        let uncommitted = BlobWriter { node }.write_blob(spec, &mut empty_body).await?;
        upload.add(uncommitted, Vec::new()).await.map_err(as_offset_conflict)?;
    }
    upload.finish(None, commit_fields).await
}

/// A conflict while bytes are added means that another request has advanced the upload. Only the commit can fail a
/// precondition.
pub(super) fn as_offset_conflict(mut error: ApiError) -> ApiError {
    if error.code == Code::VersionConflict {
        error.code = Code::OffsetConflict;
    }
    error
}

/// Ends the stream at the first error, and stores its message in `interruption`.
fn until_interrupted<'a>(
    body: UploadBody<'a>,
    interruption: &'a mut Option<String>,
) -> BoxStream<'a, Result<Bytes, String>> {
    Box::pin(stream::poll_fn(move |cx| match body.poll_next_unpin(cx) {
        Poll::Ready(Some(Err(cause))) => {
            *interruption = Some(cause);
            Poll::Ready(None)
        }
        frame => frame,
    }))
}
