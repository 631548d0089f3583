//! `/thumbnail`: a small preview of an image file.
//!
//! Every request opens the file as `/read` does, so the cache never bypasses a permission check. [`render`] bounds the
//! work for one image; this module bounds the number of images in progress.

mod cache;
mod render;

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Extension;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use futures_util::TryStreamExt as _;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

use super::read::CACHE_CONTROL;
use super::request::{Query, conditions, file_ref};
use super::state::ApiState;
use crate::error::HttpResult;
use crate::headers::condition::{ConditionOutcome, ETag};
use crate::media_type;
use cache::{ThumbnailCache, ThumbnailKey};
use render::{ThumbnailError, ThumbnailRenderer, ThumbnailResult};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{UserId, Version};
use ringmaster_platform::task;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::problem::Code;

/// The largest source file. It is held in memory, and a 50-megapixel JPEG has up to about 25 MB.
const MAX_SOURCE_BYTES: u64 = 32 << 20;
/// Images that are fetched and decoded at once. The node's other processors remain free for consensus and requests.
const MAX_DECODERS: usize = 2;
/// Maximum requests that are being decoded or waiting for a decoder, in total and per user. The web page sends four at
/// a time.
const MAX_QUEUED: usize = 64;
const MAX_QUEUED_PER_USER: usize = 16;
/// The longest wait for a decoder, which leaves time to decode before the request's deadline.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Enough for about 1,500 thumbnails of photos.
const CACHE_BYTES: usize = 32 << 20;

/// The handler, with the cache and the limits that its requests share.
pub(super) fn handler() -> MethodRouter<ApiState> {
    let service = ThumbnailService {
        cache: Mutex::new(ThumbnailCache::new(CACHE_BYTES)),
        queue: ThumbnailQueue::default(),
        decoders: DecoderPool::new(),
        renderer: ThumbnailRenderer::default(),
    };
    get(thumbnail).layer(Extension(Arc::new(service)))
}

#[derive(Deserialize)]
struct ThumbnailQuery {
    file_id: Option<u64>,
    path: Option<String>,
    owner: Option<String>,
    version: Option<u64>,
}

async fn thumbnail(
    caller: Caller,
    Extension(service): Extension<Arc<ThumbnailService>>,
    headers: HeaderMap,
    Query(query): Query<ThumbnailQuery>,
) -> HttpResult<Response> {
    let version = query.version.map(Version);
    let file = file_ref(&FileSelector { file_id: query.file_id, path: query.path, owner: query.owner })?;
    let (source, _) =
        caller.open(file.clone(), version, |stat, content| Ok((ThumbnailSource::of(stat, content)?, 0..0))).await?;
    let validators = |etag: ETag| [(header::ETAG, etag.to_string()), (header::CACHE_CONTROL, CACHE_CONTROL.to_owned())];
    let conditions = conditions(&headers)?;
    let verdict = |etag| match conditions.evaluate(Some(etag), true) {
        ConditionOutcome::Failed => {
            Err(ApiError::new(Code::VersionConflict, "the file's ETag does not match If-Match: request it again"))
        }
        verdict => Ok(verdict),
    };
    if matches!(verdict(source.etag)?, ConditionOutcome::NotModified) {
        return Ok((StatusCode::NOT_MODIFIED, validators(source.etag)).into_response());
    }
    let cached = service.cache.lock().get(&source.key);
    let (source, rendered) = match cached {
        Some(rendered) => (source, rendered),
        None => service.generate(&caller, file, version, source).await?,
    };
    // The file may have changed while the request was queued.
    verdict(source.etag)?;
    let thumbnail = rendered.map_err(ThumbnailError::error)?;
    Ok((validators(source.etag), [(header::CONTENT_TYPE, thumbnail.media_type)], thumbnail.bytes).into_response())
}

/// A file that the caller may read, and whose type and size allow a thumbnail.
#[derive(Clone, Copy)]
struct ThumbnailSource {
    key: ThumbnailKey,
    etag: ETag,
}

impl ThumbnailSource {
    fn of(stat: &Stat, content: &ContentStat) -> ApiResult<Self> {
        let prefix = media_type::of(stat).and_then(|media_type| media_type.get(..6));
        if !prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case("image/")) {
            return Err(ThumbnailError::Unsupported.error());
        }
        if content.size > MAX_SOURCE_BYTES {
            let limit = MAX_SOURCE_BYTES >> 20;
            let detail = format!("the file is larger than the thumbnail limit of {limit} MiB: download it instead");
            return Err(ApiError::new(Code::TooLarge, detail));
        }
        let etag = ETag { file_id: stat.file_id, version: content.version };
        Ok(Self { key: ThumbnailKey::of(stat.owner_id, content), etag })
    }
}

struct ThumbnailService {
    cache: Mutex<ThumbnailCache>,
    queue: ThumbnailQueue,
    decoders: DecoderPool,
    renderer: ThumbnailRenderer,
}

