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
use crate::hooks::{Bug, RarePath};
use crate::service::caller::{Caller, Known};
use crate::service::shedding::Class;
use crate::transfer::download::{Download, DownloadError};
use crate::transfer::read_file::{Places, ReadFile};
use ringmaster_client::request_id::carried;
use ringmaster_consensus::Seen;
use ringmaster_domain::query;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::rows::VersionId;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{ClusterTime, ContentId, ReadStore, UserId, Version};
use ringmaster_protocol::problem::Code;

/// The most lookups of a file whose data cannot be opened.
const ATTEMPTS: u32 = 2;

/// The file version that a read requests.
#[derive(Clone)]
enum Source {
    Current(FileRef),
    Numbered(FileRef, Version),
    /// By S3 version id, which also finds the versions behind a delete marker.
    Object(PathRef, VersionId),
}

/// A file that may be read, and where its first extent is.
struct Found {
    stat: Stat,
    content: ContentStat,
    places: Places,
    user: UserId,
    /// The user whose download limit applies. For a request that a policy allows, `user` is the owner.
    sender: UserId,
    /// The cluster time of the state in which the file was found.
    seen_at: ClusterTime,
}

type Opened = Result<Download, DownloadError>;

/// A file found in the local state, whose data is being opened while a linearizable read confirms it.
struct Early<'a> {
    found: Arc<Found>,
    seen: Seen,
    range: Range<u64>,
    opening: BoxFuture<'a, ApiResult<Opened>>,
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
    ) -> ApiResult<(T, Option<Download>)> {
        let source = match version {
            Some(version) => Source::Numbered(file, version),
            None => Source::Current(file),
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
    ) -> ApiResult<(T, Option<Download>)> {
        let source = match version {
            Some(id) => Source::Object(at, id),
            None => Source::Current(FileRef::Path(at)),
        };
        self.open_source(source, choose).await
    }

    /// As [`Self::open`], for a draft.
    ///
    /// # Errors
    /// When the caller has no such draft, or no copy can be read.
    pub async fn read_draft<T>(
        &self,
        draft: u64,
        choose: impl Fn(&ContentStat) -> (T, Range<u64>),
    ) -> ApiResult<(T, Option<Download>)> {
        let find = move |store: &dyn ReadStore, who: &Known| match query::draft(store, who.user, draft)? {
            Ok(content) => Ok(Ok((Places::first(store, &content)?, content, who.user, query::cluster_time(store)?))),
            Err(rejection) => Ok(Err(rejection)),
        };
        let (places, content, user, seen_at) = self.read(find).await??;
        let (head, range) = choose(&content);
        if range.is_empty() {
            return Ok((head, None));
        }
        let node = self.node();
        let guards = (node.shedding.begin_for(Class::Downloads, user)?, node.reads.begin(seen_at));
        let reading = ReadFile { user, content_id: content.content_id, extents: content.extents };
        let bytes = reading.open(node, &places, range).await.map_err(unavailable)?;
        Ok((head, Some(carried(bytes.inspect(move |_| _ = &guards)).boxed())))
    }

    async fn open_source<T>(
        &self,
        source: Source,
        choose: impl Fn(&Stat, &ContentStat) -> ApiResult<(T, Range<u64>)>,
    ) -> ApiResult<(T, Option<Download>)> {
        let mut failed = None;
        let mut early = self.open_early(source.clone(), &choose);
        for _ in 0..ATTEMPTS {
            let (found, opened) = match early.take() {
                Some(early) => self.confirm(early, source.clone()).await?,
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
                    return Ok((head, Some(carried(bytes.inspect(move |_| _ = &running)).boxed())));
                }
                Err(error) => failed = Some(error),
            }
            if found.content.extents == 1 && found.places.is_lost_for_now() {
                // The index lists no usable copy, so another lookup would not help.
                break;
            }
        }
        Err(unavailable(failed.unwrap_or(DownloadError::NoReplica)))
    }

    async fn find(&self, source: Source) -> ApiResult<Arc<Found>> {
        file_of(self.read(move |store, who| find(store, who, &source)).await??)
    }

    async fn open_found(&self, found: &Found, range: Range<u64>) -> ApiResult<Opened> {
        let node = self.node();
        let in_hand = node.shedding.begin_for(Class::Downloads, found.sender)?;
        let Found { content, places, user, .. } = found;
        let reading = ReadFile { user: *user, content_id: content.content_id, extents: content.extents };
        let opened = reading.open(node, places, range).await;
        Ok(opened.map(|bytes| bytes.inspect(move |_| _ = &in_hand).boxed()))
    }

    /// `None` if the file cannot be found immediately in the local state.
    fn open_early<T>(
        &self,
        source: Source,
        choose: &impl Fn(&Stat, &ContentStat) -> ApiResult<(T, Range<u64>)>,
    ) -> Option<Early<'_>> {
        let (found, seen) = self.glance(move |store, who| find(store, who, &source))?;
        let found = Arc::new(found?);
        let (_, range) = choose(&found.stat, &found.content).ok()?;
        let (opens, wanted) = (Arc::clone(&found), range.clone());
        // An empty range (a HEAD or an unmodified file) needs no copy and no download slot.
        let opening = match range.is_empty() {
            true => pending().boxed(),
            false => async move { self.open_found(&opens, wanted).await }.boxed(),
        };
        Some(Early { found, seen, range, opening })
    }

    /// Returns the current file, and the speculative download if it is of the same data.
    async fn confirm(&self, early: Early<'_>, source: Source) -> ApiResult<(Arc<Found>, Option<(Range<u64>, Opened)>)> {
        let opened = Arc::clone(&early.found);
        let now = pin!(self.read_since(early.seen, move |store, who| find(store, who, &source)));
        let (now, opening) = match select(now, early.opening).await {
            Either::Left((now, opening)) => (now?, opening),
            Either::Right((bytes, now)) => (now.await?, ready(bytes).boxed()),
        };
        let found = match now {
            Some(now) => file_of(now?)?,
            None => early.found,
        };
        if early.range.is_empty() {
            return Ok((found, None));
        }
        if !has_same_bytes(&found.content, &opened.content) && !is_mistaken_for(&found, &opened) {
            RarePath::EarlyReadDiscarded.reached();
            return Ok((found, None));
        }
        Ok((found, Some((early.range, opening.await?))))
    }
}

