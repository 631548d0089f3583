//! The index's database in the simulator.

use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::Path;

use super::super::super::disk;
use super::database::{PackIndexAccess, PackIndexBatch, PackIndexDb, PackIndexDbError, PackIndexVisitor, ScanCaching};
use ringmaster_rocks::{RocksBacklog, model};

const TABLE: &str = "default";

struct SimulatedPackIndexDb {
    db: model::SimulatedDb,
    access: PackIndexAccess,
}

pub(super) fn open(dir: &Path, access: PackIndexAccess) -> Result<Box<dyn PackIndexDb>, PackIndexDbError> {
    let db = match access {
        PackIndexAccess::Writable => model::SimulatedDb::open(dir),
        PackIndexAccess::ReadOnly => model::SimulatedDb::open_read_only(dir),
    };
    Ok(Box::new(SimulatedPackIndexDb { db: db.map_err(classify)?, access }))
}

impl SimulatedPackIndexDb {
    fn writable(&self) -> Result<&model::SimulatedDb, PackIndexDbError> {
        if self.access == PackIndexAccess::Writable {
            Ok(&self.db)
        } else {
            Err(classify(ErrorKind::StorageFull.into()))
        }
    }
}

impl PackIndexDb for SimulatedPackIndexDb {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, PackIndexDbError> {
        Ok(self.get_cached(key))
    }

    fn get_cached(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.db.get(TABLE, key).map(Vec::from)
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        _: ScanCaching,
        visit: &mut PackIndexVisitor<'_>,
    ) -> Result<(), PackIndexDbError> {
        let rows = self.db.snapshot();
        rows.range(TABLE, Bound::Included(start), Bound::Excluded(end)).try_for_each(|(key, value)| visit(key, value))
    }

    fn write(&self, batch: PackIndexBatch) -> Result<(), PackIndexDbError> {
        let mut changes = model::ModelBatch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.put(TABLE, key, value),
                None => changes.delete(TABLE, key),
            }
        }
        self.writable()?.write(changes).map_err(classify)
    }

    fn sync(&self) -> Result<(), PackIndexDbError> {
        self.writable()?.sync().map_err(classify)
    }

    fn backlog(&self) -> RocksBacklog {
        RocksBacklog::default()
    }
}

fn classify(cause: io::Error) -> PackIndexDbError {
    let is_damage = disk::is_damage(&cause) || matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::NotFound);
    PackIndexDbError { message: cause.to_string(), cause, is_damage }
}
