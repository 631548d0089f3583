//! The index's database in the simulator.

use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::Path;

use super::super::super::disk;
use super::database::{Access, Batch, Caching, Database, DatabaseError, Visitor};
use ringmaster_rocks::{Backlog, model};

const TABLE: &str = "default";

struct Simulated {
    db: model::Database,
    access: Access,
}

pub(super) fn open(dir: &Path, access: Access) -> Result<Box<dyn Database>, DatabaseError> {
    let db = match access {
        Access::Writable => model::Database::open(dir),
        Access::ReadOnly => model::Database::open_read_only(dir),
    };
    Ok(Box::new(Simulated { db: db.map_err(classify)?, access }))
}

impl Simulated {
    fn writable(&self) -> Result<&model::Database, DatabaseError> {
        if self.access == Access::Writable { Ok(&self.db) } else { Err(classify(ErrorKind::StorageFull.into())) }
    }
}

impl Database for Simulated {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError> {
        Ok(self.get_cached(key))
    }

    fn get_cached(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.db.get(TABLE, key).map(Vec::from)
    }

    fn scan(&self, start: &[u8], end: &[u8], _: Caching, visit: &mut Visitor<'_>) -> Result<(), DatabaseError> {
        let rows = self.db.snapshot();
        rows.range(TABLE, Bound::Included(start), Bound::Excluded(end)).try_for_each(|(key, value)| visit(key, value))
    }

    fn write(&self, batch: Batch) -> Result<(), DatabaseError> {
        let mut changes = model::Batch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.put(TABLE, key, value),
                None => changes.delete(TABLE, key),
            }
        }
        self.writable()?.write(changes).map_err(classify)
    }

    fn sync(&self) -> Result<(), DatabaseError> {
        self.writable()?.sync().map_err(classify)
    }

    fn backlog(&self) -> Backlog {
        Backlog::default()
    }
}

fn classify(cause: io::Error) -> DatabaseError {
    let is_damage = disk::is_damage(&cause) || matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::NotFound);
    DatabaseError { message: cause.to_string(), cause, is_damage }
}
