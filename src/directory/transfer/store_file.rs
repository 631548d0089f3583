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
use super::stretch::Stretches;
use super::upload::{UploadBody, UploadError};
use crate::error::{ApiError, ApiResult};
use crate::hooks::tuned;
use crate::node::App;
use crate::service::caller::Actor;
use ringmaster_domain::attributes::Attributes;
use ringmaster_domain::query;
use ringmaster_domain::terms::{NewContent, Operation, Purpose};
use ringmaster_domain::{Command, ContentId, Md5, Outcome, Sha256, UserId, command};
use ringmaster_platform::hashing::Md5Hasher;

mod ahead;
mod blob;
mod copies;
mod errors;
mod extents;
mod parts;
mod pipeline;
mod resumed;

pub use ahead::ExtentAhead;
pub(crate) use ahead::receive_ahead;
pub(crate) use blob::{BlobWriter, Order};
pub(crate) use errors::{over_quota, too_large, upload_error};
pub(crate) use extents::{Begin, Sending};
pub(crate) use parts::{NewPart, StoredPart, complete_parts, put_part};
use pipeline::{ExtentSource, SentExtent, append_extents};
pub(crate) use resumed::{finish_empty, receive};

/// How long a single-request upload may wait for its next extent, which allows rates down to a few kilobytes a second.
/// An upload left by a crashed node expires after this time.
const IDLE_MS: u64 = 6 * 60 * 60 * 1000;
/// The idle timeout of a restore, which another node may resume.
const RESTORE_IDLE_MS: u64 = 24 * 60 * 60 * 1000;

/// The declared properties and the limits of a body.
pub(crate) struct Incoming {
    pub(crate) length: Option<u64>,
    /// An upper bound on the size, if known; at least `length`. Placement uses it.
    pub(crate) at_most: Option<u64>,
    pub(crate) max_bytes: u64,
    pub(crate) content_type: String,
    /// The expected SHA-256, if the client sent one.
    pub(crate) digest: Option<Sha256>,
    pub(crate) verify: Option<Verify>,
}

/// Receives the SHA-256 and the MD5 of a complete body, and returns whether it may be stored. MD5 is computed only for
/// this.
pub(crate) type Verify = Arc<dyn Fn(Sha256, Md5) -> bool + Send + Sync>;

impl Incoming {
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
pub(crate) struct Last {
    /// `None` if the command is idempotent.
    pub(crate) operation: Option<Operation>,
    pub(crate) attributes: Option<Box<Attributes>>,
}

/// Stores and commits one file.
pub(crate) struct StoreFile<'a> {
    pub(crate) node: &'a App,
    pub(crate) actor: Actor,
    pub(crate) purpose: Purpose,
    /// The content id to preserve when restoring from a backup.
    pub(crate) content_id: Option<ContentId>,
}

