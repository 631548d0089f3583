//! Reads committed bytes: from recent blocks in memory, from the cache folder, or from the cluster with read-ahead.

use std::collections::VecDeque;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use ringmaster_platform::task;
use tokio::sync::Semaphore;

use crate::Result;
use crate::cache::{BlockKey, CacheContentKey, MountCache};
use crate::ranges::{indexes, overlap};
use crate::remote::{RetryingClient, stale_if_missing};

/// The unit of downloading and caching. Each block costs a request. Larger blocks gain little, and waste more on short
/// reads.
const BLOCK_BYTES: u64 = 4 << 20;
/// Number of recently fetched blocks that are kept in memory, 64 MiB in total.
const BLOCKS_IN_MEMORY: usize = 16;
/// Maximum blocks to prefetch for one reader. All readers together may have twice as many in flight.
const READ_AHEAD: usize = 3;
/// Whole blocks are fetched after this many sequential bytes, and for files up to this size.
const SEQUENTIAL_THRESHOLD: u64 = 256 << 10;
/// Blocks that may wait for the cache disk. Further ones are not cached, so a slow disk does not slow reads.
const MAX_PENDING_STORES: usize = 4;
/// Blocks of large files that readers may wait for at once. Further readers get only the range that they asked for.
const MAX_AWAITED_BLOCKS: usize = 8;
/// Number of recently downloaded blocks whose keys are tracked. They cover up to 64 GiB.
const DOWNLOAD_HISTORY_BLOCKS: usize = 16_384;

#[derive(Clone)]
pub(crate) struct FetchedRange {
    pub bytes: Bytes,
    /// False if the file has changed, and some bytes belong to another version than the requested one.
    pub is_exact: bool,
}

type SharedBlockFetch = Shared<BoxFuture<'static, Result<FetchedRange>>>;

/// Detects sequential reading through one descriptor.
#[derive(Default)]
pub(crate) struct SequentialReadTracker {
    end: u64,
    bytes: u64,
}

impl SequentialReadTracker {
    /// Records a read, and returns the number of sequential bytes that preceded it. Small gaps are tolerated, because
    /// the kernel's parallel requests may arrive out of order.
    pub(crate) fn advance(&mut self, range: &Range<u64>) -> u64 {
        let length = range.end - range.start;
        let before = if range.start.abs_diff(self.end) <= 4 * length { self.bytes } else { 0 };
        *self = Self { end: range.end, bytes: before + length };
        before
    }
}

pub(crate) struct BlockReader {
    remote: Arc<RetryingClient>,
    cache: Arc<MountCache>,
    recent: Mutex<VecDeque<(BlockKey, SharedBlockFetch)>>,
    downloaded: Mutex<quick_cache::unsync::Cache<BlockKey, ()>>,
    awaited: Semaphore,
    read_ahead: Arc<Semaphore>,
    stores: Arc<Semaphore>,
}

impl BlockReader {
    pub(crate) fn new(remote: Arc<RetryingClient>, cache: Arc<MountCache>) -> Arc<Self> {
        let (read_ahead, stores) = (Semaphore::new(2 * READ_AHEAD).into(), Semaphore::new(MAX_PENDING_STORES).into());
        let downloaded = Mutex::new(quick_cache::unsync::Cache::new(DOWNLOAD_HISTORY_BLOCKS));
        let awaited = Semaphore::new(MAX_AWAITED_BLOCKS);
        Arc::new(Self { remote, cache, recent: Mutex::default(), downloaded, awaited, read_ahead, stores })
    }

