//! Stores a file: chooses file servers, writes the bytes to their disks, and commits one log entry.
//!
//! ```text
//! placement (leader) → upload to all at once → replace the copies that failed on the way → commit → response
//!                                                         ↑                          │
//!                                                         └── receipts renewed ←─────┘ a server has changed
//! ```
//!
//! Nothing is visible before the commit, and nothing is acknowledged before it is applied. If a server fails and no
//! other can take its copy, the commit waits until it returns or is declared down. Only then are fewer copies
//! acceptable.
//!
//! A larger file repeats this for each extent, and a final entry commits the file: see `extents`.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;

use super::digest::HashState;
use super::sections::SectionedBody;
use super::upload::{UploadBody, UploadError};
use crate::error::{ApiError, ApiResult};
use crate::hooks::tuned;
use crate::node::SharedNode;
use crate::service::caller::CommandActor;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query;
use ringmaster_domain::terms::{NewContent, Operation, UploadPurpose};
use ringmaster_domain::{Command, ContentId, Md5, Outcome, Sha256, UserId, command};
use ringmaster_platform::hashing::Md5Hasher;

mod blob;
mod copies;
mod errors;
mod extents;
mod out_of_order;
mod parts;
mod pipeline;
mod resumed;

pub(crate) use blob::{BlobSpec, BlobWriter};
pub(crate) use errors::{over_quota, too_large, upload_error};
pub(crate) use extents::{BeginUploadParams, ExtentUpload};
pub use out_of_order::OutOfOrderExtent;
pub(crate) use out_of_order::receive_out_of_order;
pub(crate) use parts::{PartSpec, StoredPart, complete_parts, put_part};
use pipeline::{ExtentSource, SentExtent, append_extents};
pub(crate) use resumed::{finish_received, receive};

/// How long a single-request upload may wait for its next extent, which allows rates down to a few kilobytes a second.
/// An upload left by a crashed node expires after this time.
const IDLE_TIMEOUT_MS: u64 = 6 * 60 * 60 * 1000;
/// The idle timeout of a restore, which another node may resume.
const RESTORE_IDLE_TIMEOUT_MS: u64 = 24 * 60 * 60 * 1000;

/// The declared properties and the limits of a body.
pub(crate) struct IncomingFileSpec {
    pub(crate) length: Option<u64>,
    /// An upper bound on the size, if known; at least `length`. Placement uses it.
    pub(crate) size_hint: Option<u64>,
    pub(crate) max_bytes: u64,
    pub(crate) content_type: String,
    /// The expected SHA-256, if the client sent one.
    pub(crate) digest: Option<Sha256>,
    pub(crate) verify: Option<DigestVerifier>,
}

/// Receives the SHA-256 and the MD5 of a complete body, and returns whether it may be stored. MD5 is computed only for
/// this.
pub(crate) type DigestVerifier = Arc<dyn Fn(Sha256, Md5) -> bool + Send + Sync>;

impl IncomingFileSpec {
    fn interrupted(&self, cause: String) -> ApiError {
        upload_error(UploadError::ClientBroke(cause), self.max_bytes)
    }

    /// Compares the digests of the complete body with those that its client has declared.
    fn check(&self, sha256: Sha256, md5: Option<Md5Hasher>) -> ApiResult<()> {
        let md5 = md5.map(|md5| Md5(u128::from_be_bytes(md5.finish())));
        let matches = self.digest.is_none_or(|digest| digest == sha256)
            && self.verify.as_ref().is_none_or(|verify| md5.is_some_and(|md5| verify(sha256, md5)));
        if matches { Ok(()) } else { Err(upload_error(UploadError::ChecksumMismatch, self.max_bytes)) }
    }
}

/// The parts of a commit that are known only after the last byte of the body.
#[derive(Default)]
pub(crate) struct CommitFields {
    /// `None` if the command is idempotent.
    pub(crate) operation: Option<Operation>,
    pub(crate) attributes: Option<Box<VersionAttributes>>,
}

