//! Typed access to the tables.

pub(crate) mod keys;
mod meta;
mod people;
mod servers;
mod tree;
mod upkeep;

pub(crate) use keys::LegacyExpiry;
pub(crate) use meta::*;
pub(crate) use people::*;
pub(crate) use servers::*;
pub(crate) use tree::*;
pub(crate) use upkeep::*;

use super::record::Record;
use super::{Fault, ReadStore, Store, Table};

pub(crate) fn read<R: Record>(store: &dyn ReadStore, table: Table, key: &[u8]) -> Result<Option<R>, Fault> {
    store.get(table, key)?.map(|bytes| R::from_bytes(&bytes)).transpose()
}

fn write<R: Record>(store: &mut dyn Store, table: Table, key: &[u8], row: &R) -> Result<(), Fault> {
    store.put(table, key, &row.to_bytes())
}

fn stretch(
    store: &dyn ReadStore,
    table: Table,
    prefix: &[u8],
    from: &[u8],
    limit: usize,
) -> Result<Vec<super::store::Row>, Fault> {
    store.scan(table, from.max(prefix), keys::end_of(prefix).as_deref(), limit)
}
