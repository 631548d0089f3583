//! Files that come in numbered parts, in any order, at any node.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;

use super::described::Described;
use super::look::Paging;
use super::target::Target;
use super::uploads::{IDLE_MS, begun};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, KeySpace};
use crate::transfer::store_file::{self, Last, StoredPart, complete_parts, put_part};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::attributes::Attributes;
use ringmaster_domain::query::{self, PartPage, PartsStat, PieceStat};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{Part, PartDigest, VersionId};
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{ContentId, Sha256, command};

/// A part, and what is known of it before its bytes come.
#[derive(Clone, Copy, Debug)]
pub struct NewPart {
    pub upload_id: ContentId,
    /// 1 to 10,000.
    pub number: u32,
    pub length: Option<u64>,
    /// What it must hash to, where the client says so.
    pub digest: Option<Sha256>,
}

impl Caller {
    /// Begins an upload in parts. It is the same one for each attempt under the client's name for it.
    ///
    /// # Errors
    /// When it could not become that file now.
    pub async fn begin_parts(&self, target: &Target, described: impl Into<Described> + Send) -> ApiResult<PartsStat> {
        let described = described.into();
        let command = command::BeginParts {
            user: self.user().await?,
            upload_id: self.new_upload_id("upload in parts").await?,
            attributes: described.attributes(),
            content_type: described.media_type,
            idle_ms: IDLE_MS,
            purpose: target.purpose(self.shown_locks()),
        };
        let (upload_id, expires_at) = begun(self.change_in(KeySpace::UploadsInParts, command.clone().into()).await?)?;
        let open = self.read(move |store, who| query::upload_in_parts(store, who.user, upload_id)).await?;
        // A retry after the end of the upload gets the response of the first attempt.
        let now = self.node().handle().cluster_time();
        Ok(open.unwrap_or_else(|_| command::BeginParts { upload_id, ..command }.started(now, expires_at)))
    }

    /// Stores a part, in place of one of that number, with the digests that are said of it. What became of it is learnt by
    /// sending it again.
    ///
    /// # Errors
    /// When there is no such upload, it takes no parts any more, or the bytes are none that were announced.
    #[inline(never)]
    pub fn put_part<'a>(
        &'a self,
        part: NewPart,
        described: Described,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<StoredPart>> {
        Box::pin(async move {
            let (node, NewPart { upload_id, number, length, digest }) = (self.node(), part);
            let comes = length.unwrap_or(0);
            let look = self.read(move |store, who| query::precheck_part(store, who.user, upload_id, number, comes));
            let room = look.await??;
            if let Some(nodes) = node.handle().full_nodes() {
                return Err(ApiError::directory_full(&nodes));
            }
            let part =
                store_file::NewPart { upload_id, number, length, digest, room, verify: described.verify.clone() };
            put_part(node, self.actor().await?, part, || described.attributes(), body).await
        })
    }

    /// An upload, without its parts.
    ///
    /// # Errors
    /// When the caller has none of that id.
    pub async fn upload_in_parts(&self, id: ContentId) -> ApiResult<PartsStat> {
        Ok(self.read(move |store, who| query::upload_in_parts(store, who.user, id)).await??)
    }

    /// An upload, and its parts in the order of their numbers.
    ///
    /// # Errors
    /// When the caller has none of that id.
    pub async fn parts(&self, id: ContentId, Paging { cursor, limit }: Paging) -> ApiResult<PartPage> {
        let parts = self.read_many(move |store, who| query::parts(store, who.user, id, cursor.as_deref(), limit));
        Ok(parts.await??)
    }

    /// Those whose numbers are higher than `after`.
    ///
    /// # Errors
    /// When the caller has none of that id.
    pub async fn parts_after(&self, id: ContentId, after: u32, limit: usize) -> ApiResult<PartPage> {
        Ok(self.read_many(move |store, who| query::parts_after(store, who.user, id, after, limit)).await??)
    }

    /// All parts that are no pieces yet, with their upload.
    ///
    /// # Errors
    /// When there is no such upload.
    pub async fn all_parts(&self, id: ContentId) -> ApiResult<(PartsStat, BTreeMap<u32, Part>)> {
        let (mut parts, mut after) = (BTreeMap::new(), 0);
        loop {
            let page = self.parts_after(id, after, query::MAX_PAGE).await?;
            after = page.parts.last().map_or(after, |(number, _)| *number);
            parts.extend(page.parts);
            if page.next.is_none() {
                return Ok((page.upload, parts));
            }
        }
    }

    /// The content of a file, and at most `limit` of the parts that it came in, behind the number `after`: none where it is
    /// not known to have come in parts.
    ///
    /// # Errors
    /// When the file is not there, not to be seen or a directory.
    pub async fn pieces(
        &self,
        at: PathRef,
        version: Option<VersionId>,
        after: u32,
        limit: usize,
    ) -> ApiResult<(ContentId, Vec<PieceStat>)> {
        let pieces = self.read_many(move |store, who| match version {
            Some(id) => query::pieces_of_version(store, who.user, &at, id, after, limit),
            None => query::pieces(store, who.user, &FileRef::Path(at), after, limit),
        });
        Ok(pieces.await??)
    }

    /// Makes a file of the parts of a list, each with its digest. The same list goes on with what was begun, and hears what
    /// became of it for as long as outcomes are remembered. `target` says what it becomes, where that is not what it was begun
    /// for, and `attributes` what is known of the whole by its parts.
    ///
    /// # Errors
    /// Whatever is refused keeps the parts: another list may do before the first was taken, and the same one afterwards.
    #[inline(never)]
    pub fn complete_parts(
        &self,
        upload_id: ContentId,
        list: Vec<(u32, PartDigest)>,
        attributes: Option<Attributes>,
        target: Option<Target>,
    ) -> BoxFuture<'_, ApiResult<Stat>> {
        Box::pin(async move {
            let actor = self.actor().await?;
            let (attributes, purpose) =
                (attributes.and_then(Attributes::kept), target.map(|target| target.purpose(self.shown_locks())));
            let last = || {
                // The commit takes effect once by itself. It needs an operation only for lock tokens, and to say that new
                // parent folders stay.
                let last = self.finishing(&self.fresh_name(), actor.user, upload_id, None);
                Last { operation: last.operation.filter(|it| it.keeps_parents || !it.shown.is_empty()), ..last }
            };
            complete_parts(self.node(), actor.clone(), upload_id, list, attributes, purpose, &last).await
        })
    }
}
