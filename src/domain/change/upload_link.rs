//! Counts the files and bytes that an upload link has received.

use super::StateChange;
use crate::rows::UploadTerms;
use crate::rule_error::{RuleError, inconsistent};
use crate::{rules, tables};

impl StateChange<'_> {
    /// Counts a new file of `size` bytes against the limits of the request's upload link, if it came through one.
    pub(super) fn count_link_upload(&mut self, size: u64) -> Result<(), RuleError> {
        let key = self.store.scope().map(|scope| scope.key);
        let Some((key, limits)) = key.zip(rules::check_upload_link(self.store, size)?) else { return Ok(()) };
        let mut row =
            tables::access_key(self.store, key)?.ok_or_else(|| inconsistent(format!("key {key} has no row")))?;
        // Both sums are within the limits.
        let counted = UploadTerms { files: limits.files + 1, bytes: limits.bytes + size, ..limits };
        row.terms.get_or_insert_default().uploads = Some(counted);
        Ok(tables::put_access_key(self.store, key, &row)?)
    }
}
