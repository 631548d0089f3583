//! Queries for patched contents and drafts, used by reads and by compaction. A patched content consists of slices,
//! which are ranges of other contents. A draft is a private, uncommitted copy of a file's content.

use std::ops::Range;

use super::QueryResult;
use crate::posix::ContentEdit;
use crate::record::Record as _;
use crate::response::ContentStat;
use crate::rows::{Content, FileVersion, PatchedFile, Slice};
use crate::rule_error::split_rejection;
use crate::rules::{self, EntryDescriber, LockTokens};
use crate::tables::{self, keys};
use crate::terms::{FileRef, LockProof};
use crate::{ContentId, Fault, FileId, ReadStore, Table, UserId, Version};

/// The row of a content, even if it has lost all references and awaits removal.
///
/// # Errors
/// When the storage fails.
pub fn content(store: &dyn ReadStore, id: ContentId) -> Result<Option<Content>, Fault> {
    tables::content(store, id)
}

/// The first `limit` data slices of a content in `range`, cut to that range. The gaps between them are zeros, and so is
/// the rest of the range if there are fewer than `limit`. An unpatched content is one slice of itself. A missing row is
/// a rejection.
///
/// # Errors
/// When the storage fails.
pub fn slices(store: &dyn ReadStore, id: ContentId, range: &Range<u64>, limit: usize) -> QueryResult<Vec<Slice>> {
    let content = tables::require_content(store, id);
    split_rejection(content.and_then(|content| tables::slices_in(store, &tables::as_tree(id, content), range, limit)))
}

/// The content of a draft, with version 0.
///
/// # Errors
/// When the storage fails.
pub fn draft(store: &dyn ReadStore, user: UserId, id: u64) -> QueryResult<ContentStat> {
    split_rejection(rules::own_draft(store, user, id).and_then(|draft| {
        rules::denied_operations::check_draft_read(store, user, draft.file_id)?;
        let blank = FileVersion::delete_marker(Version(0), user);
        let version = FileVersion { content_id: draft.content_id, size: draft.size, marker: false, ..blank };
        Ok(EntryDescriber::new(store).content(&version)?)
    }))
}

/// The rejection that a patch would get for its permission, locks or size, before its data is stored.
///
/// # Errors
/// When the storage fails.
pub fn precheck_patch(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    lock: Option<&LockProof>,
    edit: &ContentEdit,
) -> QueryResult<()> {
    split_rejection(
        rules::allow_update(store, user, file, None, LockTokens { required: lock, presented: &[] }).and_then(
            |resolved| rules::check_edit(edit, resolved.entry.file().map_or(0, |file| file.current.size)).map(drop),
        ),
    )
}

/// A file that may need compaction or a digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatchedStat {
    pub file_id: FileId,
    pub row: PatchedFile,
    /// Its owner and current version; `None` if it was removed or has a delete marker.
    pub current: Option<(UserId, ContentStat)>,
}

/// At most `limit` files that may need compaction or a digest, starting at the id `from`.
///
/// # Errors
/// When the storage fails.
pub fn patched_files(store: &dyn ReadStore, from: FileId, limit: usize) -> Result<Vec<PatchedStat>, Fault> {
    let (mut found, mut describer) = (Vec::new(), EntryDescriber::new(store));
    for (key, value) in store.scan(Table::Patched, &keys::entry(from), None, limit)? {
        let file_id = FileId(keys::read_u64(&key, Table::Patched)?);
        let entry = tables::entry(store, file_id)?.filter(|entry| !entry.deleted);
        let content = entry.as_ref().and_then(|entry| entry.file()).map(|file| describer.content(&file.current));
        let current = entry.map(|entry| entry.owner).zip(content.transpose()?);
        found.push(PatchedStat { file_id, row: PatchedFile::from_bytes(&value)?, current });
    }
    Ok(found)
}
