//! Limits the disk space that patched files occupy beyond the usage that their owner is charged for. A patched file
//! consists of slices, which are ranges of other contents (immutable byte sequences).
//!
//! Even a small slice keeps its whole source content on disk, and an old version keeps the data that compaction has
//! copied into a new blob. Neither shows in the usage, so such contents are counted separately, in
//! `Usage::patch_bytes`. This count is not transferred when another user copies or inherits the file, or when a backup
//! is restored.

use super::StateChange;
use crate::rows::{Content, PatchCharge, Slice};
use crate::rule_error::{RuleError, require};
use crate::{ContentId, Fault, RejectionKind, UserId, tables};

/// Allows for a file that fills the quota, its compacted form, and the partly overwritten blobs between the two.
const QUOTA_FACTOR: u64 = 4;
/// The fixed part of the limit. Overwritten data keeps counting until it is released after the garbage linger period,
/// so even a small file needs much space if it is rewritten quickly.
const ALLOWANCE: u64 = 64 << 30;

impl StateChange<'_> {
    /// Records one more reason why a live content counts in `Usage::patch_bytes`: a slice uses only a part of it, or
    /// compaction wrote it. The first reason charges its size to `owner`.
    pub(crate) fn count_patch_bytes(
        &mut self,
        id: ContentId,
        mut content: Content,
        owner: UserId,
    ) -> Result<(), Fault> {
        if let Some(counted) = &mut content.counted {
            counted.reasons = counted.reasons.saturating_add(1);
        } else {
            let user = self.quota_owner(owner)?;
            let mut usage = tables::usage(self.store, user)?;
            usage.patch_bytes = usage.patch_bytes.saturating_add(content.size());
            tables::put_usage(self.store, user, &usage)?;
            content.counted = Some(PatchCharge { user, reasons: 1 });
        }
        tables::put_content(self.store, id, &content)
    }

    /// Releases a slice's reference to its source, and returns the rows written.
    pub(super) fn drop_slice(&mut self, slice: &Slice) -> Result<usize, Fault> {
        let mut rows = 0;
        if let Some(mut source) = tables::content(self.store, slice.content_id)?
            && slice.length < source.size()
            && let Some(counted) = &mut source.counted
        {
            counted.reasons = counted.reasons.saturating_sub(1);
            if counted.reasons == 0 {
                rows = self.uncount_patch_bytes(&mut source)?;
            }
            tables::put_content(self.store, slice.content_id, &source)?;
        }
        Ok(rows + self.drop_content_ref(slice.content_id)?)
    }

    /// Returns the rows written. The caller writes or deletes the content's row.
    pub(super) fn uncount_patch_bytes(&mut self, content: &mut Content) -> Result<usize, Fault> {
        let Some(PatchCharge { user, .. }) = content.counted.take() else { return Ok(0) };
        let mut usage = tables::usage(self.store, user)?;
        usage.patch_bytes = usage.patch_bytes.saturating_sub(content.size());
        tables::put_usage(self.store, user, &usage).map(|()| 1)
    }

    /// Refuses a patch while the owner is above the limit, unless it empties the file. This includes a patch without
    /// data, because it can trigger a compaction, which writes a new blob.
    pub(crate) fn check_patch_bytes(&self, owner: UserId, new_size: u64) -> Result<(), RuleError> {
        let usage = tables::usage(self.store, self.quota_owner(owner)?)?;
        let quota = usage.max_bytes.unwrap_or(self.policy.quota_bytes);
        let limit = quota.saturating_mul(QUOTA_FACTOR).saturating_add(ALLOWANCE);
        let detail = "the owner's patched files keep too much replaced data: delete their old versions, empty the trash and \
             wait 15 minutes, or ask an admin for a larger quota";
        require(quota == 0 || new_size == 0 || usage.patch_bytes <= limit, RejectionKind::QuotaExceeded, detail)
    }
}
