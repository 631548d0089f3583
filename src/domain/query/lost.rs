//! The extents and files that have no usable copy.
//!
//! No table leads from an extent to the files that use it, so the list of files examines every version of every entry.
//! Each page reads a bounded number of rows, and may end inside a large file.

use std::collections::BTreeSet;

use super::QueryResult;
use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use crate::record::Record as _;
use crate::redundancy::RedundancyModel;
use crate::rows::{
    ContentLayout, Entry, Extent, FileVersion, NO_PARENT, REAP_PARENT, Server, ServerState, TRASH_PARENT,
};
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::tables::{self, keys};
use crate::terms::FileRef;
use crate::{
    ClusterTime, ContentId, ExtentAt, Fault, FileId, ReadStore, RejectionKind, ServerId, Sha256, StoreOverlay, Table,
    UserId, Version, rules,
};

/// Extents that one page examines.
const EXTENTS_PER_PAGE: usize = 2_000;
/// Rows that are fetched at once.
const BATCH: usize = 64;

/// Why an extent has no usable copy. A file reports the greatest value among its extents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossKind {
    /// A running server has a copy that is not verified yet. Reads try it.
    Unverified,
    WrittenOff,
    /// Every undamaged copy is on a server that is down.
    Unreachable,
    /// Every copy is damaged or missing.
    Damaged,
}

impl LossKind {
    const ALL: [Self; 4] = [Self::Unverified, Self::WrittenOff, Self::Unreachable, Self::Damaged];

    /// The state as it will be once the `silent` servers are declared down. Their copies cannot be read before that
    /// either.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn assuming_down<'a>(store: &'a dyn ReadStore, silent: &BTreeSet<ServerId>) -> Result<StoreOverlay<'a>, Fault> {
        let mut assumed = StoreOverlay::new(store);
        for id in silent {
            if let Some(server) = tables::server(store, *id)? {
                tables::put_server(&mut assumed, &Server { state: ServerState::Down, ..server })?;
            }
        }
        Ok(assumed)
    }

    fn of(store: &dyn ReadStore, model: &RedundancyModel, extent: &Extent) -> Result<Option<Self>, Fault> {
        if model.margin(extent).is_readable() {
            return Ok(None);
        }
        let mut loss = if extent.lost { Self::WrittenOff } else { Self::Damaged };
        for replica in extent.replicas.iter().filter(|replica| !replica.damaged) {
            let is_serving = tables::server(store, replica.server_id)?.as_ref().is_some_and(Server::is_serving);
            loss = loss.min(if is_serving { Self::Unverified } else { Self::Unreachable });
        }
        Ok(Some(loss))
    }
}

/// A page may be empty and still have a next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostPage<T> {
    pub items: Vec<T>,
    pub next: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostExtent {
    pub at: ExtentAt,
    pub extent: Extent,
    /// The digest of its whole content, if that is known.
    pub content_sha256: Option<Sha256>,
    pub loss: LossKind,
    /// Whether a write-off (an admin's declaration that the extent is lost) would change it: it is not written off yet,
    /// or it still has a replica on a server that is down or draining.
    pub needs_write_off: bool,
    /// Why a write-off would be refused now.
    pub blocked: Option<String>,
}

/// A version of a file that needs a lost extent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostFile {
    pub file_id: FileId,
    pub owner: String,
    /// In the trash, the path from which it was deleted.
    pub path: String,
    pub in_trash: bool,
    pub version: Version,
    pub is_current: bool,
    pub size: u64,
    pub loss: LossKind,
}

/// The live extents without a usable copy, including those of unfinished uploads. `grace_ms` is how long a server that
/// went down unannounced is assumed to be restarting, which blocks a write-off.
///
/// # Errors
/// When the storage fails.
pub fn lost_extents(
    store: &dyn ReadStore,
    now: ClusterTime,
    grace_ms: u64,
    cursor: Option<&str>,
) -> QueryResult<LostPage<LostExtent>> {
    split_rejection(PageCursor::read(CursorKind::LostExtents, cursor).and_then(|cursor| {
        let content_id = cursor.after.first().and_then(|id| ContentId::parse(id));
        let after = content_id.map(|content_id| ExtentAt { content_id, offset: cursor.from });
        let (extents, is_last) = tables::extents_after(store, after, EXTENTS_PER_PAGE)?;
        let last = extents.last().filter(|_| !is_last);
        let next = last.map(|(at, _)| {
            PageCursor::new(CursorKind::LostExtents, at.offset, vec![at.content_id.to_string()]).write()
        });
        let (model, mut items) = (RedundancyModel::read(store)?, Vec::new());
        for (at, extent) in extents {
            let Some(loss) = LossKind::of(store, &model, &extent)? else { continue };
            let Some(content) = tables::content(store, at.content_id)?.filter(|it| !it.is_dead()) else { continue };
            let mut needs_write_off = !extent.lost;
            for replica in &extent.replicas {
                needs_write_off |=
                    tables::server(store, replica.server_id)?.is_none_or(|it| it.state != ServerState::Up);
            }
            let blocked =
                split_rejection(rules::check_write_off(store, &extent, now, grace_ms))?.err().map(|it| it.detail);
            items.push(LostExtent { at, extent, content_sha256: content.sha256(), loss, needs_write_off, blocked });
        }
        Ok(LostPage { items, next })
    }))
}

