//! Reads and changes that require admin rights.

use super::Caller;
use crate::error::{ApiError, ApiResult};
use ringmaster_domain::{Command, Fault, Outcome, ReadStore, UserId};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// The id of the calling admin.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub(crate) async fn admin(&self) -> ApiResult<UserId> {
        self.read_as_admin(|_| Ok(())).await?;
        self.user().await
    }

    /// One linearizable read for an admin.
    pub(crate) async fn read_as_admin<T: Send + 'static>(
        &self,
        run_query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let read = self.read(move |store, principal| principal.admin.then(|| run_query(store)).transpose());
        read.await?.ok_or_else(admin_required)
    }

    /// Like `read_as_admin`, for queries over thousands of rows.
    pub(crate) async fn read_many_as_admin<T: Send + 'static>(
        &self,
        run_query: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let read = self.read_many(move |store, principal| principal.admin.then(|| run_query(store)).transpose());
        read.await?.ok_or_else(admin_required)
    }

    /// Proposes an admin's change under an idempotency key, so that a late retry cannot undo a later change.
    pub(crate) async fn change_as_admin(&self, make: impl FnOnce(UserId) -> Command + Send) -> ApiResult<Outcome> {
        let admin = self.admin().await?;
        self.change_as_user(admin, make(admin)).await
    }
}

fn admin_required() -> ApiError {
    ApiError::new(Code::Forbidden, "only an admin may do this: log in as an admin, such as the cluster's first account")
}
