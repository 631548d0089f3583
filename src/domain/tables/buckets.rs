//! Reads and writes bucket settings: small ones in `Buckets`, documents such as policies in `BucketDocuments`, and
//! cluster-wide ones in `Meta`. `BucketNames` holds the *published* names, by which other users reach a bucket.

use super::{keys, read, write};
use crate::attributes::Tags;
use crate::record::Record;
use crate::rows::{
    Bucket, BucketDocument, BucketPolicy, Cors, DocumentKind, Lifecycle, NumberRow, PublicAccessBlock, PublishedName,
};
use crate::{Fault, FileId, ReadStore, Store, Table};

/// The most buckets with settings or a published name. Their rows are held in memory, and one scan reads all of them.
pub(crate) const MAX_BUCKETS: usize = 2000;
/// The key in `Meta` of the public access block that applies to every bucket.
pub(crate) const CLUSTER_BLOCK: &[u8] = b"public_access_block";
/// The key in `Meta` of the number of rows in `BucketNames`.
const NAME_COUNT: &[u8] = b"bucket_names";

/// The settings of a top-level directory. The table is held in memory.
pub(crate) fn bucket(store: &dyn ReadStore, id: FileId) -> Result<Option<Bucket>, Fault> {
    read(store, Table::Buckets, &keys::entry(id))
}

/// All buckets that have a row, by id. This includes buckets in the trash, and deleted ones whose rows have not been
/// removed yet.
pub(crate) fn buckets(store: &dyn ReadStore) -> Result<Vec<(FileId, Bucket)>, Fault> {
    let rows = store.scan(Table::Buckets, &[], None, MAX_BUCKETS + 1)?;
    rows.iter()
        .map(|(key, value)| Ok((FileId(keys::read_u64(key, Table::Buckets)?), Bucket::from_bytes(value)?)))
        .collect()
}

/// Writes the row, or deletes it if it holds nothing.
pub(crate) fn put_bucket(store: &mut dyn Store, id: FileId, row: &Bucket) -> Result<(), Fault> {
    if row.is_empty() {
        return store.delete(Table::Buckets, &keys::entry(id));
    }
    write(store, Table::Buckets, &keys::entry(id), row)
}

/// Removes all settings of a directory and releases its name. Returns the number of rows touched, which is 0 for a
/// directory without settings.
pub(crate) fn delete_bucket(store: &mut dyn Store, id: FileId) -> Result<u32, Fault> {
    let Some(row) = bucket(store, id)? else { return Ok(0) };
    for kind in DocumentKind::ALL.into_iter().filter(|kind| row.has(*kind)) {
        delete_bucket_document(store, id, kind)?;
    }
    if row.has_lifecycle {
        super::delete_lifecycle_cursor(store, id)?;
    }
    if let Some(name) = &row.published {
        release_bucket_name(store, name)?;
    }
    store.delete(Table::Buckets, &keys::entry(id))?;
    Ok(8)
}

/// The key in `BucketDocuments`: the bucket's id (8 bytes), then the kind of document (1 byte).
pub(crate) fn bucket_document_key(id: FileId, kind: DocumentKind) -> Vec<u8> {
    [&keys::entry(id)[..], &[kind as u8]].concat()
}

/// Decodes a row of `BucketDocuments`, and verifies that the key names its kind.
pub(crate) fn read_bucket_document(key: &[u8], value: &[u8]) -> Result<(FileId, BucketDocument), Fault> {
    let id = FileId(keys::read_u64(key.get(..8).unwrap_or_default(), Table::BucketDocuments)?);
    let document = BucketDocument::from_bytes(value)?;
    if key != bucket_document_key(id, document.kind()) {
        return Err(Fault(format!("a document of bucket {id} is stored under a different kind")));
    }
    Ok((id, document))
}

pub(crate) fn bucket_document(
    store: &dyn ReadStore,
    id: FileId,
    kind: DocumentKind,
) -> Result<Option<BucketDocument>, Fault> {
    // The bucket's row is in memory and records whether the document exists, which avoids a disk read for most buckets.
    if !bucket(store, id)?.is_some_and(|row| row.has(kind)) {
        return Ok(None);
    }
    read(store, Table::BucketDocuments, &bucket_document_key(id, kind))
}

