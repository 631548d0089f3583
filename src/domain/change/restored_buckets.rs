//! The rows of buckets in a restore. Each step may be repeated.

use super::StateChange;
use crate::restored::invalid_backup;
use crate::rows::{Bucket, BucketDocument, DocumentKind, PublicAccessBlock, PublishedName, RestoreProgress};
use crate::rule_error::RuleError;
use crate::rules::{self, MAX_BUCKET_NAMES};
use crate::tables::{self, MAX_BUCKETS};
use crate::{FileId, Table};

impl StateChange<'_> {
    /// Restores a bucket's settings. Its directory must be restored before, and its documents (such as the policy) and
    /// published name afterwards.
    pub(crate) fn restore_bucket(
        &mut self,
        id: FileId,
        row: &Bucket,
        restore: &mut RestoreProgress,
    ) -> Result<(), RuleError> {
        if tables::bucket(self.store, id)?.is_some() {
            return Ok(());
        }
        rules::check_stored_bucket(row, tables::entry(self.store, id)?.as_ref())?;
        if restore.buckets >= MAX_BUCKETS as u64 {
            return Err(invalid_backup("the backup has too many buckets with settings"));
        }
        // A revision is also the cluster time of the last change, and the old cluster's time means nothing here.
        tables::put_bucket(self.store, id, &Bucket { revision: self.now.0, ..row.clone() })?;
        if row.has_lifecycle {
            tables::restart_lifecycle(self.store, id, self.now, self.wall)?;
        }
        restore.buckets = restore.buckets.saturating_add(1);
        let documents = DocumentKind::ALL.into_iter().filter(|kind| row.has(*kind)).count();
        let expected = documents as u64 + u64::from(row.published.is_some());
        restore.missing_bucket_rows = restore.missing_bucket_rows.saturating_add(expected);
        Ok(())
    }

    pub(crate) fn restore_bucket_document(
        &mut self,
        id: FileId,
        document: &BucketDocument,
        restore: &mut RestoreProgress,
    ) -> Result<(), RuleError> {
        if self.store.get(Table::BucketDocuments, &tables::bucket_document_key(id, document.kind()))?.is_some() {
            return Ok(());
        }
        rules::check_bucket_document(document)?;
        if !tables::bucket(self.store, id)?.is_some_and(|row| row.describes(document)) {
            return Err(invalid_backup("a document does not match its bucket, or precedes it"));
        }
        tables::put_bucket_document(self.store, id, document)?;
        restore.bucket_rows = restore.bucket_rows.saturating_add(1);
        restore.missing_bucket_rows = restore.missing_bucket_rows.saturating_sub(1);
        Ok(())
    }

    pub(crate) fn restore_bucket_name(
        &mut self,
        name: &str,
        row: &PublishedName,
        restore: &mut RestoreProgress,
    ) -> Result<(), RuleError> {
        if tables::published(self.store, name)?.is_some() {
            return Ok(());
        }
        if !rules::is_stored_name(self.store, name, row)? {
            return Err(invalid_backup("a published name is invalid, or does not match its bucket"));
        }
        if tables::number_of_published(self.store)? >= MAX_BUCKET_NAMES {
            return Err(invalid_backup("the backup has too many bucket names"));
        }
        tables::put_published(self.store, name, row)?;
        restore.bucket_rows = restore.bucket_rows.saturating_add(1);
        restore.missing_bucket_rows = restore.missing_bucket_rows.saturating_sub(u64::from(row.bucket.is_some()));
        Ok(())
    }

    pub(crate) fn restore_public_access_block(
        &mut self,
        block: &PublicAccessBlock,
        restore: &mut RestoreProgress,
    ) -> Result<(), RuleError> {
        if *block == PublicAccessBlock::default() {
            return Err(invalid_backup("the cluster's public access block is empty"));
        }
        if tables::cluster_public_access_block(self.store)? == PublicAccessBlock::default() {
            tables::put_cluster_public_access_block(self.store, block)?;
            restore.bucket_rows = restore.bucket_rows.saturating_add(1);
        }
        Ok(())
    }
}
