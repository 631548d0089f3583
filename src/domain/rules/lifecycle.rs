//! Validates lifecycle rules, and decides which items they make due for removal. The scan and the command that deletes
//! share these decisions.

use std::collections::BTreeSet;

use super::object_lock::{ClockReadings, check_destroy, check_destroy_folder};
use crate::attributes::NamedText;
use crate::path::MAX_COMPONENTS;
use crate::record::Record;
use crate::rows::{ClockSteps, Entry, File, FileVersion, Lifecycle, LifecycleDay, LifecycleRule, NO_PARENT, Upload};
use crate::rule_error::{RuleError, require};
use crate::segments::key_segment;
use crate::terms::UploadPurpose;
use crate::{ClusterTime, Fault, FileId, ReadStore, RejectionKind, UserId, Version, WallTime, tables};

/// Amazon's limits.
const MAX_RULES: usize = 1000;
const MAX_ID_BYTES: usize = 255;
const MAX_PREFIX_BYTES: usize = 1024;
const MAX_NEWER_NONCURRENT: u32 = 100;
/// Maximum size of the encoded rules. Every command of the scan reads them.
const MAX_BYTES: usize = 128 * 1024;
/// These keep every expiry date before the year 10000, the last one that HTTP can express.
const MAX_DAYS: u32 = 1_000_000;
const MAX_DATE: WallTime = WallTime(253_402_214_400_000);

pub(crate) fn check_lifecycle(lifecycle: &Lifecycle) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    let detail = "a lifecycle configuration needs 1 to 1,000 rules";
    require((1..=MAX_RULES).contains(&lifecycle.rules.len()), invalid, detail)?;
    let detail = "a lifecycle configuration is limited to 128 KiB: remove some rules";
    require(lifecycle.to_bytes().len() <= MAX_BYTES, invalid, detail)?;
    let mut ids = BTreeSet::new();
    for rule in &lifecycle.rules {
        let is_named = (1..=MAX_ID_BYTES).contains(&rule.id.len()) && !rule.id.chars().any(char::is_control);
        require(is_named, invalid, "the ID of a lifecycle rule needs 1 to 255 bytes, without control characters")?;
        require(ids.insert(&rule.id), invalid, "two lifecycle rules have the same ID: rename one")?;
        check_filter(rule)?;
        check_actions(rule)?;
    }
    Ok(())
}

const fn has_size(rule: &LifecycleRule) -> bool {
    rule.larger_than.is_some() || rule.smaller_than.is_some()
}

fn check_filter(rule: &LifecycleRule) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    let prefix = rule.key_prefix();
    let detail = "the prefix of a lifecycle rule is limited to 1,024 bytes, without control characters";
    require(prefix.len() <= MAX_PREFIX_BYTES && !prefix.chars().any(char::is_control), invalid, detail)?;
    let is_bare = rule.prefix.is_some() && rule.tags.is_empty() && !has_size(rule);
    require(!rule.bare_prefix || is_bare, invalid, "a lifecycle rule has either a Prefix or a Filter: use the Filter")?;
    super::attributes::check_tags(&rule.tags)?;
    let (above, below) = (rule.larger_than.unwrap_or(0), rule.smaller_than.unwrap_or(i64::MAX.unsigned_abs()));
    let detail = "ObjectSizeLessThan must be greater than ObjectSizeGreaterThan and than 0, and less than 2^63";
    require(above < below && i64::try_from(below).is_ok(), invalid, detail)
}

fn check_actions(rule: &LifecycleRule) -> Result<(), RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    let aborts = rule.abort_upload_days.is_some();
    require(rule.expires_objects() || aborts, invalid, "a lifecycle rule needs at least one action")?;
    let mut periods = [rule.expire_days, rule.noncurrent_days, rule.abort_upload_days].into_iter().flatten();
    let detail = "a number of days in a lifecycle rule must be between 1 and 1,000,000";
    require(periods.all(|days| (1..=MAX_DAYS).contains(&days)), invalid, detail)?;
    let is_midnight = |date: WallTime| date.0.is_multiple_of(LifecycleDay::REAL.ms) && date <= MAX_DATE;
    require(rule.expire_date.is_none_or(is_midnight), invalid, "an expiration date must be a midnight in UTC")?;
    let markers = rule.expire_markers == Some(true);
    let kinds = [rule.expire_days.is_some(), rule.expire_date.is_some(), markers];
    let detail = "an Expiration has only one of Days, Date and ExpiredObjectDeleteMarker: use separate rules";
    require(kinds.into_iter().filter(|is_set| *is_set).count() <= 1, invalid, detail)?;
    let is_bounded = rule.newer_noncurrent.is_none_or(|count| (1..=MAX_NEWER_NONCURRENT).contains(&count));
    require(is_bounded, invalid, "NewerNoncurrentVersions must be between 1 and 100")?;
    let detail = "delete markers and unfinished uploads have no tags or size: give them a rule with only a prefix";
    require(!(markers || aborts) || (rule.tags.is_empty() && !has_size(rule)), invalid, detail)
}

