//! Removes the permanently deleted subtrees under `REAP_PARENT`, depth first, and then unreferenced contents.
//!
//! `Meta` stores the cursor at which the last batch ended. Scanning for the first remaining row instead would pass over
//! the LSM tombstones of all earlier removals, which is quadratic in the size of the directory. The cursor stays valid
//! because only `Reap` changes these subtrees. New subtrees may sort before the cursor; they are found when the scan
//! reaches the end and restarts.

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{DeadContent, REAP_PARENT};
use crate::rule_error::RuleError;
use crate::simulation::{DomainRarePath, tuned_count};
use crate::tables::{self, keys};
use crate::{ClusterTime, Fault, FileId, Outcome, Table};

/// A command touches about a thousand rows.
const MAX_ROWS: u32 = 1000;
/// Maximum scans per command. Entering a directory removes no row, and a restored tree may be deeper than any valid
/// path.
const MAX_SCANS: u32 = 250;
/// A content's own row, and its row in the list of dead contents.
const ROWS_OF_CONTENT: u32 = 2;

/// The rows read per scan of a directory or of the dead contents.
fn page_rows() -> usize {
    tuned_count("reaper page", 16, 1..=6)
}

/// A directory under `REAP_PARENT` and a key of `Names`. All of the directory's entries before that key have been
/// removed.
struct ReapCursor {
    directory: FileId,
    from: Vec<u8>,
}

impl ReapCursor {
    fn start(directory: FileId) -> Self {
        Self { directory, from: keys::entry(directory).to_vec() }
    }
}

record! {
    /// Removes a batch of permanently deleted entries and dead contents.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Reap as "reaping" {
        /// The number of rows after which to stop; capped at 1,000. The last entry can exceed it by about 200 rows if
        /// it has properties and old versions.
        pub limit: u32 = 1,
        /// To free space, contents that lost their last reference before this time are released early. No running read
        /// needs them.
        pub unread_before: ClusterTime = 2,
    }
}

impl CommandHandler for Reap {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    // During a restore, a permanently deleted directory may arrive before its children, and would be removed as empty.
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let limit = self.limit.clamp(1, MAX_ROWS);
        let (mut rows, mut scans) = (0, 0);
        let mut cursor = match tables::reaped_through(change.store)? {
            Some(from) => ReapCursor { directory: keys::read_name(&from)?.0, from },
            None => ReapCursor::start(REAP_PARENT),
        };
        while rows < limit && scans < MAX_SCANS {
            scans += 1;
            if !reap_from(change, &mut cursor, limit, &mut rows)? {
                tables::put_reaped_through(change.store, None)?;
                let more = reap_contents(change, limit, self.unread_before, &mut rows)?;
                return Ok(Outcome::Progress { rows, more });
            }
        }
        let has_pending = cursor.directory != REAP_PARENT || tables::has_children(change.store, REAP_PARENT)?;
        tables::put_reaped_through(change.store, has_pending.then_some(cursor.from))?;
        let more = has_pending || !tables::dead(change.store, change.now, self.unread_before, 1)?.is_empty();
        Ok(Outcome::Progress { rows: rows.max(u32::from(more)), more })
    }
}

/// Scans one page of the cursor's directory: removes files, descends into the first subdirectory or, if the directory
/// is empty, removes it and ascends. Returns `false` if nothing is left to remove.
fn reap_from(change: &mut StateChange<'_>, cursor: &mut ReapCursor, limit: u32, rows: &mut u32) -> Result<bool, Fault> {
    let children = tables::children_with_deleted(change.store, cursor.directory, &cursor.from, page_rows())?;
    if children.is_empty() {
        return leave_directory(change, cursor, limit, rows);
    }
    for (key, id) in children {
        let Some(entry) = tables::entry(change.store, id)? else {
            // Remove a dangling name, which would otherwise block all later entries.
            change.store.delete(Table::Names, &key)?;
            *rows = rows.saturating_add(1);
            cursor.from = keys::after(&key);
            continue;
        };
        if entry.is_directory() {
            *cursor = ReapCursor::start(id);
            return Ok(true);
        }
        let removal = change.remove_entry(&entry, grants_within(limit.saturating_sub(*rows)))?;
        *rows = rows.saturating_add(removal.rows);
        if !removal.complete {
            // Resume at this entry. Skipping it would remove its directory as empty and orphan it.
            cursor.from = key;
            break;
        }
        cursor.from = keys::after(&key);
        if *rows >= limit {
            break;
        }
    }
    Ok(true)
}

fn leave_directory(
    change: &mut StateChange<'_>,
    cursor: &mut ReapCursor,
    limit: u32,
    rows: &mut u32,
) -> Result<bool, Fault> {
    if cursor.directory == REAP_PARENT {
        let start = ReapCursor::start(REAP_PARENT);
        let started = cursor.from == start.from;
        *cursor = start;
        return Ok(!started);
    }
    let Some(directory) = tables::entry(change.store, cursor.directory)? else {
        *cursor = ReapCursor::start(REAP_PARENT);
        return Ok(true);
    };
    let key = tables::name_key(&directory);
    let removal = change.remove_entry(&directory, grants_within(limit.saturating_sub(*rows)))?;
    *rows = rows.saturating_add(removal.rows);
    if removal.complete {
        *cursor = ReapCursor { directory: directory.parent, from: keys::after(&key) };
    }
    Ok(true)
}

/// Releases the remaining extents of dead contents. Returns whether more are due.
fn reap_contents(
    change: &mut StateChange<'_>,
    limit: u32,
    unread_before: ClusterTime,
    rows: &mut u32,
) -> Result<bool, Fault> {
    let before = *rows;
    let more = reap_content_batch(change, limit, unread_before, rows)?;
    if *rows > before {
        tables::note_dead_from(change.store, change.now)?;
    }
    Ok(more)
}

fn reap_content_batch(
    change: &mut StateChange<'_>,
    limit: u32,
    unread_before: ClusterTime,
    rows: &mut u32,
) -> Result<bool, Fault> {
    for (due, id, row) in tables::dead(change.store, change.now, unread_before, page_rows())? {
        if *rows >= limit {
            return Ok(true);
        }
        if let Some(until) = tables::pinned_until(change.store, id)? {
            DomainRarePath::PinnedContentKept.reached();
            let later = until.max(change.now.plus_ms(1000));
            tables::delete_dead(change.store, due, id)?;
            tables::put_dead(change.store, later, id, &DeadContent { since: change.now, ..row })?;
            *rows = rows.saturating_add(ROWS_OF_CONTENT);
            continue;
        }
        let (released, left) = change.reap_content(id, row, limit.saturating_sub(*rows) as usize)?;
        *rows = rows.saturating_add(u32::try_from(released).unwrap_or(u32::MAX)).saturating_add(ROWS_OF_CONTENT);
        if let Some(left) = left {
            tables::put_dead(change.store, due, id, &left)?;
            return Ok(true);
        }
        tables::delete_dead(change.store, due, id)?;
    }
    Ok(!tables::dead(change.store, change.now, unread_before, 1)?.is_empty())
}

/// A grant has two rows.
fn grants_within(rows: u32) -> usize {
    (rows / 2).max(1) as usize
}
