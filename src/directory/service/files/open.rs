//! Opens files for reading.
//!
//! One linearizable read finds the file and checks permission. The data streams from the primary, and fails over to the
//! next copy within the same response. It is opened speculatively from the local state, but nothing is sent until the
//! linearizable read confirms it. If no copy can be opened, the file is looked up again, because a repair may have
//! moved it.

use std::future::{pending, ready};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{BoxFuture, Either, select};
use futures_util::{FutureExt, StreamExt};

use crate::error::{ApiError, ApiResult};
use crate::hooks::{DirectoryBug, DirectoryRarePath};
use crate::service::caller::{AuthenticatedUser, Caller};
use crate::service::shedding::RequestClass;
use crate::transfer::download::{DownloadError, DownloadStream};
use crate::transfer::read_file::{ContentReader, ExtentLocations};
use ringmaster_client::request_id::with_current_id;
use ringmaster_consensus::ObservedIndex;
use ringmaster_domain::query;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{ClusterTime, ContentId, ReadStore, UserId, Version};
use ringmaster_protocol::problem::Code;

/// The most lookups of a file whose data cannot be opened.
const MAX_LOOKUPS: u32 = 2;

/// The file version that a read requests.
#[derive(Clone)]
enum ReadTarget {
    Current(FileRef),
    Numbered(FileRef, Version),
    /// By S3 version id, which also finds the versions behind a delete marker.
    Object(PathRef, VersionId),
}

/// A file that may be read, and where its first extent is.
struct LocatedFile {
    stat: Stat,
    content: ContentStat,
    locations: ExtentLocations,
    user: UserId,
    /// The user whose download limit applies. For a request that a policy allows, `user` is the owner.
    sender: UserId,
    /// The cluster time of the state in which the file was found.
    seen_at: ClusterTime,
}

type OpenResult = Result<DownloadStream, DownloadError>;

/// A file found in the local state, whose data is being opened while a linearizable read confirms it.
struct SpeculativeRead<'a> {
    found: Arc<LocatedFile>,
    seen: ObservedIndex,
    range: Range<u64>,
    opening: BoxFuture<'a, ApiResult<OpenResult>>,
}

impl Caller {
    /// Opens a file, or an older version of it. `choose` builds the response head and selects the byte range; it may be
    /// called again for each lookup. An empty range yields no stream.
    ///
    /// # Errors
    /// When the file is missing, not visible or a directory; no copy can be read; the user has too many downloads; or
    /// `choose` fails.
    pub async fn open<T>(
        &self,
        file: FileRef,
        version: Option<Version>,
        choose: impl Fn(&Stat, &ContentStat) -> ApiResult<(T, Range<u64>)>,
    ) -> ApiResult<(T, Option<DownloadStream>)> {
        let source = match version {
            Some(version) => ReadTarget::Numbered(file, version),
            None => ReadTarget::Current(file),
        };
        self.open_source(source, choose).await
    }

    /// As [`Self::open`], by S3 version id.
    ///
    /// # Errors
    /// As for [`Self::open`]. A delete marker is refused like a directory.
    pub async fn open_object<T>(
        &self,
        at: PathRef,
        version: Option<VersionId>,
        choose: impl Fn(&Stat, &ContentStat) -> ApiResult<(T, Range<u64>)>,
    ) -> ApiResult<(T, Option<DownloadStream>)> {
        let source = match version {
            Some(id) => ReadTarget::Object(at, id),
            None => ReadTarget::Current(FileRef::Path(at)),
        };
        self.open_source(source, choose).await
    }