impl StoreFile<'_> {
    /// Stores and commits `body`. `commit_fields` is called with its size and digest.
    pub(crate) async fn run(
        &self,
        incoming: Incoming,
        mut body: UploadBody<'_>,
        last: &(dyn Fn(u64, &Sha256) -> Last + Sync),
    ) -> ApiResult<Outcome> {
        let Incoming { length, max_bytes, .. } = incoming;
        if length.is_some_and(|length| length > max_bytes) {
            return Err(too_large(max_bytes));
        }
        let extent_bytes = self.node.handle().read_hint(|store| query::policy(store)).await?.extent_bytes;
        let small = length.is_some_and(|length| length <= extent_bytes);
        let writer = BlobWriter { node: self.node };
        let mut sending = None;
        if length.is_some() && !small {
            sending = Some(self.begin(&incoming).await?);
        }
        // An interrupted restore resumes at its offset.
        let done = sending.as_ref().map_or(0, Sending::offset);
        let mut body = Stretches::new(Bytes::new(), &mut body);
        body.begin(done);
        while let Some(frame) = body.next().await {
            frame.map_err(|cause| incoming.interrupted(cause))?;
        }
        if let Some(sending) = &sending
            && length == Some(done)
        {
            incoming.check(sending.digest()?, None)?;
            return self.finish(sending, last).await;
        }
        let hash = sending.as_ref().map(|sending| sending.hash().clone()).or_else(|| (!small).then(HashState::start));
        let md5 = incoming.verify.is_some().then(Md5Hasher::new);
        let mut source = FileExtentSource {
            writer,
            incoming: &incoming,
            body,
            extent_bytes,
            offset: done,
            hash,
            md5,
            has_more: true,
        };
        let first = source.send().await?;
        if source.has_more && sending.is_none() {
            sending = Some(self.begin(&incoming).await?);
        }
        if let Some(sending) = sending {
            let sending = Box::pin(append_extents(self.node, sending, first, &mut source)).await?;
            return self.finish(&sending, last).await;
        }
        let brought = writer.store(first.blob).await?;
        let Last { operation, attributes } = last(brought.blob.size, &brought.blob.sha256);
        writer
            .commit(brought, |blob, receipts| {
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

    async fn finish(&self, sending: &Sending, last: &(dyn Fn(u64, &Sha256) -> Last + Sync)) -> ApiResult<Outcome> {
        let last = last(sending.offset(), &sending.digest()?);
        sending.finish(Some(self.purpose.clone()), last).await
    }

    async fn begin(&self, incoming: &Incoming) -> ApiResult<Sending> {
        let restores = matches!(self.purpose, Purpose::Restore { .. });
        let upload_id = self.content_id.unwrap_or_else(|| ContentId(self.node.clock.random_u128()));
        let begin = Begin {
            upload_id,
            content_type: incoming.content_type.clone(),
            // The attributes are known only after the last byte.
            attributes: None,
            length: incoming.length,
            idle_ms: if restores { RESTORE_IDLE_MS } else { tuned("idle time of a write", IDLE_MS, 30_000..=45_000) },
            purpose: self.purpose.clone(),
        };
        let begun = extents::begin_upload(self.node, &self.actor, begin).await?;
        let mut sending = Sending::of(self.node, self.actor.clone(), &begun);
        if !restores {
            sending.give_up_when_dropped();
        }
        Ok(sending)
    }

    /// The command that gives the file this content.
    fn command(&self, content: NewContent) -> Command {
        change_command(self.purpose.clone(), self.actor.user, self.content_id, content)
    }
}

/// The extents of a file that arrives in one request.
struct FileExtentSource<'a, 'body> {
    writer: BlobWriter<'a>,
    incoming: &'a Incoming,
    body: Stretches<'a, UploadBody<'body>>,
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
        let Incoming { length, at_most, max_bytes, .. } = *self.incoming;
        self.body.begin(self.extent_bytes);
        let order = Order {
            length: length.map(|length| length.saturating_sub(self.offset).min(self.extent_bytes)),
            at_most: at_most.map(|most| most.saturating_sub(self.offset).min(self.extent_bytes)),
            max_bytes: max_bytes.saturating_sub(self.offset),
            limit: max_bytes,
            digest: None,
            whole: self.hash.take(),
        };
        let mut blob = self.writer.send(order, self.md5.take(), &mut self.body).await?;
        self.offset += blob.sent.size;
        (self.hash, self.md5) = (blob.sent.hashed.whole.clone(), blob.sent.hashed.md5.take());
        self.has_more = self.body.has_more().await.map_err(|cause| self.incoming.interrupted(cause))?;
        if !self.has_more {
            let sha256 = self.hash.as_ref().and_then(HashState::digest).unwrap_or(blob.sent.hashed.sha256);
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
    purpose: Purpose,
    user: UserId,
    content_id: Option<ContentId>,
    content: NewContent,
) -> Command {
    match purpose {
        Purpose::Write { at, replace, locked, shown: _ } => {
            Command::Write(command::Write { user, at, content, replace, locked })
        }
        Purpose::Update { file, precondition, lock } => {
            Command::Update(command::Update { user, file, content, precondition, lock })
        }
        Purpose::Restore { backup, row } => {
            let content_id = content_id.unwrap_or_else(|| ContentId::of(content.blob_id));
            Command::RestoreContent(command::RestoreContent { backup, content_id, row, content })
        }
        Purpose::Part { upload_id, number } => Command::PutPart(command::PutPart { user, upload_id, number, content }),
    }
}
