//! Quota checks.

use crate::RejectionKind;
use crate::rows::Usage;
use crate::stop::{Stop, reject};
use crate::terms::Policy;

/// The bytes that may still be added to a user's tree; `u64::MAX` without a quota.
pub(crate) fn room(usage: &Usage, policy: &Policy) -> u64 {
    match usage.max_bytes.unwrap_or(policy.quota_bytes) {
        0 => u64::MAX,
        most => most.saturating_sub(usage.bytes),
    }
}

/// Refuses a change that would exceed the owner's quota. Each limit applies only if the change adds bytes or files
/// respectively, so a user who is over quota can still make other changes.
pub(crate) fn check_room(usage: &Usage, policy: &Policy, bytes: u64, files: u64) -> Result<(), Stop> {
    let over = |used: u64, more: u64, own: Option<u64>, default: u64| {
        let most = own.unwrap_or(default);
        more > 0 && most > 0 && used.saturating_add(more) > most
    };
    if over(usage.bytes, bytes, usage.max_bytes, policy.quota_bytes)
        || over(usage.files, files, usage.max_files, policy.quota_files)
    {
        let detail = "the owner's quota is exceeded: delete files permanently (old versions and the trash count), or ask an \
             admin for a larger quota";
        return Err(reject(RejectionKind::QuotaExceeded, detail));
    }
    Ok(())
}