    /// As [`Self::open`], for a draft, which is a private working copy of a file.
    ///
    /// # Errors
    /// When the caller has no such draft, or no copy can be read.
    pub async fn read_draft<T>(
        &self,
        draft: u64,
        choose: impl Fn(&ContentStat) -> (T, Range<u64>),
    ) -> ApiResult<(T, Option<DownloadStream>)> {
        let find = move |store: &dyn ReadStore, principal: &AuthenticatedUser| match query::draft(
            store,
            principal.user,
            draft,
        )? {
            Ok(content) => {
                Ok(Ok((ExtentLocations::first(store, &content)?, content, principal.user, query::cluster_time(store)?)))
            }
            Err(rejection) => Ok(Err(rejection)),
        };
        let (locations, content, user, seen_at) = self.read(find).await??;
        let (head, range) = choose(&content);
        if range.is_empty() {
            return Ok((head, None));
        }
        let node = self.node();
        let guards = (node.shedding.begin_for(RequestClass::Downloads, user)?, node.reads.begin(seen_at));
        let reader = ContentReader { user, content_id: content.content_id, extents: content.extents };
        let bytes = reader.open(node, &locations, range).await.map_err(unavailable)?;
        Ok((head, Some(with_current_id(bytes.inspect(move |_| _ = &guards)).boxed())))
    }

    async fn open_source<T>(
        &self,
        source: ReadTarget,
        choose: impl Fn(&Stat, &ContentStat) -> ApiResult<(T, Range<u64>)>,
    ) -> ApiResult<(T, Option<DownloadStream>)> {
        let mut failed = None;
        let mut speculative = self.open_speculatively(source.clone(), &choose);
        for _ in 0..MAX_LOOKUPS {
            let (found, opened) = match speculative.take() {
                Some(speculative) => self.confirm(speculative, source.clone()).await?,
                None => (self.find(source.clone()).await?, None),
            };
            let (head, range) = choose(&found.stat, &found.content)?;
            if range.is_empty() {
                return Ok((head, None));
            }
            let opened = match opened {
                Some((same, opened)) if same == range => opened,
                _ => self.open_found(&found, range).await?,
            };
            match opened {
                Ok(bytes) => {
                    // Register the read at the confirmed state, so that it does not delay erasing older garbage.
                    let running = self.node().reads.begin(found.seen_at);
                    return Ok((head, Some(with_current_id(bytes.inspect(move |_| _ = &running)).boxed())));
                }
                Err(error) => failed = Some(error),
            }
            if found.content.extents == 1 && found.locations.all_servers_down() {
                // The index lists no usable copy, so another lookup would not help.
                break;
            }
        }
        Err(unavailable(failed.unwrap_or(DownloadError::NoReplica)))
    }

    async fn find(&self, source: ReadTarget) -> ApiResult<Arc<LocatedFile>> {
        file_of(self.read(move |store, principal| find(store, principal, &source)).await??)
    }

    async fn open_found(&self, found: &LocatedFile, range: Range<u64>) -> ApiResult<OpenResult> {
        let node = self.node();
        let slot = node.shedding.begin_for(RequestClass::Downloads, found.sender)?;
        let LocatedFile { content, locations, user, .. } = found;
        let reader = ContentReader { user: *user, content_id: content.content_id, extents: content.extents };
        let opened = reader.open(node, locations, range).await;
        Ok(opened.map(|bytes| bytes.inspect(move |_| _ = &slot).boxed()))
    }

    /// `None` if the file cannot be found immediately in the local state.
    fn open_speculatively<T>(
        &self,
        source: ReadTarget,
        choose: &impl Fn(&Stat, &ContentStat) -> ApiResult<(T, Range<u64>)>,
    ) -> Option<SpeculativeRead<'_>> {
        let (found, seen) = self.glance(move |store, principal| find(store, principal, &source))?;
        let found = Arc::new(found?);
        let (_, range) = choose(&found.stat, &found.content).ok()?;
        let (file, wanted) = (Arc::clone(&found), range.clone());
        // An empty range (a HEAD or an unmodified file) needs no copy and no download slot.
        let opening = match range.is_empty() {
            true => pending().boxed(),
            false => async move { self.open_found(&file, wanted).await }.boxed(),
        };
        Some(SpeculativeRead { found, seen, range, opening })
    }

    /// Returns the current file, and the speculative download if it is of the same data.
    async fn confirm(
        &self,
        speculative: SpeculativeRead<'_>,
        source: ReadTarget,
    ) -> ApiResult<(Arc<LocatedFile>, Option<(Range<u64>, OpenResult)>)> {
        let opened = Arc::clone(&speculative.found);
        let current = pin!(self.read_since(speculative.seen, move |store, principal| find(store, principal, &source)));
        let (current, opening) = match select(current, speculative.opening).await {
            Either::Left((current, opening)) => (current?, opening),
            Either::Right((bytes, current)) => (current.await?, ready(bytes).boxed()),
        };
        let found = match current {
            Some(current) => file_of(current?)?,
            None => speculative.found,
        };
        if speculative.range.is_empty() {
            return Ok((found, None));
        }
        if !has_same_bytes(&found.content, &opened.content) && !is_mistaken_for(&found, &opened) {
            DirectoryRarePath::EarlyReadDiscarded.reached();
            return Ok((found, None));
        }
        Ok((found, Some((speculative.range, opening.await?))))
    }
}

