//! The lifecycle scan finds the items that a bucket's rules expire, one bounded step at a time. The leader's job and
//! the dry run share it.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::QueryResult;
use crate::command::ApplyLifecycle;
use crate::path::MAX_COMPONENTS;
use crate::record::Record;
use crate::rows::{
    Entry, ExpiredItem, File, Lifecycle, LifecycleCursor, LifecycleDay, LifecycleScanPosition, ScanLevel, Upload,
    VersionId,
};
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::rules::{self, ClockReadings, LifecycleEvaluator};
use crate::simulation::tuned_count;
use crate::tables::{self, keys};
use crate::terms::FileRef;
use crate::{ClusterTime, Fault, FileId, ReadStore, RejectionKind, Table, UserId, WallTime, safe_mode};

/// Items per command. Reads wait while a command is applied. Batches of `Reap`, which also removes files, do not
/// disturb them at this size.
const STEP_ITEMS: usize = 40;
/// Names, versions and uploads that a step of the job examines. It exceeds the depth of any path, so every step
/// advances.
const STEP_READS: usize = 500;
const PREVIEW_ITEMS: usize = 500;
const PREVIEW_READS: usize = 5000;
/// Rows per scan of a table.
const PAGE: usize = 64;
/// Longer than the encoding of a cursor at the deepest path.
const MAX_CURSOR_BYTES: usize = 16 * 1024;
/// `NoteClock` is proposed when the log has had no entry for this long. A new leader resumes cluster time from the last
/// entry, so the idle time since then would not count towards the ages of objects.
const MAX_UNRECORDED_MS: u64 = 10 * 60 * 1000;

/// The times against which a scan evaluates rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LifecycleTime {
    pub now: ClusterTime,
    pub wall: WallTime,
    pub day: LifecycleDay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LifecycleAction {
    Expire,
    ExpireNoncurrent,
    RemoveMarker,
    AbortUpload,
}

impl LifecycleAction {
    /// The word that the APIs use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Expire => "expire",
            Self::ExpireNoncurrent => "expire-noncurrent",
            Self::RemoveMarker => "remove-marker",
            Self::AbortUpload => "abort-upload",
        }
    }
}

/// An object, version or upload that a rule makes due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueLifecycleItem {
    pub key: String,
    pub action: LifecycleAction,
    /// `None` for a folder object or an upload.
    pub version: Option<VersionId>,
    pub size: u64,
    /// The rule's id.
    pub rule: String,
    item: ExpiredItem,
}

/// A page of a dry run. It may be empty and still have a successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifecyclePreview {
    pub due: Vec<DueLifecycleItem>,
    pub next: Option<String>,
}

/// A bucket that has lifecycle rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifecycleBucket {
    pub bucket: FileId,
    pub revision: u64,
    /// The position of the unfinished pass, if any.
    pub cursor: Option<LifecycleCursor>,
}

/// The lifecycle work that the leader has pending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleWork {
    /// Empty in safe mode and during a restore.
    pub buckets: Vec<LifecycleBucket>,
    /// `NoteClock` should be proposed.
    pub note_clock: bool,
}

/// Lists the leader's pending lifecycle work. It reads only rows that are held in memory.
///
/// # Errors
/// When the storage fails.
pub fn lifecycle_work(store: &dyn ReadStore, time: LifecycleTime) -> Result<LifecycleWork, Fault> {
    let (mut work, mut buckets) = (LifecycleWork::default(), tables::buckets(store)?);
    buckets.retain(|(_, row)| row.has_lifecycle);
    if buckets.is_empty() || super::backup::is_restoring(store)? {
        return Ok(work);
    }
    work.note_clock = tables::clock_steps(store)?.note(time.now, time.wall)
        || tables::cluster_time(store)?.plus_ms(MAX_UNRECORDED_MS) < time.now;
    if !safe_mode::is_on(store)? {
        for (bucket, row) in buckets {
            let cursor = tables::lifecycle_cursor(store, bucket)?;
            work.buckets.push(LifecycleBucket { bucket, revision: row.revision, cursor });
        }
    }
    Ok(work)
}

