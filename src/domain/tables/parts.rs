//! Reads and writes the tables of multipart uploads. `Parts` holds the parts of unfinished uploads, each stored as a
//! separate content (an immutable byte sequence). When an upload is completed, its parts become the *pieces* of the
//! resulting content, which `Pieces` lists by offset.

use super::contents::start_of;
use super::{content, extent, keys, read, scan_prefix, slices_in, write};
use crate::record::Record;
use crate::rows::{Content, ContentLayout, Extent, Part, Piece};
use crate::rule_error::split_rejection;
use crate::{ContentId, ExtentAt, Fault, ReadStore, Store, Table};

pub(crate) fn part(store: &dyn ReadStore, upload: ContentId, number: u32) -> Result<Option<Part>, Fault> {
    read(store, Table::Parts, &keys::part(upload, number))
}

pub(crate) fn put_part(store: &mut dyn Store, upload: ContentId, number: u32, part: &Part) -> Result<(), Fault> {
    write(store, Table::Parts, &keys::part(upload, number), part)
}

pub(crate) fn delete_part(store: &mut dyn Store, upload: ContentId, number: u32) -> Result<(), Fault> {
    store.delete(Table::Parts, &keys::part(upload, number))
}

/// At most `limit` parts of an upload with numbers above `after`, in order.
pub(crate) fn parts_after(
    store: &dyn ReadStore,
    upload: ContentId,
    after: u32,
    limit: usize,
) -> Result<Vec<(u32, Part)>, Fault> {
    let from = keys::part(upload, after.saturating_add(1));
    let rows = scan_prefix(store, Table::Parts, &keys::content(upload), &from, limit)?;
    rows.iter().map(|(key, value)| Ok((keys::read_part(key)?.1, Part::from_bytes(value)?))).collect()
}

pub(crate) fn put_piece(store: &mut dyn Store, at: ExtentAt, piece: &Piece) -> Result<(), Fault> {
    write(store, Table::Pieces, &keys::extent(at), piece)
}

pub(crate) fn delete_piece(store: &mut dyn Store, at: ExtentAt) -> Result<(), Fault> {
    store.delete(Table::Pieces, &keys::extent(at))
}

/// At most `limit` pieces of a content from `offset` on.
pub(crate) fn pieces_of(
    store: &dyn ReadStore,
    id: ContentId,
    offset: u64,
    limit: usize,
) -> Result<Vec<(ExtentAt, Piece)>, Fault> {
    let from = keys::extent(ExtentAt { content_id: id, offset });
    let rows = scan_prefix(store, Table::Pieces, &keys::content(id), &from, limit)?;
    rows.iter().map(|(key, value)| Ok((keys::read_extent(key, Table::Pieces)?, Piece::from_bytes(value)?))).collect()
}

/// As `pieces_of`, starting with the piece that contains the byte at `at`.
pub(crate) fn pieces_from(store: &dyn ReadStore, at: ExtentAt, limit: usize) -> Result<Vec<(ExtentAt, Piece)>, Fault> {
    let first_from = |from| {
        let found = pieces_of(store, at.content_id, from, 1)?;
        Ok(found.first().map(|(at, piece)| (at.offset, piece.size)))
    };
    match start_of(at.offset, &first_from)? {
        Some(start) => pieces_of(store, at.content_id, start, limit),
        None => Ok(Vec::new()),
    }
}

/// The first extent of a content. A patched content consists of slices of other contents, so for it this is the first
/// extent of the content that its first slice refers to.
pub(crate) fn first_extent(store: &dyn ReadStore, id: ContentId, content: &Content) -> Result<Option<Extent>, Fault> {
    match &content.layout {
        ContentLayout::One(extent) => Ok(Some(extent.clone())),
        ContentLayout::Many(_) => extent(store, id.start()),
        ContentLayout::Pieces(_) => match pieces_of(store, id, 0, 1)?.first() {
            Some((_, piece)) => extent(store, piece.content_id.start()),
            None => Ok(None),
        },
        ContentLayout::Slices(root) => {
            let slices = split_rejection(slices_in(store, root, &(0..root.size), 1))?.unwrap_or_default();
            let Some(id) = slices.first().map(|first| first.content_id) else { return Ok(None) };
            let source = super::content(store, id)?.filter(|source| !source.is_patched());
            source.map_or(Ok(None), |source| first_extent(store, id, &source))
        }
    }
}

/// Whether a content is complete and referenced: it is not open, dead, or a part of an unfinished upload.
pub(crate) fn is_committed(store: &dyn ReadStore, row: &Content) -> Result<bool, Fault> {
    use crate::rows::ContentState::Sealed;
    let sealed = |id| Ok::<_, Fault>(content(store, id)?.is_some_and(|content| content.state == Sealed));
    Ok(row.state == Sealed && row.part_of.map_or(Ok(true), sealed)?)
}