/// Whether two contents are known to have the same bytes. A blob never changes, and its id is never reused. The content
/// id alone is not enough: a cluster at schema 1 derives it from the idempotency key, so it can be reused for different
/// bytes.
fn has_same_bytes(one: &ContentStat, other: &ContentStat) -> bool {
    (one.content_id, one.blob_id) == (other.content_id, other.blob_id)
}

/// With [`DirectoryBug::EarlyReadByContentId`]: whether these are resumable uploads of a file and of its successor at
/// that path, which would have the same content id if a client derived its idempotency key from the path.
fn is_mistaken_for(one: &LocatedFile, other: &LocatedFile) -> bool {
    let is_upload = |found: &LocatedFile| found.content.content_id != ContentId::of(found.content.blob_id);
    DirectoryBug::EarlyReadByContentId.is_injected()
        && [one, other].into_iter().all(is_upload)
        && one.stat.path == other.stat.path
        && one.stat.file_id != other.stat.file_id
}

fn file_of(found: Option<LocatedFile>) -> ApiResult<Arc<LocatedFile>> {
    found.map(Arc::new).ok_or_else(|| ApiError::invalid("this is a directory, not a file: list its contents instead"))
}

/// `None` for a directory or a delete marker.
fn find(
    store: &dyn ReadStore,
    principal: &AuthenticatedUser,
    source: &ReadTarget,
) -> query::QueryResult<Option<LocatedFile>> {
    let user = principal.user;
    let stat = match source {
        ReadTarget::Current(file) => query::stat(store, user, file)?,
        ReadTarget::Numbered(file, version) => query::stat_version(store, user, file, *version)?,
        ReadTarget::Object(at, id) => query::object_version(store, user, at, Some(*id))?.map(|found| found.stat),
    };
    let stat = match stat {
        Ok(stat) => stat,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let Some(content) = stat.content.clone() else { return Ok(Ok(None)) };
    let locations = ExtentLocations::first(store, &content)?;
    let seen_at = query::cluster_time(store)?;
    Ok(Ok(Some(LocatedFile { stat, content, locations, user, sender: principal.sender(), seen_at })))
}

fn unavailable(error: DownloadError) -> ApiError {
    match error {
        DownloadError::NoReplica => ApiError::new(
            Code::NoReplicaAvailable,
            "no copy of the file is currently reachable, but the file still exists: try again when its file servers \
             are back",
        ),
        DownloadError::Corrupt => ApiError::new(
            Code::DataCorrupt,
            "every reachable copy of the file is damaged, or its data was written off, and its record is kept: upload \
             it again, or ask an admin to restore the file from a backup (`ringmaster lost refill`) or to bring its other \
             file servers back",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::BlobId;

    #[test]
    fn bytes_opened_early_are_dropped_when_the_content_id_came_back_with_another_blob() {
        let content = |blob| ContentStat {
            version: Version(1),
            size: 5,
            sha256: None,
            content_type: String::new(),
            content_id: ContentId(7),
            extents: 1,
            blob_id: BlobId(blob),
            replicas: Vec::new(),
            attributes: None,
        };
        assert!(has_same_bytes(&content(1), &content(1)));
        assert!(!has_same_bytes(&content(1), &content(2)));
    }
}
