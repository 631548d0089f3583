//! Chooses the ranges of a patched file that are worth rewriting. Such a file consists of *slices*, each of which
//! refers to a byte range of some stored data, its *source*. This module performs no I/O.
//!
//! A write adds at most two slices, and a merge may cost [`BYTES_PER_SLICE`] for each slice that it removes. So the
//! bytes rewritten per write are bounded on average, whatever the size of the file.

use std::collections::BTreeMap;
use std::ops::Range;

use ringmaster_domain::ContentId;
use ringmaster_domain::posix::MAX_COMPACTED_SLICES;
use ringmaster_domain::rows::Slice;

/// Slices that are planned over at once. A mergeable run that starts in the first half ends within the window.
pub(super) const WINDOW: usize = 2 * MAX_COMPACTED_SLICES;
/// About the bytes that could be streamed in the time of one more call to a file server.
const BYTES_PER_SLICE: u64 = 256 << 10;
/// The longest slice that is merged while its file is being written.
const TINY_SLICE_BYTES: u64 = 128 << 10;
/// The longest hole that a merge fills with zeros.
const SMALL_HOLE: u64 = 16 << 10;

/// How many bytes a file uses of each source content that no single slice covers.
#[derive(Debug, Default)]
pub(super) struct SourceUsage {
    /// The bytes used, and the size.
    sources: BTreeMap<ContentId, (u64, u64)>,
    /// Whether the limit was reached. No new source is tracked afterwards, because its earlier slices may have been
    /// skipped and its total would be too low.
    is_full: bool,
}

impl SourceUsage {
    /// Counts a slice of a source of `size` bytes. Sources beyond `limit` are taken to be fully used.
    pub(super) fn add(&mut self, slice: &Slice, size: u64, limit: usize) {
        self.is_full |= self.sources.len() >= limit;
        if slice.length < size && (!self.is_full || self.sources.contains_key(&slice.content_id)) {
            self.sources.entry(slice.content_id).or_insert((0, size)).0 += slice.length;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.sources.len()
    }

    /// Whether less than half of the slice's source is used, so that rewriting the rest frees more than it costs.
    fn is_wasteful(&self, slice: &Slice) -> bool {
        self.sources.get(&slice.content_id).is_some_and(|(used, size)| *used < size.div_ceil(2))
    }
}

#[derive(Clone, Copy)]
pub(super) enum CompactionMode<'a> {
    /// The file is being written. Only a long run of tiny slices is merged: merging a short one would leave a blob that
    /// is too small to read quickly and too large to merge again.
    Busy,
    Idle(&'a SourceUsage),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CompactionPlan {
    /// Replace this range by one blob, and continue at its end.
    Rewrite(Range<u64>),
    /// Continue at this offset.
    Skip(u64),
    /// Nothing is left to do up to the end of the file.
    End,
}

/// The first action for a window of [`WINDOW`] slices. A shorter window is the end of the file.
pub(super) fn plan(window: &[Slice], mode: CompactionMode<'_>, blob_bytes: u64) -> CompactionPlan {
    let is_wasteful = |slice| matches!(mode, CompactionMode::Idle(sources) if sources.is_wasteful(slice));
    let wasteful: Vec<bool> = window.iter().map(is_wasteful).collect();
    for (at, first) in window.iter().enumerate() {
        if window.len() >= WINDOW && at >= MAX_COMPACTED_SLICES {
            return CompactionPlan::Skip(first.offset);
        }
        let run = mergeable_run(&window[at..], blob_bytes);
        let end = match mode {
            CompactionMode::Busy => {
                let last = run.take_while(|slice| slice.length <= TINY_SLICE_BYTES).zip(1..).last();
                let is_long = |end, count| count == MAX_COMPACTED_SLICES || end - first.offset >= blob_bytes / 2;
                last.filter(|(last, count)| *count > 1 && is_long(last.end(), *count)).map(|(last, _)| last.end())
            }
            CompactionMode::Idle(_) if wasteful[at] && first.length > blob_bytes => Some(first.offset + blob_bytes),
            CompactionMode::Idle(_) => best_end(first.offset, run.zip(&wasteful[at..])),
        };
        if let Some(end) = end {
            return CompactionPlan::Rewrite(first.offset..end);
        }
    }
    CompactionPlan::End
}

/// The end offset of the prefix of `run` that is most worth merging. Each slice adds to a budget of bytes to rewrite,
/// and the prefix that leaves the most budget unspent wins. Choosing the longest affordable prefix would instead spend
/// the whole budget on long slices. The bytes of slices marked as wasteful cost nothing.
fn best_end<'a>(start: u64, run: impl Iterator<Item = (&'a Slice, &'a bool)>) -> Option<u64> {
    // The merge itself produces one slice, so at least one slice's budget must stay unspent.
    let (mut budget, mut best, mut end) = (0, BYTES_PER_SLICE, None);
    for (slice, is_wasteful) in run {
        budget += BYTES_PER_SLICE + if *is_wasteful { slice.length } else { 0 };
        // Once the cost exceeds the budget, a run that starts after this slice is better than any longer prefix.
        let Some(unspent) = budget.checked_sub(slice.end() - start) else { break };
        if unspent >= best {
            (best, end) = (unspent, Some(slice.end()));
        }
    }
    end
}

/// The first slices, as many as one blob can replace.
fn mergeable_run(slices: &[Slice], blob_bytes: u64) -> impl Iterator<Item = &Slice> {
    let start = slices.first().map_or(0, |first| first.offset);
    let mut end = start;
    slices.iter().take(MAX_COMPACTED_SLICES).take_while(move |slice| {
        let hole = slice.offset.saturating_sub(std::mem::replace(&mut end, slice.end()));
        hole <= SMALL_HOLE && end - start <= blob_bytes
    })
}

#[cfg(test)]
mod tests;
