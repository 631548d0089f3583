//! The settings, documents and published names of buckets.

use super::InvariantReport;
use crate::record::Record;
use crate::rows::{Bucket, DocumentKind, PublishedName};
use crate::rule_error::split_rejection;
use crate::tables::{self, MAX_BUCKETS, keys};
use crate::{Fault, FileId, Table, rules};

pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    settings(report)?;
    report.each(Table::BucketDocuments, |report, store, key, value| {
        let (id, document) = tables::read_bucket_document(key, value)?;
        let detail = || format!("bucket {id}: {:?}", document.kind());
        let is_listed = tables::bucket(store, id)?.is_some_and(|row| row.describes(&document));
        report.expect("bucket_documents_match_their_buckets", is_listed, detail);
        let is_valid = split_rejection(rules::check_bucket_document(&document))?.is_ok();
        report.expect("bucket_documents_are_valid", is_valid, detail);
        Ok(())
    })?;
    names(report)?;
    meta(report)
}

/// Checks the rows of `Meta` that concern buckets. A row that cannot be decoded is a storage fault, as it would be for
/// a command that reads it.
fn meta(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let store = report.store;
    tables::cluster_public_access_block(store)?;
    tables::clock_steps(store)?;
    // This decodes the cursor of a recursive delete. There is only one such row, so any directory id will do.
    tables::marked_through(store, FileId(0))?;
    for id in tables::lifecycle_passes(store, MAX_BUCKETS + 1)? {
        let cursor = tables::lifecycle_cursor(store, id)?;
        let has_rules = tables::bucket(store, id)?.is_some_and(|row| row.has_lifecycle);
        report.expect("lifecycle_cursors_have_their_rules", has_rules, || format!("bucket {id}: {cursor:?}"));
    }
    Ok(())
}

fn settings(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let mut rows = 0;
    report.each(Table::Buckets, |report, store, key, value| {
        let (id, row) = (FileId(keys::read_u64(key, Table::Buckets)?), Bucket::from_bytes(value)?);
        rows += 1;
        let entry = tables::entry(store, id)?;
        let verdict = split_rejection(rules::check_stored_bucket(&row, entry.as_ref()))?;
        report.expect("bucket_settings_are_valid", verdict.is_ok(), || format!("bucket {id}: {row:?}"));
        for kind in DocumentKind::ALL.into_iter().filter(|kind| row.has(*kind)) {
            let exists = tables::bucket_document(store, id, kind)?.is_some();
            report.expect("buckets_have_their_documents", exists, || format!("bucket {id}: {kind:?}"));
        }
        if let Some(name) = &row.published {
            let leads_here = tables::published(store, name)?.is_some_and(|name| name.bucket == Some(id));
            report.expect("buckets_have_their_names", leads_here, || format!("bucket {id}: {name:?}"));
        }
        Ok(())
    })?;
    report.expect("buckets_are_few", rows <= MAX_BUCKETS, || format!("{rows} buckets with settings"));
    Ok(())
}

fn names(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let mut rows = 0;
    report.each(Table::BucketNames, |report, store, key, value| {
        let (name, row) = (String::from_utf8_lossy(key), PublishedName::from_bytes(value)?);
        rows += 1;
        let is_valid = rules::is_stored_name(store, &name, &row)?;
        report.expect("bucket_names_lead_to_their_buckets", is_valid, || format!("name {name:?}: {row:?}"));
        Ok(())
    })?;
    let counted = tables::number_of_published(report.store)?;
    report.expect("bucket_names_are_counted", counted == rows, || format!("{counted} counted, {rows} found"));
    Ok(())
}
