//! Checks that the cluster's schema can hold a restored row.

use super::{Piece, piece, unreadable};
use crate::attributes::Attributes;
use crate::record::{self, Record};
use crate::rows::{
    Bucket, BucketDocument, Content, Entry, GrantRow, Group, Notifications, OldVersion, ProgramKey, PublicAccessBlock,
    PublishedName, Retention, Trashed, Usage, User,
};
use crate::stop::{Stop, require};
use crate::terms::Policy;
use crate::{Fault, ReadStore, RejectionKind, Schema, Table, tables};

/// Refuses a row that needs a later schema than the cluster's, because some nodes may be unable to read it.
pub(crate) fn check_schema(store: &dyn ReadStore, table: Table, key: &[u8], value: &[u8]) -> Result<(), Stop> {
    let schema = schema_of(table, key, value).map_err(unreadable)?;
    let detail = "the backup is from a newer release: upgrade all directory nodes first";
    require(tables::schema(store)? >= Some(schema), RejectionKind::InvalidRequest, detail)
}

/// Reads the row that accompanies a restored content.
pub(crate) fn content_row(store: &dyn ReadStore, row: &[u8]) -> Result<Content, Stop> {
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
    // Release 0.2.0 did not check the fields of these rows, and its log entries must keep their results.
    let from_third = |schema| if schema >= Schema::THIRD { schema } else { table.since() };
    match piece(table, key, value)? {
        Piece::Content(..) => needs::<Content>(value),
        Piece::Usage(..) => needs::<Usage>(value),
        Piece::Entry(entry) if entry.folder_attributes().is_some_and(Attributes::has_object_lock) => {
            needs::<Entry>(value).map(|schema| schema.max(Schema::THIRD))
        }
        Piece::Entry(_) => needs::<Entry>(value),
        Piece::Version(..) => needs::<OldVersion>(value),
        Piece::Key(..) => needs::<ProgramKey>(value),
        Piece::PublicAccessBlock(_) => needs::<PublicAccessBlock>(value).map(|schema| schema.max(Schema::SECOND)),
        Piece::Trash(..) => needs::<Trashed>(value).map(from_third),
        Piece::Retention(..) => needs::<Retention>(value).map(from_third),
        Piece::Bucket(..) => needs::<Bucket>(value).map(from_third),
        Piece::BucketDocument(..) => needs::<BucketDocument>(value).map(from_third),
        Piece::BucketName(..) => needs::<PublishedName>(value).map(from_third),
        Piece::Notifications(..) => needs::<Notifications>(value).map(from_third),
        Piece::User(_) => needs::<User>(value).map(from_third),
        Piece::Group(..) => needs::<Group>(value).map(from_third),
        Piece::Grant(_) => needs::<GrantRow>(value).map(from_third),
        Piece::Policy(_) => needs::<Policy>(value).map(from_third),
        Piece::Property(..) | Piece::NextFileId(_) | Piece::NextUserId(_) | Piece::Fence(_) | Piece::Left => {
            Ok(table.since())
        }
    }
}
