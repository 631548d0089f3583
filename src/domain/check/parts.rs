//! Checks the parts of multipart uploads, and pieces. When an upload is completed, each listed part becomes a piece: a
//! section of the resulting content.

use super::InvariantReport;
use super::refs::RefCountDigest;
use crate::record::Record;
use crate::rows::{Content, ContentLayout, ContentState, MultipartState, Part, Piece, PieceTotals};
use crate::tables::{self, keys};
use crate::{ContentId, Fault, ReadStore, Table};

/// Rows that are read at once.
const PAGE: usize = 256;

/// Checks parts and pieces, and adds their references to `refs`.
pub(super) fn check(report: &mut InvariantReport<'_>, refs: &mut RefCountDigest) -> Result<(), Fault> {
    report.each(Table::Parts, |report, store, key, value| {
        let (upload, number) = keys::read_part(key)?;
        let part = Part::from_bytes(value)?;
        refs.add(part.content_id, 1);
        let parent = tables::content(store, upload)?;
        // The parts of an ended upload remain until the reaper removes them.
        let holds = parent.is_some_and(|parent| {
            parent.state != ContentState::Sealed && matches!(parent.layout, ContentLayout::Pieces(_))
        });
        report.expect("parts_are_of_uploads", holds, || format!("part {number} of {upload}"));
        let recorded = (part.size, Some(part.sha256));
        let content = tables::content(store, part.content_id)?;
        let same = content.as_ref().is_some_and(|content| {
            content.part_of == Some(upload)
                && content.state == ContentState::Sealed
                && (content.size(), content.sha256()) == recorded
        });
        report.expect("parts_are_their_contents", same, || format!("part {number} of {upload}: {part:?}, {content:?}"));
        Ok(())
    })?;
    report.each(Table::Pieces, |report, store, key, value| {
        let at = keys::read_extent(key, Table::Pieces)?;
        let piece = Piece::from_bytes(value)?;
        refs.add(piece.content_id, 1);
        let parent = tables::content(store, at.content_id)?;
        let holds = parent.is_some_and(|parent| matches!(parent.layout, ContentLayout::Pieces(_)));
        report.expect("pieces_are_of_contents", holds, || format!("{at}"));
        let content = tables::content(store, piece.content_id)?;
        let flat = content.as_ref().is_some_and(|content| {
            !matches!(content.layout, ContentLayout::Pieces(_))
                && (content.state, content.size()) == (ContentState::Sealed, piece.size)
                && content.part_of == Some(at.content_id)
        });
        report.expect("pieces_are_never_of_pieces", flat, || format!("{at}: {piece:?}, {content:?}"));
        Ok(())
    })
}

/// Checks that a content's pieces are contiguous and match its recorded totals.
pub(super) fn check_pieces(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    id: ContentId,
    (content, recorded): (&Content, &PieceTotals),
) -> Result<(), Fault> {
    let mut found = PieceTotals::default();
    let mut from = 0;
    loop {
        let page = tables::pieces_of(store, id, from, PAGE)?;
        for (at, piece) in &page {
            let follows = at.offset == found.size && (piece.size > 0 || recorded.pieces == 1);
            report.expect("pieces_are_without_gaps", follows || content.is_dead(), || format!("{at} at {found:?}"));
            found.pieces += 1;
            found.size = at.offset.saturating_add(piece.size);
            found.extents += tables::content(store, piece.content_id)?.map_or(0, |content| content.extents());
            from = at.offset.saturating_add(1);
        }
        if page.len() < PAGE {
            break;
        }
    }
    let complete = found == *recorded || content.is_dead();
    report.expect("contents_have_their_pieces", complete, || format!("content {id}: {recorded:?}, {found:?}"));
    Ok(())
}

/// Checks that a part has one reference, from its upload or from the completed content.
pub(super) fn check_part_of(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    id: ContentId,
    content: &Content,
) -> Result<(), Fault> {
    let Some(upload) = content.part_of else { return Ok(()) };
    let once = content.refs == u64::from(!content.is_dead());
    report.expect("parts_are_named_once", once, || format!("content {id}: {content:?}"));
    let flat = !matches!(content.layout, ContentLayout::Pieces(_)) && content.state != ContentState::Open;
    let has_parent = content.is_dead() || tables::content(store, upload)?.is_some();
    report.expect("parts_are_of_something", flat && has_parent, || format!("content {id}: {content:?}"));
    Ok(())
}

/// Checks an upload's parts and pieces against its recorded totals. Returns their size in bytes.
pub(super) fn check_upload(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    id: ContentId,
    recorded: &MultipartState,
    content: Option<&Content>,
) -> Result<u64, Fault> {
    let pieces = match content.map(|content| content.layout.clone()) {
        Some(ContentLayout::Pieces(pieces)) => pieces,
        _ => PieceTotals::default(),
    };
    let (mut count, mut bytes, mut after) = (0, pieces.size, 0);
    loop {
        let page = tables::parts_after(store, id, after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = *last;
        count += page.len() as u64;
        bytes = page.iter().fold(bytes, |sum, (_, part)| sum.saturating_add(part.size));
    }
    let adds_up = (count, bytes) == (recorded.count, recorded.bytes);
    report.expect("parts_add_up", adds_up, || format!("upload {id}: {recorded:?}, and {count} of {bytes} bytes"));
    let within = match recorded.completing {
        Some(known) => pieces.pieces <= known.pieces && pieces.size <= known.size,
        None => pieces == PieceTotals::default(),
    };
    report.expect("pieces_are_of_a_completion", within, || format!("upload {id}: {recorded:?}, {pieces:?}"));
    Ok(bytes)
}
