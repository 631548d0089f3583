//! The RocksDB databases of a node, old and new.

use std::path::Path;

use anyhow::Context;
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Store, Table};
use ringmaster_rocks::RocksOptionsFactory;
use rocksdb::{ColumnFamily, ColumnFamilyDescriptor, DB, Direction, IteratorMode, Options};

/// The memtable sizes in bytes, for a whole database and for one column family. A node uses the same sizes for its
/// state.
const WRITE_BUFFERS: usize = 64 << 20;
const WRITE_BUFFER: usize = 16 << 20;

pub(super) struct Database {
    db: DB,
    families: Vec<&'static str>,
}

impl Database {
    pub(super) fn options(shared: &RocksOptionsFactory) -> Options {
        shared.database(WRITE_BUFFERS)
    }

    /// Opens an existing database without writing to its folder.
    pub(super) fn read(
        shared: &RocksOptionsFactory,
        options: &Options,
        dir: &Path,
        names: &[&'static str],
    ) -> anyhow::Result<Self> {
        anyhow::ensure!(
            dir.join("CURRENT").is_file(),
            "{} is missing or empty: check that it is mounted",
            dir.display()
        );
        let db = DB::open_cf_descriptors_read_only(options, dir, descriptors(shared, names), false);
        Ok(Self { db: db.with_context(|| format!("cannot read {}", dir.display()))?, families: names.to_vec() })
    }

    pub(super) fn create(shared: &RocksOptionsFactory, dir: &Path, names: &[&'static str]) -> anyhow::Result<Self> {
        let db = DB::open_cf_descriptors(&Self::options(shared), dir, descriptors(shared, names));
        Ok(Self { db: db.with_context(|| format!("cannot create {}", dir.display()))?, families: names.to_vec() })
    }

    /// Makes everything durable and closes the database.
    pub(super) fn finish(self) -> Result<(), Fault> {
        self.db.flush_wal(true).map_err(|error| self.fault(&error))?;
        self.families
            .iter()
            .try_for_each(|name| self.db.flush_cf(self.family(name)?).map_err(|error| self.fault(&error)))
    }

    pub(super) fn value(&self, family: &str, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.db.get_cf(self.family(family)?, key).map_err(|error| self.fault(&error))
    }

    pub(super) fn set(&self, family: &str, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.db.put_cf(self.family(family)?, key, value).map_err(|error| self.fault(&error))
    }

    pub(super) fn rows_from<'a>(
        &'a self,
        family: &str,
        from: &[u8],
    ) -> Result<impl Iterator<Item = Result<Row, Fault>> + use<'a>, Fault> {
        let rows = self.db.iterator_cf(self.family(family)?, IteratorMode::From(from, Direction::Forward));
        Ok(rows
            .map(|row| row.map(|(key, value)| (key.into_vec(), value.into_vec())).map_err(|error| self.fault(&error))))
    }

    fn family(&self, name: &str) -> Result<&ColumnFamily, Fault> {
        self.db.cf_handle(name).ok_or_else(|| Fault(format!("{} has no table {name}", self.db.path().display())))
    }

    fn fault(&self, error: &rocksdb::Error) -> Fault {
        Fault(format!("{}: {error}", self.db.path().display()))
    }
}

fn descriptors(shared: &RocksOptionsFactory, names: &[&'static str]) -> Vec<ColumnFamilyDescriptor> {
    let names = std::iter::once(&"default").chain(names);
    names.map(|name| ColumnFamilyDescriptor::new(*name, shared.column_family(WRITE_BUFFER))).collect()
}

impl ReadStore for Database {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.value(table.name(), key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        let is_past = |row: &Result<Row, Fault>| row.as_ref().is_ok_and(|(key, _)| to.is_some_and(|to| &key[..] >= to));
        self.rows_from(table.name(), from)?.take_while(|row| !is_past(row)).take(limit).collect()
    }

    fn scope(&self) -> Option<&AccessScope> {
        None
    }
}

impl Store for Database {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.set(table.name(), key, value)
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<(), Fault> {
        self.db.delete_cf(self.family(table.name())?, key).map_err(|error| self.fault(&error))
    }
}