/// The next step of a pass, which starts at `from.cursor`, as the command that carries it out. `None` if the bucket is
/// in the trash or its settings have changed.
///
/// # Errors
/// When the storage fails.
pub fn lifecycle_step(
    store: &dyn ReadStore,
    from: &LifecycleBucket,
    time: LifecycleTime,
) -> Result<Option<ApplyLifecycle>, Fault> {
    let LifecycleBucket { bucket, revision, cursor } = from;
    let Some(entry) = rules::lifecycle_bucket(store, *bucket, *revision)? else { return Ok(None) };
    let rules =
        LifecycleEvaluator::new(store, entry, None, time.day, ClockReadings { now: time.now, wall: time.wall })?;
    let items = tuned_count("lifecycle step", STEP_ITEMS, 1..=4);
    let (due, next) = LifecycleScan::run(store, &rules, cursor.as_ref(), items, STEP_READS)?;
    let due = due.iter().map(|due| due.item).collect();
    Ok(Some(ApplyLifecycle { bucket: *bucket, revision: *revision, day: time.day, due, next }))
}

/// Lists the items that the bucket's rules, or the `unsaved` ones, would remove now. Only the owner may do this.
///
/// # Errors
/// When the storage fails.
pub fn lifecycle_preview(
    store: &dyn ReadStore,
    user: UserId,
    bucket: &FileRef,
    unsaved: Option<Lifecycle>,
    cursor: Option<&str>,
    time: LifecycleTime,
) -> QueryResult<LifecyclePreview> {
    let preview = || -> Result<LifecyclePreview, RuleError> {
        let resolved = rules::own_bucket(store, user, bucket)?;
        rules::denied_operations::check_lifecycle_preview(store, user, &resolved)?;
        let entry = resolved.entry;
        unsaved.as_ref().map_or(Ok(()), rules::check_lifecycle)?;
        let cursor = cursor.map(read_cursor).transpose()?;
        let rules =
            LifecycleEvaluator::new(store, entry, unsaved, time.day, ClockReadings { now: time.now, wall: time.wall })?;
        let (due, next) = LifecycleScan::run(store, &rules, cursor.as_ref(), PREVIEW_ITEMS, PREVIEW_READS)?;
        Ok(LifecyclePreview { due, next: next.map(|next| URL_SAFE_NO_PAD.encode(next.to_bytes())) })
    };
    split_rejection(preview())
}

fn read_cursor(text: &str) -> Result<LifecycleCursor, RuleError> {
    let bytes = (text.len() <= MAX_CURSOR_BYTES).then(|| URL_SAFE_NO_PAD.decode(text).ok()).flatten();
    let cursor = bytes.and_then(|bytes| LifecycleCursor::from_bytes(&bytes).ok());
    cursor.ok_or_else(|| reject(RejectionKind::InvalidRequest, "the cursor is not valid: start again without it"))
}

/// One step. Its methods return whether they have finished their part; if not, `next` says where they stopped.
///
/// A cursor only selects among the entries that the walk reaches from the bucket, so a stale or forged one leads
/// nowhere else.
struct LifecycleScan<'a> {
    store: &'a dyn ReadStore,
    rules: &'a LifecycleEvaluator,
    within: Option<LifecycleScanPosition>,
    /// The move times of the entry that is being examined, and of the directories above it.
    moves: Vec<WallTime>,
    due: Vec<DueLifecycleItem>,
    /// A step may exceed this by the current version of its last file, and by that file's folder.
    max_items: usize,
    reads_left: usize,
    next: LifecycleCursor,
}

