//! Streams a content (the bytes of one file version), extent by extent.
//!
//! Extents are looked up when they are needed, because copies can move during a download of hours. Replacing or
//! deleting the file does not affect the reader: a content of several extents is *pinned* (protected from deletion)
//! once the read has lasted half of `garbage.linger`. Pinning the content of a partially overwritten (patched) file
//! also retains all the data that it refers to.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::download::{DownloadError, DownloadStream};
pub(crate) use super::locations::ExtentLocations;
use super::locations::ReadOrigin;
use super::read_slices::read_slices;
use crate::hooks::tuned_count;
use crate::node::SharedNode;
use ringmaster_domain::{ContentId, Proposal, ReadStore, UserId, command, query};
use ringmaster_platform::task;

/// Extents that are looked up at once.
const LOOKUP_BATCH: usize = 8;
/// The most lookups of an extent that cannot be read, since a repair may have moved it.
const MAX_LOOKUPS: u32 = 2;
/// A pin lasts for `garbage.linger`, clamped to these bounds, and is renewed after a third of that time. An abandoned
/// read retains its data only until the pin expires.
const MIN_PIN_TTL: Duration = Duration::from_secs(15);
const MAX_PIN_TTL: Duration = Duration::from_secs(60 * 60);
const PIN_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Reads one content on behalf of a user.
pub(crate) struct ContentReader {
    pub(crate) user: UserId,
    pub(crate) content_id: ContentId,
    /// The number of extents.
    pub(crate) extents: u64,
}

impl ContentReader {
    /// Opens a non-empty range. `first` is the content's first extent, freshly looked up.
    ///
    /// # Errors
    /// When the first bytes cannot be read.
    pub(crate) async fn open(
        &self,
        node: &SharedNode,
        first: &ExtentLocations,
        range: Range<u64>,
    ) -> Result<DownloadStream, DownloadError> {
        if self.extents <= 1 {
            return first.open(node, &range, ReadOrigin::User).await;
        }
        let content_id = self.content_id;
        let pin = ContentPinGuard::new(node.clone(), self.user, content_id);
        let row = node.handle().read_hint(move |store| query::content(store, content_id)).await;
        // If the content's row is missing or unreadable, the choice of reader does not matter: both report the error.
        let mut reader = if row.is_ok_and(|row| row.is_some_and(|row| !row.is_patched())) {
            let (node, upcoming) = (node.clone(), VecDeque::new());
            MultiExtentReader { node, content_id, remaining: range, upcoming, open: None, failures: 0, _pin: pin }
                .stream()
                .boxed()
        } else {
            read_slices(node, content_id, range, ReadOrigin::User).inspect(move |_| _ = &pin).boxed()
        };
        // Await the first bytes, so that an unreadable file gets an error status.
        let first = match reader.next().await {
            Some(Ok(bytes)) => bytes,
            Some(Err(error)) => return Err(error),
            None => return Ok(stream::empty().boxed()),
        };
        Ok(stream::once(std::future::ready(Ok(first))).chain(reader).boxed())
    }
}

/// A read over several extents.
struct MultiExtentReader {
    node: SharedNode,
    content_id: ContentId,
    /// The range that has not been delivered yet.
    remaining: Range<u64>,
    upcoming: VecDeque<ExtentLocations>,
    open: Option<DownloadStream>,
    /// Failed attempts since bytes were last delivered.
    failures: u32,
    _pin: ContentPinGuard,
}

impl MultiExtentReader {
    fn stream(self) -> impl stream::Stream<Item = Result<Bytes, DownloadError>> {
        stream::unfold(Some(self), |reader| async {
            let mut reader = reader?;
            match reader.next().await {
                Ok(bytes) => bytes.map(|bytes| (Ok(bytes), Some(reader))),
                Err(error) => Some((Err(error), None)),
            }
        })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, DownloadError> {
        while !self.remaining.is_empty() {
            let Some(open) = &mut self.open else {
                let opened = self.open_next().await;
                self.open = self.retry_or_fail(opened)?;
                continue;
            };
            match open.next().await {
                Some(Ok(bytes)) => {
                    self.remaining.start += bytes.len() as u64;
                    self.failures = 0;
                    return Ok(Some(bytes));
                }
                Some(Err(error)) => {
                    self.open = None;
                    self.retry_or_fail(Err::<(), _>(error))?;
                }
                None => self.open = None,
            }
        }
        Ok(None)
    }

    /// After an error, returns `None` to force a new lookup, unless the lookups are used up.
    fn retry_or_fail<T>(&mut self, outcome: Result<T, DownloadError>) -> Result<Option<T>, DownloadError> {
        match outcome {
            Ok(done) => Ok(Some(done)),
            Err(error) => {
                self.failures += 1;
                self.upcoming.clear();
                if self.failures < MAX_LOOKUPS { Ok(None) } else { Err(error) }
            }
        }
    }

    async fn open_next(&mut self) -> Result<DownloadStream, DownloadError> {
        let start = self.remaining.start;
        while self.upcoming.front().is_some_and(|locations| locations.offset + locations.size <= start) {
            self.upcoming.pop_front();
        }
        if self.upcoming.is_empty() {
            let id = self.content_id;
            let lookup = move |store: &dyn ReadStore| {
                let found =
                    query::extents(store, id, start, tuned_count("extents looked up at once", LOOKUP_BATCH, 1..=8))?;
                found.into_iter().map(|extent| ExtentLocations::of(store, extent)).collect::<Result<VecDeque<_>, _>>()
            };
            let found = self.node.handle().read_local(lookup).await;
            self.upcoming = found.map_err(|error| {
                tracing::warn!(content_id = %id, %error, "cannot look up the extents of a file that is being read");
                DownloadError::NoReplica
            })?;
        }
        // A missing row leaves a gap, and the next extent must not be served in its place.
        let locations =
            self.upcoming.front().filter(|locations| locations.offset <= start).ok_or(DownloadError::NoReplica)?;
        locations.open(&self.node, &self.remaining, ReadOrigin::User).await
    }
}

/// Pins a content once its read has lasted long enough, and renews the pin until dropped.
struct ContentPinGuard(tokio::task::JoinHandle<()>);

impl ContentPinGuard {
    fn new(node: SharedNode, user: UserId, content_id: ContentId) -> Self {
        Self(task::spawn(async move {
            let linger = match node.handle().read_local(|store| query::policy(store)).await {
                Ok(policy) => Duration::from_millis(policy.garbage_linger_ms),
                Err(_) => Duration::ZERO,
            };
            let ttl = linger.clamp(MIN_PIN_TTL, MAX_PIN_TTL);
            let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
            let mut wait = linger / 2;
            loop {
                tokio::time::sleep(wait).await;
                let command = command::PinContent { user, content_id, ttl_ms };
                wait = ttl / 3;
                if let Err(error) = node.propose(Proposal::new(command.into())).await {
                    tracing::debug!(%content_id, cause = ?error, "cannot pin a file for a long-running read");
                    wait = PIN_RETRY_DELAY;
                }
            }
        }))
    }
}

impl Drop for ContentPinGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}
