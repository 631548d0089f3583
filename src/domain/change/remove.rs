//! Removes one entry with all its related rows.

use super::StateChange;
use crate::rows::{Entry, EntryKind};
use crate::rule_error::split_rejection;
use crate::{Fault, FilePath, rules, tables};

/// Rows touched by removing an entry, apart from grants, properties and versions: the entry and its name. Child counts,
/// usage and server rows are shared with other removals.
const ROWS: u32 = 2;
/// A lock has up to four rows, and one for its expiry.
const ROWS_OF_LOCK: u32 = 5;
/// Maximum rows of an old version: two of its own, its content, a usage, a repair, and three for each of five copies.
const MAX_ROWS_OF_VERSION: u32 = 2 + 1 + 1 + 1 + 5 * 3;
/// Maximum old versions removed per step.
pub(crate) const MAX_VERSIONS_AT_ONCE: usize = 8;

/// The rows that putting a file into the trash touches.
const ROWS_OF_TRASHING: u32 = 8;
/// How long a locked file that was to be removed stays in the trash. If it is still locked then, it returns there.
const LOCKED_TRASH_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// The result of `remove_entry`.
pub(crate) struct EntryRemoval {
    /// The number of rows touched, slightly overestimated.
    pub(crate) rows: u32,
    /// Whether the entry has left its directory, rather than only some of its grants or versions.
    pub(crate) complete: bool,
}

impl StateChange<'_> {
    /// Removes a file or an empty directory. If it has more than `max_grants` grants, or too many old versions, only a
    /// batch of those is removed and the entry stays. Properties are few and are removed at once.
    ///
    /// A file with a version under object lock goes to its owner's trash instead, because a refusal would block the
    /// background removal of deleted entries (`Reap`).
    pub(crate) fn remove_entry(&mut self, entry: &Entry, max_grants: usize) -> Result<EntryRemoval, Fault> {
        let id = entry.file_id;
        let grantees = tables::grantees(self.store, id, max_grants + 1)?;
        for user in grantees.iter().take(max_grants) {
            tables::delete_grant(self.store, *user, id)?;
        }
        let mut rows = u32::try_from(grantees.len() * 2).unwrap_or(u32::MAX);
        if grantees.len() > max_grants {
            return Ok(EntryRemoval { rows, complete: false });
        }
        rows += u32::try_from(self.drop_properties(entry)?).unwrap_or(u32::MAX);
        if let Some(file) = entry.file() {
            let mut file = file.clone();
            let dropped = rules::check_destroy(&file.current, self.clocks(), false)
                .and_then(|()| self.drop_any_versions(id, entry.owner, &mut file, MAX_VERSIONS_AT_ONCE));
            let Ok(dropped) = split_rejection(dropped)? else {
                self.trash_locked_file(Entry {
                    kind: EntryKind::File(Box::new(file)),
                    properties: None,
                    ..entry.clone()
                })?;
                let versions =
                    MAX_ROWS_OF_VERSION.saturating_mul(u32::try_from(MAX_VERSIONS_AT_ONCE).unwrap_or(u32::MAX));
                return Ok(EntryRemoval { rows: rows + versions + ROWS_OF_TRASHING, complete: true });
            };
            rows += u32::try_from(dropped).unwrap_or(u32::MAX).saturating_mul(MAX_ROWS_OF_VERSION);
            if file.kept > 0 {
                let entry = Entry { kind: EntryKind::File(Box::new(file)), properties: None, ..entry.clone() };
                tables::put_entry(self.store, &entry)?;
                return Ok(EntryRemoval { rows, complete: false });
            }
            let content = if file.current.marker { 0 } else { self.drop_content_ref(file.current.content_id)? };
            rows += ROWS + u32::try_from(content).unwrap_or(u32::MAX);
            self.subtract_usage(entry.owner, file.current.size, 1)?;
        } else {
            rows += 3 + u32::from(tables::delete_retention(self.store, id)?) + tables::delete_bucket(self.store, id)?;
        }
        if rules::may_be_locked(self.store, entry)? {
            // Each further shared lock has two rows of its own.
            let further = tables::locks(self.store, id)?.iter().skip(1).map(|_| 2).sum::<u32>();
            self.end_lock(entry)?;
            rows += ROWS_OF_LOCK + further;
        }
        tables::delete_entry(self.store, entry)?;
        Ok(EntryRemoval { rows, complete: true })
    }

    /// Puts a locked file into its owner's trash. Its path may no longer be known, so it gets a name from its id.
    fn trash_locked_file(&mut self, entry: Entry) -> Result<(), Fault> {
        let path = FilePath::from_components(vec![format!("locked-{}", entry.file_id)]).unwrap_or_default();
        let owner = entry.owner;
        self.move_to_trash(entry, path, owner, LOCKED_TRASH_MS)
    }
}
