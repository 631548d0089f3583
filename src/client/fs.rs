//! Patches, which change part of a file, and the other calls that a mount uses. A *draft* is a private working copy of
//! a file, and a *lease* holds a mount's advisory locks. Every change is retried under one idempotency key and needs
//! schema 2.

use std::ops::Range;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Bytes, BytesMut};
use http::{HeaderName, Method};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::nodes::SelectedNode;
use super::request::{DirectoryRequest, UploadBody};
use super::retry::AttemptFailure;
use super::source::UploadSource;
use ringmaster_protocol::api::{EntryInfo, FileSelector};
use ringmaster_protocol::fs::{
    BASE_HEADER, ChildSelector, CloseDraftRequest, CreateInodeRequest, EditParams, EndLeaseRequest, HandleResponse,
    InodeChangeResponse, InodeInfo, InodeList, LockTestResponse, LockType, MAX_READ_BYTES, OpenDraftRequest,
    PatchParams, PosixInfo, PosixUpdate, RangeLockInfo, RangeLockResponse, RenameRequest, RenewLeaseRequest,
    SIZE_HEADER, SetInodeRequest, UnlinkRequest, VERSION_HEADER, WithPosix,
};

/// A byte range of one version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileRangeData {
    /// Shorter than requested only at the end of the file.
    pub bytes: Bytes,
    /// The version that was read, or 0 if the bytes are from a draft.
    pub version: u64,
    /// The size of the whole version.
    pub size: u64,
}

impl DirectoryClient {
    /// An entry with its attributes.
    ///
    /// # Errors
    /// Refused with `not_found`.
    pub async fn inode(&self, file: &FileSelector) -> Result<InodeInfo, ClientError> {
        self.call_json(&DirectoryRequest::get_from_leader("/fs/inode").file(file)).await
    }

    /// The attributes of an entry, if a client has set any.
    ///
    /// # Errors
    /// Refused with `not_found`.
    pub async fn stat_posix(&self, file: &FileSelector) -> Result<Option<PosixInfo>, ClientError> {
        Ok(self.call_json::<WithPosix<EntryInfo>>(&DirectoryRequest::get("/stat").file(file)).await?.posix)
    }

    /// Looks up an entry by its parent directory and name.
    ///
    /// # Errors
    /// Refused with `not_found` or `invalid_path`.
    pub async fn lookup(&self, child: &ChildSelector) -> Result<InodeInfo, ClientError> {
        self.call_json(
            &DirectoryRequest::get_from_leader("/fs/lookup").query("parent", child.parent).query("name", &child.name),
        )
        .await
    }

    /// At most 1,000 children of a directory whose names follow `after`.
    ///
    /// # Errors
    /// Refused with `not_found`, or `invalid_request` for a file.
    pub async fn inodes(&self, directory: u64, after: Option<&str>) -> Result<InodeList, ClientError> {
        self.call_json(&DirectoryRequest::get("/fs/list").query("file_id", directory).query_opt("after", after)).await
    }

    /// Creates an entry of any kind.
    ///
    /// # Errors
    /// Refused with `already_exists` if the name is taken.
    pub async fn create_inode(&self, create: &CreateInodeRequest) -> Result<InodeChangeResponse, ClientError> {
        self.fs_change("/fs/create", create).await
    }

    /// Changes attributes without making a version.
    ///
    /// # Errors
    /// Refused with `not_found`, `forbidden` or `locked`.
    pub async fn set_inode(&self, file: &FileSelector, set: &PosixUpdate) -> Result<InodeInfo, ClientError> {
        let FileSelector { file_id, path, owner } = file.clone();
        self.fs_change("/fs/attributes", &SetInodeRequest { file_id, path, owner, set: *set }).await
    }

    /// Deletes a file or an empty directory.
    ///
    /// # Errors
    /// Refused with `not_found`, `not_empty`, or `invalid_request` for the other kind of entry.
    pub async fn unlink(&self, unlink: &UnlinkRequest) -> Result<InodeChangeResponse, ClientError> {
        self.fs_change("/fs/unlink", unlink).await
    }

    /// Moves an entry, and replaces its destination atomically.
    ///
    /// # Errors
    /// Refused with `already_exists` or `not_empty` if the destination cannot be replaced.
    pub async fn rename_inode(&self, rename: &RenameRequest) -> Result<InodeChangeResponse, ClientError> {
        self.fs_change("/fs/rename", rename).await
    }

