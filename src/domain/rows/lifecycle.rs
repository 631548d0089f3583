//! A bucket's lifecycle rules, and the rows of the scan that enforces them.

use std::collections::BTreeSet;

use crate::attributes::NamedText;
use crate::record::declare::{choice, record};
use crate::{ContentId, FileId, Schema, UserId, Version, WallTime};

record! {
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct Lifecycle as "lifecycle rules" {
        pub rules: Vec<LifecycleRule> = 1,
        /// S3's minimum object size for transitions is `varies_by_storage_class`. There are no transitions, but clients
        /// expect back what they sent.
        pub transition_minimum_varies: bool = 70 since Schema::THIRD,
    }
}

record! {
    /// The actions of a rule apply to the versions that meet all of its conditions.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct LifecycleRule as "lifecycle rule" {
        pub id: String = 1,
        pub enabled: bool = 2,
        /// A prefix of the S3 key. `None` and the empty text select the same keys; clients expect back what they sent.
        pub prefix: Option<String> = 3,
        /// The rule came in S3's older form, with its prefix outside a filter.
        pub bare_prefix: bool = 4,
        pub tags: Vec<NamedText> = 5,
        /// Exclusive bounds on the size, in bytes.
        pub larger_than: Option<u64> = 6,
        pub smaller_than: Option<u64> = 7,
        /// Deletes the current version at this age. In a versioned bucket that adds a delete marker.
        pub expire_days: Option<u32> = 8,
        /// The same from this date on, which is a midnight in UTC.
        pub expire_date: Option<WallTime> = 9,
        /// `Some(true)` removes a delete marker as soon as it is the only version of its key.
        pub expire_markers: Option<bool> = 10,
        /// Destroys a version this long after it was superseded.
        pub noncurrent_days: Option<u32> = 11,
        /// Spares this many of the newest non-current versions. Without `noncurrent_days` the others go at any age.
        pub newer_noncurrent: Option<u32> = 12,
        /// Aborts a multipart upload this long after it began.
        pub abort_upload_days: Option<u32> = 13,
    }
}

impl Lifecycle {
    /// Gives each rule without an id one that no other rule has.
    #[must_use]
    pub fn with_ids(mut self) -> Self {
        let taken: BTreeSet<String> = self.rules.iter().map(|rule| rule.id.clone()).collect();
        let free = (1_u64..).map(|number| format!("rule-{number}")).filter(|id| !taken.contains(id));
        for (rule, id) in self.rules.iter_mut().filter(|rule| rule.id.is_empty()).zip(free) {
            rule.id = id;
        }
        self
    }

    /// The rule that first expires a current version that was written or moved at `modified_at`, and the date.
    pub fn expiry(&self, key: &str, size: u64, tags: &[NamedText], modified_at: WallTime) -> Option<(WallTime, &str)> {
        let dates = self.rules.iter().filter(|rule| rule.selects(key, size, tags)).filter_map(|rule| {
            let date = rule.expire_date.or_else(|| Some(LifecycleDay::REAL.after(modified_at, rule.expire_days?)))?;
            Some((date, rule.id.as_str()))
        });
        dates.min_by_key(|(date, _)| *date)
    }
}

impl LifecycleRule {
    pub(crate) fn key_prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    pub(crate) fn selects(&self, key: &str, size: u64, tags: &[NamedText]) -> bool {
        self.enabled
            && key.starts_with(self.key_prefix())
            && self.larger_than.is_none_or(|bound| size > bound)
            && self.smaller_than.is_none_or(|bound| size < bound)
            && self.tags.iter().all(|tag| tags.contains(tag))
    }

    pub(crate) const fn expires_noncurrent(&self) -> bool {
        self.noncurrent_days.is_some() || self.newer_noncurrent.is_some()
    }

    /// Whether it has an action on objects, as opposed to uploads.
    pub(crate) const fn expires_objects(&self) -> bool {
        self.expire_days.is_some()
            || self.expire_date.is_some()
            || self.expire_markers.is_some()
            || self.expires_noncurrent()
    }
}

record! {
    /// The length of the days that rules count. Only tests shorten it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LifecycleDay as "lifecycle day" {
        pub ms: u64 = 1,
    }
}

impl LifecycleDay {
    pub const REAL: Self = Self { ms: 24 * 60 * 60 * 1000 };

    pub(crate) fn times(self, days: u32) -> u64 {
        self.ms.saturating_mul(days.into())
    }

    /// The end of a period of `days`. As at Amazon, it is rounded up to midnight in UTC; a shortened day has no
    /// midnight.
    pub(crate) fn after(self, start: WallTime, days: u32) -> WallTime {
        let end = start.0.saturating_add(self.times(days));
        WallTime(if self == Self::REAL { end.div_ceil(self.ms).saturating_mul(self.ms) } else { end })
    }
}

choice! {
    /// An item that a scan has found to be due. `apply` checks it again.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ExpiredItem as "expired item" {
        /// The current version of a file, which may be a delete marker.
        Current { file_id: FileId = 1, version: Version = 2 } = 1,
        /// `successor` is a newer version that stays. Its age is a lower bound for the time since `version` was
        /// superseded.
        Noncurrent { file_id: FileId = 1, version: Version = 2, successor: Version = 3 } = 2,
        /// An empty folder object.
        Folder { file_id: FileId = 1 } = 3,
        Upload { user: UserId = 1, upload_id: ContentId = 2 } = 4,
    }
}

record! {
    /// The position of a pass over one bucket. A pass walks the tree depth first, and then the uploads.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct LifecycleCursor as "lifecycle cursor" {
        /// The open directories, from the bucket down. Empty when the tree is finished.
        pub(crate) levels: Vec<ScanLevel> = 1,
        /// The position among a file's old versions, if the scan stopped within the file that the last level points to.
        pub(crate) within: Option<LifecycleScanPosition> = 2,
        /// The next key in `Uploads`.
        pub(crate) upload: Vec<u8> = 3,
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct ScanLevel as "level of a lifecycle cursor" {
        pub(crate) directory: FileId = 1,
        /// The key of the first name that is not finished.
        pub(crate) from: Vec<u8> = 2,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct LifecycleScanPosition as "position among versions" {
        pub(crate) file_id: FileId = 1,
        pub(crate) below: Version = 2,
        /// The oldest of the examined versions that stays.
        pub(crate) successor: Version = 3,
    }
}
