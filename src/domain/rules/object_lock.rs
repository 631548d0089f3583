//! Object lock: whether a version may be destroyed, and how its retain-until date may change.
//!
//! [`check_destroy`] guards the two places where a version's content is released: `release_version` and `remove_entry`.
//! A folder object has no history to keep a locked state in, so [`check_destroy_folder`] refuses to delete or replace
//! it.
//!
//! Only a bucket with object lock holds locked versions, and the operations that would hand one to the trash, the
//! reaper or an expiry timer are refused; `check` verifies this as `object_locks_are_in_their_buckets`. If one gets
//! there all the same, a timer leaves it alone, and the reaper moves its file to the owner's trash.

use super::attributes::MAX_TIME;
use super::history::VersionedBucket;
use crate::attributes::{RetainUntil, VersionAttributes};
use crate::rows::{DefaultLock, Entry, FileVersion, FolderMetadata, ObjectLockMode};
use crate::rule_error::{RuleError, require};
use crate::{ClusterTime, RejectionKind, WallTime};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Cluster time and wall time are sampled separately and drift a little. Without this allowance, a client that waits
/// exactly until the date could still find the version locked.
const CLOCK_TOLERANCE_MS: u64 = 1000;

/// Both clocks at one log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClockReadings {
    pub(crate) now: ClusterTime,
    pub(crate) wall: WallTime,
}

impl ClockReadings {
    fn has_passed(self, retain: &RetainUntil) -> bool {
        self.wall >= retain.date && self.now >= retain.deadline
    }

    fn until(self, mode: ObjectLockMode, date: WallTime) -> RetainUntil {
        let span = date.0.saturating_sub(self.wall.0).saturating_sub(CLOCK_TOLERANCE_MS);
        RetainUntil { mode, date, deadline: self.now.plus_ms(span) }
    }
}

/// Decides whether a version may be destroyed. The caller has authorised `bypass_governance`.
pub(crate) fn check_destroy(
    version: &FileVersion,
    clocks: ClockReadings,
    bypass_governance: bool,
) -> Result<(), RuleError> {
    let Some(attributes) = &version.attributes else { return Ok(()) };
    let detail = "this version is under a legal hold: lift the hold first";
    require(attributes.legal_hold != Some(true), RejectionKind::Forbidden, detail)?;
    attributes.retain_until.map_or(Ok(()), |retain| check_release(&retain, clocks, bypass_governance))
}

/// Decides whether a folder object may be destroyed. Any other entry passes.
pub(crate) fn check_destroy_folder(
    entry: &Entry,
    clocks: ClockReadings,
    bypass_governance: bool,
) -> Result<(), RuleError> {
    let Some(attributes) = entry.folder_attributes() else { return Ok(()) };
    let is_retained =
        attributes.retain_until.is_some_and(|retain| check_release(&retain, clocks, bypass_governance).is_err());
    let detail = "this would delete or replace a folder that is protected by object lock: wait until its retain-until \
                  date, or lift its legal hold; the files in it can be deleted one by one";
    require(!is_retained && attributes.legal_hold != Some(true), RejectionKind::Forbidden, detail)
}

/// Sets the object lock in `next`, the metadata that replaces that of the folder object `entry`. Clients often repeat
/// the PUT of a folder, so a locked folder accepts one with the same content type and headers, and keeps or extends its
/// lock. The bucket's default lock does not apply.
pub(crate) fn lock_folder(entry: &Entry, next: &mut FolderMetadata, clocks: ClockReadings) -> Result<(), RuleError> {
    let mut attributes = *next.attributes.clone().unwrap_or_default();
    let mut retained = None;
    if let (Err(refusal), Some(present)) = (check_destroy_folder(entry, clocks, false), entry.folder_attributes()) {
        if entry.folder.as_ref().is_some_and(|it| it.content_type != next.content_type)
            || present.headers != attributes.headers
        {
            return Err(refusal);
        }
        retained = present.retain_until;
        attributes.legal_hold = attributes.legal_hold.max(present.legal_hold);
    }
    attributes.retain_until = match attributes.retain_until {
        None => retained,
        requested => changed_retain_until(retained, requested, clocks, false)?,
    };
    if attributes.has_object_lock() {
        next.attributes = attributes.kept();
    }
    Ok(())
}

