//! Files that come in several requests, one behind the other. What came before one broke off is kept, and any node goes on.
//!
//! An upload ends with its last byte, which makes a file of it. One that is gone because it has become a file is told by that
//! file, so that a client which lost the last answer learns of its success.

use std::fmt::Display;

use bytes::Bytes;
use futures_util::Stream;

use super::described::Described;
use super::look::Paging;
use super::target::Target;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, entry};
use crate::transfer::digest::HashState;
use crate::transfer::store_file::{Begin, Last, Sending, begin_upload, finish_empty, receive, too_large};
use ringmaster_domain::query::{self, UploadPage, UploadStat};
use ringmaster_domain::response::Stat;
use ringmaster_domain::{Asked, Command, ContentId, Outcome, Rejection, Sha256, UserId, command};
use ringmaster_protocol::problem::Code;

/// How long an upload waits for its client to go on.
const IDLE_MS: u64 = 24 * 60 * 60 * 1000;

/// What is known of an upload when it begins.
pub struct NewUpload {
    pub target: Target,
    pub described: Described,
    /// The size of the whole, where it is known.
    pub length: Option<u64>,
}

/// What there is under an upload's id.
pub enum Upload {
    Open(Box<UploadStat>),
    /// It has become this file, of so many bytes then.
    File(Box<Stat>, u64),
}

/// What a request has brought an upload to.
pub struct Received {
    /// The next byte to be sent.
    pub offset: u64,
    /// What the upload has become, where it was whole.
    pub finished: Option<Stat>,
}

impl Caller {
    /// Begins an upload. It is the same one for each attempt under the client's name for it.
    ///
    /// # Errors
    /// When it could not become that file now.
    pub async fn begin_upload(&self, new: NewUpload) -> ApiResult<UploadStat> {
        let NewUpload { target, described, length } = new;
        self.check_length(length)?;
        let actor = self.actor().await?;
        let upload_id = self.upload_id("upload", actor.user);
        let begin = Begin {
            upload_id,
            attributes: described.attributes(),
            content_type: described.media_type,
            length,
            idle_ms: IDLE_MS,
            purpose: target.purpose(self.shown_locks()),
        };
        begin_upload(self.node(), actor, begin).await
    }

    /// What has become of an upload.
    ///
    /// # Errors
    /// When the caller has none of that id.
    pub async fn upload(&self, id: ContentId) -> ApiResult<Upload> {
        let look = self.read(move |store, who| {
            let open = query::upload(store, who.user, id)?;
            Ok(match open {
                Ok(open) => Ok(Upload::Open(Box::new(open))),
                Err(rejection) => match query::finished(store, who.user, id)? {
                    Some((stat, size)) => Ok(Upload::File(Box::new(stat), size)),
                    None => Err(rejection),
                },
            })
        });
        Ok(look.await??)
    }

    /// An upload that has not come to its end.
    ///
    /// # Errors
    /// When the caller has none of that id.
    pub async fn open_upload(&self, id: ContentId) -> ApiResult<UploadStat> {
        Ok(self.read(move |store, who| query::upload(store, who.user, id)).await??)
    }

