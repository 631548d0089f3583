//! Reads and writes file servers (`Servers`), their order (`Ring`), and the index of the blobs on each server
//! (`Placements`).

use super::keys;
use super::{read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{NumberRow, Placement, RingOrder, Server};
use crate::{BlobId, Fault, ReadStore, ServerId, Store, Table};

/// Maximum file servers in a cluster, including those that are down. The list is always read in full.
pub(crate) const MAX_SERVERS: usize = 1000;

pub(crate) fn server(store: &dyn ReadStore, id: ServerId) -> Result<Option<Server>, Fault> {
    read(store, Table::Servers, &keys::server(id))
}

/// All file servers, sorted by id.
pub(crate) fn servers(store: &dyn ReadStore) -> Result<Vec<Server>, Fault> {
    let rows = store.scan(Table::Servers, &[], None, MAX_SERVERS)?;
    rows.iter().map(|(_, value)| Server::from_bytes(value)).collect()
}

/// The number of servers that can take new files. They are counted if no count is stored yet.
pub(crate) fn eligible(store: &dyn ReadStore) -> Result<u64, Fault> {
    match stored_eligible(store)? {
        Some(count) => Ok(count),
        None => Ok(servers(store)?.iter().filter(|server| server.is_eligible()).count() as u64),
    }
}

pub(crate) fn stored_eligible(store: &dyn ReadStore) -> Result<Option<u64>, Fault> {
    Ok(read::<NumberRow>(store, Table::Meta, keys::meta::ELIGIBLE)?.map(|count| count.0))
}

pub(crate) fn put_eligible(store: &mut dyn Store, count: u64) -> Result<(), Fault> {
    write(store, Table::Meta, keys::meta::ELIGIBLE, &NumberRow(count))
}

/// Deletes a server. The caller must ensure that nothing references it.
pub(crate) fn delete_server(store: &mut dyn Store, id: ServerId) -> Result<(), Fault> {
    store.delete(Table::Servers, &keys::server(id))
}

pub(crate) fn put_server(store: &mut dyn Store, server: &Server) -> Result<(), Fault> {
    write(store, Table::Servers, &keys::server(server.server_id), server)
}

/// The ring's order.
///
/// One row holds the whole order, since it has at most a thousand ids that are always read together. With a row per
/// position, every removal would renumber the later rows, or leave gaps that a successor lookup must skip.
pub(crate) fn ring(store: &dyn ReadStore) -> Result<Vec<ServerId>, Fault> {
    Ok(read::<RingOrder>(store, Table::Ring, keys::SINGLETON)?.unwrap_or_default().0)
}

pub(crate) fn put_ring(store: &mut dyn Store, order: Vec<ServerId>) -> Result<(), Fault> {
    write(store, Table::Ring, keys::SINGLETON, &RingOrder(order))
}

pub(crate) fn placement(store: &dyn ReadStore, server: ServerId, blob: BlobId) -> Result<Option<Placement>, Fault> {
    read(store, Table::Placements, &keys::placement(server, blob))
}

pub(crate) fn put_placement(
    store: &mut dyn Store,
    server: ServerId,
    blob: BlobId,
    placement: &Placement,
) -> Result<(), Fault> {
    write(store, Table::Placements, &keys::placement(server, blob), placement)
}

pub(crate) fn delete_placement(store: &mut dyn Store, server: ServerId, blob: BlobId) -> Result<(), Fault> {
    store.delete(Table::Placements, &keys::placement(server, blob))
}

/// At most `limit` placements on a server, sorted by blob id and starting after `after`.
pub(crate) fn placements_after(
    store: &dyn ReadStore,
    server: ServerId,
    after: Option<BlobId>,
    limit: usize,
) -> Result<Vec<(BlobId, Placement)>, Fault> {
    let from = after.map(|blob| keys::after(&keys::placement(server, blob))).unwrap_or_default();
    let rows = scan_prefix(store, Table::Placements, &keys::server(server), &from, limit)?;
    rows.iter().map(|(key, value)| Ok((keys::read_placement(key)?.1, Placement::from_bytes(value)?))).collect()
}

/// Finds the extent that a blob belongs to, by its replicas on `servers`, or else among the extents that an admin has
/// written off as lost.
pub(crate) fn extent_of_blob(
    store: &dyn ReadStore,
    servers: &[Server],
    blob: BlobId,
) -> Result<Option<crate::ExtentAt>, Fault> {
    for server in servers {
        if let Some(placement) = placement(store, server.server_id, blob)? {
            return Ok(Some(placement.at));
        }
    }
    super::lost_blob(store, blob)
}
