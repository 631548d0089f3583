//! Selects, decodes and validates the rows that a restore takes from a backup's index.
//!
//! A backup's index holds every row. Rows that are specific to the old cluster are skipped: its name and id, servers
//! and ring, placements, garbage, pending repairs, clock and timers. Sessions and locks are skipped because they expire
//! in the old cluster's time, and their holders must notice that the cluster has changed. Idempotency records are
//! skipped because they may describe changes that the backup lacks.
//!
//! A row is validated as strictly as a user's request, because a backup folder is untrusted input and every node
//! applies the row.

mod accounts;
mod schema;

pub(crate) use self::accounts::{check_group, check_user};
pub(crate) use self::schema::{check_schema, content_row};
use super::ids::MAX_ID;
use super::path::{self, MAX_COMPONENTS, MAX_PATH_BYTES};
use super::record::Record;
use super::rows::{
    AccessKeyRow, Bucket, BucketDocument, Content, ContentLayout, ContentState, Entry, EntryKind, Extent,
    FIRST_FILE_ID, File, FileVersion, Grant, GrantRow, Group, NO_PARENT, Notifications, NumberRow, OldVersion,
    PropertyRow, PublicAccessBlock, PublishedName, REAP_PARENT, Retention, SubtreeSpan, TRASH_PARENT, TrashedEntry,
    Usage, User,
};
use super::rule_error::{RuleError, reject};
use super::tables::{self, keys};
use super::terms::Policy;
use super::{
    AccessKey, BlobId, ClusterTime, ContentId, Fault, FileId, GroupId, ReadStore, RejectionKind, Sha256, Table, UserId,
    Version, rules,
};

/// Ids and fences continue this far above the backup's values. The old cluster issued more after the backup, and
/// reusing one would make an old lock token or ETag match something else. The gap covers five days at 10,000 ids per
/// second, and two million successive restores stay within the exact range of JSON numbers.
pub const GAP: u64 = 1 << 32;

/// The error message for requests during a restore.
pub const RESTORING: &str =
    "the cluster is being restored from a backup and is not available yet: try again when the restore has finished";

/// Maximum remaining lifetime of a restored item: ten years.
pub(crate) const MAX_REMAINING_MS: u64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// The tables whose rows a restore sends, in this order: a row follows the rows that it refers to. Contents precede
/// them all.
pub const TABLES: [Table; 16] = [
    Table::Meta,
    Table::Policy,
    Table::Entries,
    Table::Users,
    Table::Versions,
    Table::Trash,
    Table::Usage,
    Table::Retention,
    Table::Buckets,
    Table::BucketDocuments,
    Table::BucketNames,
    Table::Notifications,
    Table::Properties,
    Table::Groups,
    Table::Grants,
    Table::AccessKeys,
];

/// A row of a backup's index, decoded for a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupRow {
    /// Restored together with its data, before any row that references it.
    Content(ContentId, Box<Content>),
    Entry(Box<Entry>),
    /// Versions and trash rows are restored after their entry.
    Version(FileId, Box<OldVersion>),
    Trash((UserId, ClusterTime, FileId), Box<TrashedEntry>),
    /// Only the limits are restored; the totals are recomputed.
    Usage(UserId, Usage),
    /// Restored after its entry.
    Property(FileId, String, String),
    /// Restored after its directory.
    Retention(FileId, Retention),
    /// Restored after its directory.
    Bucket(FileId, Box<Bucket>),
    /// Documents and names are restored after their bucket.
    BucketDocument(FileId, Box<BucketDocument>),
    BucketName(String, PublishedName),
    PublicAccessBlock(PublicAccessBlock),
    Notifications(UserId, FileId, Notifications),
    User(User),
    /// Restored after its members.
    Group(GroupId, Box<Group>),
    /// A grant to a user or a group.
    Grant(Grant),
    /// Restored after its user. The key is unusable if the new cluster cannot decrypt its secret.
    Key(AccessKey, Box<AccessKeyRow>),
    Policy(Policy),
    NextFileId(u64),
    NextUserId(u64),
    Fence(u64),
    /// The row is skipped, or rebuilt from other rows.
    Left,
}