/// Stores and commits one file.
pub(crate) struct FileWriteTask<'a> {
    pub(crate) node: &'a SharedNode,
    pub(crate) actor: CommandActor,
    pub(crate) purpose: UploadPurpose,
    /// The content id to preserve when restoring from a backup.
    pub(crate) content_id: Option<ContentId>,
}

impl FileWriteTask<'_> {
    /// Stores and commits `body`. `commit_fields` is called with its size and digest.
    pub(crate) async fn run(
        &self,
        incoming: IncomingFileSpec,
        mut body: UploadBody<'_>,
        commit_fields: &(dyn Fn(u64, &Sha256) -> CommitFields + Sync),
    ) -> ApiResult<Outcome> {
        let IncomingFileSpec { length, max_bytes, .. } = incoming;
        if length.is_some_and(|length| length > max_bytes) {
            return Err(too_large(max_bytes));
        }
        let extent_bytes = self.node.handle().read_hint(|store| query::policy(store)).await?.extent_bytes;
        let small = length.is_some_and(|length| length <= extent_bytes);
        let writer = BlobWriter { node: self.node };
        let mut upload = None;
        if length.is_some() && !small {
            upload = Some(self.begin(&incoming).await?);
        }
        // An interrupted restore resumes at its offset.
        let offset = upload.as_ref().map_or(0, ExtentUpload::offset);
        let mut body = SectionedBody::new(Bytes::new(), &mut body);
        body.begin(offset);
        while let Some(frame) = body.next().await {
            frame.map_err(|cause| incoming.interrupted(cause))?;
        }
        if let Some(upload) = &upload
            && length == Some(offset)
        {
            incoming.check(upload.digest()?, None)?;
            return self.finish(upload, commit_fields).await;
        }
        let hash = upload.as_ref().map(|upload| upload.hash().clone()).or_else(|| (!small).then(HashState::start));
        let md5 = incoming.verify.is_some().then(Md5Hasher::new);
        let mut source =
            FileExtentSource { writer, incoming: &incoming, body, extent_bytes, offset, hash, md5, has_more: true };
        let first = source.send().await?;
        if source.has_more && upload.is_none() {
            upload = Some(self.begin(&incoming).await?);
        }
        if let Some(upload) = upload {
            let upload = Box::pin(append_extents(self.node, upload, first, &mut source)).await?;
            return self.finish(&upload, commit_fields).await;
        }
        let uncommitted = writer.store(first.blob).await?;
        let CommitFields { operation, attributes } = commit_fields(uncommitted.blob.size, &uncommitted.blob.sha256);
        writer
            .commit(uncommitted, |blob, receipts| {
                let content = NewContent {
                    blob_id: blob.blob_id,
                    size: blob.size,
                    sha256: blob.sha256,
                    content_type: incoming.content_type.clone(),
                    receipts,
                    attributes: attributes.clone(),
                };
                self.actor.proposal(operation.clone(), self.command(content))
            })
            .await
    }

    async fn finish(
        &self,
        upload: &ExtentUpload,
        commit_fields: &(dyn Fn(u64, &Sha256) -> CommitFields + Sync),
    ) -> ApiResult<Outcome> {
        let commit_fields = commit_fields(upload.offset(), &upload.digest()?);
        upload.finish(Some(self.purpose.clone()), commit_fields).await
    }

    async fn begin(&self, incoming: &IncomingFileSpec) -> ApiResult<ExtentUpload> {
        let is_restore = matches!(self.purpose, UploadPurpose::Restore { .. });
        let upload_id = self.content_id.unwrap_or_else(|| ContentId(self.node.clock.random_u128()));
        let begin = BeginUploadParams {
            upload_id,
            content_type: incoming.content_type.clone(),
            // The attributes are known only after the last byte.
            attributes: None,
            length: incoming.length,
            idle_ms: if is_restore {
                RESTORE_IDLE_TIMEOUT_MS
            } else {
                tuned("idle time of a write", IDLE_TIMEOUT_MS, 30_000..=45_000)
            },
            purpose: self.purpose.clone(),
        };
        let started = extents::begin_upload(self.node, &self.actor, begin).await?;
        let mut upload = ExtentUpload::of(self.node, self.actor.clone(), &started);
        if !is_restore {
            upload.abort_on_drop();
        }
        Ok(upload)
    }

    /// The command that gives the file this content.
    fn command(&self, content: NewContent) -> Command {
        change_command(self.purpose.clone(), self.actor.user, self.content_id, content)
    }
}

