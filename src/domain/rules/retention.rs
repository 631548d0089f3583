//! Retention of old versions and deleted entries. Each value comes from the nearest directory that sets it, or else
//! from the policy.

use super::limits::check_retention_limits;
use super::resolve::ResolvedEntry;
use crate::rows::Retention;
use crate::rule_error::{RuleError, reject, require};
use crate::tables::{self, MAX_RETENTIONS};
use crate::terms::{FileRef, Policy};
use crate::{Fault, FileId, ReadStore, RejectionKind, UserId};

/// Maximum directories with retention settings in one tree.
const MAX_RULES_PER_TREE: usize = 100;

/// The retention values that apply to an entry, or to a directory's children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EffectiveRetention {
    pub(crate) versions_keep: u32,
    pub(crate) versions_ms: u64,
    pub(crate) trash_ms: u64,
}

impl EffectiveRetention {
    /// Whether an update retains the previous version.
    pub(crate) fn keeps_versions(&self) -> bool {
        self.versions_keep > 0 && self.versions_ms > 0
    }
}

/// The retention that applies below `directories`, which are given nearest first. The table is held in memory, so this
/// reads nothing from disk.
pub(crate) fn effective_retention(
    store: &dyn ReadStore,
    policy: &Policy,
    directories: impl Iterator<Item = FileId>,
) -> Result<EffectiveRetention, Fault> {
    let mut nearest = Retention::default();
    for id in directories {
        if let Some(row) = tables::retention(store, id)? {
            nearest.versions_keep = nearest.versions_keep.or(row.versions_keep);
            nearest.versions_ms = nearest.versions_ms.or(row.versions_ms);
            nearest.trash_ms = nearest.trash_ms.or(row.trash_ms);
        }
    }
    Ok(EffectiveRetention {
        versions_keep: nearest.versions_keep.unwrap_or(policy.versions_keep),
        versions_ms: nearest.versions_ms.unwrap_or(policy.versions_ms),
        trash_ms: nearest.trash_ms.unwrap_or(policy.trash_ms),
    })
}

/// Resolves a directory whose retention the user may set.
pub(crate) fn retention_target(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
) -> Result<ResolvedEntry, RuleError> {
    let resolved = super::resolve(store, user, file)?;
    require(resolved.is_owner(), RejectionKind::Forbidden, "only the owner can set a retention rule: ask the owner")?;
    require(
        resolved.entry.is_directory(),
        RejectionKind::InvalidRequest,
        "this is a file: set the retention rule on its directory, where it applies to everything inside",
    )?;
    Ok(resolved)
}

/// Checks that the values are within their limits.
pub(crate) fn check_retention(row: &Retention) -> Result<(), RuleError> {
    check_retention_limits(row.versions_keep.unwrap_or(0), row.versions_ms.unwrap_or(0), row.trash_ms.unwrap_or(0))
}

/// Checks that the owner and the cluster may have one more retention rule.
pub(crate) fn check_retention_count(store: &dyn ReadStore, owner: UserId) -> Result<(), RuleError> {
    let rows = tables::retentions(store)?;
    let refuse = |detail: String| Err(reject(RejectionKind::QuotaExceeded, detail));
    if rows.iter().filter(|(_, row)| row.owner == owner).count() >= MAX_RULES_PER_TREE {
        return refuse(format!(
            "this tree already has the maximum of {MAX_RULES_PER_TREE} retention rules, including those in the trash: clear \
             one, or set the rule on a parent directory"
        ));
    }
    if rows.len() >= MAX_RETENTIONS {
        return refuse(format!(
            "the cluster already has the maximum of {MAX_RETENTIONS} retention rules: clear one, or set the rule on a \
             parent directory"
        ));
    }
    Ok(())
}
