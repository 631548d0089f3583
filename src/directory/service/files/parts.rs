//! Multipart uploads, whose numbered parts may arrive in any order and at any node.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;

use super::listing::PageParams;
use super::metadata::ContentMetadata;
use super::target::StoreTarget;
use super::uploads::{IDLE_TIMEOUT_MS, started_upload};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Caller, IdempotencyNamespace};
use crate::transfer::store_file::{self, CommitFields, StoredPart, complete_parts, put_part};
use crate::transfer::upload::UploadBody;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query::{self, MultipartUploadStat, PartPage, PieceStat};
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{Part, PartDigest, VersionId};
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{ContentId, Sha256, command};

/// The identity of a part, and its declared length and digest.
#[derive(Clone, Copy, Debug)]
pub struct PartRequest {
    pub upload_id: ContentId,
    /// 1 to 10,000.
    pub number: u32,
    pub length: Option<u64>,
    /// The expected SHA-256, if the client sent one.
    pub digest: Option<Sha256>,
}

impl Caller {
    /// Begins a multipart upload. A retry with the same idempotency key returns the same upload.
    ///
    /// # Errors
    /// When the target cannot be written now.
    pub async fn begin_parts(
        &self,
        target: &StoreTarget,
        metadata: impl Into<ContentMetadata> + Send,
    ) -> ApiResult<MultipartUploadStat> {
        let metadata = metadata.into();
        let command = command::BeginParts {
            user: self.user().await?,
            upload_id: self.new_upload_id("upload in parts").await?,
            attributes: metadata.attributes(),
            content_type: metadata.media_type,
            idle_ms: IDLE_TIMEOUT_MS,
            purpose: target.purpose(self.lock_tokens()),
        };
        let (upload_id, expires_at) =
            started_upload(self.change_in(IdempotencyNamespace::UploadsInParts, command.clone().into()).await?)?;
        let open = self.read(move |store, principal| query::multipart_upload(store, principal.user, upload_id)).await?;
        // A retry after the end of the upload gets the response of the first attempt.
        let now = self.node().handle().cluster_time();
        Ok(open.unwrap_or_else(|_| command::BeginParts { upload_id, ..command }.started(now, expires_at)))
    }

    /// Stores a part with its digests, replacing any part of the same number. If the outcome is unknown, send the part
    /// again.
    ///
    /// # Errors
    /// When the upload does not exist or accepts no more parts, or the body does not match its declaration.
    #[inline(never)]
    pub fn put_part<'a>(
        &'a self,
        part: PartRequest,
        metadata: ContentMetadata,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<StoredPart>> {
        Box::pin(async move {
            let (node, PartRequest { upload_id, number, length, digest }) = (self.node(), part);
            let declared_bytes = length.unwrap_or(0);
            let precheck = self.read(move |store, principal| {
                query::precheck_part(store, principal.user, upload_id, number, declared_bytes)
            });
            let quota_left = precheck.await??;
            if let Some(nodes) = node.handle().full_nodes() {
                return Err(ApiError::directory_full(&nodes));
            }
            let part =
                store_file::PartSpec { upload_id, number, length, digest, quota_left, verify: metadata.verify.clone() };
            put_part(node, self.actor().await?, part, || metadata.attributes(), body).await
        })
    }

    /// An upload, without its parts.
    ///
    /// # Errors
    /// When the caller has no such upload.
    pub async fn upload_in_parts(&self, id: ContentId) -> ApiResult<MultipartUploadStat> {
        Ok(self.read(move |store, principal| query::multipart_upload(store, principal.user, id)).await??)
    }

    /// An upload, and its parts in the order of their numbers.
    ///
    /// # Errors
    /// When the caller has no such upload.
    pub async fn parts(&self, id: ContentId, PageParams { cursor, limit }: PageParams) -> ApiResult<PartPage> {
        let parts =
            self.read_many(move |store, principal| query::parts(store, principal.user, id, cursor.as_deref(), limit));
        Ok(parts.await??)
    }

    /// The parts whose numbers are higher than `after`.
    ///
    /// # Errors
    /// When the caller has no such upload.
    pub async fn parts_after(&self, id: ContentId, after: u32, limit: usize) -> ApiResult<PartPage> {
        Ok(self
            .read_many(move |store, principal| query::parts_after(store, principal.user, id, after, limit))
            .await??)
    }

    /// The upload, and all parts that have not yet been assembled into the resulting file.
    ///
    /// # Errors
    /// When there is no such upload.
    pub async fn all_parts(&self, id: ContentId) -> ApiResult<(MultipartUploadStat, BTreeMap<u32, Part>)> {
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

    /// A file's content id, and up to `limit` of its original parts after number `after`. The list is empty unless the
    /// file is known to be a multipart upload.
    ///
    /// # Errors
    /// When the file is missing, not visible or a directory.
    pub async fn pieces(
        &self,
        at: PathRef,
        version: Option<VersionId>,
        after: u32,
        limit: usize,
    ) -> ApiResult<(ContentId, Vec<PieceStat>)> {
        let pieces = self.read_many(move |store, principal| match version {
            Some(id) => query::pieces_of_version(store, principal.user, &at, id, after, limit),
            None => query::pieces(store, principal.user, &FileRef::Path(at), after, limit),
        });
        Ok(pieces.await??)
    }

    /// Assembles the listed parts into a file. A retry with the same list resumes, or returns the outcome while that is
    /// retained. `target` overrides the original target, and `attributes` are those derived from the parts.
    ///
    /// # Errors
    /// When the list or the target is rejected. The parts are kept, and the list may be changed until one has been
    /// accepted.
    #[inline(never)]
    pub fn complete_parts(
        &self,
        upload_id: ContentId,
        list: Vec<(u32, PartDigest)>,
        attributes: Option<VersionAttributes>,
        target: Option<StoreTarget>,
    ) -> BoxFuture<'_, ApiResult<Stat>> {
        Box::pin(async move {
            let actor = self.actor().await?;
            let (attributes, purpose) =
                (attributes.and_then(VersionAttributes::kept), target.map(|target| target.purpose(self.lock_tokens())));
            let commit_fields = || {
                // The commit is idempotent without an `Operation`. It needs one only to carry lock tokens, or the flag
                // that keeps newly created parent folders.
                let commit_fields = self.finish_commit_fields(&self.fresh_operation_key(), actor.user, upload_id, None);
                CommitFields {
                    operation: commit_fields.operation.filter(|it| it.keeps_parents || !it.shown.is_empty()),
                    ..commit_fields
                }
            };
            complete_parts(self.node(), actor.clone(), upload_id, list, attributes, purpose, &commit_fields).await
        })
    }
}