/// The bytes of a blob never change, and its id is never reused. The content id alone is not enough: a cluster at schema 1
/// derives it from the idempotency key, so it can come back with other bytes.
fn has_same_bytes(one: &ContentStat, other: &ContentStat) -> bool {
    (one.content_id, one.blob_id) == (other.content_id, other.blob_id)
}

/// With [`Bug::EarlyReadByContentId`]: whether these are resumable uploads of a file and of its successor at that path, which
/// would have the same content id if a client derived its idempotency key from the path.
fn is_mistaken_for(one: &Found, other: &Found) -> bool {
    let is_upload = |found: &Found| found.content.content_id != ContentId::of(found.content.blob_id);
    Bug::EarlyReadByContentId.is_injected()
        && [one, other].into_iter().all(is_upload)
        && one.stat.path == other.stat.path
        && one.stat.file_id != other.stat.file_id
}

fn file_of(found: Option<Found>) -> ApiResult<Arc<Found>> {
    found.map(Arc::new).ok_or_else(|| ApiError::invalid("this is a directory, not a file: list its contents instead"))
}

/// `None` for a directory or a delete marker.
fn find(store: &dyn ReadStore, who: &Known, source: &Source) -> query::Asked<Option<Found>> {
    let user = who.user;
    let stat = match source {
        Source::Current(file) => query::stat(store, user, file)?,
        Source::Numbered(file, version) => query::stat_version(store, user, file, *version)?,
        Source::Object(at, id) => query::object_version(store, user, at, Some(*id))?.map(|found| found.stat),
    };
    let stat = match stat {
        Ok(stat) => stat,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let Some(content) = stat.content.clone() else { return Ok(Ok(None)) };
    let places = Places::first(store, &content)?;
    let seen_at = query::cluster_time(store)?;
    Ok(Ok(Some(Found { stat, content, places, user, sender: who.sender(), seen_at })))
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