/// One bucket's rules at one moment. Each decision returns the rule that makes the item due.
///
/// A period is over only if both the wall clock and cluster time say so: see [`ClockSteps`]. It starts no earlier than
/// the object got its key, so each decision takes the object's [`move_times`] as `moves`.
pub(crate) struct LifecycleEvaluator {
    pub(crate) bucket: Entry,
    /// Only the enabled rules.
    rules: Vec<LifecycleRule>,
    is_versioned: bool,
    /// When the rules were saved, or later.
    saved_at: ClusterTime,
    day: LifecycleDay,
    clocks: ClockReadings,
    steps: ClockSteps,
}

impl LifecycleEvaluator {
    /// Uses the bucket's saved rules, unless `unsaved` ones are given.
    pub(crate) fn new(
        store: &dyn ReadStore,
        bucket: Entry,
        unsaved: Option<Lifecycle>,
        day: LifecycleDay,
        clocks: ClockReadings,
    ) -> Result<Self, Fault> {
        let row = tables::bucket(store, bucket.file_id)?.unwrap_or_default();
        let (Lifecycle { mut rules, .. }, saved_at) = match unsaved {
            Some(lifecycle) => (lifecycle, clocks.now),
            None => (tables::bucket_lifecycle(store, bucket.file_id)?.unwrap_or_default(), ClusterTime(row.revision)),
        };
        rules.retain(|rule| rule.enabled);
        let mut steps = tables::clock_steps(store)?;
        steps.note(clocks.now, clocks.wall);
        Ok(Self { bucket, rules, is_versioned: row.versioning.is_some(), saved_at, day, clocks, steps })
    }

    /// Whether a rule can expire an object whose key starts with `prefix`.
    pub(crate) fn concerns(&self, prefix: &str) -> bool {
        let overlaps = |own: &str| prefix.starts_with(own) || own.starts_with(prefix);
        self.rules.iter().any(|rule| rule.expires_objects() && overlaps(rule.key_prefix()))
    }

    /// Whether a rule can expire a non-current version of this key. Without versioning, retention governs old versions.
    pub(crate) fn concerns_noncurrent(&self, key: &str) -> bool {
        self.is_versioned
            && self.rules.iter().any(|rule| rule.expires_noncurrent() && key.starts_with(rule.key_prefix()))
    }

    pub(crate) fn concerns_uploads(&self) -> bool {
        self.rules.iter().any(|rule| rule.abort_upload_days.is_some())
    }

    /// The S3 key of a live or deleted entry, or `None` if it is not below the bucket.
    pub(crate) fn key_of(&self, store: &dyn ReadStore, entry: &Entry) -> Result<Option<String>, Fault> {
        let (mut key, mut parent) = (key_part(entry), entry.parent);
        for _ in 0..MAX_COMPONENTS {
            if parent == self.bucket.file_id {
                return Ok(Some(key));
            }
            let Some(directory) = tables::entry(store, parent)?.filter(|above| above.parent != NO_PARENT) else {
                break;
            };
            key.insert_str(0, &key_part(&directory));
            parent = directory.parent;
        }
        Ok(None)
    }

    /// Whether `days` have passed since the write and since every move. Each timestamp is checked separately, because
    /// after a jump of the wall clock the highest one need not be the most recent.
    fn is_older(&self, written_at: WallTime, moves: &[WallTime], days: u32) -> bool {
        [written_at].iter().chain(moves).all(|&stamp| {
            let end = self.day.after(stamp, days);
            end <= self.clocks.wall && Some(end) <= self.steps.steady_since_stamp(stamp, self.clocks.now)
        })
    }

    fn has_passed(&self, date: WallTime) -> bool {
        date <= self.clocks.wall && Some(date) <= self.steps.steady_since(self.saved_at, self.clocks.now)
    }

    fn expires(&self, rule: &LifecycleRule, modified_at: WallTime, moves: &[WallTime]) -> bool {
        rule.expire_days.is_some_and(|days| self.is_older(modified_at, moves, days))
            || rule.expire_date.is_some_and(|date| self.has_passed(date))
    }

    /// A delete marker is due only as the sole version: removing it earlier would bring an older version back.
    pub(crate) fn current(&self, key: &str, moves: &[WallTime], entry: &Entry, file: &File) -> Option<&LifecycleRule> {
        let current = &file.current;
        if current.marker && file.kept > 0 {
            return None;
        }
        self.rules.iter().find(|rule| {
            rule.selects(key, current.size, tags(current))
                && ((current.marker && rule.expire_markers == Some(true))
                    || self.expires(rule, entry.modified_at, moves))
        })
    }

    /// The numbers of as many of the newest non-current versions as any rule spares.
    pub(crate) fn newest(&self, store: &dyn ReadStore, entry: &Entry, file: &File) -> Result<Vec<Version>, Fault> {
        let Some(count) = self.rules.iter().filter_map(|rule| rule.newer_noncurrent).max() else {
            return Ok(Vec::new());
        };
        let newest = tables::versions_below(store, entry.file_id, file.current.version, count as usize)?;
        Ok(newest.iter().map(|old| old.file.version).collect())
    }