impl BackupRow {
    /// Whether it is a row of bucket settings. `RestoreDone` counts these among the retention rules.
    pub const fn is_of_buckets(&self) -> bool {
        matches!(
            self,
            Self::Bucket(..)
                | Self::BucketDocument(..)
                | Self::BucketName(..)
                | Self::PublicAccessBlock(_)
                | Self::Notifications(..)
        )
    }
}

/// # Errors
/// When the row cannot be read.
pub fn decode_row(table: Table, key: &[u8], value: &[u8]) -> Result<BackupRow, Fault> {
    let number = || Ok::<_, Fault>(NumberRow::from_bytes(value)?.0);
    Ok(match table {
        Table::Entries => {
            let entry = Box::new(Entry::from_bytes(value)?);
            if key != keys::entry(entry.file_id) {
                return Err(Fault(format!("entry {} is stored under a different id", entry.file_id)));
            }
            BackupRow::Entry(entry)
        }
        Table::Contents => BackupRow::Content(keys::read_content(key)?, Box::new(Content::from_bytes(value)?)),
        Table::Versions => {
            let (file, version) = keys::read_version(key)?;
            let old = Box::new(OldVersion::from_bytes(value)?);
            if old.file.version != version {
                return Err(Fault(format!("version {version} of file {file} is stored under a different number")));
            }
            BackupRow::Version(file, old)
        }
        Table::Trash => BackupRow::Trash(keys::read_trashed(key)?, Box::new(TrashedEntry::from_bytes(value)?)),
        Table::Usage => BackupRow::Usage(UserId(keys::read_u64(key, table)?), Usage::from_bytes(value)?),
        Table::Properties => {
            let (file, name) = keys::read_property(key)?;
            BackupRow::Property(file, name, PropertyRow::from_bytes(value)?.0)
        }
        Table::Retention => BackupRow::Retention(FileId(keys::read_u64(key, table)?), Retention::from_bytes(value)?),
        Table::Buckets => BackupRow::Bucket(FileId(keys::read_u64(key, table)?), Box::new(Bucket::from_bytes(value)?)),
        Table::BucketDocuments => {
            let (bucket, document) = tables::read_bucket_document(key, value)?;
            BackupRow::BucketDocument(bucket, Box::new(document))
        }
        Table::BucketNames => {
            BackupRow::BucketName(String::from_utf8_lossy(key).into_owned(), PublishedName::from_bytes(value)?)
        }
        Table::Meta if key == tables::CLUSTER_BLOCK => {
            BackupRow::PublicAccessBlock(PublicAccessBlock::from_bytes(value)?)
        }
        Table::Notifications => {
            let (owner, bucket) = keys::read_pair(key, table)?;
            BackupRow::Notifications(UserId(owner), FileId(bucket), Notifications::from_bytes(value)?)
        }
        Table::Users => {
            let user = User::from_bytes(value)?;
            if key != keys::user(user.user_id) {
                return Err(Fault(format!("account {} is stored under a different id", user.user_id)));
            }
            BackupRow::User(user)
        }
        Table::Groups => BackupRow::Group(GroupId(keys::read_u64(key, table)?), Box::new(Group::from_bytes(value)?)),
        Table::Grants => {
            let (user, file) = keys::read_pair(key, Table::Grants)?;
            let GrantRow { permission, waits } = GrantRow::from_bytes(value)?;
            BackupRow::Grant(Grant { user: UserId(user), file_id: FileId(file), permission, waits })
        }
        Table::AccessKeys => {
            BackupRow::Key(keys::read_access_key(key, table)?, Box::new(AccessKeyRow::from_bytes(value)?))
        }
        Table::Policy => BackupRow::Policy(Policy::from_bytes(value)?),
        Table::Meta if key == keys::meta::NEXT_FILE_ID => BackupRow::NextFileId(number()?),
        Table::Meta if key == keys::meta::NEXT_USER_ID => BackupRow::NextUserId(number()?),
        Table::Meta if key == keys::meta::FENCE => BackupRow::Fence(number()?),
        // Rebuilt from the rows above. There is no default, so that a new table must choose.
        Table::Names
        | Table::Usernames
        | Table::Identities
        | Table::GrantsByFile
        | Table::Expiries
        | Table::Bare
        | Table::Children
        | Table::Extents
        | Table::Pieces
        | Table::AccessKeysByUser
        | Table::GroupNames
        | Table::GroupsOf
        | Table::DeletedNames
        | Table::Patched => BackupRow::Left,
        // These belong to the old cluster.
        Table::Placements
        | Table::Servers
        | Table::Ring
        | Table::Repairs
        | Table::Sweeps
        | Table::Garbage
        | Table::Tokens
        | Table::Locks
        | Table::LocksByOwner
        | Table::LocksByTree
        | Table::LockedDirectories
        | Table::Operations
        | Table::Meta
        | Table::Holds
        | Table::Dead
        | Table::Uploads
        | Table::Pins
        | Table::MemberKeys
        | Table::Parts
        | Table::Sessions
        | Table::Audit
        | Table::Removals
        | Table::Invites
        | Table::Feeds
        | Table::Events
        | Table::Drafts
        | Table::Leases
        | Table::LostBlobs
        | Table::RangeLocks => BackupRow::Left,
        #[cfg(feature = "next-schema")]
        Table::Labels => BackupRow::Left,
    })
}

