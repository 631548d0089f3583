//! Patches, which change some bytes of a file. A patch applies either to the file itself or to a *draft*, which is a
//! private working copy that is committed later.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::inodes::changed;
use super::one_blob::{DeclaredBody, body_too_large};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::transfer::upload::UploadBody;
use ringmaster_domain::posix::{ByteRange, ContentEdit, Inode, MAX_PATCH_BYTES, MAX_PATCH_RANGES, PosixChange};
use ringmaster_domain::terms::{FileRef, LockProof, NewExtent, Precondition};
use ringmaster_domain::{Outcome, ReadStore, Schema, Version, command, query};
use ringmaster_protocol::fs::HandleResponse;

/// A [`ContentEdit`] whose body has not arrived yet.
#[derive(Clone, Debug)]
pub struct NewEdit {
    pub truncate: Option<u64>,
    pub holes: Vec<ByteRange>,
    pub writes: Vec<ByteRange>,
    pub extend: u64,
    /// Where the rest of the body goes, after the parts that `writes` take.
    pub rest: Option<WritePosition>,
    pub body: DeclaredBody,
}

#[derive(Clone, Copy, Debug)]
pub enum WritePosition {
    Offset(u64),
    /// The end of the file at the time of the commit.
    End,
}

/// See [`command::Patch`].
#[derive(Clone, Debug)]
pub struct NewPatch {
    pub file: FileRef,
    pub draft: Option<u64>,
    pub set: PosixChange,
    pub writer: u64,
    pub origin: Option<Version>,
    pub lease: Option<u64>,
    pub precondition: Option<Precondition>,
    pub lock: Option<LockProof>,
    pub seen: Vec<Version>,
}

impl NewEdit {
    fn written(&self) -> u64 {
        self.writes.iter().fold(0, |sum, write| sum.saturating_add(write.length))
    }

    /// The edit for the declared length, or else for the shortest valid body.
    fn expected(&self, max_size: u64) -> ApiResult<ContentEdit> {
        self.sized(self.body.length.unwrap_or_else(|| self.written()), max_size)
    }

    fn with_data(&self, data: Option<NewExtent>, max_size: u64) -> ApiResult<ContentEdit> {
        let edit = self.sized(data.as_ref().map_or(0, |data| data.size), max_size)?;
        Ok(ContentEdit { data, ..edit })
    }

    fn sized(&self, size: u64, max_size: u64) -> ApiResult<ContentEdit> {
        if size > MAX_PATCH_BYTES {
            return Err(body_too_large());
        }
        let (written, Self { truncate, holes, writes, extend, rest, .. }) = (self.written(), self.clone());
        let mut edit = ContentEdit { truncate, holes, writes, extend, max_size, ..ContentEdit::default() };
        match (size.checked_sub(written), rest) {
            (Some(0), _) => {}
            (Some(length), Some(WritePosition::Offset(offset))) => edit.writes.push(ByteRange { offset, length }),
            (Some(length), Some(WritePosition::End)) => edit.append = length,
            (None, _) | (_, None) => {
                return Err(ApiError::invalid(format!(
                    "the body has {size} bytes, but the written ranges have {written}: send offset=…, append=true, or \
                     writes=… that match the body"
                )));
            }
        }
        if edit.holes.len() + edit.writes.len() > MAX_PATCH_RANGES {
            return Err(ApiError::invalid("a patch can have at most 16 ranges: send several patches to a draft"));
        }
        Ok(edit)
    }
}

pub(super) fn handle(outcome: &Outcome) -> ApiResult<HandleResponse> {
    match *outcome {
        Outcome::Handle { id, size } => Ok(HandleResponse { id, size }),
        _ => Err(ApiError::unexpected(outcome)),
    }
}

impl Caller {
    /// Makes the next version of a file, once all copies of `body` are durable.
    ///
    /// # Errors
    /// As for [`Self::store`]; when the body does not match the ranges; when the origin, lease or draft is no longer
    /// valid.
    #[inline(never)]
    pub fn patch<'a>(
        &'a self,
        mut patch: NewPatch,
        edit: &'a NewEdit,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<Inode>> {
        Box::pin(async move {
            let max_size = self.node().settings.max_file_bytes;
            let expected = edit.expected(max_size)?;
            self.require_inodes().await?;
            if self.node().handle().schema() < Schema::THIRD {
                patch.seen.clear();
            }
            // The size of a draft is not that of the file, so only the commit checks it.
            let expected = if patch.draft.is_some() { ContentEdit::default() } else { expected };
            let (file, lock) = (patch.file.clone(), patch.lock);
            let precheck =
                move |store: &dyn ReadStore, user| query::precheck_patch(store, user, &file, lock.as_ref(), &expected);
            let make = |user, data| {
                let NewPatch { file, draft, set, writer, origin, lease, precondition, lock, seen } = patch.clone();
                let edit = edit.with_data(data, max_size)?;
                Ok(command::Patch { user, file, edit, draft, set, writer, origin, lease, precondition, lock, seen }
                    .into())
            };
            Ok(changed(self.change_with_blob(edit.body, body, Arc::new(precheck), &make).await?)?.inode)
        })
    }

    /// Opens a private copy of a file, or an empty replacement for it.
    ///
    /// # Errors
    /// When the caller may not write the file, or has too many drafts.
    pub async fn open_draft(
        &self,
        file: FileRef,
        empty: bool,
        precondition: Option<Precondition>,
    ) -> ApiResult<HandleResponse> {
        handle(&self.change(|user| command::OpenDraft { user, file, empty, precondition }.into()).await?)
    }

    /// Changes and renews a draft.
    ///
    /// # Errors
    /// As for [`Self::patch`].
    #[inline(never)]
    pub fn patch_draft<'a>(
        &'a self,
        draft: u64,
        edit: &'a NewEdit,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<HandleResponse>> {
        Box::pin(async move {
            let max_size = self.node().settings.max_file_bytes;
            edit.expected(max_size)?;
            self.require_inodes().await?;
            let precheck = move |store: &dyn ReadStore, user| Ok(query::draft(store, user, draft)?.map(drop));
            let make =
                |user, data| Ok(command::PatchDraft { user, draft, edit: edit.with_data(data, max_size)? }.into());
            handle(&self.change_with_blob(edit.body, body, Arc::new(precheck), &make).await?)
        })
    }

    /// # Errors
    /// When the caller has no such draft.
    pub async fn close_draft(&self, draft: u64) -> ApiResult<()> {
        self.change(|user| command::CloseDraft { user, draft }.into()).await.map(drop)
    }
}