    /// `superseded_at` is when a newer version was written, and `newest` comes from [`Self::newest`].
    pub(crate) fn noncurrent(
        &self,
        key: &str,
        moves: &[WallTime],
        old: &FileVersion,
        superseded_at: WallTime,
        newest: &[Version],
    ) -> Option<&LifecycleRule> {
        if !self.is_versioned || check_destroy(old, self.clocks, false).is_err() {
            return None;
        }
        let newer = newest.iter().filter(|version| **version > old.version).count();
        self.rules.iter().find(|rule| {
            rule.expires_noncurrent()
                && rule.selects(key, old.size, tags(old))
                && rule.newer_noncurrent.is_none_or(|spared| newer >= spared as usize)
                && rule.noncurrent_days.is_none_or(|days| self.is_older(superseded_at, moves, days))
        })
    }

    /// A folder object is due only when it is empty, and never while a share, a key or another setting depends on it.
    pub(crate) fn folder(
        &self,
        store: &dyn ReadStore,
        key: &str,
        moves: &[WallTime],
        entry: &Entry,
    ) -> Result<Option<&LifecycleRule>, Fault> {
        if !entry.is_folder_object() || entry.deleted || check_destroy_folder(entry, self.clocks, false).is_err() {
            return Ok(None);
        }
        let attributes = entry.folder.as_ref().and_then(|folder| folder.attributes.as_deref());
        let tags = attributes.map_or(&[][..], |attributes| &attributes.tags);
        let rule =
            self.rules.iter().find(|rule| rule.selects(key, 0, tags) && self.expires(rule, entry.modified_at, moves));
        if rule.is_none() || tables::has_children(store, entry.file_id)? || super::has_settings(store, entry)? {
            return Ok(None);
        }
        Ok(rule)
    }

    /// Returns the S3 key of an upload that `user` has begun, and the rule that aborts it, if it is due. An upload that
    /// is being completed is never due.
    pub(crate) fn upload(
        &self,
        store: &dyn ReadStore,
        user: UserId,
        upload: &Upload,
    ) -> Result<Option<(String, &LifecycleRule)>, Fault> {
        let UploadPurpose::Write { at, .. } = &upload.purpose else { return Ok(None) };
        let [bucket, directories @ .., name] = at.path.components() else { return Ok(None) };
        if *bucket != self.bucket.name || upload.parts.is_none_or(|parts| parts.completing.is_some()) {
            return Ok(None);
        }
        let owner = at.owner.as_ref().map_or(Ok(Some(user)), |owner| tables::user_id(store, owner))?;
        let segments = directories.iter().map(|directory| key_segment(directory));
        let key = segments.chain([name.as_str()]).collect::<Vec<_>>().join("/");
        let is_over = |days| upload.since.plus_ms(self.day.times(days)) <= self.clocks.now;
        let rule =
            self.rules.iter().find(|rule| rule.abort_upload_days.is_some_and(is_over) && rule.selects(&key, 0, &[]));
        Ok(rule.filter(|_| owner == Some(self.bucket.owner)).map(|rule| (key, rule)))
    }
}

/// A bucket whose rules are in force and whose settings have not changed after `revision`. One in the trash is left as
/// it is.
pub(crate) fn lifecycle_bucket(store: &dyn ReadStore, id: FileId, revision: u64) -> Result<Option<Entry>, Fault> {
    let is_unchanged = tables::bucket(store, id)?.is_some_and(|row| row.has_lifecycle && row.revision <= revision);
    let Some(entry) = tables::entry(store, id)?.filter(|_| is_unchanged) else { return Ok(None) };
    Ok(super::is_top_level(store, &entry)?.then_some(entry))
}

/// When an entry, and each directory above it, was last moved. Those that never were are left out.
pub(crate) fn move_times(store: &dyn ReadStore, mut id: FileId) -> Result<Vec<WallTime>, Fault> {
    let mut moves = Vec::new();
    for _ in 0..MAX_COMPONENTS {
        let Some(entry) = tables::entry(store, id)?.filter(|entry| entry.parent != NO_PARENT) else { break };
        moves.extend(entry.moved_at);
        id = entry.parent;
    }
    Ok(moves)
}

/// When a version of a file was written, if it still exists.
pub(crate) fn written_at(store: &dyn ReadStore, entry: &Entry, version: Version) -> Result<Option<WallTime>, Fault> {
    if entry.file().is_some_and(|file| file.current.version == version) {
        return Ok(Some(entry.modified_at));
    }
    Ok(tables::version(store, entry.file_id, version)?.map(|old| old.made_at))
}

/// The segment that an entry adds to the key of its directory.
pub(crate) fn key_part(entry: &Entry) -> String {
    if entry.is_directory() { format!("{}/", key_segment(&entry.name)) } else { entry.name.clone() }
}

fn tags(version: &FileVersion) -> &[NamedText] {
    version.attributes.as_ref().map_or(&[], |attributes| &attributes.tags)
}
