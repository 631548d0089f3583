//! Queries for multipart uploads and for the extents of multipart files. When an upload is completed, each listed part
//! becomes a piece: a section of the resulting file.

use std::ops::Range;

use super::cursor::{CursorKind, PageCursor};
use super::{ExtentStat, MAX_PAGE, QueryResult, object_versions};
use crate::attributes::ClientChecksum;
use crate::iam::Action;
use crate::response::{Outcome, Stat};
use crate::rows::{ContentLayout, IdempotencyRecord, MultipartUploadStat, Part, PartDigest, VersionId};
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::rules;
use crate::tables;
use crate::terms::{FileRef, NewPiece, PathRef};
use crate::{Command, ContentId, ExtentAt, Fault, ReadStore, RejectionKind, Sha256, UserId, command, idempotency};

/// Parts that are read at once.
const PAGE: usize = 1000;

/// A page of an upload's parts that have not become pieces yet, sorted by number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartPage {
    pub upload: MultipartUploadStat,
    pub parts: Vec<(u32, Part)>,
    pub next: Option<String>,
}

/// # Errors
/// When the storage fails.
pub fn multipart_upload(store: &dyn ReadStore, user: UserId, id: ContentId) -> QueryResult<MultipartUploadStat> {
    split_rejection(find(store, user, id))
}

fn find(store: &dyn ReadStore, user: UserId, id: ContentId) -> Result<MultipartUploadStat, RuleError> {
    let (upload, parts) = rules::require_multipart(store, user, id)?;
    Ok(MultipartUploadStat { upload_id: id, upload, parts })
}

/// The parts of an upload.
///
/// # Errors
/// When the storage fails.
pub fn parts(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    cursor: Option<&str>,
    limit: usize,
) -> QueryResult<PartPage> {
    split_rejection(PageCursor::read(CursorKind::Parts, cursor).and_then(|cursor| {
        let after = u32::try_from(cursor.from).unwrap_or(u32::MAX);
        let page = part_page(store, user, id, after, limit.clamp(1, MAX_PAGE))?;
        rules::denied_operations::check_upload(store, user, &page.upload.upload, Action::ListMultipartUploadParts)?;
        Ok(page)
    }))
}

/// The parts of an upload whose numbers are higher than `after`.
///
/// # Errors
/// When the storage fails.
pub fn parts_after(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    after: u32,
    limit: usize,
) -> QueryResult<PartPage> {
    split_rejection(part_page(store, user, id, after, limit.clamp(1, MAX_PAGE)))
}

fn part_page(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    after: u32,
    limit: usize,
) -> Result<PartPage, RuleError> {
    let upload = find(store, user, id)?;
    rules::check_not_link(store, store.scope())?;
    let mut parts = tables::parts_after(store, id, after, limit + 1)?;
    let mut next = None;
    if parts.len() > limit {
        parts.truncate(limit);
        next = parts.last().map(|(last, _)| PageCursor::new(CursorKind::Parts, u64::from(*last), Vec::new()).write());
    }
    Ok(PartPage { upload, parts, next })
}

/// Checks a part before any data is transferred, and returns the user's remaining quota in bytes.
///
/// # Errors
/// When the storage fails.
pub fn precheck_part(store: &dyn ReadStore, user: UserId, id: ContentId, number: u32, bytes: u64) -> QueryResult<u64> {
    split_rejection(available_bytes(store, user, id, number, bytes))
}

fn available_bytes(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    number: u32,
    bytes: u64,
) -> Result<u64, RuleError> {
    let (_, parts) = rules::require_multipart(store, user, id)?;
    rules::check_accepts_part(&parts, number)?;
    let (mut usage, policy) = (tables::usage(store, user)?, tables::policy(store)?);
    // Replacing a part frees its bytes.
    usage.bytes = usage.bytes.saturating_sub(tables::part(store, id, number)?.map_or(0, |part| part.size));
    rules::check_quota(&usage, &policy, bytes, 0)?;
    Ok(rules::remaining_quota(&usage, &policy))
}

/// The result of validating the list of parts that completes an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedPartList {
    /// The revision of the upload against which the list was validated.
    pub revision: u64,
    /// The total size in bytes.
    pub size: u64,
    pub pieces: u64,
    /// The parts that have not become pieces yet.
    pub left: Vec<NewPiece>,
}

/// Validates a list of part numbers and digests against the uploaded parts. `digest` is the digest of the list. If the
/// upload is already being completed with this list, returns the remaining work.
///
/// # Errors
/// When the storage fails.
pub fn validate_parts(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    list: &[(u32, PartDigest)],
    digest: Sha256,
) -> QueryResult<ValidatedPartList> {
    split_rejection(validate(store, user, id, list, digest))
}

fn validate(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    list: &[(u32, PartDigest)],
    digest: Sha256,
) -> Result<ValidatedPartList, RuleError> {
    rules::check_part_list(list)?;
    let (_, parts) = rules::require_multipart(store, user, id)?;
    let policy = tables::policy(store)?;
    let through = match parts.completing {
        Some(known) if known.digest == digest => known.through,
        Some(_) => return Err(rules::part_list_conflict()),
        None => 0,
    };
    let mut validated =
        ValidatedPartList { revision: parts.revision, size: 0, pieces: list.len() as u64, left: Vec::new() };
    let mut known = Vec::new();
    let (mut after, mut more) = (through, true);
    for (position, (number, part_digest)) in list.iter().enumerate().filter(|(_, (number, _))| *number > through) {
        while more && known.last().is_none_or(|(last, _)| last < number) {
            let page = tables::parts_after(store, id, after, PAGE)?;
            more = page.len() == PAGE;
            after = page.last().map_or(after, |(last, _)| *last);
            known = page;
        }
        let part = known.binary_search_by_key(number, |(known, _)| *known).ok().map(|at| &known[at].1);
        let (last, alone) = (position + 1 == list.len(), list.len() == 1);
        match (part, parts.completing) {
            (None, Some(_)) => return Err(rules::missing_part(*number)),
            (part, None) => rules::check_listed_part(&policy, (*number, *part_digest), part, (last, alone))?,
            (Some(_), Some(_)) => {}
        }
        if let Some(part) = part {
            validated.size = validated.size.saturating_add(part.size);
            validated.left.push(NewPiece { number: *number, content_id: part.content_id });
        }
    }
    if let Some(known) = parts.completing {
        validated.size = known.size;
    }
    rules::check_size(validated.size)?;
    Ok(validated)
}

