//! Streams a content, extent by extent.
//!
//! Extents are looked up when they are needed, because copies can move during a download of hours. Replacing or
//! deleting the file does not affect the reader: a content of several extents is pinned once the read has lasted half
//! of `garbage.linger`. So is the root of a patched content, which retains all its sources.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::download::{Download, DownloadError};
pub(crate) use super::places::Places;
use super::places::Reader;
use super::read_slices::read_slices;
use crate::hooks::tuned_count;
use crate::node::App;
use ringmaster_domain::{ContentId, Proposal, ReadStore, UserId, command, query};
use ringmaster_platform::task;

/// Extents that are looked up at once.
const AHEAD: usize = 8;
/// The most lookups of an extent that cannot be read, since a repair may have moved it.
const LOOKS: u32 = 2;
/// A pin lasts for `garbage.linger`, clamped to these bounds, and is renewed after a third of that. An abandoned read
/// retains data no longer.
const SHORTEST_PIN: Duration = Duration::from_secs(15);
const LONGEST_PIN: Duration = Duration::from_secs(60 * 60);
const PIN_AGAIN: Duration = Duration::from_secs(5);

/// Reads one content on behalf of a user.
pub(crate) struct ReadFile {
    pub(crate) user: UserId,
    pub(crate) content_id: ContentId,
    /// The number of extents.
    pub(crate) extents: u64,
}

impl ReadFile {
    /// Opens a non-empty range. `first` is the content's first extent, freshly looked up.
    ///
    /// # Errors
    /// When the first bytes cannot be read.
    pub(crate) async fn open(&self, node: &App, first: &Places, range: Range<u64>) -> Result<Download, DownloadError> {
        if self.extents <= 1 {
            return first.open(node, &range, Reader::User).await;
        }
        let content_id = self.content_id;
        let pin = KeepPinned::new(node.clone(), self.user, content_id);
        let row = node.handle().read_hint(move |store| query::content(store, content_id)).await;
        // Without its row, either way of reading reports the error.
        let mut reading = if row.is_ok_and(|row| row.is_some_and(|row| !row.is_patched())) {
            let (node, ahead) = (node.clone(), VecDeque::new());
            Reading { node, content_id, left: range, ahead, open: None, looks: 0, _pin: pin }.stream().boxed()
        } else {
            read_slices(node, content_id, range, Reader::User).inspect(move |_| _ = &pin).boxed()
        };
        // Await the first bytes, so that an unreadable file gets an error status.
        let first = match reading.next().await {
            Some(Ok(bytes)) => bytes,
            Some(Err(error)) => return Err(error),
            None => return Ok(stream::empty().boxed()),
        };
        Ok(stream::once(std::future::ready(Ok(first))).chain(reading).boxed())
    }
}

/// A read over several extents.
struct Reading {
    node: App,
    content_id: ContentId,
    /// The range that has not been delivered yet.
    left: Range<u64>,
    ahead: VecDeque<Places>,
    open: Option<Download>,
    /// Failed attempts since bytes were last delivered.
    looks: u32,
    _pin: KeepPinned,
}

impl Reading {
    fn stream(self) -> impl stream::Stream<Item = Result<Bytes, DownloadError>> {
        stream::unfold(Some(self), |reading| async {
            let mut reading = reading?;
            match reading.next().await {
                Ok(bytes) => bytes.map(|bytes| (Ok(bytes), Some(reading))),
                Err(error) => Some((Err(error), None)),
            }
        })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, DownloadError> {
        while !self.left.is_empty() {
            let Some(open) = &mut self.open else {
                let opened = self.open_next().await;
                self.open = self.settle(opened)?;
                continue;
            };
            match open.next().await {
                Some(Ok(bytes)) => {
                    self.left.start += bytes.len() as u64;
                    self.looks = 0;
                    return Ok(Some(bytes));
                }
                Some(Err(error)) => {
                    self.open = None;
                    self.settle(Err::<(), _>(error))?;
                }
                None => self.open = None,
            }
        }
        Ok(None)
    }

    /// After an error, returns `None` to force a new lookup, unless the lookups are used up.
    fn settle<T>(&mut self, outcome: Result<T, DownloadError>) -> Result<Option<T>, DownloadError> {
        match outcome {
            Ok(done) => Ok(Some(done)),
            Err(error) => {
                self.looks += 1;
                self.ahead.clear();
                if self.looks < LOOKS { Ok(None) } else { Err(error) }
            }
        }
    }

    async fn open_next(&mut self) -> Result<Download, DownloadError> {
        let start = self.left.start;
        while self.ahead.front().is_some_and(|places| places.offset + places.size <= start) {
            self.ahead.pop_front();
        }
        if self.ahead.is_empty() {
            let id = self.content_id;
            let look = move |store: &dyn ReadStore| {
                let found = query::extents(store, id, start, tuned_count("extents looked up at once", AHEAD, 1..=8))?;
                found.into_iter().map(|extent| Places::of(store, extent)).collect::<Result<VecDeque<_>, _>>()
            };
            let found = self.node.handle().read_local(look).await;
            self.ahead = found.map_err(|error| {
                tracing::warn!(content_id = %id, %error, "cannot look up the extents of a file that is being read");
                DownloadError::NoReplica
            })?;
        }
        // A missing row leaves a gap, and the next extent must not be served in its place.
        let places = self.ahead.front().filter(|places| places.offset <= start).ok_or(DownloadError::NoReplica)?;
        places.open(&self.node, &self.left, Reader::User).await
    }
}

/// Pins a content once its read has lasted long enough, and renews the pin until dropped.
struct KeepPinned(tokio::task::JoinHandle<()>);

impl KeepPinned {
    fn new(node: App, user: UserId, content_id: ContentId) -> Self {
        Self(task::spawn(async move {
            let linger = match node.handle().read_local(|store| query::policy(store)).await {
                Ok(policy) => Duration::from_millis(policy.garbage_linger_ms),
                Err(_) => Duration::ZERO,
            };
            let ttl = linger.clamp(SHORTEST_PIN, LONGEST_PIN);
            let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
            let mut wait = linger / 2;
            loop {
                tokio::time::sleep(wait).await;
                let command = command::PinContent { user, content_id, ttl_ms };
                wait = ttl / 3;
                if let Err(error) = node.propose(Proposal::new(command.into())).await {
                    tracing::debug!(%content_id, cause = ?error, "cannot pin a file for a long-running read");
                    wait = PIN_AGAIN;
                }
            }
        }))
    }
}

impl Drop for KeepPinned {
    fn drop(&mut self) {
        self.0.abort();
    }
}