impl ThumbnailService {
    /// Waits for a decoder, then reads and renders the file. The returned source describes the bytes that were read.
    async fn generate(
        self: Arc<Self>,
        caller: &Caller,
        file: FileRef,
        version: Option<Version>,
        source: ThumbnailSource,
    ) -> ApiResult<(ThumbnailSource, ThumbnailResult)> {
        let user = caller.user().await?;
        let _queued = self.queue.enter(user).ok_or_else(busy)?;
        let decoder = tokio::time::timeout(MAX_WAIT, self.decoders.acquire(user)).await;
        let decoder = decoder.map_err(|_| busy())?.map_err(ApiError::internal)?;
        let cached = self.cache.lock().get(&source.key);
        if let Some(rendered) = cached {
            return Ok((source, rendered));
        }
        let opened =
            caller.open(file, version, |stat, content| Ok((ThumbnailSource::of(stat, content)?, 0..content.size)));
        let (source, download) = opened.await?;
        let mut bytes = Vec::new();
        if let Some(mut download) = download {
            let interrupted = |_| ApiError::new(Code::NoReplicaAvailable, "the image could not be read: try again");
            while let Some(chunk) = download.try_next().await.map_err(interrupted)? {
                bytes.extend_from_slice(&chunk);
            }
        }
        let service = Arc::clone(&self);
        // The task holds the permit, because it runs to its end even if the client disconnects.
        let task = task::spawn_blocking(move || {
            let _decoder = decoder;
            let renderer = &service.renderer;
            let rendered =
                catch_unwind(AssertUnwindSafe(|| renderer.render(&bytes))).unwrap_or(Err(ThumbnailError::Corrupt));
            service.cache.lock().insert(source.key, rendered.clone());
            rendered
        });
        Ok((source, task.await.map_err(ApiError::internal)?))
    }
}

fn busy() -> ApiError {
    ApiError::new(Code::TooManyRequests, "too many thumbnails are being generated on this node: try again in a second")
}

/// Gives each user at most one decoder, so users take turns however many requests each has queued.
struct DecoderPool {
    free: Arc<Semaphore>,
    per_user: Mutex<HashMap<UserId, Weak<Semaphore>>>,
}

impl DecoderPool {
    fn new() -> Self {
        Self { free: Arc::new(Semaphore::new(MAX_DECODERS)), per_user: Mutex::default() }
    }

    async fn acquire(&self, user: UserId) -> Result<[OwnedSemaphorePermit; 2], AcquireError> {
        let user_slot = self.semaphore_for(user).acquire_owned().await?;
        Ok([user_slot, Arc::clone(&self.free).acquire_owned().await?])
    }

    fn semaphore_for(&self, user: UserId) -> Arc<Semaphore> {
        let mut per_user = self.per_user.lock();
        per_user.retain(|_, user_slot| user_slot.strong_count() > 0);
        let user_slot = per_user.get(&user).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        per_user.insert(user, Arc::downgrade(&user_slot));
        user_slot
    }
}

/// Counts the queued requests of each user.
#[derive(Default)]
struct ThumbnailQueue(Mutex<HashMap<UserId, usize>>);

/// Leaves the queue when dropped.
struct ThumbnailQueueSlot<'a>(&'a ThumbnailQueue, UserId);

impl ThumbnailQueue {
    fn enter(&self, user: UserId) -> Option<ThumbnailQueueSlot<'_>> {
        let mut counts = self.0.lock();
        if counts.values().sum::<usize>() >= MAX_QUEUED || counts.get(&user) == Some(&MAX_QUEUED_PER_USER) {
            return None;
        }
        *counts.entry(user).or_default() += 1;
        Some(ThumbnailQueueSlot(self, user))
    }
}

impl Drop for ThumbnailQueueSlot<'_> {
    fn drop(&mut self) {
        let Self(queue, user) = self;
        let mut counts = queue.0.lock();
        counts.entry(*user).and_modify(|count| *count -= 1);
        counts.retain(|_, count| *count > 0);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn users_take_turns_at_the_decoders() {
        let decoders = DecoderPool::new();
        let request = |user| Box::pin(decoders.acquire(UserId(user)));
        let first = request(1).now_or_never().expect("both decoders are free");
        let (mut backlog, mut newcomer) = (request(1), request(3));
        assert!(backlog.as_mut().now_or_never().is_none());
        let second = request(2).now_or_never().expect("one user cannot take both decoders");
        assert!(newcomer.as_mut().now_or_never().is_none());
        drop(first);
        assert!(backlog.as_mut().now_or_never().is_none());
        let _third = newcomer.now_or_never().expect("it overtakes the other user's backlog");
        drop(second);
        assert!(backlog.now_or_never().is_some());
    }

    #[test]
    fn the_queue_is_bounded_per_user_and_in_all() {
        let queue = ThumbnailQueue::default();
        let fill = |user| std::iter::from_fn(|| queue.enter(UserId(user))).take(1000).collect::<Vec<_>>();
        let mut held: Vec<_> = (1..=5).map(fill).collect();
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [16, 16, 16, 16, 0]);
        held[0].pop();
        assert_eq!(fill(5).len(), 1);
        drop(held);
        assert!(queue.0.lock().is_empty());
    }
}