    /// Makes the next version of a file by changing some of its bytes. `data` has at most 64 MiB.
    ///
    /// # Errors
    /// Refused with `version_conflict` if the origin, the lease or the draft is no longer valid.
    pub async fn patch(&self, file: &FileSelector, patch: &PatchParams, data: Bytes) -> Result<InodeInfo, ClientError> {
        self.patch_based_on(file, patch, &[], data).await
    }

    /// As [`Self::patch`], for a change that builds on at most two `versions`, such as the last one read and the last
    /// one written. Clusters before schema 3 ignore them.
    ///
    /// # Errors
    /// Also refused with `version_conflict` if a restore or a rollback may have lost one of them.
    pub async fn patch_based_on(
        &self,
        file: &FileSelector,
        patch: &PatchParams,
        versions: &[u64],
        data: Bytes,
    ) -> Result<InodeInfo, ClientError> {
        let PosixUpdate { mode, uid, gid, atime_ns, mtime_ns, ctime_ns } = patch.set;
        let mut request = self
            .edit_request("/patch", &patch.edit, data)?
            .file(file)
            .query_opt("draft", patch.draft)
            .query_opt("writer", (patch.writer != 0).then_some(patch.writer))
            .query_opt("origin", patch.origin)
            .query_opt("lease", patch.lease)
            .query_opt("mode", mode)
            .query_opt("uid", uid)
            .query_opt("gid", gid)
            .query_opt("atime_ns", atime_ns)
            .query_opt("mtime_ns", mtime_ns)
            .query_opt("ctime_ns", ctime_ns);
        if !versions.is_empty() {
            let versions: Vec<_> = versions.iter().map(u64::to_string).collect();
            request.set(HeaderName::from_static(BASE_HEADER), &versions.join(","))?;
        }
        self.call_json(&request).await
    }

    /// Reads at most 64 MiB of the current version.
    ///
    /// # Errors
    /// Refused with `not_found`; unavailable while no copy can be read.
    pub async fn read_at(&self, file_id: u64, range: Range<u64>) -> Result<FileRangeData, ClientError> {
        self.read_block(DirectoryRequest::get("/fs/read").query("file_id", file_id), range).await
    }

    /// Reads at most 64 MiB of a draft.
    ///
    /// # Errors
    /// As for [`Self::read_at`].
    pub async fn read_draft(&self, draft: u64, range: Range<u64>) -> Result<FileRangeData, ClientError> {
        self.read_block(DirectoryRequest::get("/fs/read").query("draft", draft), range).await
    }

    /// Opens a private copy of a file, which [`Self::patch`] can commit.
    ///
    /// # Errors
    /// Refused with `forbidden` without write access.
    pub async fn open_draft(&self, file_id: u64, empty: bool) -> Result<HandleResponse, ClientError> {
        self.fs_change("/fs/draft/open", &OpenDraftRequest { file_id, empty }).await
    }

    /// Changes and renews a draft.
    ///
    /// # Errors
    /// Refused with `not_found` if the draft has ended.
    pub async fn patch_draft(&self, draft: u64, edit: &EditParams, data: Bytes) -> Result<HandleResponse, ClientError> {
        self.call_json(&self.edit_request("/fs/draft/patch", edit, data)?.query("draft", draft)).await
    }

