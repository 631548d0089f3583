//! Moves small copies from individual files into packs while the server is running, also after `store.pack_below` is
//! raised. A file is removed once the packed copy is synced and read back. Until then the copy exists twice: reads use
//! the packed one, and a deletion removes both.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::store::layout::{position, positions};
use crate::store::packs::{PackSyncOutcome, PackedCopy};
use crate::store::{BlobShardState, BlobStore, BlobStoreError};
use ringmaster_platform::hashing::sha256;
use ringmaster_types::BlobId;

/// Each batch blocks writes to its shard, for an estimated quarter of a second on a spinning disk.
const COPIES_PER_SYNC: usize = 8;

impl BlobStore {
    /// Packs the small files that [`Self::count`] found, until `stop` returns true. Returns the number packed.
    ///
    /// # Errors
    /// `Full`, `Refused`, `Unready` or `Io`. The remaining copies are served from their files.
    pub(super) fn migrate_small(self: &Arc<Self>, stop: impl Fn() -> bool) -> Result<u64, BlobStoreError> {
        let mut failure = None;
        for (shard, leaf) in positions() {
            if stop() || !self.shard(shard).has_small[usize::from(leaf)] {
                continue;
            }
            let listed = self.ids_of((shard, leaf), (true, false), None);
            let mut small = Vec::new();
            for blob_id in listed.map_err(|error| failure = Some(error)).unwrap_or_default() {
                if self.is_packed(self.data_bytes(blob_id).unwrap_or(0)) {
                    small.push(blob_id);
                } else if let Some(packed) = self.packs.head(blob_id)? {
                    // An interrupted move is finished even if `pack_below` was lowered, or the copy would stay here
                    // twice.
                    match self.open_file(blob_id) {
                        Ok(file) if file.trailer.record == packed => small.push(blob_id),
                        Err(error @ BlobStoreError::Io { .. }) => failure = Some(error),
                        _ => {}
                    }
                }
            }
            for batch in small.chunks(COPIES_PER_SYNC).take_while(|_| !stop()) {
                match self.track_new_write(|| self.repack(batch)) {
                    Ok(()) => {}
                    Err(fatal @ (BlobStoreError::Full | BlobStoreError::Refused(_) | BlobStoreError::Unready)) => {
                        return Err(fatal);
                    }
                    Err(error) => failure = Some(error),
                }
            }
        }
        failure.map_or(Ok(self.repacked.load(Ordering::SeqCst)), Err)
    }

    /// Packs blobs of one shard. Each move is finished even if others fail, because a packed copy hides its file.
    fn repack(self: &Arc<Self>, blobs: &[BlobId]) -> Result<(), BlobStoreError> {
        let mut shard = self.shard(position(blobs[0]).0);
        let pending: Vec<_> = blobs.iter().map(|blob_id| self.copy_to_pack(*blob_id)).collect();
        let end = |(blob_id, pending): (&BlobId, Result<Option<PackSyncOutcome>, BlobStoreError>)| {
            pending?.map_or(Ok(()), |written| self.finish_move(&mut shard, *blob_id, &written))
        };
        let ended: Vec<_> = blobs.iter().zip(pending).map(end).collect();
        ended.into_iter().collect()
    }

    /// Returns `None` if there is no intact copy to pack. The caller holds the shard's lock.
    fn copy_to_pack(self: &Arc<Self>, blob_id: BlobId) -> Result<Option<PackSyncOutcome>, BlobStoreError> {
        self.packs.wait_for_blob(blob_id);
        match self.read_file(blob_id).and_then(|reader| Ok((reader.record(), reader.read_to_end()?))) {
            // The pack holds a different copy of this blob. Keep both, because only the directory knows which one it
            // references. It deletes the other.
            Ok((record, _)) if self.packs.head(blob_id)?.is_some_and(|packed| packed.copy_id != record.copy_id) => {}
            // Write the copy even if it is already packed, because that record may never have been read back.
            Ok((record, bytes)) if sha256(&bytes) == record.sha256 => return self.packs.put(&record, &bytes).map(Some),
            Ok((record, _)) => _ = self.record_damage(blob_id, Some(record.copy_id), String::new()),
            // Damage is reported, and the copy stays until an intact one replaces it.
            Err(BlobStoreError::Missing | BlobStoreError::Damaged { .. } | BlobStoreError::Newer(_)) => {}
            // Returning this read error would mark the disk as refusing writes.
            Err(error) => {
                tracing::warn!(%blob_id, %error, "cannot read a small copy: the next start tries to pack it again")
            }
        }
        Ok(None)
    }

