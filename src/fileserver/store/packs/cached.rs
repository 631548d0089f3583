//! Reads small copies from the page cache on the calling thread. A round trip to another thread takes several times as
//! long as the read.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use rustix::io::Errno;

use super::record::HEADER_BYTES;
use super::{PackStore, check};
use ringmaster_platform::fs;
use ringmaster_types::{BlobId, Sha256};

impl PackStore {
    /// Returns a copy's digest and verified data without blocking. `None` if that needs disk I/O or fails;
    /// [`Self::find`] reports the cause.
    pub(in super::super) fn read_cached(&self, blob_id: BlobId) -> Option<(Sha256, Bytes)> {
        if self.lacks_nonblocking_reads.load(Ordering::Relaxed) {
            return None;
        }
        let row = self.index.get_cached(blob_id)?;
        let mut record = vec![0; row.head.length() as usize];
        let read = fs::read_cached_at(&self.segments.path(row.place.segment), &mut record, row.place.offset.into());
        match read.map_err(|error| Errno::from_io_error(&error)) {
            Ok(read) if read == record.len() => {
                check(&self.segments.salt, &row, &record).ok()?;
                Some((row.head.copy.sha256, Bytes::from(record).slice(HEADER_BYTES..)))
            }
            Err(Some(error @ (Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM))) => {
                if !self.lacks_nonblocking_reads.swap(true, Ordering::Relaxed) {
                    tracing::info!(
                        %error,
                        "small reads take a slower path: the kernel, the file system or a sandbox (such as systemd's \
                         RestrictSUIDSGID) refuses openat2 or RWF_NOWAIT"
                    );
                }
                None
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::tests::{content, flip, packing, put};
    use ringmaster_protocol::batch::BatchReadRange;
    use ringmaster_types::CopyId;

    #[test]
    fn cached_reads_stop_at_first_bad_part_or_byte_limit() {
        let (_dir, store) = packing(128 * 1024);
        let bytes = content(100_000);
        (0..3).for_each(|id| _ = put(&store, BlobId(id), CopyId(1), &bytes).expect("stored"));
        let part = |id, end| BatchReadRange { blob_id: BlobId(id), start: 7, end };
        // Fewer parts are returned if the kernel has evicted a page or a path lookup would block.
        let most = |parts: &[BatchReadRange]| {
            let again =
                || store.read(BlobId(0)).and_then(|reader| reader.read_to_end()).map(|_| store.read_cached(parts));
            (0..20).map(|_| again().expect("it is sound")).max_by_key(Vec::len).unwrap_or_default()
        };
        let read = most(&[part(0, 99); 10]);
        if store.packs.lacks_nonblocking_reads.load(Ordering::Relaxed) {
            return assert!(read.is_empty(), "the temporary directory is on a file system that cannot do it");
        }
        assert_eq!(
            read,
            vec![(ringmaster_platform::hashing::sha256(&bytes), Bytes::copy_from_slice(&bytes[7..99])); 3]
        );

        flip(&store.packs.segments.path(1), 150_000, 0);
        assert!(store.delete(BlobId(2), CopyId(1)).expect("deleted"));
        for bad in [part(1, 99), part(2, 99), part(0, 100_001)] {
            assert_eq!(most(&[part(0, 99), bad, part(0, 99)]).len(), 1, "{bad:?}");
        }
    }
}
