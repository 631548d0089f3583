//! The extents of permanently deleted files that are not released yet.
//!
//! A content of several extents keeps its rows for `garbage.linger`, or while a reader pins it. Its copies are still in
//! the servers' counters and on the list of repairs, although no file needs them.

use std::collections::{BTreeMap, BTreeSet};

use crate::rows::{ContentLayout, Extent, ReplicaTally, Server};
use crate::tables::{self, keys};
use crate::{ClusterTime, ContentId, ExtentAt, Fault, ReadStore, ServerId};

/// Maximum extents, parts and contents read. Deleted extents beyond this limit are not recognised, so their repairs are
/// reported as pending until they are released.
const MAX_ROWS: usize = 10_000;

/// The dead contents, and the parts that only they refer to.
pub(crate) fn deleted_contents(store: &dyn ReadStore) -> Result<BTreeSet<ContentId>, Fault> {
    Ok(DeletedExtents::read(store, &[])?.contents)
}

#[derive(Default)]
pub(super) struct DeletedExtents {
    contents: BTreeSet<ContentId>,
    tallies: BTreeMap<ServerId, ReplicaTally>,
    /// Keys of the table `Repairs`.
    repairs: BTreeSet<Vec<u8>>,
}

impl DeletedExtents {
    pub(super) fn read(store: &dyn ReadStore, servers: &[Server]) -> Result<Self, Fault> {
        let servers: BTreeMap<ServerId, &Server> = servers.iter().map(|server| (server.server_id, server)).collect();
        let dead = tables::dead(store, ClusterTime(u64::MAX), ClusterTime(0), MAX_ROWS / 2)?;
        let mut contents: Vec<ContentId> = dead.into_iter().rev().map(|(_, id, _)| id).collect();
        let (mut deleted, mut left) = (Self::default(), MAX_ROWS);
        while left > 0
            && let Some(id) = contents.pop()
        {
            left -= 1;
            let Some(content) = tables::content(store, id)?.filter(|_| deleted.contents.insert(id)) else { continue };
            let extents = match content.layout {
                ContentLayout::One(extent) => vec![(id.start(), extent)],
                ContentLayout::Many(_) => tables::extents_of(store, id, 0, left)?,
                // A patched content only refers to other contents. Those become unreferenced, and are counted here,
                // after it has been removed.
                ContentLayout::Slices(_) => Vec::new(),
                ContentLayout::Pieces(_) => {
                    contents.extend(exclusive_parts(store, id, &mut left)?);
                    Vec::new()
                }
            };
            left = left.saturating_sub(extents.len());
            for (at, extent) in &extents {
                deleted.add(*at, extent, &servers);
            }
        }
        Ok(deleted)
    }

    fn add(&mut self, at: ExtentAt, extent: &Extent, servers: &BTreeMap<ServerId, &Server>) {
        self.repairs.extend(extent.owed.map(|copies| keys::repair(u8::try_from(copies).unwrap_or(u8::MAX), at)));
        for (position, replica) in extent.replicas.iter().enumerate() {
            if let Some(server) = servers.get(&replica.server_id) {
                let tally = self.tallies.entry(replica.server_id).or_default();
                tally.step(server.is_stale(replica.epoch), position, extent.size, true);
            }
        }
    }

    /// The deleted extents' contribution to a server's counters.
    pub(super) fn on(&self, server: ServerId) -> ReplicaTally {
        self.tallies.get(&server).copied().unwrap_or_default()
    }

    pub(super) fn has_repair(&self, key: &[u8]) -> bool {
        self.repairs.contains(key)
    }
}

/// The parts of a multipart content that no other content refers to. Subtracts the rows that it reads from `left`.
fn exclusive_parts(store: &dyn ReadStore, multipart: ContentId, left: &mut usize) -> Result<Vec<ContentId>, Fault> {
    let pieces = tables::pieces_of(store, multipart, 0, *left / 4)?.into_iter().map(|(_, piece)| piece.content_id);
    let parts = tables::parts_after(store, multipart, 0, *left / 4)?.into_iter().map(|(_, part)| part.content_id);
    let mut references: BTreeMap<ContentId, u64> = BTreeMap::new();
    for id in pieces.chain(parts) {
        *references.entry(id).or_default() += 1;
        *left = left.saturating_sub(1);
    }
    let mut exclusive = Vec::new();
    for (id, count) in references {
        if tables::content(store, id)?.is_some_and(|part| part.refs <= count) {
            exclusive.push(id);
        }
    }
    Ok(exclusive)
}
