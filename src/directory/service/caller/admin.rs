//! What is an admin's alone.

use super::Caller;
use crate::error::{ApiError, ApiResult};
use ringmaster_domain::{Command, Fault, Outcome, ReadStore, UserId};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// The admin who calls.
    ///
    /// # Errors
    /// When it is none.
    pub(crate) async fn admin(&self) -> ApiResult<UserId> {
        self.read_as_admin(|_| Ok(())).await?;
        self.user().await
    }

    /// One linearizable read for an admin.
    pub(crate) async fn read_as_admin<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let read = self.read(move |store, session| session.admin.then(|| ask(store)).transpose());
        read.await?.ok_or_else(no_admin)
    }

    /// The same for what reads thousands of rows.
    pub(crate) async fn read_many_as_admin<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&dyn ReadStore) -> Result<T, Fault> + Clone + Send + Sync + 'static,
    ) -> ApiResult<T> {
        let read = self.read_many(move |store, session| session.admin.then(|| ask(store)).transpose());
        read.await?.ok_or_else(no_admin)
    }

    /// A change of an admin, who may send it again, as this node may: by its name it takes effect once, so that a late
    /// repetition undoes nothing that came after it.
    pub(crate) async fn change_as_admin(&self, make: impl FnOnce(UserId) -> Command + Send) -> ApiResult<Outcome> {
        let admin = self.admin().await?;
        self.change_of(admin, make(admin)).await
    }
}

fn no_admin() -> ApiError {
    ApiError::new(Code::Forbidden, "only an admin may do this: log in as an admin, such as the cluster's first account")
}
