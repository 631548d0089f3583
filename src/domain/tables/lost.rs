//! The table `LostBlobs`, which maps a blob id to an extent that an admin has written off as lost. `Placements` cannot
//! serve this lookup, because such an extent may have no replicas.

use super::{read, write};
use crate::{BlobId, ExtentAt, Fault, ReadStore, Store, Table};

pub(crate) fn lost_blob(store: &dyn ReadStore, blob: BlobId) -> Result<Option<ExtentAt>, Fault> {
    read(store, Table::LostBlobs, &blob.0.to_be_bytes())
}

pub(crate) fn has_lost_blobs(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(!store.scan(Table::LostBlobs, &[], None, 1)?.is_empty())
}

pub(crate) fn put_lost_blob(store: &mut dyn Store, blob: BlobId, at: ExtentAt) -> Result<(), Fault> {
    write(store, Table::LostBlobs, &blob.0.to_be_bytes(), &at)
}

pub(crate) fn delete_lost_blob(store: &mut dyn Store, blob: BlobId) -> Result<(), Fault> {
    store.delete(Table::LostBlobs, &blob.0.to_be_bytes())
}
