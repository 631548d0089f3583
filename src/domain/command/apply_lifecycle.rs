use std::collections::BTreeSet;

use super::{CommandHandler, Schema};
use crate::allowance::{ROW, WorkAllowance};
use crate::change::{DeleteOptions, StateChange, audit_log};
use crate::record::declare::record;
use crate::rows::{Entry, ExpiredItem, LifecycleCursor, LifecycleDay, LifecycleRule};
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::rules::{self, LifecycleEvaluator};
use crate::{FileId, Outcome, RejectionKind, StoreOverlay, Version, WallTime, safe_mode, tables};

const MAX_ITEMS: usize = 100;
/// The command stops after the item that brings it to this many rows.
const MAX_ROWS: usize = 600;
/// The number of times that removing an item reads all its ancestors: for its S3 key, its age, its locks, its retention
/// and the change feed. It is used to estimate the command's work.
const WALKS: usize = 10;

record! {
    /// Applies one step of the scan that enforces a bucket's lifecycle rules. It removes the listed items that are
    /// still expired at the time of this log entry. It skips the others, and items that the owner could not delete,
    /// such as a locked file.
    ///
    /// The outcome counts the items that were examined. If it says `more`, the cursor has not moved, and the remaining
    /// items need another command.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ApplyLifecycle as "step of the lifecycle scan" {
        pub bucket: FileId = 1,
        /// The revision of the bucket's settings that the scan saw.
        pub revision: u64 = 2,
        pub day: LifecycleDay = 3,
        /// At most 100.
        pub due: Vec<ExpiredItem> = 4,
        /// The position at which the scan continues. `None` ends the pass over the bucket.
        pub next: Option<LifecycleCursor> = 5,
    }
}

impl CommandHandler for ApplyLifecycle {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    // Delete markers and the trash add rows, and the job could use up the disks' reserve within minutes.
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let is_valid = self.due.len() <= MAX_ITEMS && self.day.ms > 0;
        let detail = "a step of the lifecycle scan has at most 100 items, and a day that is longer than zero";
        require(is_valid, RejectionKind::InvalidRequest, detail)?;
        let detail = "lifecycle rules are suspended in safe mode";
        require(!safe_mode::is_on(change.store)?, RejectionKind::StaleState, detail)?;
        let bucket = rules::lifecycle_bucket(change.store, self.bucket, self.revision)?;
        let bucket = bucket.ok_or_else(|| reject(RejectionKind::StaleState, "the bucket's settings have changed"))?;
        let rules = LifecycleEvaluator::new(change.store, bucket, None, self.day, change.clocks())?;

        let (mut touched, mut newest) = (BTreeSet::new(), None);
        for (examined, item) in (0..).zip(&self.due) {
            if touched.len() >= MAX_ROWS || WorkAllowance::default().is_spent(change.store)? {
                return Ok(Outcome::Progress { rows: examined, more: true });
            }
            // An item that is rejected halfway must leave no changes, and must not block the others.
            let mut overlay = StoreOverlay::new(change.store);
            let mut isolated = StateChange {
                store: &mut overlay,
                now: change.now,
                wall: change.wall,
                policy: change.policy.clone(),
                lock_tokens: Vec::new(),
                keeps_parents: false,
                replaced: false,
                removed_accounts: Vec::new(),
            };
            if split_rejection(remove(&mut isolated, &rules, *item, &mut newest))?.is_err() {
                continue;
            }
            for (table, key, value) in overlay.into_changes() {
                match value {
                    Some(value) => change.store.put(table, &key, &value)?,
                    None => change.store.delete(table, &key)?,
                }
                touched.insert((table, key));
            }
        }
        match &self.next {
            Some(next) => tables::put_lifecycle_cursor(change.store, self.bucket, next)?,
            None => tables::delete_lifecycle_cursor(change.store, self.bucket)?,
        }
        Ok(Outcome::Progress { rows: u32::try_from(self.due.len()).unwrap_or(u32::MAX), more: false })
    }
}

/// Removes an item if it is due. `newest` keeps the newest versions of the last file, whose items are adjacent.
fn remove(
    change: &mut StateChange<'_>,
    rules: &LifecycleEvaluator,
    item: ExpiredItem,
    newest: &mut Option<(FileId, Vec<Version>)>,
) -> Result<(), RuleError> {
    let record = |change: &mut StateChange<'_>, key: &str, version: Option<Version>, rule: &LifecycleRule| {
        audit_log::note_lifecycle(
            change,
            rules.bucket.owner,
            &format!("/{}/{key}", rules.bucket.name),
            version,
            &rule.id,
        )
    };
    match item {
        ExpiredItem::Current { file_id, version } => {
            let (entry, key, moves) = find(change, rules, file_id)?;
            let Some(file) = entry.file().filter(|file| file.current.version == version) else { return Ok(()) };
            let Some(rule) = rules.current(&key, &moves, &entry, file) else { return Ok(()) };
            let is_marker = file.current.marker;
            if is_marker {
                change.destroy_version(entry, version, false)?;
            } else {
                delete(change, &entry)?;
            }
            record(change, &key, is_marker.then_some(version), rule)?;
        }
        ExpiredItem::Noncurrent { file_id, version, successor } => {
            let (entry, key, moves) = find(change, rules, file_id)?;
            let old = tables::version(change.store, file_id, version)?.filter(|_| version < successor);
            let superseded_at = rules::written_at(change.store, &entry, successor)?;
            let (Some(file), Some(old), Some(superseded_at)) = (entry.file(), old, superseded_at) else {
                return Ok(());
            };
            let (_, newest) = match newest.take().filter(|(id, _)| *id == file_id) {
                Some(known) => newest.insert(known),
                None => newest.insert((file_id, rules.newest(change.store, &entry, file)?)),
            };
            if let Some(rule) = rules.noncurrent(&key, &moves, &old.file, superseded_at, newest) {
                change.destroy_version(entry, version, false)?;
                record(change, &key, Some(version), rule)?;
            }
        }
        ExpiredItem::Folder { file_id } => {
            let (entry, key, moves) = find(change, rules, file_id)?;
            if let Some(rule) = rules.folder(change.store, &key, &moves, &entry)? {
                delete(change, &entry)?;
                record(change, &key, None, rule)?;
            }
        }
        ExpiredItem::Upload { user, upload_id } => {
            if let Some(upload) = tables::upload(change.store, user, upload_id)?
                && rules.upload(change.store, user, &upload)?.is_some()
            {
                change.end_upload(user, upload_id)?;
            }
        }
    }
    Ok(())
}

/// Returns an entry below the bucket, its S3 key, and the times at which it and its ancestors were last moved.
fn find(
    change: &StateChange<'_>,
    rules: &LifecycleEvaluator,
    id: FileId,
) -> Result<(Entry, String, Vec<WallTime>), RuleError> {
    let entry = tables::entry(change.store, id)?.ok_or_else(rules::not_found)?;
    WorkAllowance::default().charge(change.store, WALKS * ROW * rules::depth_of(change.store, &entry)?);
    let key = rules.key_of(change.store, &entry)?.ok_or_else(rules::not_found)?;
    Ok((entry, key, rules::move_times(change.store, id)?))
}

/// Deletes as the owner's `DeleteObject` does: with a delete marker or into the trash, if the bucket has these.
fn delete(change: &mut StateChange<'_>, entry: &Entry) -> Result<(), RuleError> {
    let resolved = rules::resolve_as(change.store, entry.owner, entry.file_id)?;
    let options =
        DeleteOptions { recursive: false, permanently: false, precondition: None, lock: None, break_locks: false };
    change.delete(entry.owner, resolved, &options).map(drop)
}
