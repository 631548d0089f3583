//! The ordered key-value store that holds the index: RocksDB, or its model in the simulator.

use std::io;

use ringmaster_rocks::RocksBacklog;

/// Keys, each with its new value or `None` to delete it. They are applied in order.
pub(super) type PackIndexBatch = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Receives a key and its value. An error ends the scan.
pub(super) type PackIndexVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), PackIndexDbError> + 'a;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PackIndexAccess {
    Writable,
    /// For a disk that has no free space. A write fails as on a full disk.
    ReadOnly,
}

/// Whether a scan leaves its blocks in the cache.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanCaching {
    Fill,
    Bypass,
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct PackIndexDbError {
    pub(super) message: String,
    /// The operating system's error, if it is known.
    pub(super) cause: io::Error,
    /// The database itself is unusable, whatever the disk does next.
    pub(super) is_damage: bool,
}

/// After a failed write, all later ones fail until the database is reopened.
pub(super) trait PackIndexDb: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, PackIndexDbError>;

    /// `None` also if it would have to wait for the disk, or fails.
    fn get_cached(&self, key: &[u8]) -> Option<Vec<u8>>;

    /// Visits the rows from `start` up to, but not including, `end`, as of one moment. `visit` may write.
    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        caching: ScanCaching,
        visit: &mut PackIndexVisitor<'_>,
    ) -> Result<(), PackIndexDbError>;

    /// Applies a batch atomically, without a sync.
    fn write(&self, batch: PackIndexBatch) -> Result<(), PackIndexDbError>;

    /// Makes all earlier writes durable.
    fn sync(&self) -> Result<(), PackIndexDbError>;

    fn backlog(&self) -> RocksBacklog;
}
