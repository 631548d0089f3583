//! Reads the audit log.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, AuditPage};

impl Caller {
    /// Up to `limit` audit records, starting at number `from`.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn audit(&self, from: u64, limit: usize) -> ApiResult<AuditPage> {
        self.read_many_as_admin(move |store| query::audit(store, from, limit)).await
    }
}
