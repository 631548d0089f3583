//! Quota checks.

use crate::RejectionKind;
use crate::rows::Usage;
use crate::rule_error::{RuleError, reject};
use crate::terms::Policy;

/// The bytes that may still be added to a user's tree; `u64::MAX` without a quota.
pub(crate) fn remaining_quota(usage: &Usage, policy: &Policy) -> u64 {
    match usage.max_bytes.unwrap_or(policy.quota_bytes) {
        0 => u64::MAX,
        limit => limit.saturating_sub(usage.bytes),
    }
}

/// Refuses a change that would exceed the owner's quota. Each limit applies only if the change adds bytes or files
/// respectively, so a user who is over quota can still make other changes.
pub(crate) fn check_quota(usage: &Usage, policy: &Policy, bytes: u64, files: u64) -> Result<(), RuleError> {
    let exceeds = |used: u64, added: u64, own: Option<u64>, default: u64| {
        let limit = own.unwrap_or(default);
        added > 0 && limit > 0 && used.saturating_add(added) > limit
    };
    if exceeds(usage.bytes, bytes, usage.max_bytes, policy.quota_bytes)
        || exceeds(usage.files, files, usage.max_files, policy.quota_files)
    {
        let detail = "the owner's quota is exceeded: delete files permanently (old versions and the trash count), or ask an \
             admin for a larger quota";
        return Err(reject(RejectionKind::QuotaExceeded, detail));
    }
    Ok(())
}
