//! Converts and verifies a node's state and Raft log.

use std::fs;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use ringmaster_domain::{Fault, ReadStore, Store, StoreOverlay, Table, check};
use ringmaster_rocks::RocksOptionsFactory;

use super::raft::{self, APPLIED, Applied, COMMITTED, ENTRIES, Entry, LogId, MARKS, PURGED, Payload, USED, VOTE};
use super::stores::Database;
use crate::convert::{TABLES, convert_changes, convert_rows, each};
use crate::{converted_entry, machine};

const CATCH_UP: &str = "Start the cluster with release 279eb89, let this node catch up, stop it and try again";

/// Reads `state` and `raft` of `dir`, and writes their converted form to the empty folders of those names in `staging`.
pub(super) fn convert(dir: &Path, staging: &Path) -> anyhow::Result<()> {
    let shared = RocksOptionsFactory::new();
    let pointer = dir.join("state/current");
    let generation = fs::read_to_string(&pointer).with_context(|| format!("cannot read {}", pointer.display()))?;
    let mut options = Database::options(&shared);
    let old_state = dir.join("state").join(generation.trim());
    let old_state = Database::read(&shared, &options, &old_state, &TABLES.map(Table::name))?;
    ringmaster_rocks::refuse_damaged_wal(&mut options);
    let old_log = Database::read(&shared, &options, &dir.join("raft"), &[ENTRIES, MARKS])?;
    if machine::tables::restore(&old_state)?.is_some_and(|restore| !restore.done) {
        bail!(
            "a restore into this cluster has not finished: finish it with release 279eb89, or restore with this release"
        );
    }

    let mut state = Database::create(&shared, &staging.join("state/1"), &Table::KNOWN.map(Table::name))?;
    convert_rows(&old_state, &mut state)?;
    let applied = copy_raft_rows(&old_state, &mut state)?;
    verify(&old_state, &state)?;

    let log = Database::create(&shared, &staging.join("raft"), &[ENTRIES, MARKS])?;
    let (mut old_ahead, mut ahead) = (StoreOverlay::new(&old_state), StoreOverlay::new(&state));
    let last = convert_entries(&old_log, &log, applied, &mut old_ahead, &mut ahead)?;
    if !ahead.is_empty() {
        verify(&old_ahead, &ahead)?;
    }
    copy_marks(&old_log, &log, applied, last)?;

    log.finish()?;
    state.finish()?;
    super::write(&staging.join("state/current"), "1\n")
}

/// Copies the membership and the used node ids, and returns the last applied entry.
fn copy_raft_rows(old: &dyn ReadStore, new: &mut dyn Store) -> Result<Option<LogId>, Fault> {
    if let Some(used) = old.get(Table::Meta, USED)? {
        new.put(Table::Meta, USED, &used)?;
    }
    let Some(bytes) = old.get(Table::Meta, APPLIED)? else { return Ok(None) };
    let mut applied: Applied = raft::open(APPLIED, &bytes)?;
    if let Some(membership) = &mut applied.membership {
        membership.use_tls();
    }
    new.put(Table::Meta, APPLIED, &raft::seal(APPLIED, &applied))?;
    Ok(applied.last)
}

/// Converts the entries after `applied`, advances both states past them, and returns the index of the last one.
fn convert_entries(
    old_log: &Database,
    log: &Database,
    applied: Option<LogId>,
    old: &mut dyn Store,
    new: &mut dyn Store,
) -> anyhow::Result<Option<u64>> {
    let mut last = applied.map(|id| id.index);
    for row in old_log.rows_from(ENTRIES, &last.unwrap_or(0).to_be_bytes())? {
        let (key, bytes) = row?;
        let mut entry: Entry = raft::open(&key, &bytes)?;
        let index = entry.id.index;
        if Some(index) == last {
            // A crash while a snapshot was installed can leave entries that conflict with it. None of them is
            // committed.
            if Some(entry.id) != applied {
                break;
            }
            continue;
        }
        ensure!(index == last.map_or(0, |last| last + 1), "the Raft log has a gap before entry {index}. {CATCH_UP}");
        match &mut entry.payload {
            Some(Payload::Command(command)) => {
                *command = convert_command(index, command, old, new).map_err(|fault| {
                    anyhow::anyhow!("log entry {index} cannot be converted: {}. {CATCH_UP}", fault.0)
                })?;
            }
            Some(Payload::Membership(membership)) => membership.use_tls(),
            Some(Payload::Blank(_)) => {}
            None => bail!("log entry {index} has no payload"),
        }
        log.set(ENTRIES, &key, &raft::seal(&key, &entry))?;
        last = Some(index);
    }
    Ok(last)
}

fn convert_command(index: u64, command: &[u8], old: &mut dyn Store, new: &mut dyn Store) -> Result<Vec<u8>, Fault> {
    let mut old_changes = StoreOverlay::new(&*old);
    // Ignore whether the command was rejected. Only its row changes matter.
    let _ = machine::apply(&mut old_changes, index, &machine::record::decode_entry(command)?)?;
    let old_changes = old_changes.into_changes().collect();
    let mut changes = StoreOverlay::new(&*new);
    convert_changes(old, &mut changes, old_changes)?;
    let entry = converted_entry::encode(changes.into_changes());
    converted_entry::apply(new, &entry)?;
    Ok(entry)
}

/// Copies the Raft vote and the id of the last committed entry. The new log starts after the applied entry, so a node
/// that lacks earlier entries receives a snapshot.
fn copy_marks(old: &Database, new: &Database, applied: Option<LogId>, last: Option<u64>) -> anyhow::Result<()> {
    let mark = |key| old.value(MARKS, key)?.map(|bytes| raft::open::<LogId>(key, &bytes)).transpose();
    let index = |id: Option<LogId>| id.map(|id| id.index);
    ensure!(index(mark(PURGED)?) <= index(applied), "the state is older than the start of the Raft log. {CATCH_UP}");
    if let Some(vote) = old.value(MARKS, VOTE)? {
        new.set(MARKS, VOTE, &vote)?;
    }
    let committed = mark(COMMITTED)?.filter(|id| Some(id.index) > index(applied) && Some(id.index) <= last);
    for (key, id) in [(PURGED, applied), (COMMITTED, committed.or(applied))] {
        if let Some(id) = id {
            new.set(MARKS, key, &raft::seal(key, &id))?;
        }
    }
    Ok(())
}

/// Checks every invariant of the new state, and that it has as many rows as the old one wherever rows correspond.
fn verify(old: &dyn ReadStore, new: &dyn ReadStore) -> anyhow::Result<()> {
    if let Some(violation) = check(new)?.first() {
        bail!(
            "the converted index violates `{}` ({}). Run `ringmaster verify` of release 279eb89 on this directory",
            violation.invariant,
            violation.detail
        );
    }
    let count = |store, table| {
        let mut rows = 0_u64;
        each(store, table, |_, _| {
            rows += 1;
            Ok(())
        })
        .map(|()| rows)
    };
    use Table::{Entries, Garbage, Grants, Locks, Placements, Servers, Tokens, Users};
    for table in [Entries, Placements, Servers, Garbage, Users, Tokens, Grants, Locks] {
        let (before, after) = (count(old, table)?, count(new, table)?);
        ensure!(before == after, "the table {} has {before} rows, but {after} after the conversion", table.name());
    }
    Ok(())
}