    /// Keeps the packed copy if it reads back correctly, and otherwise the file. Pages shared with other records may
    /// come from the page cache; the scrubber checks those on disk.
    fn finish_move(
        &self,
        shard: &mut BlobShardState,
        blob_id: BlobId,
        written: &PackSyncOutcome,
    ) -> Result<(), BlobStoreError> {
        self.packs.wait_durable(written)?;
        let read = |packed: PackedCopy| packed.read(true).map_err(|what| BlobStoreError::Damaged { blob_id, what });
        if let Err(error) = self.packs.find(blob_id).and_then(|packed| read(packed.ok_or(BlobStoreError::Missing)?)) {
            self.packs.delete(blob_id)?.map(|outcome| self.packs.wait_durable(&outcome)).transpose()?;
            return Err(error);
        }
        self.repacked.fetch_add(1, Ordering::SeqCst);
        self.remove_file(shard, blob_id)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::store::recovery::files_of;
    use crate::store::tests::{flip, open_packing, packing, put};
    use ringmaster_types::CopyId;

    const BLOBS: u128 = 60;
    /// All but the last ten are small.
    const PACK_BELOW: u64 = 4_900;

    fn id(number: u128) -> BlobId {
        BlobId((number % 2) << 120 | (number / 2) << 112 | number)
    }

    fn content(number: u128) -> Vec<u8> {
        vec![number as u8; number as usize * 100]
    }

    fn in_files() -> tempfile::TempDir {
        let (dir, store) = packing(0);
        for number in 0..BLOBS {
            put(&store, id(number), CopyId(number + 1), &content(number)).expect("stored");
        }
        store.close();
        dir
    }

    fn counted(dir: &Path) -> Arc<BlobStore> {
        let store = open_packing(dir, PACK_BELOW);
        store.count(|| false).expect("counted");
        store
    }

    fn expect_all(store: &Arc<BlobStore>) {
        for number in 0..BLOBS {
            assert_eq!(store.head(id(number)).expect("it is there").copy_id, CopyId(number + 1));
            assert_eq!(
                store.read(id(number)).expect("it is there").read_to_end().expect("it is sound"),
                content(number)
            );
        }
    }

    #[test]
    fn partial_migration_is_served_and_resumed() {
        let dir = in_files();
        let store = counted(dir.path());
        let before = store.totals();
        let first = store.migrate_small(|| store.repacked.load(Ordering::SeqCst) >= 10).expect("packed");
        assert!((10..50).contains(&first), "{first}");
        expect_all(&store);
        store.close();
        let store = counted(dir.path());
        std::thread::scope(|scope| {
            let rest = scope.spawn(|| store.migrate_small(|| false).expect("packed"));
            while !rest.is_finished() {
                expect_all(&store);
            }
            assert_eq!(first + rest.join().expect("no panic"), 50);
        });
        expect_all(&store);
        assert_eq!((store.totals(), store.ids_in_files(None, 100).expect("listed").len()), (before, 10));
    }

    #[test]
    fn unreadable_file_does_not_block_packing() {
        let dir = in_files();
        let store = counted(dir.path());
        let first = store.layout.data(id(0));
        std::fs::remove_file(&first).expect("removed");
        std::os::unix::fs::symlink(&first, &first).expect("it leads to itself");
        assert_eq!(store.migrate_small(|| false).expect("packed"), 49);
        assert!(store.refusal().is_none());
    }

    #[test]
    fn keeps_file_if_packed_copy_fails_read_back() {
        let dir = in_files();
        let store = counted(dir.path());
        let written = store.copy_to_pack(id(9)).expect("written").expect("it is sound");
        let segments = files_of(&store.layout.packs).expect("listed");
        let segment = segments.iter().map(|dir| dir.path().join("00000001")).find(|path| path.exists());
        flip(&segment.expect("there is one"), 500, 0);
        store.finish_move(&mut store.shard(1), id(9), &written).expect_err("it is damaged there");
        expect_all(&store);
        assert!(!store.has_damage_to_report());
    }

    #[test]
    fn keeps_the_file_when_the_packed_copy_that_hides_it_is_damaged() {
        let dir = in_files();
        let store = counted(dir.path());
        let other = crate::store::CopyRecord { copy_id: CopyId(999), ..store.head(id(9)).expect("it is there") };
        store.packs.wait_durable(&store.packs.put(&other, &content(9)).expect("written")).expect("synced");
        let segments = files_of(&store.layout.packs).expect("listed");
        let segment = segments.iter().map(|dir| dir.path().join("00000001")).find(|path| path.exists());
        flip(&segment.expect("there is one"), 500, 0);
        store.migrate_small(|| false).expect("packed");
        assert_eq!(
            store.read_file(id(9)).and_then(|reader| reader.read_to_end()).expect("the file is kept"),
            content(9)
        );
    }

    #[test]
    fn a_file_survives_the_deletion_of_another_copy_that_hides_it() {
        let dir = in_files();
        let store = counted(dir.path());
        let other = crate::store::CopyRecord { copy_id: CopyId(999), ..store.head(id(9)).unwrap() };
        store.packs.wait_durable(&store.packs.put(&other, &content(9)).unwrap()).unwrap();
        store.migrate_small(|| false).unwrap();
        assert!(store.delete(id(9), CopyId(999)).unwrap());
        expect_all(&store);
    }

    #[test]
    fn a_hidden_file_can_be_deleted_without_the_copy_that_hides_it() {
        let dir = in_files();
        let store = counted(dir.path());
        let (hidden, before) = (store.head(id(9)).unwrap(), store.totals());
        let other = crate::store::CopyRecord { copy_id: CopyId(999), ..hidden };
        store.packs.wait_durable(&store.packs.put(&other, &content(9)).unwrap()).unwrap();
        assert!(store.delete(id(9), hidden.copy_id).unwrap());
        assert_eq!((store.head(id(9)).unwrap(), store.totals()), (other, before));
        assert!(matches!(store.read_file(id(9)), Err(BlobStoreError::Missing)));
    }

    #[test]
    fn an_interrupted_move_is_finished_after_packing_was_disabled() {
        let dir = in_files();
        let store = counted(dir.path());
        let before = store.totals();
        let written = store.copy_to_pack(id(9)).expect("written").expect("it is sound");
        store.packs.wait_durable(&written).expect("synced");
        store.close();
        let store = open_packing(dir.path(), 0);
        store.count(|| false).expect("counted");
        assert_eq!(store.migrate_small(|| false).expect("packed"), 1);
        assert_eq!(store.totals(), before);
        expect_all(&store);
    }

    #[test]
    fn merges_crash_duplicates_and_skips_damaged_copies() {
        let dir = in_files();
        let store = counted(dir.path());
        for number in 1..=3 {
            let written = store.packs.put(&store.head(id(number)).expect("it is there"), &content(number));
            store.packs.wait_durable(&written.expect("written")).expect("synced");
        }
        assert!(store.delete_packed(&[(id(1), CopyId(2))])[0].is_none(), "it has files as well");
        assert!(store.delete(id(1), CopyId(2)).expect("deleted"));
        assert!(matches!(store.head(id(1)), Err(BlobStoreError::Missing)));
        flip(&store.layout.data(id(7)), 5, 0);
        assert_eq!(store.migrate_small(|| false).expect("packed"), 48);
        assert_eq!((store.totals().1, store.damaged()), (59, 1));
        assert!(store.has_damage_to_report() && store.layout.data(id(7)).exists());
    }
}
