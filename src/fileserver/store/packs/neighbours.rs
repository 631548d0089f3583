//! Coalesces the reads of nearby copies, including the gaps between them. A spinning disk reads a megabyte in the time
//! of one seek.

use super::{PackIndexRow, PackStore, check};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, Sha256};

/// The copies of one read start within a span of this size.
fn span_bytes() -> u64 {
    tuned("neighbour span bytes", 2 * 1024 * 1024, 4_096..=65_536)
}

/// Maximum gap between two copies of one read. An estimate: an SSD reads this much in the time of one more access.
fn gap_bytes() -> u64 {
    tuned("neighbour gap bytes", 256 * 1024, 0..=16_384)
}

/// A copy's position in the request, and its row.
type RequestedPackRow = (usize, PackIndexRow);

impl PackStore {
    /// For each copy that is near another in `blobs`, passes its index, digest and verified data to `visit`, until that
    /// returns false. Failures are skipped; an individual read reports them.
    pub(in super::super) fn read_neighbours(
        &self,
        blobs: &[BlobId],
        mut visit: impl FnMut(usize, Sha256, &[u8]) -> bool,
    ) {
        let find = |(index, blob_id): (usize, &BlobId)| Some((index, self.index.get(&self.segments, *blob_id).ok()??));
        let mut requested: Vec<RequestedPackRow> = blobs.iter().enumerate().filter_map(find).collect();
        requested.sort_unstable_by_key(|(_, row)| row.place);
        let mut bytes = Vec::new();
        for span in requested.chunk_by(are_neighbours) {
            let [(_, first), .., (_, last)] = span else { continue };
            let Ok(Some(file)) = self.segments.open_segment(first.place.segment) else { continue };
            bytes.resize((end(last) - start(first)) as usize, 0);
            if file.read_exact_at(&mut bytes, start(first)).is_err() {
                continue;
            }
            for (index, row) in span {
                if let Some(record) =
                    bytes.get((start(row) - start(first)) as usize..(end(row) - start(first)) as usize)
                    && let Ok(verified) = check(&self.segments.salt, row, record)
                    && !visit(*index, row.head.copy.sha256, verified)
                {
                    return;
                }
            }
        }
    }
}

fn are_neighbours((_, previous): &RequestedPackRow, (_, next): &RequestedPackRow) -> bool {
    previous.place.segment == next.place.segment
        && start(previous) / span_bytes() == start(next) / span_bytes()
        && start(next) <= end(previous) + gap_bytes()
}

fn start(row: &PackIndexRow) -> u64 {
    u64::from(row.place.offset)
}

fn end(row: &PackIndexRow) -> u64 {
    start(row) + row.head.length()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::recovery::files_of;
    use crate::store::tests::{content, flip, packing, put};
    use ringmaster_types::CopyId;

    #[test]
    fn skips_damaged_missing_and_distant_copies() {
        let (_dir, store) = packing(128 * 1024);
        let bytes = |id: u128| content(100_000 + id as usize);
        for id in 0..12 {
            put(&store, BlobId(id), CopyId(1), &bytes(id)).expect("stored");
        }
        let dirs = files_of(&store.layout.packs).expect("listed");
        let segment = dirs.iter().map(|dir| dir.path().join("00000001")).find(|path| path.exists());
        flip(&segment.expect("there is one"), 150_000, 0);
        let (asked, mut given) = ([4, 11, 1, 99, 0, 2, 4].map(BlobId), Vec::new());
        store.packs.read_neighbours(&asked, |index, digest, found| {
            assert_eq!(digest, ringmaster_platform::hashing::sha256(found));
            assert_eq!(found, bytes(asked[index].0));
            given.push(asked[index].0);
            true
        });
        assert_eq!(given, [0, 2, 4, 4]);
    }
}