impl<'a> LifecycleScan<'a> {
    fn run(
        store: &'a dyn ReadStore,
        rules: &'a LifecycleEvaluator,
        from: Option<&LifecycleCursor>,
        max_items: usize,
        reads_left: usize,
    ) -> Result<(Vec<DueLifecycleItem>, Option<LifecycleCursor>), Fault> {
        let within = from.and_then(|from| from.within);
        let moves = Vec::from_iter(rules.bucket.moved_at);
        let mut scan =
            Self { store, rules, within, moves, due: Vec::new(), max_items, reads_left, next: Default::default() };
        let (levels, upload) = from.map_or((&[][..], &[][..]), |from| (&from.levels, &from.upload));
        let skips_tree = !upload.is_empty() || !rules.concerns("");
        let is_finished = (skips_tree || scan.directory(rules.bucket.file_id, "", levels)?)
            && (!rules.concerns_uploads() || scan.uploads(upload)?);
        scan.next.levels.reverse();
        Ok((scan.due, (!is_finished).then_some(scan.next)))
    }

    /// Accounts for one more row, unless the step is over.
    fn charge_row(&mut self) -> bool {
        self.reads_left = self.reads_left.saturating_sub(1);
        self.reads_left > 0 && self.due.len() < self.max_items
    }

    fn directory(&mut self, directory: FileId, prefix: &str, resume: &[ScanLevel]) -> Result<bool, Fault> {
        let (mut from, deeper) = match resume {
            [level, deeper @ ..] if level.directory == directory => (level.from.clone(), deeper),
            _ => (Vec::new(), &[][..]),
        };
        loop {
            let names = tables::children_with_deleted(self.store, directory, &from, PAGE)?;
            let is_last = names.len() < PAGE;
            for (name_key, id) in names {
                if !self.charge_row() || (self.may_concern(prefix, &name_key) && !self.entry(id, prefix, deeper)?) {
                    self.next.levels.push(ScanLevel { directory, from: name_key });
                    return Ok(false);
                }
                from = keys::after(&name_key);
            }
            if is_last {
                return Ok(true);
            }
        }
    }

    /// Decides by the name alone, which saves reading the entries outside the rules' prefixes.
    fn may_concern(&self, prefix: &str, name_key: &[u8]) -> bool {
        let name = String::from_utf8_lossy(name_key.get(size_of::<FileId>()..).unwrap_or_default());
        self.rules.concerns(&[prefix, super::key_segment(name.trim_end_matches(['\0', '/']))].concat())
    }

    fn entry(&mut self, id: FileId, prefix: &str, resume: &[ScanLevel]) -> Result<bool, Fault> {
        let Some(entry) = tables::entry(self.store, id)? else { return Ok(true) };
        let above = self.moves.len();
        self.moves.extend(entry.moved_at);
        let is_finished = self.examine(&entry, prefix, resume);
        self.moves.truncate(above);
        is_finished
    }

    fn examine(&mut self, entry: &Entry, prefix: &str, resume: &[ScanLevel]) -> Result<bool, Fault> {
        let (id, key) = (entry.file_id, [prefix, &rules::key_part(entry)].concat());
        if let Some(file) = entry.file() {
            return self.file(key, entry, file);
        }
        // Only a damaged index nests deeper.
        if !self.rules.concerns(&key) || key.matches('/').count() > MAX_COMPONENTS {
            return Ok(true);
        }
        if !self.directory(id, &key, resume)? {
            return Ok(false);
        }
        if let Some(rule) = self.rules.folder(self.store, &key, &self.moves, entry)? {
            let (action, item) = (LifecycleAction::Expire, ExpiredItem::Folder { file_id: id });
            self.due.push(DueLifecycleItem { key, action, version: None, size: 0, rule: rule.id.clone(), item });
        }
        Ok(true)
    }

