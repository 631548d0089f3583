//! Lists the stored blobs.

use super::layout::{self, blob_in, position};
use super::recovery::files_of;
use super::trailer::CopyRecord;
use super::{BlobStore, BlobStoreError, disk};
use ringmaster_types::BlobId;

/// One blob of a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListedBlob {
    pub(crate) blob_id: BlobId,
    /// The blob's size; possibly an estimate if the record is damaged.
    pub(crate) size: u64,
    /// `None` if the record is damaged.
    pub(crate) record: Option<CopyRecord>,
}

impl BlobStore {
    /// Returns up to `limit` blobs with ids after `after`, in ascending order, and whether there may be more.
    /// Concurrent changes may or may not be reflected.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn list(&self, after: Option<BlobId>, limit: usize) -> Result<(Vec<ListedBlob>, bool), BlobStoreError> {
        let mut listed = Vec::new();
        let more = self.walk(after, true, |blob_id| {
            if listed.len() == limit {
                return Ok(false);
            }
            listed.extend(self.describe(blob_id)?);
            Ok(true)
        })?;
        Ok((listed, more))
    }

    /// As [`Self::list`], but returns only the ids of unpacked blobs, without opening them.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn ids_in_files(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<BlobId>, BlobStoreError> {
        let mut ids = Vec::new();
        self.walk(after, false, |blob_id| {
            if ids.len() == limit {
                return Ok(false);
            }
            ids.push(blob_id);
            Ok(true)
        })?;
        Ok(ids)
    }

    /// Visits the blobs with ids after `after`, in ascending order, until `visit` returns false. Returns whether it
    /// stopped early.
    fn walk(
        &self,
        after: Option<BlobId>,
        with_packed: bool,
        mut visit: impl FnMut(BlobId) -> Result<bool, BlobStoreError>,
    ) -> Result<bool, BlobStoreError> {
        let first = after.map_or((0, 0), position);
        for shard in layout::shards().skip(usize::from(first.0)) {
            let has_files = disk::exists(&self.layout.shard(shard))?;
            let first_leaf = if shard == first.0 { first.1 } else { 0 };
            for leaf in first_leaf..layout::leaves().end {
                for blob_id in self.ids_of((shard, leaf), (has_files, with_packed), after)? {
                    if !visit(blob_id)? {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    /// The sorted blob ids of one leaf: from its directory if `has_files`, and from the packs if `with_packed`.
    pub(super) fn ids_of(
        &self,
        at: (u8, u8),
        (has_files, with_packed): (bool, bool),
        after: Option<BlobId>,
    ) -> Result<Vec<BlobId>, BlobStoreError> {
        let files = if has_files { files_of(&self.layout.leaf(at.0, at.1))? } else { Vec::new() };
        let packed = if with_packed { self.packs.copies(&layout::ids_of(at.0, at.1))? } else { Vec::new() };
        let mut ids: Vec<BlobId> = packed.into_iter().map(|(blob_id, _)| blob_id).collect();
        ids.extend(files.iter().filter_map(blob_in));
        ids.retain(|blob_id| after.is_none_or(|after| *blob_id > after));
        ids.sort_unstable();
        ids.dedup();
        Ok(ids)
    }

    fn describe(&self, blob_id: BlobId) -> Result<Option<ListedBlob>, BlobStoreError> {
        match self.head(blob_id) {
            Ok(record) => Ok(Some(ListedBlob { blob_id, size: record.size, record: Some(record) })),
            Err(BlobStoreError::Missing) => Ok(None),
            Err(BlobStoreError::Damaged { .. }) => {
                Ok(Some(ListedBlob { blob_id, size: self.data_bytes(blob_id).unwrap_or(0), record: None }))
            }
            Err(error) => Err(error),
        }
    }
}
