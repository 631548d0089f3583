//! Records checksum errors of a generation (one database of the replicated state), and verifies checkpoints.
//!
//! A generation with a checksum error is *corrupt*. Every row that it returns is still correct, so it may be served,
//! but it must not be copied. `handle/corruption.rs` acts on this.

use std::path::Path;

use super::super::damage::{self, DamagedStoreError};
use super::super::hooks::{ConsensusBug, ConsensusRarePath};
use super::super::machine::ReplicatedMachine;
use super::super::records::{self, AppliedRecord};
use super::backend::{IoMode, StateOpenMode, StateViewKind};
use super::generations::{self, CORRUPT};
use super::{APPLIED_KEY, StateDb, StateStore, continuity};
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Table};

/// Reads of a generation. A checksum error marks it as corrupt.
pub(crate) struct CheckedStateReader<'a>(pub(super) &'a StateDb, pub(super) Box<dyn ReadStore + 'a>);

impl ReadStore for CheckedStateReader<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.1.get(table, key).inspect_err(|fault| self.0.record_fault(fault))
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.1.scan(table, from, to, limit).inspect_err(|fault| self.0.record_fault(fault))
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.1.scope()
    }
}

impl StateDb {
    pub(crate) fn is_corrupt(&self) -> bool {
        self.rows.is_corrupt()
    }

    /// Whether another node's snapshot should replace this generation.
    pub(crate) fn needs_rebuild(&self) -> bool {
        self.is_damaged() || self.is_corrupt()
    }

    pub(crate) fn record_fault(&self, fault: &Fault) {
        if damage::is_corruption(&fault.0) {
            self.set_corrupt(&fault.0);
        }
    }

    /// Marks this generation as corrupt. The first call waits for the disk.
    fn set_corrupt(&self, cause: &str) {
        if ConsensusBug::NoBlockVerification.is_injected() || !self.rows.set_corrupt() {
            return;
        }
        ConsensusRarePath::CorruptionDetected.reached();
        tracing::error!("the state of this node has a checksum error, so check its disk: {cause}");
        if let Err(error) = self.rows.set_note(CORRUPT, &[]) {
            tracing::warn!("cannot record the checksum error for the next start: {error:#}");
        }
    }

    /// Stops compactions, because one that meets a damaged block makes RocksDB refuse all further writes.
    pub(crate) fn stop_compactions(&self) {
        self.rows.stop_compactions();
    }
}

impl StateStore {
    /// Failed flushes and compactions, unless they failed on a checksum. That marks the state as corrupt instead.
    pub(crate) fn background_errors(&self) -> u64 {
        let db = self.db();
        let errors = db.rows.background_errors();
        // RocksDB reports the cause of a background error only as the result of a write, so try an empty one.
        if errors > 0
            && let Err(fault) = db.rows.write(&mut std::iter::empty(), IoMode::NonBlocking)
            && damage::is_corruption(&fault.0)
        {
            db.set_corrupt(&fault.0);
            return 0;
        }
        errors
    }

    /// Checks that a checkpoint opens, and that its last applied entry and membership equal `expected`. It reads only a
    /// few blocks.
    ///
    /// # Errors
    /// [`DamagedStoreError`], or the reason why it cannot be read.
    pub(crate) fn verify_mark(&self, dir: &Path, expected: &AppliedRecord) -> anyhow::Result<()> {
        let checkpoint = self.generations.read(dir, StateOpenMode::Verify)?;
        let copy = checkpoint.latest(IoMode::Blocking);
        let classify = |fault: Fault| damage::classify(dir, &fault.0);
        let mark = copy.get(Table::Meta, APPLIED_KEY).map_err(classify)?;
        let mark = mark.map_or(Ok(AppliedRecord::default()), |bytes| records::open(APPLIED_KEY, &bytes));
        if mark.is_ok_and(|mark| mark == *expected) && continuity::last(&*copy).map_err(classify)?.is_some() {
            return Ok(());
        }
        Err(DamagedStoreError::at(dir, "its contents do not match its applied mark"))
    }

    /// As [`Self::verify_mark`], and reads every block.
    pub(crate) fn verify_checkpoint(&self, dir: &Path, expected: &AppliedRecord) -> anyhow::Result<()> {
        self.verify_mark(dir, expected)?;
        generations::verify_blocks(dir)
    }

    /// An invariant that the checkpoint in `dir` breaks, if the current state breaks none.
    ///
    /// # Errors
    /// When the checkpoint cannot be read.
    pub(crate) fn new_violation(
        &self,
        dir: &Path,
        machine: &dyn ReplicatedMachine,
    ) -> anyhow::Result<Option<&'static str>> {
        let checkpoint = self.generations.read(dir, StateOpenMode::Read)?;
        let violation = machine.violation(&*checkpoint.view(StateViewKind::Normal))?;
        Ok(violation.filter(|_| matches!(machine.violation(&self.db().view()), Ok(None))))
    }
}
