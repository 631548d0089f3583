//! Queries for unfinished uploads and for the extents of contents.

use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use super::{MAX_PAGE, QueryResult};
use crate::iam::Action;
use crate::response::Stat;
use crate::rows::{ContentLayout, ContentState, Extent, Upload};
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::rules::{self, EntryDescriber};
use crate::tables;
use crate::terms::{FileRef, UploadPurpose};
use crate::{ContentId, ExtentAt, Fault, ReadStore, RejectionKind, ServerId, UserId, idempotency};

/// An upload as its user sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadStat {
    pub upload_id: ContentId,
    pub upload: Upload,
    /// The total size of its extents or parts, in bytes.
    pub size: u64,
    pub extents: u64,
}

impl UploadStat {
    /// The next byte to be sent.
    pub fn offset(&self) -> u64 {
        self.size.saturating_add(self.upload.tail.len() as u64)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadPage {
    pub uploads: Vec<UploadStat>,
    pub next: Option<String>,
}

/// # Errors
/// When the storage fails.
pub fn upload(store: &dyn ReadStore, user: UserId, id: ContentId) -> QueryResult<UploadStat> {
    split_rejection(find_upload(store, user, id))
}

/// Checks that the user has an unfinished sequential or multipart upload with this id.
///
/// # Errors
/// When the storage fails.
pub fn has_upload(store: &dyn ReadStore, user: UserId, id: ContentId) -> QueryResult<()> {
    split_rejection(rules::require_upload(store, user, id).map(drop))
}

fn find_upload(store: &dyn ReadStore, user: UserId, id: ContentId) -> Result<UploadStat, RuleError> {
    let upload = rules::require_sequential_upload(store, user, id)?;
    rules::check_not_link(store, store.scope())?;
    rules::denied_operations::check_upload(store, user, &upload, Action::PutObject)?;
    Ok(upload_stat(store, id, upload)?)
}

/// The file that an upload has become, and the upload's size. While the completion is recorded, this is the file as the
/// upload left it. Afterwards it is the file as it is now, as long as the upload's bytes exist and the user may see it.
///
/// # Errors
/// When the storage fails.
pub fn finished(store: &dyn ReadStore, user: UserId, id: ContentId) -> Result<Option<(Stat, u64)>, Fault> {
    if let Some(record) = tables::operation(store, user, &idempotency::completion_key(id))? {
        let stat = super::parts::completed_file(store, user, id, &record)?;
        let size = stat.as_ref().and_then(|stat| stat.content.as_ref()).map(|content| content.size);
        return Ok(stat.zip(size));
    }
    let content = tables::content(store, id)?.filter(|content| content.state == ContentState::Sealed);
    let Some(content) = content else { return Ok(None) };
    let resolved = match split_rejection(rules::resolve_id(store, user, content.made_for))? {
        Ok(resolved) => resolved,
        Err(_) => return Ok(None),
    };
    let stat = EntryDescriber::new(store).stat(&resolved.entry, resolved.path, resolved.access)?;
    Ok(Some((stat, content.size())))
}

fn upload_stat(store: &dyn ReadStore, upload_id: ContentId, upload: Upload) -> Result<UploadStat, Fault> {
    if let Some(parts) = &upload.parts {
        let (size, extents) = (parts.bytes, 0);
        return Ok(UploadStat { upload_id, upload, size, extents });
    }
    let content = tables::content(store, upload_id)?;
    let (size, extents) = content.map_or((0, 0), |content| (content.size(), content.extents()));
    Ok(UploadStat { upload_id, upload, size, extents })
}

/// A user's unfinished uploads, in no particular order.
///
/// # Errors
/// When the storage fails.
pub fn uploads(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> QueryResult<UploadPage> {
    split_rejection(upload_page(store, user, cursor, limit.clamp(1, MAX_PAGE)))
}

fn upload_page(
    store: &dyn ReadStore,
    user: UserId,
    cursor: Option<&str>,
    limit: usize,
) -> Result<UploadPage, RuleError> {
    let store = &ReadBudget::new(store);
    let cursor = PageCursor::read(CursorKind::Uploads, cursor)?;
    rules::caller(store, user)?;
    rules::check_not_link(store, store.scope())?;
    let after = cursor.after.first().and_then(|id| ContentId::parse(id));
    let mut rows = tables::uploads_of(store, user, after, limit + 1)?;
    let mut page = UploadPage::default();
    if rows.len() > limit {
        rows.truncate(limit);
        page.next = rows.last().map(|(id, _)| PageCursor::new(CursorKind::Uploads, 0, vec![id.to_string()]).write());
    }
    // A bucket policy or ACL that allows the listing shows all of the owner's uploads to that bucket.
    // A key that is bound to a directory inside it sees only its own.
    let scope = store.scope().filter(|scope| scope.is_delegated() && scope.bound_to == scope.authorized_in);
    let bucket = scope.and_then(|scope| scope.bound_to).map(|id| tables::require_entry(store, id)).transpose()?;
    let is_listed = |upload: &Upload| match (&bucket, &upload.purpose) {
        (Some(bucket), UploadPurpose::Write { at, .. }) if at.owner.is_none() => {
            at.path.components().first() == Some(&bucket.name)
        }
        _ => rules::is_upload_in_scope(store, user, upload),
    };
    let mut filter = rules::denied_operations::UploadFilter::default();
    for (id, upload) in rows.into_iter().filter(|(_, upload)| is_listed(upload)) {
        if !filter.hides(store, user, &upload)? {
            page.uploads.push(upload_stat(store, id, upload)?);
        }
        if store.is_spent() {
            page.next = Some(PageCursor::new(CursorKind::Uploads, 0, vec![id.to_string()]).write());
            break;
        }
    }
    Ok(page)
}

/// One extent of a content, and where its bytes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtentStat {
    pub offset: u64,
    pub extent: Extent,
    /// The servers with a valid copy, in the order of the extent's replicas.
    pub counted: Vec<ServerId>,
}

/// At most `limit` extents of a content, starting with the one that contains `offset`. This also works for a content
/// that has lost all references, so that a read in progress can finish. The list is empty once the content has been
/// removed.
///
/// # Errors
/// When the storage fails.
pub fn extents(store: &dyn ReadStore, id: ContentId, offset: u64, limit: usize) -> Result<Vec<ExtentStat>, Fault> {
    let found = match tables::content(store, id)?.map(|content| content.layout) {
        Some(ContentLayout::One(extent)) if offset < extent.size.max(1) => vec![(id.start(), extent)],
        Some(ContentLayout::Many(_)) => tables::extents_from(store, ExtentAt { content_id: id, offset }, limit)?,
        Some(ContentLayout::Pieces(_)) => return super::parts::extents_of_pieces(store, id, offset, limit),
        _ => Vec::new(),
    };
    found
        .into_iter()
        .map(|(at, extent)| {
            let mut counted = Vec::new();
            for replica in &extent.replicas {
                if tables::server(store, replica.server_id)?.is_some_and(|server| server.counts(replica)) {
                    counted.push(replica.server_id);
                }
            }
            Ok(ExtentStat { offset: at.offset, extent, counted })
        })
        .collect()
}

/// The counter of events that may have invalidated copies. A node that has checked an upload's extents passes it to the
/// commit, which is rejected if the counter has changed.
///
/// # Errors
/// When the storage fails.
pub fn losses(store: &dyn ReadStore) -> Result<u64, Fault> {
    tables::losses(store)
}

/// A page of a file's extents, for diagnostics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtentPage {
    pub extents: Vec<ExtentStat>,
    pub next: Option<String>,
}

/// Lists a file's extents and the locations of their copies.
///
/// # Errors
/// When the storage fails.
pub fn file_extents(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> QueryResult<ExtentPage> {
    split_rejection(extent_page(store, user, file, cursor, limit.clamp(1, MAX_PAGE)))
}

fn extent_page(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> Result<ExtentPage, RuleError> {
    let cursor = PageCursor::read(CursorKind::Extents, cursor)?;
    let resolved = rules::resolve(store, user, file)?;
    let Some(file) = resolved.entry.file() else {
        return Err(reject(RejectionKind::InvalidRequest, "this is a directory: only files have content"));
    };
    if file.current.size > 0 && tables::content(store, file.current.content_id)?.is_some_and(|it| it.is_patched()) {
        let detail =
            "a patched file consists of ranges of shared extents, which cannot be listed: read the file instead";
        return Err(reject(RejectionKind::InvalidRequest, detail));
    }
    let mut found = extents(store, file.current.content_id, cursor.from, limit + 1)?;
    let mut page = ExtentPage::default();
    if found.len() > limit {
        page.next = found.get(limit).map(|next| PageCursor::new(CursorKind::Extents, next.offset, Vec::new()).write());
        found.truncate(limit);
    }
    page.extents = found;
    Ok(page)
}
