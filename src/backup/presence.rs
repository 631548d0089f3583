//! Compares an index with the copies that file servers hold, in bounded memory. It only reads.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;

use super::index::BackupIndex;
use ringmaster_domain::{BlobId, ContentId};

/// Blobs that are compared at once: about 100 MiB.
const BLOBS_PER_RANGE: u64 = 2_000_000;

/// The blobs that an index names within one range of ids, and whether a copy of each was seen.
pub struct BackupBlobPresence {
    pub range: RangeInclusive<BlobId>,
    referenced: HashMap<BlobId, (ContentId, bool)>,
}

impl BackupBlobPresence {
    /// Ranges that cover all blob ids, in ascending order. Ids are random, so each holds about as many blobs.
    pub fn ranges(index: &BackupIndex) -> Vec<RangeInclusive<BlobId>> {
        split(index.extents.div_ceil(BLOBS_PER_RANGE))
    }

    /// # Errors
    /// When the index cannot be read.
    pub fn of(index: &BackupIndex, range: RangeInclusive<BlobId>) -> anyhow::Result<Self> {
        let mut referenced = HashMap::new();
        index.each_extent(|content_id, extent| {
            if range.contains(&extent.blob_id) {
                referenced.insert(extent.blob_id, (content_id, false));
            }
            Ok(())
        })?;
        Ok(Self { range, referenced })
    }

    /// Records a copy that a file server holds, and returns whether a file of the index names its blob. A copy that is
    /// not `usable` does not count as present.
    pub fn record_copy(&mut self, blob: BlobId, usable: bool) -> bool {
        self.referenced.get_mut(&blob).map(|(_, seen)| *seen |= usable).is_some()
    }

    /// Adds the contents with a blob of which no copy was seen to `absent`, with `why` as the reason.
    pub fn collect_absent(self, why: &str, absent: &mut BTreeMap<ContentId, String>) {
        let unseen = self.referenced.into_values().filter(|(_, seen)| !seen);
        absent.extend(unseen.map(|(content_id, _)| (content_id, why.to_owned())));
    }
}

fn split(parts: u64) -> Vec<RangeInclusive<BlobId>> {
    let parts = u128::from(parts.max(1));
    let width = u128::MAX / parts;
    let end = |part| if part + 1 == parts { u128::MAX } else { (part + 1) * width - 1 };
    (0..parts).map(|part| BlobId(part * width)..=BlobId(end(part))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ranges_cover_every_id_once() {
        for parts in [0, 1, 2, 7] {
            let ranges = split(parts);
            assert_eq!((ranges[0].start().0, ranges[ranges.len() - 1].end().0), (0, u128::MAX));
            assert!(ranges.windows(2).all(|pair| pair[0].end().0 + 1 == pair[1].start().0), "{ranges:?}");
        }
    }
}