/// The file that resulted from completing an upload with this list, while the idempotency record exists.
///
/// # Errors
/// When the storage fails.
pub fn completed(store: &dyn ReadStore, user: UserId, id: ContentId, digest: Sha256) -> QueryResult<Option<Stat>> {
    split_rejection(find_completed(store, user, id, digest))
}

fn find_completed(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    digest: Sha256,
) -> Result<Option<Stat>, RuleError> {
    let Some(record) = tables::operation(store, user, &idempotency::completion_key(id))? else { return Ok(None) };
    if record.fingerprint != digest {
        let detail = "this upload was completed with a different list of parts: start a new upload for another file";
        return Err(reject(RejectionKind::AlreadyExists, detail));
    }
    Ok(completed_file(store, user, id, &record)?)
}

/// The file in the completion record of an upload, as it was then.
pub(super) fn completed_file(
    store: &dyn ReadStore,
    user: UserId,
    id: ContentId,
    record: &IdempotencyRecord,
) -> Result<Option<Stat>, Fault> {
    let finish = command::FinishUpload {
        user,
        upload_id: id,
        size: 0,
        sha256: None,
        losses: 0,
        purpose: None,
        attributes: None,
    };
    match idempotency::original_result(store, user, record, &Command::FinishUpload(finish))? {
        // An access key gets the result only while it may see the file.
        Ok(Outcome::Stat(stat)) if store.scope().is_some() => {
            Ok(split_rejection(rules::resolve_id(store, user, stat.file_id))?.ok().map(|_| *stat))
        }
        Ok(Outcome::Stat(stat)) => Ok(Some(*stat)),
        _ => Ok(None),
    }
}

/// One part of a multipart file, as the client uploaded it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PieceStat {
    /// The position in the file, starting at 1.
    pub number: u32,
    /// The part's byte range in the file.
    pub bytes: Range<u64>,
    pub checksum: Option<ClientChecksum>,
}

/// A file's content id and at most `limit` of its parts, after the number `after`. The list is empty unless the content
/// is stored as pieces.
///
/// # Errors
/// When the storage fails.
pub fn pieces(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    after: u32,
    limit: usize,
) -> QueryResult<(ContentId, Vec<PieceStat>)> {
    let find = || {
        let entry = rules::resolve(store, user, file)?.entry;
        let detail = "this is a directory: specify a file";
        let file = entry.file().ok_or_else(|| reject(RejectionKind::InvalidRequest, detail))?;
        find_pieces(store, file.current.content_id, after, limit)
    };
    split_rejection(find())
}

/// As [`pieces`], for the version of an object that [`object_version`](super::object_version) finds.
///
/// # Errors
/// When the storage fails.
pub fn pieces_of_version(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    id: VersionId,
    after: u32,
    limit: usize,
) -> QueryResult<(ContentId, Vec<PieceStat>)> {
    split_rejection(object_versions::find(store, user, at, Some(id)).and_then(|found| {
        find_pieces(store, found.stat.content.ok_or_else(rules::not_found)?.content_id, after, limit)
    }))
}

fn find_pieces(
    store: &dyn ReadStore,
    id: ContentId,
    after: u32,
    limit: usize,
) -> Result<(ContentId, Vec<PieceStat>), RuleError> {
    let limit = limit.min(PAGE);
    let mut found = Vec::new();
    let layout = tables::content(store, id)?.map(|content| content.layout);
    if !matches!(layout, Some(ContentLayout::Pieces(_))) {
        return Ok((id, found));
    }
    let (mut from, mut number) = (0, 0);
    while found.len() < limit {
        let rows = tables::pieces_of(store, id, from, PAGE)?;
        let is_last = rows.len() < PAGE;
        for (at, piece) in rows {
            (from, number) = (at.offset.saturating_add(piece.size), number + 1);
            if number > after && found.len() < limit {
                found.push(PieceStat { number, bytes: at.offset..from, checksum: piece.checksum });
            }
        }
        if is_last {
            break;
        }
    }
    Ok((id, found))
}

/// At most `limit` extents of a multipart content, starting with the one that contains `offset`.
pub(super) fn extents_of_pieces(
    store: &dyn ReadStore,
    id: ContentId,
    offset: u64,
    limit: usize,
) -> Result<Vec<ExtentStat>, Fault> {
    let mut found = Vec::new();
    let mut from = offset;
    while found.len() < limit {
        let pieces = tables::pieces_from(store, ExtentAt { content_id: id, offset: from }, limit - found.len())?;
        for (at, piece) in &pieces {
            let inside = from.saturating_sub(at.offset);
            for extent in super::extents(store, piece.content_id, inside, limit.saturating_sub(found.len()))? {
                found.push(ExtentStat { offset: at.offset.saturating_add(extent.offset), ..extent });
            }
            let end = at.offset.saturating_add(piece.size);
            if found.len() >= limit || end <= from {
                return Ok(found);
            }
            from = end;
        }
        if pieces.is_empty() {
            break;
        }
    }
    Ok(found)
}
