//! Checksums over ranges of stored copies, which the directory compares with its records.
//!
//! Identifying the copy in a file requires opening it, and a disk cannot open ten million files between two
//! inventories. So the pack index also stores the ids of large copies.

use std::collections::BTreeMap;

use super::layout::{self, blob_in};
use super::packs::BlobFileRow;
use super::recovery::files_of;
use super::{BlobStore, BlobStoreError, CopyRecord};
use crate::hooks::FileServerBug;
use ringmaster_platform::fs::File;
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopySum};

/// Directories are added to a range until it holds this many copies.
fn copies_per_part() -> u64 {
    tuned("inventory part copies", 1_000, 1..=64)
}

/// The checksum of the blobs after the previous range, up to and including `through`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InventoryRangeSum {
    /// `None` for the last range.
    pub(crate) through: Option<BlobId>,
    /// The directory at which the next range begins; `None` for the last range.
    pub(crate) next: Option<u16>,
    /// `None` if a record in the range is damaged.
    pub(crate) sum: Option<CopySum>,
}

impl BlobStore {
    /// Sums the copies in the directories from `first` on, up to about a thousand copies.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn sum(&self, first: u16) -> Result<InventoryRangeSum, BlobStoreError> {
        if first == 0 && !FileServerBug::InventoryIgnoresSegments.is_injected() {
            // The sums of small copies come from the index, which would not notice a missing segment file, so check
            // those files once per inventory.
            self.packs.check_segments()?;
        }
        let mut sum = Some(CopySum::default());
        let (mut left, mut next, mut through) = (layout::positions().skip(usize::from(first)).peekable(), first, None);
        // End the range after a directory with a damaged copy. Such a range has to be reported copy by copy, so it
        // should stay small.
        while let Some(at) = left.next_if(|_| sum.is_some_and(|sum| sum.copies < copies_per_part())) {
            let (ids, found) = (layout::ids_of(at.0, at.1), self.sum_of_files(at)?);
            let mut packed = CopySum::default();
            for (blob_id, copy_id) in self.packs.copies(&ids)? {
                packed.add(blob_id, copy_id);
            }
            sum = sum.zip(found).map(|(sum, found)| sum.plus(found).plus(packed));
            (next, through) = (next + 1, Some(BlobId(*ids.end())));
        }
        let (next, through) = left.peek().and(through).map(|through| (next, through)).unzip();
        Ok(InventoryRangeSum { through, next, sum })
    }

    /// Lists the directory to detect lost files, but opens only files without a matching index row.
    fn sum_of_files(&self, at: (u8, u8)) -> Result<Option<CopySum>, BlobStoreError> {
        let mut known: BTreeMap<BlobId, BlobFileRow> =
            self.packs.files(&layout::ids_of(at.0, at.1))?.into_iter().collect();
        let (mut sum, mut updates, mut is_intact) = (CopySum::default(), Vec::new(), true);
        for entry in files_of(&self.layout.leaf(at.0, at.1))? {
            let Some(blob_id) = blob_in(&entry) else { continue };
            let row = known.remove(&blob_id).filter(|row| row.inode == entry.ino());
            let copy_id = match row {
                Some(row) => row.copy_id,
                None => match self.open_file(blob_id) {
                    Ok(file) => {
                        updates.push((blob_id, file_row(&file.data, &file.trailer.record)));
                        file.trailer.record.copy_id
                    }
                    Err(BlobStoreError::Missing) => continue,
                    Err(BlobStoreError::Damaged { .. }) => {
                        is_intact = false;
                        continue;
                    }
                    Err(error) => return Err(error),
                },
            };
            sum.add(blob_id, copy_id);
        }
        updates.extend(known.into_keys().map(|gone| (gone, None)));
        self.packs.update_file_rows(&updates);
        Ok(is_intact.then_some(sum))
    }
}

/// The index row for a copy; `None` if the file's inode cannot be read.
pub(super) fn file_row(data: &File, record: &CopyRecord) -> Option<BlobFileRow> {
    let inode = data.metadata().ok()?.ino();
    let CopyRecord { copy_id, size, stored_at_wall_ms, .. } = *record;
    Some(BlobFileRow { inode, copy_id, size, stored_at_ms: stored_at_wall_ms })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::tests::{open_packing, packing, put};
    use super::*;
    use ringmaster_types::CopyId;

    /// Checks the sum of every range against the listing. Returns the number of ranges.
    fn expect_sums(store: &BlobStore) -> usize {
        let (mut first, mut after, mut parts) = (Some(0), None, 0);
        while let Some(from) = first {
            let part = store.sum(from).expect("added up");
            let mut listed = CopySum::default();
            for blob in store.list(after, 10_000).expect("listed").0 {
                if part.through.is_none_or(|through| blob.blob_id <= through) {
                    listed.add(blob.blob_id, blob.record.expect("sound").copy_id);
                }
            }
            assert_eq!(part.sum, Some(listed), "up to {:?}", part.through);
            (first, after, parts) = (part.next, part.through, parts + 1);
        }
        parts
    }

    #[test]
    fn sums_track_added_deleted_and_lost_copies() {
        // Odd blobs are packed; even blobs have their own files.
        let (_dir, store) = packing(1);
        let id = |number: u128| BlobId(number.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
        let bytes = |number: u128| if number.is_multiple_of(2) { &b"in files"[..] } else { b"x" };
        assert_eq!(expect_sums(&store), 1);
        for number in 1..=40 {
            put(&store, id(number), CopyId(number), bytes(number)).expect("stored");
        }
        expect_sums(&store);
        for number in 1..=20 {
            assert!(store.delete(id(number), CopyId(number)).expect("deleted"));
        }
        put(&store, id(2), CopyId(77), bytes(2)).expect("stored");
        expect_sums(&store);
        // A file disappears without the store's knowledge.
        fs::remove_file(store.layout.data(id(40))).expect("removed");
        expect_sums(&store);
        // If a file without a record replaces a copy, its range must be listed.
        let other = store.layout.tmp.join("other");
        fs::write(&other, bytes(38)).expect("written");
        fs::rename(other, store.layout.data(id(38))).expect("renamed");
        let (mut first, mut unsure) = (Some(0), 0);
        while let Some(from) = first {
            let part = store.sum(from).expect("added up");
            unsure += usize::from(part.sum.is_none());
            first = part.next;
        }
        assert_eq!(unsure, 1);
    }

    #[test]
    fn indexed_files_are_not_reopened_after_crash() {
        let (dir, store) = packing(1);
        let ids: Vec<BlobId> = (1..=9).map(|number| BlobId(number << 100)).collect();
        for blob_id in &ids {
            put(&store, *blob_id, CopyId(7), b"in files").expect("stored");
        }
        put(&store, BlobId(1 << 99), CopyId(7), b"x").expect("stored");
        let sum = store.sum(0).expect("added up");
        // Simulate an unclean shutdown.
        drop(store);
        for blob_id in &ids {
            fs::write(super::super::BlobStoreLayout::new(dir.path()).data(*blob_id), b"").expect("written");
        }
        let store = open_packing(dir.path(), 1);
        assert_eq!(store.sum(0).expect("added up"), sum);

        // Finding the recent copies opens no file either.
        assert_eq!(store.recent_files(store.clock.agreed_ms()).expect("looked up").len(), ids.len());
    }
}
