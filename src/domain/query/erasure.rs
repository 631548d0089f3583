//! Checks copies that are about to be deleted against this node's state.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::QueryResult;
use crate::redundancy::RedundancyModel;
use crate::rows::{Extent, Server};
use crate::rule_error::split_rejection;
use crate::{BlobId, CopyAt, ExtentAt, Fault, ReadStore, ServerId, rules, safe_mode, tables};

/// The most garbage rows that [`pending_deletions`] reads.
const MAX_COUNTED: usize = 100_000;
/// The most garbage rows that [`is_needed_by_backup`] and [`holds_last_copies`] read: a few milliseconds' worth.
const MAX_EXAMINED: usize = 4_000;

/// The status of one copy in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// The copy is listed for deletion, and no extent references it.
    Garbage,
    /// An extent references the copy.
    Referenced,
    /// The index has no row for the copy, or only an obsolete one.
    Unknown,
}

/// Looks up the status of a copy.
///
/// # Errors
/// When the storage fails.
pub fn copy_state(store: &dyn ReadStore, copy: CopyAt) -> Result<CopyState, Fault> {
    let CopyAt { server_id, blob_id, copy_id } = copy;
    if tables::placement(store, server_id, blob_id)?.is_some_and(|placement| placement.copy_id == copy_id) {
        return Ok(CopyState::Referenced);
    }
    let listed = tables::garbage(store, server_id, blob_id, copy_id)?.is_some();
    Ok(if listed && !tables::is_garbage_obsolete(store, copy)? { CopyState::Garbage } else { CopyState::Unknown })
}

/// Finds the released copies that a live extent still needs for its redundancy. A released copy has been dropped from
/// the replica list and scheduled for deletion.
pub struct ErasureChecker {
    model: Arc<RedundancyModel>,
    servers: Vec<Server>,
    suspect: BTreeSet<ServerId>,
}

impl ErasureChecker {
    /// # Errors
    /// When the storage fails.
    pub fn read(store: &dyn ReadStore) -> Result<Self, Fault> {
        Ok(Self::new(Arc::new(RedundancyModel::read(store)?), BTreeSet::new()))
    }

    /// Recorded copies on the `suspect` servers are not relied on.
    pub(crate) fn new(model: Arc<RedundancyModel>, suspect: BTreeSet<ServerId>) -> Self {
        Self { servers: model.servers().cloned().collect(), model, suspect }
    }

    /// The live extent that still needs a released copy, if any.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn needed_by(&self, store: &dyn ReadStore, copy: CopyAt) -> Result<Option<(ExtentAt, Extent)>, Fault> {
        let Some(at) = tables::extent_of_blob(store, &self.servers, copy.blob_id)? else { return Ok(None) };
        let is_needed = |extent: &Extent| !self.model.may_erase(extent, copy.server_id, &self.suspect);
        Ok(tables::live_extent(store, at)?.filter(is_needed).map(|extent| (at, extent)))
    }
}

/// Whether a running file server has a released copy of an extent that cannot be read otherwise and is not written off.
/// Only its first garbage rows are examined.
///
/// # Errors
/// When the storage fails.
pub fn holds_last_copies(store: &dyn ReadStore, id: ServerId) -> Result<bool, Fault> {
    let checker = ErasureChecker::read(store)?;
    let is_running = checker.servers.iter().any(|server| server.server_id == id && server.is_serving());
    if !is_running
        || (!checker.servers.iter().any(Server::is_unsound) && tables::repairs_from(store, &[], 1)?.is_empty())
    {
        return Ok(false);
    }
    let rows = tables::garbage_at(store, id, &[], MAX_EXAMINED)?;
    // Any row that is not examined may list a last copy.
    if rows.len() == MAX_EXAMINED {
        return Ok(true);
    }
    for (_, copy, row) in rows {
        if row.deleted_at.is_none()
            && let Some((_, extent)) = checker.needed_by(store, copy)?
            && !extent.lost
            && !checker.model.margin(&extent).is_readable()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The rejection that the removal of a file server would get now.
///
/// # Errors
/// When the storage fails.
pub fn precheck_server_removal(store: &dyn ReadStore, id: ServerId) -> QueryResult<()> {
    split_rejection(tables::server(store, id)?.as_ref().map_or(Ok(()), rules::check_removable))
}

/// Whether a running backup may still read garbage from a file server: a copy that was released after the backup began.
/// This is assumed for a server with too many garbage rows to examine.
///
/// # Errors
/// When the storage fails.
pub fn is_needed_by_backup(store: &dyn ReadStore, id: ServerId) -> Result<bool, Fault> {
    let (Some(began), Some(_)) = (tables::first_hold_began(store)?, tables::server(store, id)?) else {
        return Ok(false);
    };
    let rows = tables::garbage_at(store, id, &[], MAX_EXAMINED)?;
    let mut released = rows.iter().filter(|(.., row)| row.deleted_at.is_none() && row.orphan_bytes.is_none());
    Ok(rows.len() == MAX_EXAMINED || released.any(|(.., row)| row.since >= began))
}

/// The extent that has a copy of the blob on any of `servers`.
///
/// # Errors
/// When the storage fails.
pub fn extent_of_blob(store: &dyn ReadStore, servers: &[Server], blob: BlobId) -> Result<Option<ExtentAt>, Fault> {
    tables::extent_of_blob(store, servers, blob)
}

/// The extent at `at`, if it still refers to `blob`.
///
/// # Errors
/// When the storage fails.
pub fn record_of_blob(store: &dyn ReadStore, at: ExtentAt, blob: BlobId) -> Result<Option<Extent>, Fault> {
    Ok(tables::extent(store, at)?.filter(|extent| extent.blob_id == blob))
}

/// The copies that are listed for deletion and still on their disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PendingDeletions {
    /// Copies that a delete, an update or a move has released.
    pub released: u64,
    /// Copies in quarantine.
    pub orphans: u64,
    pub orphan_bytes: u64,
    /// The orphans that stay until an admin confirms the index.
    pub unconfirmed_orphans: u64,
    /// There are more rows than were counted.
    pub truncated: bool,
}

/// Counts the copies that are listed for deletion.
///
/// # Errors
/// When the storage fails.
pub fn pending_deletions(store: &dyn ReadStore) -> Result<PendingDeletions, Fault> {
    let rows = tables::garbage_from(store, &[], MAX_COUNTED)?;
    let evidence = safe_mode::evidence(store)?;
    let mut pending = PendingDeletions { truncated: rows.len() == MAX_COUNTED, ..PendingDeletions::default() };
    for (.., row) in rows.iter().filter(|(.., row)| row.deleted_at.is_none()) {
        match row.orphan_bytes {
            Some(bytes) => {
                pending.orphans += 1;
                pending.unconfirmed_orphans += u64::from(evidence.awaits_confirmation(row));
                pending.orphan_bytes = pending.orphan_bytes.saturating_add(bytes);
            }
            None => pending.released += 1,
        }
    }
    Ok(pending)
}