    fn file(&mut self, key: String, entry: &Entry, file: &File) -> Result<bool, Fault> {
        if file.kept > 0 && self.rules.concerns_noncurrent(&key) && !self.noncurrent(&key, entry, file)? {
            return Ok(false);
        }
        if let Some(rule) = self.rules.current(&key, &self.moves, entry, file) {
            let (file_id, current) = (entry.file_id, &file.current);
            self.due.push(DueLifecycleItem {
                key,
                action: if current.marker { LifecycleAction::RemoveMarker } else { LifecycleAction::Expire },
                version: Some(file.id_of(file_id, current.version)),
                size: current.size,
                rule: rule.id.clone(),
                item: ExpiredItem::Current { file_id, version: current.version },
            });
        }
        Ok(true)
    }

    /// Examines the older versions, newest first.
    fn noncurrent(&mut self, key: &str, entry: &Entry, file: &File) -> Result<bool, Fault> {
        let (file_id, current) = (entry.file_id, file.current.version);
        let start = LifecycleScanPosition { file_id, below: current, successor: current };
        let mut at = self.within.filter(|within| within.file_id == file_id).unwrap_or(start);
        let mut superseded_at = rules::written_at(self.store, entry, at.successor)?.unwrap_or_else(|| {
            at.successor = current;
            entry.modified_at
        });
        let newest = self.rules.newest(self.store, entry, file)?;
        self.reads_left = self.reads_left.saturating_sub(newest.len());
        loop {
            let versions = tables::versions_below(self.store, file_id, at.below, PAGE)?;
            for old in &versions {
                if !self.charge_row() {
                    self.next.within = Some(at);
                    return Ok(false);
                }
                let version = old.file.version;
                match self.rules.noncurrent(key, &self.moves, &old.file, superseded_at, &newest) {
                    Some(rule) => self.due.push(DueLifecycleItem {
                        key: key.to_owned(),
                        action: LifecycleAction::ExpireNoncurrent,
                        version: Some(file.id_of(file_id, version)),
                        size: old.file.size,
                        rule: rule.id.clone(),
                        item: ExpiredItem::Noncurrent { file_id, version, successor: at.successor },
                    }),
                    None => (at.successor, superseded_at) = (version, old.made_at),
                }
                at.below = version;
            }
            if versions.len() < PAGE {
                return Ok(true);
            }
        }
    }

    /// Uploads are keyed by the user who sends them, so those of all users are examined.
    fn uploads(&mut self, from: &[u8]) -> Result<bool, Fault> {
        let mut from = from.to_vec();
        loop {
            let rows = self.store.scan(Table::Uploads, &from, None, PAGE)?;
            let is_last = rows.len() < PAGE;
            for (row_key, value) in rows {
                if !self.charge_row() {
                    self.next.upload = row_key;
                    return Ok(false);
                }
                let (user, upload_id) = keys::read_upload(&row_key, Table::Uploads)?;
                let upload = Upload::from_bytes(&value)?;
                if let Some((key, rule)) = self.rules.upload(self.store, user, &upload)? {
                    let (action, item) = (LifecycleAction::AbortUpload, ExpiredItem::Upload { user, upload_id });
                    let size = upload.parts.map_or(0, |parts| parts.bytes);
                    self.due.push(DueLifecycleItem { key, action, version: None, size, rule: rule.id.clone(), item });
                }
                from = keys::after(&row_key);
            }
            if is_last {
                return Ok(true);
            }
        }
    }
}

/// A bucket's rules, for the expiry dates that responses announce. The caller must have authorised access to the
/// object.
///
/// # Errors
/// When the storage fails.
pub fn bucket_lifecycle(store: &dyn ReadStore, bucket: FileId) -> Result<Option<Lifecycle>, Fault> {
    tables::bucket_lifecycle(store, bucket)
}

/// When an entry or a directory above it was last moved. The caller must have authorised access to the entry.
///
/// # Errors
/// When the storage fails.
pub fn last_moved_at(store: &dyn ReadStore, id: FileId) -> Result<Option<WallTime>, Fault> {
    Ok(rules::move_times(store, id)?.into_iter().max())
}