pub(crate) fn put_bucket_document(store: &mut dyn Store, id: FileId, document: &BucketDocument) -> Result<(), Fault> {
    write(store, Table::BucketDocuments, &bucket_document_key(id, document.kind()), document)
}

pub(crate) fn delete_bucket_document(store: &mut dyn Store, id: FileId, kind: DocumentKind) -> Result<(), Fault> {
    store.delete(Table::BucketDocuments, &bucket_document_key(id, kind))
}

pub(crate) fn bucket_policy(store: &dyn ReadStore, id: FileId) -> Result<Option<BucketPolicy>, Fault> {
    let Some(BucketDocument::Policy(policy)) = bucket_document(store, id, DocumentKind::Policy)? else {
        return Ok(None);
    };
    Ok(Some(policy))
}

pub(crate) fn bucket_cors(store: &dyn ReadStore, id: FileId) -> Result<Option<Cors>, Fault> {
    let Some(BucketDocument::Cors(cors)) = bucket_document(store, id, DocumentKind::Cors)? else { return Ok(None) };
    Ok(Some(cors))
}

pub(crate) fn bucket_lifecycle(store: &dyn ReadStore, id: FileId) -> Result<Option<Lifecycle>, Fault> {
    let Some(BucketDocument::Lifecycle(rules)) = bucket_document(store, id, DocumentKind::Lifecycle)? else {
        return Ok(None);
    };
    Ok(Some(rules))
}

pub(crate) fn bucket_tags(store: &dyn ReadStore, id: FileId) -> Result<Option<Tags>, Fault> {
    let Some(BucketDocument::Tags(tags)) = bucket_document(store, id, DocumentKind::Tags)? else { return Ok(None) };
    Ok(Some(tags))
}

/// The row of a cluster-wide name. Its bucket may have been deleted: see `rules::published_bucket`.
pub(crate) fn published(store: &dyn ReadStore, name: &str) -> Result<Option<PublishedName>, Fault> {
    read(store, Table::BucketNames, name.as_bytes())
}

pub(crate) fn put_published(store: &mut dyn Store, name: &str, row: &PublishedName) -> Result<(), Fault> {
    if published(store, name)?.is_none() {
        let count = number_of_published(store)?;
        write(store, Table::Meta, NAME_COUNT, &NumberRow(count.saturating_add(1)))?;
    }
    write(store, Table::BucketNames, name.as_bytes(), row)
}

/// Deletes a published name and decrements the count of names. The name must have a row, or the count becomes wrong.
pub(crate) fn delete_published(store: &mut dyn Store, name: &str) -> Result<(), Fault> {
    let count = number_of_published(store)?;
    write(store, Table::Meta, NAME_COUNT, &NumberRow(count.saturating_sub(1)))?;
    store.delete(Table::BucketNames, name.as_bytes())
}

/// Separates a name from its bucket. A name that has been public stays reserved for its owner, because links to it
/// exist.
pub(crate) fn release_bucket_name(store: &mut dyn Store, name: &str) -> Result<(), Fault> {
    match published(store, name)? {
        Some(row) if row.was_public => put_published(store, name, &PublishedName { bucket: None, ..row }),
        Some(_) => delete_published(store, name),
        None => Ok(()),
    }
}

/// The number of names that are published or reserved.
pub(crate) fn number_of_published(store: &dyn ReadStore) -> Result<u64, Fault> {
    Ok(read::<NumberRow>(store, Table::Meta, NAME_COUNT)?.map_or(0, |count| count.0))
}

/// The public access block that an admin has set for all buckets.
pub(crate) fn cluster_public_access_block(store: &dyn ReadStore) -> Result<PublicAccessBlock, Fault> {
    Ok(read(store, Table::Meta, CLUSTER_BLOCK)?.unwrap_or_default())
}

pub(crate) fn put_cluster_public_access_block(store: &mut dyn Store, block: &PublicAccessBlock) -> Result<(), Fault> {
    if *block == PublicAccessBlock::default() {
        return store.delete(Table::Meta, CLUSTER_BLOCK);
    }
    write(store, Table::Meta, CLUSTER_BLOCK, block)
}
