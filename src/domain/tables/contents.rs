//! Reads and writes contents (`Contents`), the immutable byte sequences that file versions refer to, and their extents
//! (`Extents`). A content that has lost its last reference is *dead*, and waits in the queue `Dead` until it is
//! *reaped*, that is, removed with its extents.

use super::{keys, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{Content, ContentLayout, CursorRow, DeadContent, Extent};
use crate::rule_error::{RuleError, inconsistent};
use crate::{ClusterTime, ContentId, ExtentAt, Fault, ReadStore, Store, Table};

pub(crate) fn content(store: &dyn ReadStore, id: ContentId) -> Result<Option<Content>, Fault> {
    read(store, Table::Contents, &keys::content(id))
}

/// A content that another row references. A missing row means that the index is inconsistent.
pub(crate) fn require_content(store: &dyn ReadStore, id: ContentId) -> Result<Content, RuleError> {
    content(store, id)?.ok_or_else(|| inconsistent(format!("content {id} is referenced but missing")))
}

pub(crate) fn put_content(store: &mut dyn Store, id: ContentId, content: &Content) -> Result<(), Fault> {
    write(store, Table::Contents, &keys::content(id), content)
}

pub(crate) fn delete_content(store: &mut dyn Store, id: ContentId) -> Result<(), Fault> {
    store.delete(Table::Contents, &keys::content(id))
}

/// The extent that begins at `at`.
pub(crate) fn extent(store: &dyn ReadStore, at: ExtentAt) -> Result<Option<Extent>, Fault> {
    extent_in(store, content(store, at.content_id)?, at)
}

fn extent_in(store: &dyn ReadStore, content: Option<Content>, at: ExtentAt) -> Result<Option<Extent>, Fault> {
    Ok(match content.map(|content| content.layout) {
        Some(ContentLayout::One(extent)) => (at.offset == 0).then_some(extent),
        Some(ContentLayout::Many(_)) => read(store, Table::Extents, &keys::extent(at))?,
        // These layouts have no extents of their own: they only refer to other contents.
        Some(ContentLayout::Pieces(_) | ContentLayout::Slices(_)) | None => None,
    })
}

/// The extent that begins at `at`, unless its content is dead.
pub(crate) fn live_extent(store: &dyn ReadStore, at: ExtentAt) -> Result<Option<Extent>, Fault> {
    extent_in(store, content(store, at.content_id)?.filter(|content| !content.is_dead()), at)
}

/// Updates an existing extent.
pub(crate) fn put_extent(store: &mut dyn Store, at: ExtentAt, new: &Extent) -> Result<(), Fault> {
    let Some(mut content) = content(store, at.content_id)? else { return Ok(()) };
    match &mut content.layout {
        ContentLayout::One(extent) => {
            extent.clone_from(new);
            put_content(store, at.content_id, &content)
        }
        ContentLayout::Many(_) => write(store, Table::Extents, &keys::extent(at), new),
        ContentLayout::Pieces(_) | ContentLayout::Slices(_) => Ok(()),
    }
}

/// Adds an extent to a content whose extents have their own rows.
pub(crate) fn add_extent(store: &mut dyn Store, at: ExtentAt, new: &Extent) -> Result<(), Fault> {
    write(store, Table::Extents, &keys::extent(at), new)
}

pub(crate) fn delete_extent(store: &mut dyn Store, at: ExtentAt) -> Result<(), Fault> {
    store.delete(Table::Extents, &keys::extent(at))
}

/// At most `limit` of a content's rows in `Extents`, starting at `offset`.
pub(crate) fn extents_of(
    store: &dyn ReadStore,
    id: ContentId,
    offset: u64,
    limit: usize,
) -> Result<Vec<(ExtentAt, Extent)>, Fault> {
    let from = keys::extent(ExtentAt { content_id: id, offset });
    let rows = scan_prefix(store, Table::Extents, &keys::content(id), &from, limit)?;
    rows.iter().map(|(key, value)| Ok((keys::read_extent(key, Table::Extents)?, Extent::from_bytes(value)?))).collect()
}

/// As `extents_of`, starting with the extent that contains the byte at `at`.
pub(crate) fn extents_from(
    store: &dyn ReadStore,
    at: ExtentAt,
    limit: usize,
) -> Result<Vec<(ExtentAt, Extent)>, Fault> {
    let first_from = |from| {
        let found = extents_of(store, at.content_id, from, 1)?;
        Ok(found.first().map(|(at, extent)| (at.offset, extent.size)))
    };
    match start_of(at.offset, &first_from)? {
        Some(start) => extents_of(store, at.content_id, start, limit),
        None => Ok(Vec::new()),
    }
}

/// Returns the offset and size of the first extent or piece that starts at or after an offset.
type NextRangeLookup<'a> = dyn Fn(u64) -> Result<Option<(u64, u64)>, Fault> + 'a;

/// The start of the extent or piece that contains `offset`. Scans only go forwards, so this starts one default extent
/// size earlier, and doubles that distance until it finds a row. It then bisects, because extents may be as small as 64
/// bytes.
pub(super) fn start_of(offset: u64, first_from: &NextRangeLookup<'_>) -> Result<Option<u64>, Fault> {
    let first_from = |from| Ok::<_, Fault>(first_from(from)?.filter(|(start, _)| *start <= offset));
    let mut back: u64 = 64 << 20;
    let (mut start, mut size) = loop {
        let from = offset.saturating_add(1).saturating_sub(back);
        match first_from(from)? {
            Some(found) => break found,
            None if from == 0 => return Ok(None),
            None => back = back.saturating_mul(2),
        }
    };
    let mut high = offset;
    while start.saturating_add(size) <= offset {
        let end = start.saturating_add(size.max(1));
        if end > high {
            return Ok(None);
        }
        let middle = end + (high - end) / 2;
        match first_from(middle)? {
            Some(found) => (start, size) = found,
            None if middle == 0 => return Ok(None),
            None => high = middle - 1,
        }
    }
    Ok(Some(start))
}

/// At most `limit` extents of all contents after `after`, sorted by content id and offset, and whether they are the
/// last.
pub(crate) fn extents_after(
    store: &dyn ReadStore,
    after: Option<ExtentAt>,
    limit: usize,
) -> Result<(Vec<(ExtentAt, Extent)>, bool), Fault> {
    let mut found = Vec::new();
    let mut from = Vec::new();
    if let Some(after) = after {
        if let Some(offset) = after.offset.checked_add(1) {
            found = extents_of(store, after.content_id, offset, limit)?;
        }
        from = keys::after(&keys::content(after.content_id));
    }
    while found.len() < limit {
        let page = limit - found.len();
        let rows = store.scan(Table::Contents, &from, None, page)?;
        for (key, value) in &rows {
            let id = keys::read_content(key)?;
            match Content::from_bytes(value)?.layout {
                ContentLayout::One(extent) => found.push((id.start(), extent)),
                ContentLayout::Many(_) => found.extend(extents_of(store, id, 0, limit.saturating_sub(found.len()))?),
                // These layouts only refer to other contents, whose extents this scan lists separately.
                ContentLayout::Pieces(_) | ContentLayout::Slices(_) => {}
            }
            if found.len() >= limit {
                return Ok((found, false));
            }
        }
        match rows.last() {
            Some((last, _)) if rows.len() == page => from = keys::after(last),
            _ => return Ok((found, true)),
        }
    }
    Ok((found, false))
}

/// Queues an unreferenced content, to be reaped at `due`.
pub(crate) fn put_dead(store: &mut dyn Store, due: ClusterTime, id: ContentId, row: &DeadContent) -> Result<(), Fault> {
    let key = keys::dead(due, id);
    if key < dead_from(store)? {
        put_dead_from(store, &key)?;
    }
    write(store, Table::Dead, &key, row)
}

pub(crate) fn delete_dead(store: &mut dyn Store, due: ClusterTime, id: ContentId) -> Result<(), Fault> {
    store.delete(Table::Dead, &keys::dead(due, id))
}

/// Records the new start of `Dead` after rows at its front were deleted at `now`. It scans for the start, because other
/// rows may have been inserted among those.
pub(crate) fn note_dead_from(store: &mut dyn Store, now: ClusterTime) -> Result<(), Fault> {
    let before = dead_from(store)?;
    let first = store.scan(Table::Dead, &before, None, 1)?;
    let key = first.into_iter().next().map_or_else(|| keys::dead(now, ContentId(0)), |(key, _)| key);
    if key == before { Ok(()) } else { put_dead_from(store, &key) }
}

/// A lower bound of the keys in `Dead`. Scans start here, to skip the uncompacted tombstones of reaped contents.
pub(crate) fn dead_from(store: &dyn ReadStore) -> Result<Vec<u8>, Fault> {
    Ok(read::<CursorRow>(store, Table::Meta, keys::meta::DEAD_FROM)?.map(|mark| mark.0).unwrap_or_default())
}

fn put_dead_from(store: &mut dyn Store, key: &[u8]) -> Result<(), Fault> {
    write(store, Table::Meta, keys::meta::DEAD_FROM, &CursorRow(key.to_vec()))
}

/// At most `limit` dead contents that are due at `now` or lost their last reference before `unread_before`, earliest
/// first.
pub(crate) fn dead(
    store: &dyn ReadStore,
    now: ClusterTime,
    unread_before: ClusterTime,
    limit: usize,
) -> Result<Vec<(ClusterTime, ContentId, DeadContent)>, Fault> {
    let mut found = Vec::new();
    for (key, value) in store.scan(Table::Dead, &dead_from(store)?, None, limit)? {
        let (due, id) = keys::read_dead(&key)?;
        let row = DeadContent::from_bytes(&value)?;
        if due > now && row.since >= unread_before {
            break;
        }
        found.push((due, id, row));
    }
    Ok(found)
}
