//! Typed access to single rows of the tables. This module knows no rules; `change` keeps related rows consistent.

mod accounts;
mod buckets;
mod children;
mod contents;
mod feeds;
mod groups;
pub(crate) mod keys;
mod leases;
mod lifecycle;
mod lost;
mod maintenance;
mod member_keys;
mod meta;
mod parts;
mod properties;
mod retention;
mod secrets;
mod servers;
mod slices;
mod tree;
mod uploads;
mod users;
mod versions;

pub(crate) use accounts::*;
pub(crate) use buckets::*;
pub(crate) use children::{leads_to_file, number_of_children, number_of_subdirectories};
pub(crate) use contents::*;
pub(crate) use feeds::*;
pub(crate) use groups::*;
pub(crate) use keys::{ExpiryClass, ExpiryTarget};
pub(crate) use leases::*;
pub(crate) use lifecycle::*;
pub(crate) use lost::*;
pub(crate) use maintenance::*;
pub(crate) use member_keys::*;
pub(crate) use meta::*;
pub(crate) use parts::*;
pub(crate) use properties::*;
pub(crate) use retention::*;
pub(crate) use secrets::*;
pub(crate) use servers::*;
pub(crate) use slices::*;
pub(crate) use tree::*;
pub(crate) use uploads::*;
pub(crate) use users::*;
pub(crate) use versions::*;

use super::record::Record;
use super::{Fault, ReadStore, Store, Table};

/// Reads and decodes one row.
pub(crate) fn read<R: Record>(store: &dyn ReadStore, table: Table, key: &[u8]) -> Result<Option<R>, Fault> {
    store.get(table, key)?.map(|bytes| R::from_bytes(&bytes)).transpose()
}

fn write<R: Record>(store: &mut dyn Store, table: Table, key: &[u8], row: &R) -> Result<(), Fault> {
    store.put(table, key, &row.to_bytes())
}

/// At most `limit` keys that start with `prefix`, from `from` on, with their values.
fn scan_prefix(
    store: &dyn ReadStore,
    table: Table,
    prefix: &[u8],
    from: &[u8],
    limit: usize,
) -> Result<Vec<super::store::Row>, Fault> {
    store.scan(table, from.max(prefix), keys::end_of(prefix).as_deref(), limit)
}