/// The extent at `at`, if it is live and has no usable copy.
///
/// # Errors
/// When the storage fails.
pub fn lost_extent(store: &dyn ReadStore, at: ExtentAt) -> Result<Option<Extent>, Fault> {
    let model = RedundancyModel::read(store)?;
    Ok(tables::live_extent(store, at)?.filter(|extent| !model.margin(extent).is_readable()))
}

/// Whether any extent may be unreadable. Such an extent names a server that is down or has stale copies, is queued for
/// repair, or is written off.
///
/// # Errors
/// When the storage fails.
pub fn may_have_losses(store: &dyn ReadStore) -> Result<bool, Fault> {
    let is_suspect = |server: &Server| server.is_unsound() || server.recount.is_some();
    Ok(tables::servers(store)?.iter().any(is_suspect)
        || !store.scan(Table::Repairs, &[], Some(&[1]), 1)?.is_empty()
        || tables::has_lost_blobs(store)?)
}

/// How far the bytes of one version have been examined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LossScan {
    version: u64,
    offset: u64,
    pub loss: Option<LossKind>,
    pub is_finished: bool,
}

impl LossScan {
    /// Continues until the version ends or the budget is spent. A scan of another version starts again.
    fn advance(
        mut self,
        store: &ReadBudget<'_>,
        model: &RedundancyModel,
        file: &FileVersion,
    ) -> Result<Self, RuleError> {
        if self.version != file.version.0 {
            self = Self { version: file.version.0, ..Self::default() };
        }
        if store.is_spent() || file.marker {
            return Ok(Self { is_finished: !store.is_spent(), ..self });
        }
        let content = tables::require_content(store, file.content_id)?;
        if let ContentLayout::One(extent) = &content.layout {
            return Ok(Self { loss: LossKind::of(store, model, extent)?, is_finished: true, ..self });
        }
        let tree = tables::as_tree(file.content_id, content);
        while let Some(slice) = tables::slices_in(store, &tree, &(self.offset..file.size), 1)?.pop() {
            let (mut reached, end) = (slice.from, slice.from.saturating_add(slice.length));
            let extents = super::uploads::extents(store, slice.content_id, slice.from, BATCH)?;
            for found in extents.iter().take_while(|found| found.offset < end) {
                self.loss = self.loss.max(LossKind::of(store, model, &found.extent)?);
                reached = found.offset.saturating_add(found.extent.size).min(end);
            }
            if reached <= slice.from {
                // The index lacks the extent's row.
                (self.loss, reached) = (Some(LossKind::Damaged), end);
            }
            self.offset = slice.offset.saturating_add(reached - slice.from);
            if store.is_spent() {
                return Ok(self);
            }
        }
        Ok(Self { is_finished: true, ..self })
    }

    /// As [`Self::advance`]. A version that refers to missing rows is damaged, and must not end the whole list.
    fn examine(self, store: &ReadBudget<'_>, model: &RedundancyModel, file: &FileVersion) -> Result<Self, Fault> {
        let damaged = Self { loss: Some(LossKind::Damaged), is_finished: true, ..self };
        Ok(split_rejection(self.advance(store, model, file))?.unwrap_or(damaged))
    }

    fn cursor(self, file_id: FileId) -> String {
        let numbers = [self.version, self.offset, self.loss.map_or(0, |loss| loss as u64 + 1)];
        PageCursor::new(CursorKind::LostFiles, file_id.0, numbers.map(|number| number.to_string()).to_vec()).write()
    }

    fn of_cursor(cursor: &PageCursor) -> Option<Self> {
        let [version, offset, loss] = &cursor.after[..] else { return None };
        let loss = loss.parse::<usize>().ok()?.checked_sub(1).and_then(|position| LossKind::ALL.get(position)).copied();
        Some(Self { version: version.parse().ok()?, offset: offset.parse().ok()?, loss, is_finished: false })
    }
}

