//! The full check: a digest of every replicated row at one log entry, which the nodes compare. Unlike the running hash,
//! which covers rows as they are written, it notices rows that later changed or vanished on the disk. Results belong to
//! one generation of the state, that is, to one database until a snapshot replaces it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::super::hooks::ConsensusRarePath;
use super::super::machine::ReplicatedMachine;
use super::generations::StateGeneration;
use super::{StateDb, is_local};
use ringmaster_domain::{Fault, ReadStore, Table};
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_platform::host;

/// The note (a small file in a generation's folder) that stores its [`StateVerification`].
const NOTE: &str = "CHECK";
const FORMAT: u32 = 1;

/// The most that a check reads per second. A hundred million files (about 70 GB) then take under an hour.
const BYTES_PER_SECOND: u64 = 32 << 20;
/// Rows that are read between two pauses.
const PAGE: usize = 1024;

/// One node's result of a full check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FullCheckResult {
    /// The log entry at which the state was hashed.
    pub index: u64,
    /// SHA-256 in hexadecimal; `None` when the state could not be read.
    pub digest: Option<String>,
    pub rows: u64,
}

impl FullCheckResult {
    /// Whether two results of the same check prove equal states.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        self.digest.is_some() && self == other
    }
}

/// The outcome of full checks for one generation of the state. It is local to the node and survives restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateVerification {
    /// The generation came from a snapshot, and no full check has matched an independent node yet.
    pub unverified: bool,
    /// The node that sent that snapshot.
    pub sender: Option<u64>,
    pub result: Option<FullCheckResult>,
}

/// The full checks of one generation.
pub(super) struct FullCheckState {
    verification: Mutex<StateVerification>,
    /// Serializes changes, so that readers of `verification` never wait for the disk.
    saving: Mutex<()>,
    /// The index of the check in progress, or 0. Changing it cancels that check.
    running: AtomicU64,
}

impl FullCheckState {
    pub(super) fn load(rows: &StateGeneration) -> Self {
        let parse = |bytes: &[u8]| serde_json::from_slice(bytes).ok().filter(|(format, _)| *format == FORMAT);
        let stored: Option<(u32, StateVerification)> = match rows.note(NOTE) {
            Ok(None) => Some((FORMAT, StateVerification::default())),
            Ok(Some(bytes)) => parse(&bytes),
            Err(_) => None,
        };
        let unknown = StateVerification { unverified: true, ..StateVerification::default() };
        let verification = Mutex::new(stored.map_or(unknown, |(_, verification)| verification));
        Self { verification, saving: Mutex::default(), running: AtomicU64::new(0) }
    }
}

impl StateDb {
    pub(crate) fn verification(&self) -> StateVerification {
        self.checks.verification.lock().clone()
    }

    /// Changes the verification durably.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn change_verification(&self, change: impl FnOnce(&mut StateVerification)) -> anyhow::Result<()> {
        let _saving = self.checks.saving.lock();
        let mut next = self.verification();
        change(&mut next);
        self.rows.set_note(NOTE, &serde_json::to_vec(&(FORMAT, &next))?)?;
        *self.checks.verification.lock() = next;
        Ok(())
    }

    /// The index of the full check in progress.
    pub(crate) fn running_check(&self) -> Option<u64> {
        Some(self.checks.running.load(Ordering::Acquire)).filter(|index| *index > 0)
    }

    /// Cancels the check in progress, and records the check at `index`, if any, as running.
    pub(crate) fn set_running_check(&self, index: Option<u64>) {
        self.checks.running.store(index.unwrap_or(0), Ordering::Release);
    }

    /// Runs the check that `set_running_check` recorded for `index` and stores its result, unless it is cancelled. The
    /// state must not change until `pinned` is called. Blocks for as long as the rate limit requires.
    ///
    /// # Errors
    /// When the result cannot be stored.
    pub(crate) fn run_check(
        &self,
        index: u64,
        machine: &dyn ReplicatedMachine,
        pinned: impl FnOnce(),
    ) -> anyhow::Result<()> {
        let view = self.view_for_scan();
        pinned();
        let pause = |bytes: u64| {
            if !host::is_simulated() {
                std::thread::sleep(Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND));
            }
            self.running_check() == Some(index)
        };
        let result = match digest(&view, machine, pause) {
            Ok(None) => return Ok(()),
            Ok(Some((digest, rows))) => FullCheckResult { index, digest: Some(digest), rows },
            Err(fault) => {
                tracing::error!(index, "the full check cannot read the state: {fault}");
                FullCheckResult { index, digest: None, rows: 0 }
            }
        };
        self.change_verification(|verification| {
            if self.running_check() == Some(index) {
                verification.result = Some(result);
            }
        })?;
        ConsensusRarePath::FullCheck.reached();
        // This fails if a newer check has been recorded as running, which must not be cleared.
        let _ = self.checks.running.compare_exchange(index, 0, Ordering::AcqRel, Ordering::Acquire);
        Ok(())
    }
}

/// The digest and number of the replicated rows; `None` if `pause`, which gets the bytes of each page, returns false.
///
/// Empty tables contribute nothing, so a release that knows the tables of a later schema computes the same digest.
fn digest(
    store: &dyn ReadStore,
    machine: &dyn ReplicatedMachine,
    mut pause: impl FnMut(u64) -> bool,
) -> Result<Option<(String, u64)>, Fault> {
    let (mut hash, mut rows, mut buffer) = (Sha256Hasher::new(), 0, Vec::new());
    let mut tables = Table::KNOWN;
    tables.sort_unstable_by_key(|table| table.name());
    for table in tables {
        let mut from = Some(Vec::new());
        while let Some(start) = from {
            let page = store.scan(table, &start, None, PAGE)?;
            buffer.clear();
            for (key, value) in page.iter().filter(|(key, _)| !is_local(table, key)) {
                for part in [table.name().as_bytes(), key, &machine.comparable(table, value)] {
                    buffer.extend((part.len() as u64).to_be_bytes());
                    buffer.extend_from_slice(part);
                }
                rows += 1;
            }
            hash.update(&buffer);
            if !pause(buffer.len() as u64) {
                return Ok(None);
            }
            from = page.last().filter(|_| page.len() == PAGE).map(|(last, _)| [&last[..], &[0]].concat());
        }
    }
    Ok(Some((hash.finish().to_string(), rows)))
}

#[cfg(test)]
mod tests {
    use super::super::super::machine::tests::Registers;
    use super::*;
    use ringmaster_domain::{MemoryStore, Store};

    #[test]
    fn the_digest_covers_every_page_and_no_local_row() {
        let of = |store: &MemoryStore| digest(store, &Registers, |_| true).unwrap().unwrap();
        let mut store = MemoryStore::new();
        for row in 0..2 * PAGE as u32 + 1 {
            store.put(Table::Names, &row.to_be_bytes(), b"value").unwrap();
        }
        let before = of(&store);
        assert_eq!(before.1, 2 * PAGE as u64 + 1);
        store.put(Table::Meta, b"raft.any", b"local").unwrap();
        assert_eq!(of(&store), before);
        store.put(Table::Names, &(2 * PAGE as u32).to_be_bytes(), b"other").unwrap();
        assert_ne!(of(&store).0, before.0);
        assert_eq!(digest(&store, &Registers, |_| false).unwrap(), None);
    }
}