impl DefaultLock {
    /// Leap days are rounded up, so the period is never shorter than the calendar years.
    pub fn period_ms(self) -> u64 {
        let years = u64::from(self.years);
        (u64::from(self.days) + years * 365 + years.div_ceil(4)).saturating_mul(DAY_MS)
    }
}

/// Whether a retain-until date may be removed or weakened.
fn check_release(retain: &RetainUntil, clocks: ClockReadings, bypass_governance: bool) -> Result<(), RuleError> {
    let (bypassed, detail) = match retain.mode {
        ObjectLockMode::Governance => (
            bypass_governance,
            "this version is protected by object lock in governance mode: wait until its retain-until date, or bypass \
             governance with a key that has the manage right",
        ),
        ObjectLockMode::Compliance => {
            (false, "this version is protected by object lock in compliance mode: wait until its retain-until date")
        }
    };
    require(bypassed || clocks.has_passed(retain), RejectionKind::Forbidden, detail)
}

pub(crate) fn check_lock_enabled(history: Option<&VersionedBucket>) -> Result<(), RuleError> {
    let detail = "object lock is not enabled for this bucket: enable it first";
    require(history.is_some_and(|history| history.object_lock.is_some()), RejectionKind::InvalidRequest, detail)
}

/// Refuses a requested retain-until date that is not in the future. An upload is checked when it begins, since the date
/// may pass before it ends.
pub(crate) fn check_requested_lock(
    attributes: Option<&VersionAttributes>,
    clocks: ClockReadings,
) -> Result<(), RuleError> {
    attributes.and_then(|attributes| attributes.retain_until).map_or(Ok(()), |retain| check_date(&retain, clocks))
}

fn check_date(retain: &RetainUntil, clocks: ClockReadings) -> Result<(), RuleError> {
    require(retain.date > clocks.wall, RejectionKind::InvalidRequest, "the retain-until date must be in the future")
}

/// The retain-until date of a new version: the requested one, or else the bucket's default.
pub(crate) fn initial_retain_until(
    requested: Option<RetainUntil>,
    history: &VersionedBucket,
    clocks: ClockReadings,
) -> Option<RetainUntil> {
    if let Some(retain) = requested {
        return Some(clocks.until(retain.mode, retain.date));
    }
    let default = history.object_lock?.default?;
    let date = WallTime(clocks.wall.0.saturating_add(default.period_ms()));
    Some(clocks.until(default.mode, date.min(MAX_TIME)))
}

/// The value to store when `requested` replaces `present`. An extension in the same mode is always allowed. Any other
/// change requires that the present lock has expired, or is in governance mode and bypassed.
pub(crate) fn changed_retain_until(
    present: Option<RetainUntil>,
    requested: Option<RetainUntil>,
    clocks: ClockReadings,
    bypass_governance: bool,
) -> Result<Option<RetainUntil>, RuleError> {
    requested.map_or(Ok(()), |retain| check_date(&retain, clocks))?;
    let next = requested.map(|retain| clocks.until(retain.mode, retain.date));
    match (present, next) {
        // The later deadline stays: an extension made while the wall clock is ahead must not shorten the lock.
        (Some(present), Some(next)) if next.mode == present.mode && next.date >= present.date => {
            Ok(Some(RetainUntil { deadline: next.deadline.max(present.deadline), ..next }))
        }
        (Some(present), _) => check_release(&present, clocks, bypass_governance).map(|()| next),
        (None, _) => Ok(next),
    }
}
