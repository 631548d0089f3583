//! The rows of `Meta` used by the scan that applies buckets' lifecycle rules: its cursors, and a history of jumps of
//! the wall clock. They are not backed up: without them a scan starts again.

use super::{keys, read, write};
use crate::rows::{ClockSteps, LifecycleCursor};
use crate::{ClusterTime, Fault, FileId, ReadStore, Store, Table, WallTime};

const CLOCK: &[u8] = b"lifecycle.clock";
/// The key prefix of a bucket's scan cursor; the bucket's id follows it. The row exists only during a pass that takes
/// more than one command.
const CURSOR: &[u8] = b"lifecycle.cursor.";

fn cursor_key(bucket: FileId) -> Vec<u8> {
    [CURSOR, &keys::entry(bucket)].concat()
}

pub(crate) fn lifecycle_cursor(store: &dyn ReadStore, bucket: FileId) -> Result<Option<LifecycleCursor>, Fault> {
    read(store, Table::Meta, &cursor_key(bucket))
}

/// The buckets that have a cursor, at most `limit` of them.
pub(crate) fn lifecycle_passes(store: &dyn ReadStore, limit: usize) -> Result<Vec<FileId>, Fault> {
    let rows = store.scan(Table::Meta, CURSOR, keys::end_of(CURSOR).as_deref(), limit)?;
    rows.iter().map(|(key, _)| keys::read_u64(&key[CURSOR.len()..], Table::Meta).map(FileId)).collect()
}

pub(crate) fn put_lifecycle_cursor(store: &mut dyn Store, bucket: FileId, at: &LifecycleCursor) -> Result<(), Fault> {
    write(store, Table::Meta, &cursor_key(bucket), at)
}

pub(crate) fn delete_lifecycle_cursor(store: &mut dyn Store, bucket: FileId) -> Result<(), Fault> {
    store.delete(Table::Meta, &cursor_key(bucket))
}

pub(crate) fn clock_steps(store: &dyn ReadStore) -> Result<ClockSteps, Fault> {
    Ok(read(store, Table::Meta, CLOCK)?.unwrap_or_default())
}

pub(crate) fn note_clock(store: &mut dyn Store, now: ClusterTime, wall: WallTime) -> Result<(), Fault> {
    let steps = clock_steps(store)?;
    add_reading(store, steps, now, wall)
}

fn add_reading(store: &mut dyn Store, mut steps: ClockSteps, now: ClusterTime, wall: WallTime) -> Result<(), Fault> {
    if steps.note(now, wall) { write(store, Table::Meta, CLOCK, &steps) } else { Ok(()) }
}

/// As [`note_clock`], but does nothing if the cluster has never had lifecycle rules. Every command calls this, so that
/// a jump of the wall clock is always recorded if a version is written under the wrong time.
pub(crate) fn follow_clock(store: &mut dyn Store, now: ClusterTime, wall: WallTime) -> Result<(), Fault> {
    read(store, Table::Meta, CLOCK)?.map_or(Ok(()), |steps| add_reading(store, steps, now, wall))
}

/// Restarts a bucket's scan after its rules have changed. It also records the current wall clock, to which the dates in
/// the rules refer.
pub(crate) fn restart_lifecycle(
    store: &mut dyn Store,
    bucket: FileId,
    now: ClusterTime,
    wall: WallTime,
) -> Result<(), Fault> {
    delete_lifecycle_cursor(store, bucket)?;
    note_clock(store, now, wall)
}