/// The extents of a file that arrives in one request.
struct FileExtentSource<'a, 'body> {
    writer: BlobWriter<'a>,
    incoming: &'a IncomingFileSpec,
    body: SectionedBody<'a, UploadBody<'body>>,
    extent_bytes: u64,
    /// Where the next extent starts.
    offset: u64,
    /// The state of the file's SHA-256 at `offset`. `None` if the file is known to fit into one extent.
    hash: Option<HashState>,
    md5: Option<Md5Hasher>,
    has_more: bool,
}

impl FileExtentSource<'_, '_> {
    /// Sends the next extent. The last one is returned only if the file matches its declared digests.
    async fn send(&mut self) -> ApiResult<SentExtent> {
        let IncomingFileSpec { length, size_hint, max_bytes, .. } = *self.incoming;
        self.body.begin(self.extent_bytes);
        let spec = BlobSpec {
            length: length.map(|length| length.saturating_sub(self.offset).min(self.extent_bytes)),
            size_hint: size_hint.map(|hint| hint.saturating_sub(self.offset).min(self.extent_bytes)),
            max_bytes: max_bytes.saturating_sub(self.offset),
            max_file_bytes: max_bytes,
            digest: None,
            file_hash: self.hash.take(),
        };
        let mut blob = self.writer.send(spec, self.md5.take(), &mut self.body).await?;
        self.offset += blob.sent.size;
        (self.hash, self.md5) = (blob.sent.digests.file_hash.clone(), blob.sent.digests.md5.take());
        self.has_more = self.body.has_more().await.map_err(|cause| self.incoming.interrupted(cause))?;
        if !self.has_more {
            let sha256 = self.hash.as_ref().and_then(HashState::digest).unwrap_or(blob.sent.digests.sha256);
            self.incoming.check(sha256, self.md5.take())?;
        } else if length == Some(self.offset) {
            return Err(self.incoming.interrupted("it is longer than its Content-Length".to_owned()));
        }
        Ok(SentExtent { blob, tail: Vec::new() })
    }
}

impl ExtentSource for FileExtentSource<'_, '_> {
    fn send_next(&mut self) -> BoxFuture<'_, ApiResult<Option<SentExtent>>> {
        Box::pin(async move { if self.has_more { self.send().await.map(Some) } else { Ok(None) } })
    }

    fn is_resumable(&self) -> bool {
        false
    }
}

/// The command that commits a single-extent content for `purpose`.
pub(crate) fn change_command(
    purpose: UploadPurpose,
    user: UserId,
    content_id: Option<ContentId>,
    content: NewContent,
) -> Command {
    match purpose {
        UploadPurpose::Write { at, replace, locked, shown: _ } => {
            Command::Write(command::Write { user, at, content, replace, locked })
        }
        UploadPurpose::Update { file, precondition, lock } => {
            Command::Update(command::Update { user, file, content, precondition, lock })
        }
        UploadPurpose::Restore { backup, row } => {
            let content_id = content_id.unwrap_or_else(|| ContentId::of(content.blob_id));
            Command::RestoreContent(command::RestoreContent { backup, content_id, row, content })
        }
        UploadPurpose::Part { upload_id, number } => {
            Command::PutPart(command::PutPart { user, upload_id, number, content })
        }
    }
}