/// Continues `scan` over the current version of a file that `user` may read.
///
/// # Errors
/// When the storage fails.
pub fn file_loss(store: &dyn ReadStore, user: UserId, file_id: FileId, scan: LossScan) -> QueryResult<LossScan> {
    split_rejection(rules::resolve(store, user, &FileRef::Id(file_id)).and_then(|resolved| {
        let Some(file) = resolved.entry.file() else {
            return Err(reject(RejectionKind::InvalidRequest, "this is a directory: only files have content"));
        };
        Ok(scan.examine(&ReadBudget::new(store), &RedundancyModel::read(store)?, &file.current)?)
    }))
}

/// The versions of all users' files that need a lost extent, by file id and with the newest version first.
///
/// # Errors
/// When the storage fails.
pub fn lost_files(store: &dyn ReadStore, cursor: Option<&str>) -> QueryResult<LostPage<LostFile>> {
    split_rejection(PageCursor::read(CursorKind::LostFiles, cursor).and_then(|cursor| {
        let mut page = LostFilePageBuilder {
            model: RedundancyModel::read(store)?,
            store: ReadBudget::new(store),
            items: Vec::new(),
        };
        let next = page.fill(&cursor)?;
        Ok(LostPage { items: page.items, next })
    }))
}

struct LostFilePageBuilder<'a> {
    store: ReadBudget<'a>,
    model: RedundancyModel,
    items: Vec<LostFile>,
}

impl LostFilePageBuilder<'_> {
    /// Returns the next cursor.
    fn fill(&mut self, cursor: &PageCursor) -> Result<Option<String>, Fault> {
        let mut from = FileId(cursor.from);
        while !self.store.is_spent() {
            let rows = self.store.scan(Table::Entries, &keys::entry(from), None, BATCH)?;
            for (_, value) in &rows {
                let entry = Entry::from_bytes(value)?;
                let resumed = (entry.file_id.0 == cursor.from).then(|| LossScan::of_cursor(cursor)).flatten();
                if let Some(paused) = self.add_versions(&entry, resumed)? {
                    return Ok(Some(paused.cursor(entry.file_id)));
                }
                from = FileId(entry.file_id.0.saturating_add(1));
            }
            if rows.len() < BATCH {
                return Ok(None);
            }
        }
        Ok(Some(PageCursor::new(CursorKind::LostFiles, from.0, Vec::new()).write()))
    }

    /// Returns the unfinished scan if the budget ran out.
    fn add_versions(&mut self, entry: &Entry, resumed: Option<LossScan>) -> Result<Option<LossScan>, Fault> {
        let Some(file) = entry.file() else { return Ok(None) };
        let mut below = Version(resumed.map_or(u64::MAX, |scan| scan.version.saturating_add(1)));
        loop {
            let is_current = file.current.version < below;
            let version = if is_current {
                file.current.clone()
            } else if file.kept > 0
                && let Some(old) = tables::versions_below(&self.store, entry.file_id, below, 1)?.pop()
            {
                old.file
            } else {
                return Ok(None);
            };
            let scan = resumed.unwrap_or_default().examine(&self.store, &self.model, &version)?;
            if !scan.is_finished {
                return Ok(Some(scan));
            }
            let FileVersion { version, size, .. } = version;
            if let Some(loss) = scan.loss
                && let Some((path, in_trash)) = location(&self.store, entry)?
            {
                let (file_id, owner) = (entry.file_id, rules::EntryDescriber::new(&self.store).username(entry.owner)?);
                self.items.push(LostFile { file_id, owner, path, in_trash, version, is_current, size, loss });
            }
            below = version;
        }
    }
}

/// The path of an entry and whether it is in the trash, or `None` if it is permanently deleted. `?` stands for a
/// missing row.
fn location(store: &dyn ReadStore, entry: &Entry) -> Result<Option<(String, bool)>, Fault> {
    let (mut entry, mut below) = (entry.clone(), String::new());
    for _ in 0..=crate::path::MAX_COMPONENTS {
        match entry.parent {
            NO_PARENT => return Ok(Some((below, false))),
            REAP_PARENT => return Ok(None),
            TRASH_PARENT => {
                let deleted_at = keys::read_trash_name(&entry.name, entry.file_id).unwrap_or_default();
                let row = tables::trashed(store, entry.owner, deleted_at, entry.file_id)?;
                return Ok(Some((row.map_or_else(|| "?".to_owned(), |row| row.path.to_string()) + &below, true)));
            }
            parent => {
                below = format!("/{}{below}", entry.name);
                let Some(above) = tables::entry(store, parent)? else { break };
                entry = above;
            }
        }
    }
    Ok(Some((format!("?{below}"), false)))
}