/// Selects the extents that belong in a backup: those of referenced contents, including the parts of multipart
/// contents. Unfinished uploads and unreferenced contents are excluded.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupExtentFilter {
    last: Option<(ContentId, Option<ContentId>)>,
}

impl BackupExtentFilter {
    /// The extent stored in a row, with the id of its content or of the multipart content that contains it.
    ///
    /// # Errors
    /// When the row cannot be read.
    pub fn extent(
        &mut self,
        store: &dyn ReadStore,
        table: Table,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<(ContentId, Extent)>, Fault> {
        match table {
            Table::Contents => {
                let content = Content::from_bytes(value)?;
                let is_retained =
                    matches!(content.layout, ContentLayout::One(_)) && tables::is_committed(store, &content)?;
                match content.layout {
                    ContentLayout::One(extent) if is_retained => {
                        Ok(Some((content.part_of.map_or_else(|| keys::read_content(key), Ok)?, extent)))
                    }
                    _ => Ok(None),
                }
            }
            Table::Extents => {
                let id = keys::read_extent(key, table)?.content_id;
                let top_content = match self.last {
                    Some((last, top_content)) if last == id => top_content,
                    _ => match tables::content(store, id)? {
                        Some(content) if tables::is_committed(store, &content)? => Some(content.part_of.unwrap_or(id)),
                        _ => None,
                    },
                };
                self.last = Some((id, top_content));
                top_content.map(|top_content| Ok((top_content, Extent::from_bytes(value)?))).transpose()
            }
            _ => Ok(None),
        }
    }
}

/// Whether a backup includes the content in this row. A piece (one part of a completed multipart upload) is included
/// only through its multipart content.
///
/// # Errors
/// When a row cannot be read.
pub fn is_backed_up(store: &dyn ReadStore, value: &[u8]) -> Result<bool, Fault> {
    let content = Content::from_bytes(value)?;
    Ok(content.part_of.is_none() && tables::is_committed(store, &content)?)
}

/// The blobs of the content in this row, in byte order; `None` if it does not belong to a backup, or is a node of a
/// patched content, which is restored as a row.
///
/// # Errors
/// When a row cannot be read.
pub fn blobs(store: &dyn ReadStore, key: &[u8], value: &[u8]) -> Result<Option<(ContentId, Vec<BlobId>)>, Fault> {
    let id = keys::read_content(key)?;
    let content = Content::from_bytes(value)?;
    if content.part_of.is_some() || content.is_patched() || !tables::is_committed(store, &content)? {
        return Ok(None);
    }
    let mut blobs = Vec::new();
    list_blobs(store, id, content.layout, &mut blobs)?;
    Ok(Some((id, blobs)))
}

fn list_blobs(
    store: &dyn ReadStore,
    id: ContentId,
    layout: ContentLayout,
    blobs: &mut Vec<BlobId>,
) -> Result<(), Fault> {
    let mut from = 0;
    match layout {
        ContentLayout::One(extent) => blobs.push(extent.blob_id),
        ContentLayout::Slices(_) => {}
        ContentLayout::Many(_) => loop {
            let page = tables::extents_of(store, id, from, 1000)?;
            let Some((last, _)) = page.last() else { break };
            from = last.offset.saturating_add(1);
            blobs.extend(page.iter().map(|(_, extent)| extent.blob_id));
        },
        ContentLayout::Pieces(_) => loop {
            let page = tables::pieces_of(store, id, from, 1000)?;
            let Some((last, _)) = page.last() else { break };
            from = last.offset.saturating_add(1);
            for (_, piece) in &page {
                match tables::content(store, piece.content_id)?.map(|content| content.layout) {
                    // Pieces do not nest.
                    None | Some(ContentLayout::Pieces(_)) => {}
                    Some(layout) => list_blobs(store, piece.content_id, layout, blobs)?,
                }
            }
        },
    }
    Ok(())
}

/// The size and the digest of the content in this row.
///
/// # Errors
/// When the row cannot be read.
pub fn content(value: &[u8]) -> Result<(u64, Option<Sha256>), Fault> {
    let content = Content::from_bytes(value)?;
    Ok((content.size(), content.sha256()))
}

/// The row of a file whose damaged versions a restore skips, or `None` if the row can stay as it is. A delete marker
/// replaces a damaged current version, so that the older versions, which may be locked, are not lost with it.
pub fn without_damaged(
    entry: &Entry,
    is_current_damaged: bool,
    is_damaged: impl Fn(Version) -> bool,
) -> Option<Vec<u8>> {
    let mut file = entry.file()?.clone();
    let lost_null = file.null_version.take_if(|version| is_damaged(*version));
    if is_current_damaged {
        file.current = marker_for(&file.current);
    }
    let deleted = file.current.marker;
    let changed = || Entry { deleted, kind: EntryKind::File(Box::new(file)), ..entry.clone() }.to_bytes();
    (is_current_damaged || lost_null.is_some()).then(changed)
}

/// A delete marker with the same version id and origin.
fn marker_for(file: &FileVersion) -> FileVersion {
    let mut marker = FileVersion::delete_marker(file.version, file.made_by);
    marker.edit(|it| (it.versioned, it.origin) = (file.is_versioned(), file.imported().cloned()));
    marker
}

/// A row that cannot be read is the sender's fault here, and must not stop the node.
pub(crate) fn unreadable(fault: Fault) -> RuleError {
    invalid_backup(&format!("a row cannot be read ({})", fault.0))
}

pub(crate) fn invalid_backup(problem: &str) -> RuleError {
    reject(RejectionKind::InvalidRequest, format!("{problem}: verify the backup"))
}

fn require_valid(is_valid: bool, problem: &str) -> Result<(), RuleError> {
    if is_valid { Ok(()) } else { Err(invalid_backup(problem)) }
}

/// The value from which a counter of the backup continues.
pub(crate) fn restored_counter(store: &dyn ReadStore, number: u64) -> Result<u64, RuleError> {
    require_valid(number <= MAX_ID, "a counter is out of range")?;
    // From schema 3, the restore ends by raising all counters to a floor that is derived from the wall clock. `GAP` is
    // then not added, because it could put the counter ahead of that floor.
    Ok(if super::id_floor::is_supported(store)? { number } else { number.saturating_add(GAP) })
}

/// Validates an entry without reading other rows.
pub(crate) fn check_entry(entry: &Entry) -> Result<(), RuleError> {
    require_valid(is_file_id(entry.file_id), "an entry has an invalid id")?;
    require_valid((1..=MAX_ID).contains(&entry.owner.0), "an entry's owner has an invalid id")?;
    let is_valid = match entry.parent {
        NO_PARENT => entry.name.is_empty() && entry.is_directory(),
        REAP_PARENT => entry.name == keys::reap_name(entry.file_id),
        TRASH_PARENT => keys::read_trash_name(&entry.name, entry.file_id).is_some(),
        parent => is_file_id(parent) && parent != entry.file_id && path::is_component(&entry.name),
    };
    require_valid(is_valid, "an entry has an invalid parent or name")?;
    let has_marker = entry.file().is_none_or(|file| file.current.marker == entry.deleted);
    let is_consistent = has_marker && (!entry.deleted || is_file_id(entry.parent));
    require_valid(is_consistent, "an entry is marked as deleted without a delete marker, or the reverse")?;
    require_valid(entry.has_valid_posix(), "an entry has invalid POSIX attributes")?;
    if let Some(metadata) = &entry.folder {
        require_valid(entry.is_folder_object(), "a file or an implicit directory has the metadata of a folder object")?;
        rules::check_folder(metadata, Some(crate::Schema::NEWEST))?;
    }
    match &entry.kind {
        EntryKind::Directory(span) => check_span(*span),
        EntryKind::File(file) => {
            let in_range = (1..=MAX_ID).contains(&file.current.version.0)
                && file.last_fence.0 <= MAX_ID
                && file.highest.is_none_or(|highest| highest > file.current.version && highest.0 <= MAX_ID);
            require_valid(in_range, "a counter of a file is out of range")?;
            rules::check_version_metadata(&file.current)
        }
    }
}

fn check_span(span: SubtreeSpan) -> Result<(), RuleError> {
    let bounded = span.components as usize <= MAX_COMPONENTS && span.bytes as usize <= MAX_PATH_BYTES;
    require_valid(bounded, "a directory exceeds the maximum path depth or length")
}

pub(crate) fn check_grant(grant: &Grant) -> Result<(), RuleError> {
    let is_valid = (1..=MAX_ID).contains(&grant.user.0) && is_file_id(grant.file_id);
    require_valid(is_valid, "a share refers to an invalid account or file")
}

/// An account's root must be a root directory that it owns. Otherwise the user could change other users' entries, or
/// entries that are being removed.
pub(crate) fn check_root(user: &User, root: Option<&Entry>) -> Result<(), RuleError> {
    let is_valid =
        root.is_some_and(|root| root.is_directory() && root.parent == NO_PARENT && root.owner == user.user_id);
    require_valid(is_valid, "an account has no root directory of its own")
}

/// Validates an entry against its parent, once that is restored.
pub(crate) fn check_parent(entry: &Entry, parent: &Entry) -> Result<(), RuleError> {
    require_valid(
        parent.is_directory() && parent.owner == entry.owner,
        "the parent of an entry is a file, or is in another user's tree",
    )
}

/// Validates a content without reading other rows.
pub(crate) fn check_content(content: &Content) -> Result<(), RuleError> {
    let is_complete = content.state == ContentState::Sealed && content.part_of.is_none();
    require_valid(is_complete, "a content is deleted, incomplete, or part of another content")
}

/// Checks that a version has the size and digest of its content.
pub(crate) fn check_content_matches(file: &FileVersion, content: &Content) -> Result<(), RuleError> {
    let same = content.fits(file.size, file.sha256.or(content.sha256()));
    require_valid(same, "a file and its content differ in size or digest")
}

/// A delete marker has no content, and nothing that describes or protects one.
pub(crate) fn check_marker(file: &FileVersion) -> Result<(), RuleError> {
    require_valid(*file == marker_for(file), "a delete marker has a content or attributes")
}

pub(crate) fn check_version(old: &OldVersion, file: &File) -> Result<(), RuleError> {
    let older = (1..file.current.version.0).contains(&old.file.version.0);
    require_valid(older, "an old version is not older than the current version")?;
    rules::check_version_metadata(&old.file)
}

/// Checks that a retention row is valid and refers to a directory of its owner.
pub(crate) fn check_retention(row: &Retention, entry: Option<&Entry>) -> Result<(), RuleError> {
    let directory = entry.is_some_and(|entry| entry.is_directory() && entry.owner == row.owner);
    require_valid(
        directory && !row.is_empty(),
        "a retention rule is empty, or does not refer to a directory of its owner",
    )?;
    rules::check_retention(row)
}

fn is_file_id(id: FileId) -> bool {
    (FIRST_FILE_ID..=MAX_ID).contains(&id.0)
}
