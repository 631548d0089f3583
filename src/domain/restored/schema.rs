//! Checks that the cluster's schema can hold a restored row.

use super::{BackupRow, decode_row, unreadable};
use crate::attributes::VersionAttributes;
use crate::record::{self, Record};
use crate::rows::{
    AccessKeyRow, Bucket, BucketDocument, Content, Entry, GrantRow, Group, Notifications, OldVersion,
    PublicAccessBlock, PublishedName, Retention, TrashedEntry, Usage, User,
};
use crate::rule_error::{RuleError, require};
use crate::terms::Policy;
use crate::{Fault, ReadStore, RejectionKind, Schema, Table, tables};

/// Refuses a row that needs a later schema than the cluster's, because some nodes may be unable to read it.
pub(crate) fn check_schema(store: &dyn ReadStore, table: Table, key: &[u8], value: &[u8]) -> Result<(), RuleError> {
    let schema = schema_of(table, key, value).map_err(unreadable)?;
    let detail = "the backup is from a newer release: upgrade all directory nodes first";
    require(tables::schema(store)? >= Some(schema), RejectionKind::InvalidRequest, detail)
}

/// Reads the row that accompanies a restored content.
pub(crate) fn content_row(store: &dyn ReadStore, row: &[u8]) -> Result<Content, RuleError> {
    check_schema(store, Table::Contents, &[], row)?;
    Content::from_bytes(row).map_err(unreadable)
}

fn schema_of(table: Table, key: &[u8], value: &[u8]) -> Result<Schema, Fault> {
    fn needs<R: Record>(value: &[u8]) -> Result<Schema, Fault> {
        record::read::<R>(R::message_of(value)?).map(|(_, schema)| schema)
    }
    if table == Table::Contents {
        return needs::<Content>(value);
    }
    // Release 0.2.0 did not check which schema the fields of these rows need, and replaying its log entries must give
    // the same results. So only fields of schema 3 or later are taken into account.
    let from_third = |schema| if schema >= Schema::THIRD { schema } else { table.since() };
    match decode_row(table, key, value)? {
        BackupRow::Content(..) => needs::<Content>(value),
        BackupRow::Usage(..) => needs::<Usage>(value),
        BackupRow::Entry(entry) if entry.folder_attributes().is_some_and(VersionAttributes::has_object_lock) => {
            needs::<Entry>(value).map(|schema| schema.max(Schema::THIRD))
        }
        BackupRow::Entry(_) => needs::<Entry>(value),
        BackupRow::Version(..) => needs::<OldVersion>(value),
        BackupRow::Key(..) => needs::<AccessKeyRow>(value),
        BackupRow::PublicAccessBlock(_) => needs::<PublicAccessBlock>(value).map(|schema| schema.max(Schema::SECOND)),
        BackupRow::Trash(..) => needs::<TrashedEntry>(value).map(from_third),
        BackupRow::Retention(..) => needs::<Retention>(value).map(from_third),
        BackupRow::Bucket(..) => needs::<Bucket>(value).map(from_third),
        BackupRow::BucketDocument(..) => needs::<BucketDocument>(value).map(from_third),
        BackupRow::BucketName(..) => needs::<PublishedName>(value).map(from_third),
        BackupRow::Notifications(..) => needs::<Notifications>(value).map(from_third),
        BackupRow::User(_) => needs::<User>(value).map(from_third),
        BackupRow::Group(..) => needs::<Group>(value).map(from_third),
        BackupRow::Grant(_) => needs::<GrantRow>(value).map(from_third),
        BackupRow::Policy(_) => needs::<Policy>(value).map(from_third),
        BackupRow::Property(..)
        | BackupRow::NextFileId(_)
        | BackupRow::NextUserId(_)
        | BackupRow::Fence(_)
        | BackupRow::Left => Ok(table.since()),
    }
}
