//! Reads the content of a partially overwritten (patched) file. It consists of *slices*, each of which refers to a byte
//! range of another content, its *source*. Holes between slices read as zeros.
//!
//! A *segment* is a hole, or the part of a slice that lies in one extent. Short segments are fetched concurrently, a
//! batch at a time, and long ones are streamed. A batch is fetched completely before any of it is yielded. Otherwise a
//! call could be left in flight while the consumer pauses, and its timeout would be blamed on the file server.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};

use super::digest::PIECE_BYTES;
use super::download::{DownloadError, DownloadStream};
use super::locations::{ExtentLocations, ReadOrigin};
use crate::hooks::tuned_count;
use crate::node::SharedNode;
use ringmaster_domain::{ContentId, Fault, ReadStore, query};

/// Segments that are looked up at once, and so the most in a batch.
const LOOKUP_BATCH: usize = 64;
/// The most bytes in a batch, which a download holds in memory.
const BATCH_BYTES: u64 = 1 << 20;
/// The most calls in flight for one download.
const CONCURRENCY: usize = 8;

static ZEROS: [u8; PIECE_BYTES] = [0; PIECE_BYTES];

/// Consecutive bytes from one extent, or a hole.
struct ReadSegment {
    length: u64,
    /// The extent, and the segment's offset in the source that the extent belongs to.
    data: Option<(ExtentLocations, u64)>,
}

impl ReadSegment {
    async fn open(self, node: &SharedNode, origin: ReadOrigin) -> Result<DownloadStream, DownloadError> {
        let length = self.length;
        if let Some((locations, from)) = self.data {
            return locations.open(node, &(from..from + length), origin).await;
        }
        let zeros = move |at| Ok(Bytes::from_static(&ZEROS[..u64::min(length - at, PIECE_BYTES as u64) as usize]));
        Ok(stream::iter((0..length).step_by(PIECE_BYTES).map(zeros)).boxed())
    }

    async fn fetch(self, node: &SharedNode, origin: ReadOrigin) -> Result<Vec<Bytes>, DownloadError> {
        self.open(node, origin).await?.try_collect().await
    }
}

/// The segments of a non-empty prefix of `range`. `None` if a row is missing, which must never read as a hole.
fn segments(store: &dyn ReadStore, id: ContentId, range: &Range<u64>) -> Result<Option<VecDeque<ReadSegment>>, Fault> {
    let limit = tuned_count("slices looked up at once", LOOKUP_BATCH, 1..=8);
    let Ok(slices) = query::slices(store, id, range, limit)? else { return Ok(None) };
    let (mut found, mut at) = (VecDeque::new(), range.start);
    for slice in &slices {
        if at < slice.offset {
            found.push_back(ReadSegment { length: slice.offset - at, data: None });
            at = slice.offset;
        }
        while at < slice.end() {
            let from = slice.from + (at - slice.offset);
            let extent = query::extents(store, slice.content_id, from, 1)?.into_iter().next();
            let Some(extent) = extent.filter(|it| (it.offset..it.offset + it.extent.size).contains(&from)) else {
                return Ok(None);
            };
            let length = (slice.end() - at).min(extent.offset + extent.extent.size - from);
            found.push_back(ReadSegment { length, data: Some((ExtentLocations::of(store, extent)?, from)) });
            at += length;
            if found.len() >= limit {
                return Ok(Some(found));
            }
        }
    }
    if slices.len() < limit && at < range.end {
        found.push_back(ReadSegment { length: range.end - at, data: None });
    }
    Ok(Some(found))
}

/// Streams a range that lies within a content. The caller pins the content if the read can last long.
pub(crate) fn read_slices(
    node: &SharedNode,
    content_id: ContentId,
    range: Range<u64>,
    origin: ReadOrigin,
) -> DownloadStream {
    let (node, open) = (node.clone(), stream::empty().boxed());
    let reading = SliceReader { node, origin, content_id, remaining: range, upcoming: VecDeque::new(), open };
    stream::try_unfold(reading, |mut reading| async move {
        if reading.remaining.is_empty() {
            return Ok(None);
        }
        let mut bytes = reading.next().await;
        if bytes.is_err() {
            // A repair may have moved the copies since they were looked up.
            (reading.upcoming, reading.open) = (VecDeque::new(), stream::empty().boxed());
            bytes = reading.next().await;
        }
        bytes.map(|bytes| Some((bytes, reading)))
    })
    .boxed()
}

struct SliceReader {
    node: SharedNode,
    origin: ReadOrigin,
    content_id: ContentId,
    /// The range that has not been delivered yet. It starts with the bytes of `open`, followed by those of `upcoming`.
    remaining: Range<u64>,
    open: DownloadStream,
    upcoming: VecDeque<ReadSegment>,
}

impl SliceReader {
    async fn next(&mut self) -> Result<Bytes, DownloadError> {
        loop {
            if let Some(bytes) = self.open.try_next().await? {
                self.remaining.start += bytes.len() as u64;
                return Ok(bytes);
            }
            if self.upcoming.is_empty() {
                self.look_up().await?;
            }
            self.open = self.open_next().await?;
        }
    }

    async fn look_up(&mut self) -> Result<(), DownloadError> {
        let (id, remaining) = (self.content_id, self.remaining.clone());
        let found = self.node.handle().read_local(move |store| segments(store, id, &remaining)).await;
        let found = found.map_err(|error| error.to_string());
        self.upcoming =
            found.and_then(|found| found.ok_or_else(|| "a row is missing".to_owned())).map_err(|error| {
                tracing::warn!(content_id = %id, %error, "cannot look up the slices of a file that is being read");
                DownloadError::NoReplica
            })?;
        Ok(())
    }

    async fn open_next(&mut self) -> Result<DownloadStream, DownloadError> {
        let (node, origin) = (&self.node, self.origin);
        let (mut count, mut length) = (0, 0);
        while let Some(segment) = self.upcoming.get(count).filter(|segment| segment.length <= BATCH_BYTES - length) {
            (count, length) = (count + 1, length + segment.length);
        }
        if count <= 1 {
            return self.upcoming.pop_front().ok_or(DownloadError::NoReplica)?.open(node, origin).await;
        }
        let calls: Vec<_> = self.upcoming.drain(..count).map(|segment| segment.fetch(node, origin).boxed()).collect();
        let mut fetched = stream::iter(calls).buffered(CONCURRENCY).boxed();
        let mut batch = Vec::with_capacity(length as usize);
        while let Some(pieces) = fetched.try_next().await? {
            pieces.iter().for_each(|piece| batch.extend_from_slice(piece));
        }
        Ok(stream::iter([Ok(Bytes::from(batch))]).boxed())
    }
}
