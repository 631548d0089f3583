//! Lists the packed copies from the segments alone, for the simulator's checks. It writes nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::super::{BlobStoreError, CopyRecord};
use super::record::{HEADER_BYTES, PackRecordKind};
use super::segments::SegmentFiles;
use ringmaster_types::{BlobId, CopyId};

/// A copy as a file holds it.
#[derive(Clone, Debug)]
pub struct CopyOnDisk {
    pub blob_id: BlobId,
    /// `None` if its record is unreadable.
    pub copy_id: Option<CopyId>,
    pub size: u64,
    pub path: PathBuf,
    /// The byte range of the copy's data in the file.
    pub range: Range<u64>,
    pub is_packed: bool,
    /// Whether all checksums match.
    pub is_intact: bool,
    /// Whether an earlier intact record of the blob exists too, as after a compaction or a replacement.
    pub has_older_record: bool,
}

#[derive(Clone, Debug)]
pub struct SegmentOnDisk {
    pub number: u32,
    pub path: PathBuf,
    pub live_copies: u64,
    pub is_newest: bool,
    /// The segment has no valid record, or has bytes outside any record. A server may keep such a segment although
    /// nothing in it is live.
    pub is_doubtful: bool,
}

/// Replays the segments in `packs`; with `only`, the records of one blob.
pub(in super::super) fn packed_copies(
    packs: &Path,
    only: Option<BlobId>,
) -> Result<(Vec<CopyOnDisk>, Vec<SegmentOnDisk>), BlobStoreError> {
    let (mut copies, mut files) = (BTreeMap::<BlobId, CopyOnDisk>::new(), Vec::new());
    for segments in SegmentFiles::all_in(packs)? {
        let numbers = segments.numbers()?;
        for &segment in &numbers {
            let path = segments.path(segment);
            let (mut has_sound_record, mut has_bad_record) = (false, false);
            // A segment that cannot be read holds no copies.
            let scan = segments.scan_records::<BlobStoreError>(segment, 0, false, |place, head, bytes| {
                let CopyRecord { blob_id, copy_id, size, .. } = head.copy;
                if only.is_some_and(|only| only != blob_id) {
                    return Ok(());
                }
                let (copy_id, is_intact) = (Some(copy_id), crc32c::crc32c(bytes) == head.crc);
                *(if is_intact { &mut has_sound_record } else { &mut has_bad_record }) = true;
                let earlier = copies.get(&blob_id);
                if head.kind == PackRecordKind::Deleted {
                    if earlier.is_some_and(|earlier| earlier.copy_id == copy_id) {
                        copies.remove(&blob_id);
                    }
                } else if is_intact || earlier.is_none_or(|earlier| !earlier.is_intact) {
                    let has_older_record = earlier.is_some_and(|earlier| earlier.is_intact);
                    let start = u64::from(place.offset) + HEADER_BYTES as u64;
                    let (path, range) = (path.clone(), start..start + size);
                    copies.insert(
                        blob_id,
                        CopyOnDisk {
                            blob_id,
                            copy_id,
                            size,
                            path,
                            range,
                            is_packed: true,
                            is_intact,
                            has_older_record,
                        },
                    );
                }
                Ok(())
            });
            let is_explained = scan.is_ok_and(|scan| !scan.has_stray_bytes && !scan.has_read_errors);
            let is_doubtful = !is_explained || has_bad_record || !has_sound_record;
            files.push(SegmentOnDisk {
                number: segment,
                path,
                live_copies: 0,
                is_newest: numbers.last() == Some(&segment),
                is_doubtful,
            });
        }
    }
    for file in &mut files {
        file.live_copies = copies.values().filter(|copy| copy.path.as_os_str() == file.path).count() as u64;
    }
    Ok((copies.into_values().collect(), files))
}