    /// Reads a non-empty range within the `size` bytes of a content.
    pub(crate) async fn read(
        self: &Arc<Self>,
        content: CacheContentKey,
        size: u64,
        range: Range<u64>,
        sequential_bytes: u64,
    ) -> Result<FetchedRange> {
        let numbers = range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES);
        // Prefetch only once per block, or many readers would keep evicting and downloading each other's read-ahead.
        if range.contains(&block_range(numbers.end - 1).start) {
            for number in (numbers.end..size.div_ceil(BLOCK_BYTES))
                .take(READ_AHEAD.min((sequential_bytes / (BLOCK_BYTES / 2)) as usize))
            {
                self.prefetch((content, number));
            }
        }
        let mut parts = Vec::new();
        for number in numbers {
            let part =
                self.part((content, number), overlap(&range, &block_range(number)), size, sequential_bytes).await?;
            if !part.is_exact {
                return download(&self.remote, content, &range).await;
            }
            parts.push(part.bytes);
        }
        Ok(FetchedRange {
            bytes: if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() },
            is_exact: true,
        })
    }

    async fn part(&self, key: BlockKey, range: Range<u64>, size: u64, sequential_bytes: u64) -> Result<FetchedRange> {
        let within = indexes(&range, key.1 * BLOCK_BYTES);
        let mut permit = None;
        if !self.is_recent(key) {
            if let Some(bytes) = self.load(key, within.clone()).await {
                return Ok(FetchedRange { bytes, is_exact: true });
            }
            // Do not refetch a whole block that was evicted while it was being read: it would be evicted again.
            let is_first_need = within.start == 0 || sequential_bytes < SEQUENTIAL_THRESHOLD + within.len() as u64;
            if size > SEQUENTIAL_THRESHOLD
                && sequential_bytes >= SEQUENTIAL_THRESHOLD
                && (is_first_need || !self.was_downloaded(key))
            {
                permit = self.awaited.try_acquire().ok();
            }
            if size > SEQUENTIAL_THRESHOLD && permit.is_none() {
                return download(&self.remote, key.0, &range).await;
            }
        }
        let FetchedRange { bytes, is_exact } = self.finish(key, self.fetch(key)).await?;
        drop(permit);
        Ok(FetchedRange { bytes: bytes.slice(within.start.min(bytes.len())..within.end.min(bytes.len())), is_exact })
    }

    async fn load(&self, key: BlockKey, within: Range<usize>) -> Option<Bytes> {
        let path = self.cache.has_block(key).then(|| self.cache.block_path(key))?;
        let read = move || {
            let mut bytes = vec![0; within.len()];
            File::open(path).ok()?.read_exact_at(&mut bytes, within.start as u64).ok()?;
            Some(bytes.into())
        };
        task::spawn_blocking(read).await.ok()?
    }

    fn is_recent(&self, key: BlockKey) -> bool {
        self.recent.lock().iter().any(|(other, _)| *other == key)
    }

    fn prefetch(self: &Arc<Self>, key: BlockKey) {
        if !self.is_recent(key)
            && !self.cache.has_block(key)
            && let Ok(permit) = self.read_ahead.clone().try_acquire_owned()
        {
            let (blocks, fetch) = (self.clone(), self.fetch(key));
            task::spawn(async move {
                blocks.finish(key, fetch).await.ok();
                drop(permit);
            });
        }
    }

    /// Failures are not cached.
    async fn finish(&self, key: BlockKey, fetch: SharedBlockFetch) -> Result<FetchedRange> {
        fetch.await.inspect_err(|_| self.recent.lock().retain(|(other, _)| *other != key))
    }

    fn was_downloaded(&self, key: BlockKey) -> bool {
        self.downloaded.lock().peek(&key).is_some()
    }

    fn fetch(&self, key: BlockKey) -> SharedBlockFetch {
        let mut recent = self.recent.lock();
        if let Some((_, fetch)) = recent.iter().find(|(other, _)| *other == key) {
            return fetch.clone();
        }
        // A file counts as being streamed if nearby blocks of it take at least half of the places in memory. A streamed
        // block is cached on disk only if it was downloaded before: most large files are read once, and storing them
        // would slow the read and evict everything else. With that share of the memory, prefetched blocks also stay
        // there until they are needed.
        let is_near = |other: &BlockKey| other.0 == key.0 && other.1.abs_diff(key.1) <= BLOCKS_IN_MEMORY as u64;
        let is_stream = recent.iter().filter(|(other, _)| is_near(other)).count() >= BLOCKS_IN_MEMORY / 2;
        let is_worth_storing = !is_stream || self.was_downloaded(key);
        self.downloaded.lock().insert(key, ());
        let (remote, cache, stores) = (self.remote.clone(), self.cache.clone(), self.stores.clone());
        let fetch = async move {
            let fetched = download(&remote, key.0, &block_range(key.1)).await?;
            if fetched.is_exact
                && is_worth_storing
                && let Ok(permit) = stores.try_acquire_owned()
            {
                let bytes = fetched.bytes.clone();
                task::spawn_blocking(move || {
                    cache.store_block(key, &bytes);
                    drop(permit);
                });
            }
            Ok(fetched)
        };
        let fetch = fetch.boxed().shared();
        recent.push_front((key, fetch.clone()));
        recent.truncate(BLOCKS_IN_MEMORY);
        fetch
    }
}

const fn block_range(number: u64) -> Range<u64> {
    number * BLOCK_BYTES..(number + 1) * BLOCK_BYTES
}

async fn download(remote: &RetryingClient, content: CacheContentKey, range: &Range<u64>) -> Result<FetchedRange> {
    let block = if content.is_draft {
        remote.call(|it| async move { it.read_draft(content.id, range.clone()).await }).await
    } else {
        remote.call(|it| async move { it.read_at(content.id, range.clone()).await }).await
    };
    let block = block.map_err(stale_if_missing)?;
    Ok(FetchedRange { bytes: block.bytes, is_exact: content.is_draft || block.version == content.version })
}