    /// Takes the next bytes of an upload, which begin at `offset`; `comes` is their number, where it is known. The last one makes
    /// a file of it. `length` is the size of the whole, where the client has told it now.
    ///
    /// # Errors
    /// When the upload is not at that byte, or has another length: then no byte was taken. Where the body broke off, what came of
    /// it is kept first. A whole upload that is refused stays: it can be finished as something else.
    pub async fn receive<S, E>(
        &self,
        found: &UploadStat,
        (offset, comes): (u64, u64),
        length: Option<u64>,
        body: &mut S,
    ) -> ApiResult<Received>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin + Send,
        E: Display + Send,
    {
        let node = self.node();
        if offset != found.offset() {
            return Err(conflict(found.offset()));
        }
        if length.is_some() && found.upload.length.is_some() && length != found.upload.length {
            return Err(ApiError::invalid("this upload has another length: leave Upload-Length out"));
        }
        let length = found.upload.length.or(length);
        self.check_length(length)?;
        if length.is_some_and(|length| offset.saturating_add(comes) > length) {
            return Err(ApiError::invalid("more bytes come than were announced, and none was taken: send fewer"));
        }
        if let Some(nodes) = node.handle().full_nodes() {
            return Err(ApiError::directory_full(&nodes));
        }
        let actor = self.actor().await?;
        if length == Some(found.size) {
            let finished = Some(entry(finish_empty(node, actor, found).await?)?);
            return Ok(Received { offset: found.size, finished });
        }
        match receive(node, actor, found, length, body).await {
            Ok(received) => {
                let finished = received.finished.map(entry).transpose()?;
                Ok(Received { offset: received.offset, finished })
            }
            // Another request has added to it meanwhile.
            Err(error) if error.code == Code::VersionConflict => match self.open_upload(found.upload_id).await {
                Ok(now) if now.offset() != found.offset() => Err(conflict(now.offset())),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    /// Makes a file of what has all its bytes: after a refusal, or as another one than it was begun for.
    ///
    /// # Errors
    /// When bytes are missing, and when it cannot become that file.
    pub async fn finish_upload(&self, id: ContentId, target: Option<Target>) -> ApiResult<Stat> {
        let found = match self.upload(id).await? {
            Upload::Open(found) => found,
            Upload::File(stat, _) => return Ok(*stat),
        };
        let missing = found.upload.length.is_some_and(|all| all != found.size);
        if found.extents == 0 || !found.upload.tail.is_empty() || missing {
            return Err(ApiError::new(
                Code::OffsetConflict,
                format!("the upload is at byte {} and not whole: send what is missing, then finish it", found.offset()),
            ));
        }
        let (node, actor) = (self.node(), self.actor().await?);
        let user = actor.user;
        let purpose = target.map(|target| target.purpose(self.shown_locks()));
        // For the fingerprint: the request, without what differs between two attempts at it.
        let (size, sha256, losses) = (0, None, 0);
        let (named, attributes) = (purpose.clone(), None);
        let asked = command::FinishUpload { user, upload_id: id, size, sha256, losses, purpose: named, attributes };
        let operation = self.name().operation(node, user, &Asked::change(Command::FinishUpload(asked)));
        entry(
            Sending::of(node, actor, &found)
                .finish(purpose, Last { operation: Some(operation), attributes: None })
                .await?,
        )
    }

    /// Gives an upload up, in order or in parts.
    ///
    /// # Errors
    /// When the caller has none of that id, or it has become a file.
    pub async fn end_upload(&self, upload_id: ContentId) -> ApiResult<()> {
        let (user, known): (_, Result<(), Rejection>) =
            self.read(move |store, who| Ok((who.user, query::has_upload(store, who.user, upload_id)?))).await?;
        known?;
        let (node, command) = (self.node(), command::EndUpload { user, upload_id });
        let outcome = node.propose(self.actor().await?.proposal(None, command)).await?;
        // There was none any more: an attempt of our own may have ended it, or somebody has finished it meanwhile.
        let ended = matches!(outcome, Outcome::Progress { rows, .. } if rows > 0);
        if !ended && node.handle().read(move |store| query::finished(store, user, upload_id)).await?.is_some() {
            let detail = "this upload has become a file meanwhile, and was not given up: delete the file";
            return Err(ApiError::new(Code::NotFound, detail));
        }
        Ok(())
    }

    /// The caller's uploads that have not come to their end, of each kind.
    ///
    /// # Errors
    /// When the cursor is none.
    pub async fn uploads(&self, Paging { cursor, limit }: Paging) -> ApiResult<UploadPage> {
        let uploads = self.read_many(move |store, who| query::uploads(store, who.user, cursor.as_deref(), limit));
        Ok(uploads.await??)
    }

    /// The same id for each attempt under one name.
    pub(super) fn upload_id(&self, kind: &str, user: UserId) -> ContentId {
        let node = self.node();
        match self.change_name() {
            Some(key) => {
                let mac = node.data_key().mac(kind, &[&user.0.to_be_bytes(), key.as_bytes()]);
                ContentId(u128::from_be_bytes(*mac.first_chunk().unwrap_or(&[0; 16])))
            }
            None => ContentId(node.clock.random_u128()),
        }
    }

    fn check_length(&self, length: Option<u64>) -> ApiResult<()> {
        let max_bytes = self.node().settings.max_file_bytes;
        if length.is_some_and(|length| length > max_bytes) { Err(too_large(max_bytes)) } else { Ok(()) }
    }
}

/// What the bytes that came hash to.
pub fn digest_so_far(found: &UploadStat) -> Option<Sha256> {
    HashState(found.upload.hash.clone()).digest()
}

fn conflict(offset: u64) -> ApiError {
    ApiError::new(Code::OffsetConflict, format!("this upload is at byte {offset}: go on from there"))
}
