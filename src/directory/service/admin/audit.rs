//! Who did what.

use crate::error::ApiResult;
use crate::service::caller::Caller;
use ringmaster_domain::query::{self, AuditPage};

impl Caller {
    /// Rows of the audit from that number on.
    ///
    /// # Errors
    /// When the caller is no admin.
    pub async fn audit(&self, from: u64, limit: usize) -> ApiResult<AuditPage> {
        self.read_many_as_admin(move |store| query::audit(store, from, limit)).await
    }
}