    /// Discards a draft.
    ///
    /// # Errors
    /// Refused with `not_found` if the draft has ended.
    pub async fn close_draft(&self, draft: u64) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change("/fs/draft/close", self.next_key(), &CloseDraftRequest { draft })?)
            .await
            .map(drop)
    }

    /// Renews a lease, or opens one.
    ///
    /// # Errors
    /// Refused with `version_conflict` if the lease has ended.
    pub async fn renew_lease(&self, lease: Option<u64>) -> Result<HandleResponse, ClientError> {
        self.fs_change("/fs/lease", &RenewLeaseRequest { lease }).await
    }

    /// Ends a lease and releases its locks.
    ///
    /// # Errors
    /// Refused with `version_conflict` if the lease has ended.
    pub async fn end_lease(&self, lease: u64) -> Result<(), ClientError> {
        self.call(&DirectoryRequest::change("/fs/lease/end", self.next_key(), &EndLeaseRequest { lease })?)
            .await
            .map(drop)
    }

    /// Takes, converts or releases an advisory lock without waiting. Taking one returns the file's attributes.
    ///
    /// # Errors
    /// Refused with `locked` on a conflict, and with `version_conflict` if the lease has ended.
    pub async fn set_range_lock(&self, lock: &RangeLockInfo) -> Result<Option<InodeInfo>, ClientError> {
        Ok(self.fs_change::<RangeLockResponse>("/fs/lock", lock).await?.inode)
    }

    /// A lock that conflicts with `lock`, if there is one.
    ///
    /// # Errors
    /// Refused with `not_found`, or `invalid_request` for an unlock or an empty range.
    pub async fn test_range_lock(&self, lock: &RangeLockInfo) -> Result<Option<RangeLockInfo>, ClientError> {
        let kind = match lock.kind {
            LockType::Shared => "shared",
            LockType::Exclusive => "exclusive",
            LockType::Unlock => "unlock",
        };
        let request = DirectoryRequest::get("/fs/lock")
            .query("file_id", lock.file_id)
            .query("lease", lock.lease)
            .query("holder", lock.holder)
            .query("flock", lock.flock)
            .query("start", lock.start)
            .query("end", lock.end)
            .query("type", kind)
            .query("pid", lock.pid);
        Ok(self.call_json::<LockTestResponse>(&request).await?.conflict)
    }

    async fn fs_change<T: DeserializeOwned>(
        &self,
        path: &'static str,
        body: &(impl Serialize + Sync),
    ) -> Result<T, ClientError> {
        self.call_json(&DirectoryRequest::change(path, self.next_key(), body)?).await
    }

    fn edit_request(
        &self,
        path: &'static str,
        edit: &EditParams,
        data: Bytes,
    ) -> Result<DirectoryRequest, ClientError> {
        let source = UploadSource::bytes(data);
        let digest = source.digest();
        let mut request = DirectoryRequest::upload(path, self.next_key(), UploadBody { source, progress: None })?;
        request.method = Method::POST;
        if let Some(digest) = digest {
            let field = format!("sha-256=:{}:", BASE64_STANDARD.encode(digest.0));
            request.set(HeaderName::from_static("content-digest"), &field)?;
        }
        Ok(request
            .query_opt("truncate", edit.truncate)
            .query_opt("holes", range_list(&edit.holes))
            .query_opt("writes", range_list(&edit.writes))
            .query_opt("extend", (edit.extend != 0).then_some(edit.extend))
            .query_opt("append", edit.append.then_some(true)))
    }

    /// An interrupted read starts over, because its version may be gone.
    async fn read_block(&self, request: DirectoryRequest, range: Range<u64>) -> Result<FileRangeData, ClientError> {
        let length = range.end.saturating_sub(range.start);
        if length > MAX_READ_BYTES {
            return Err(ClientError::usage("one read is limited to 64 MiB: read several ranges"));
        }
        let request = request.query("offset", range.start).query("length", length);
        let mut attempts = self.transport.attempts(&self.clock, None);
        loop {
            let node = self.transport.nodes.choose(false);
            let attempt = self.block_attempt(&node, &request, &range, attempts.limit()).await;
            match self.transport.record_result(&node, attempt) {
                Ok(block) => return Ok(block),
                Err(failure) => attempts.wait_to_retry(failure).await?,
            }
        }
    }

    /// `limit` bounds the wait for the response's head and for each part of its body.
    async fn block_attempt(
        &self,
        node: &SelectedNode,
        request: &DirectoryRequest,
        range: &Range<u64>,
        limit: Duration,
    ) -> Result<FileRangeData, AttemptFailure> {
        let mut response = self.transport.attempt(node, request, limit, 0).await?;
        let number = |name: &str| response.headers().get(name)?.to_str().ok()?.parse::<u64>().ok();
        let (version, size) = number(VERSION_HEADER).zip(number(SIZE_HEADER)).ok_or_else(|| {
            let message =
                format!("{} did not report the file's version and size: check that no proxy removes headers", node.url);
            AttemptFailure::Final(ClientError::untrusted(message))
        })?;
        let length = range.end.min(size).saturating_sub(range.start) as usize;
        let mut bytes = BytesMut::with_capacity(length);
        loop {
            match tokio::time::timeout(limit, response.chunk()).await {
                Ok(Ok(Some(chunk))) if chunk.len() <= length - bytes.len() => bytes.extend_from_slice(&chunk),
                Ok(Ok(None)) if bytes.len() == length => {
                    return Ok(FileRangeData { bytes: bytes.freeze(), version, size });
                }
                _ => {
                    return Err(AttemptFailure::Interrupted {
                        cause: format!("{}: the response was interrupted", node.url),
                    });
                }
            }
        }
    }
}

/// `OFFSET:LENGTH,…`, or `None` for no ranges.
fn range_list(ranges: &[Range<u64>]) -> Option<String> {
    let pair = |range: &Range<u64>| format!("{}:{}", range.start, range.end.saturating_sub(range.start));
    (!ranges.is_empty()).then(|| ranges.iter().map(pair).collect::<Vec<_>>().join(","))
}
