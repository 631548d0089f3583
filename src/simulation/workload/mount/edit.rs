//! Random patches, and their effect on a file's bytes.

use std::ops::Range;

use bytes::Bytes;
use fastrand::Rng;
use http::Method;

use crate::scenario::one_of;
use crate::workload::request::WorkloadRequest;

/// The fields take effect in their order.
pub(super) struct PatchEdit {
    truncate: Option<usize>,
    holes: Vec<Range<usize>>,
    writes: Vec<Range<usize>>,
    extend: usize,
    append: usize,
    body: Bytes,
}

impl PatchEdit {
    /// An edit in or just beyond `size` bytes. One with many ranges splits a node of the content's tree.
    pub(super) fn choose(random: &mut Rng, size: usize) -> Self {
        let (reach, longest) = (size + 500, one_of(random, [8, 100, 3000]));
        let ranges = |random: &mut Rng, count: usize| -> Vec<_> {
            let starts: Vec<_> = (0..count).map(|_| random.usize(..reach)).collect();
            starts.into_iter().map(|start| start..start + random.usize(1..=longest)).collect()
        };
        let (holes, writes) = (one_of(random, [0, 0, 0, 2]), one_of(random, [0, 0, 1, 1, 3, 14]));
        let (holes, writes) = (ranges(random, holes), ranges(random, writes));
        let truncate = (random.u8(..6) == 0).then(|| random.usize(..reach));
        let extend = if random.u8(..10) == 0 { random.usize(..reach + 30_000) } else { 0 };
        let append = if random.bool() { random.usize(1..=longest) } else { 0 };
        let mut body = vec![0; writes.iter().map(Range::len).sum::<usize>() + append];
        random.fill(&mut body);
        Self { truncate, holes, writes, extend, append, body: body.into() }
    }

    /// `uri` already has a query.
    pub(super) fn request(&self, uri: String) -> WorkloadRequest {
        let mut parts = vec![uri];
        for (name, ranges) in [("holes", &self.holes), ("writes", &self.writes)] {
            let ranges: Vec<_> = ranges.iter().map(|range| format!("{}:{}", range.start, range.len())).collect();
            parts.extend((!ranges.is_empty()).then(|| format!("{name}={}", ranges.join(","))));
        }
        parts.extend(self.truncate.map(|size| format!("truncate={size}")));
        parts.extend((self.extend > 0).then(|| format!("extend={}", self.extend)));
        parts.extend((self.append > 0).then(|| "append=true".to_owned()));
        WorkloadRequest::new(Method::POST, parts.join("&")).uploading(self.body.clone())
    }

    pub(super) fn apply(&self, bytes: &mut Vec<u8>) {
        bytes.resize(self.truncate.unwrap_or(bytes.len()), 0);
        for hole in &self.holes {
            bytes.iter_mut().take(hole.end).skip(hole.start).for_each(|byte| *byte = 0);
        }
        let mut body = self.body.clone();
        for write in &self.writes {
            bytes.resize(bytes.len().max(write.end), 0);
            bytes[write.clone()].copy_from_slice(&body.split_to(write.len()));
        }
        bytes.resize(bytes.len().max(self.extend), 0);
        bytes.extend_from_slice(&body);
    }
}
