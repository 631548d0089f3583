use super::keys;
use super::{read, write};
use crate::machine::record::{Record, RingOrder};
use crate::machine::rows::{BlobOwner, Server};
use crate::machine::{BlobId, Fault, ReadStore, ServerId, Store, Table};
pub(crate) const MAX_SERVERS: usize = 1000;

pub(crate) fn server(store: &dyn ReadStore, id: ServerId) -> Result<Option<Server>, Fault> {
    read(store, Table::Servers, &keys::server(id))
}

pub(crate) fn servers(store: &dyn ReadStore) -> Result<Vec<Server>, Fault> {
    let rows = store.scan(Table::Servers, &[], None, MAX_SERVERS)?;
    rows.iter().map(|(_, value)| Server::from_bytes(value)).collect()
}

pub(crate) fn delete_server(store: &mut dyn Store, id: ServerId) -> Result<(), Fault> {
    store.delete(Table::Servers, &keys::server(id))
}

pub(crate) fn put_server(store: &mut dyn Store, server: &Server) -> Result<(), Fault> {
    write(store, Table::Servers, &keys::server(server.server_id), server)
}

pub(crate) fn ring(store: &dyn ReadStore) -> Result<Vec<ServerId>, Fault> {
    Ok(read::<RingOrder>(store, Table::Ring, keys::ONLY)?.unwrap_or_default().0)
}

pub(crate) fn put_ring(store: &mut dyn Store, order: Vec<ServerId>) -> Result<(), Fault> {
    write(store, Table::Ring, keys::ONLY, &RingOrder(order))
}

pub(crate) fn placement(store: &dyn ReadStore, server: ServerId, blob: BlobId) -> Result<Option<BlobOwner>, Fault> {
    read(store, Table::Placements, &keys::placement(server, blob))
}

pub(crate) fn put_placement(
    store: &mut dyn Store,
    server: ServerId,
    blob: BlobId,
    placement: &BlobOwner,
) -> Result<(), Fault> {
    write(store, Table::Placements, &keys::placement(server, blob), placement)
}

pub(crate) fn delete_placement(store: &mut dyn Store, server: ServerId, blob: BlobId) -> Result<(), Fault> {
    store.delete(Table::Placements, &keys::placement(server, blob))
}
