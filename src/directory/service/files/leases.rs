//! The leases of mounts, and the advisory locks that they hold.

use super::inodes::changed;
use super::patches::handle;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::posix::Inode;
use ringmaster_domain::rows::RangeLock;
use ringmaster_domain::{AccessScope, FileId, Permission, command, query};
use ringmaster_protocol::fs::HandleResponse;
use ringmaster_protocol::problem::Code;

impl Caller {
    /// Renews a lease, or opens one.
    ///
    /// # Errors
    /// When the lease has ended, or the caller has too many. Also for a bound read-only key: it is a share link too,
    /// whose visitors could otherwise block the owner's locks and use up the owner's leases.
    pub async fn renew_lease(&self, lease: Option<u64>) -> ApiResult<HandleResponse> {
        let is_link = |scope: AccessScope| scope.bound_to.is_some() && scope.permission == Permission::Read;
        if self.uses_access_key()
            && self.preflight(move |_, principal| Ok(Ok(principal.scope().is_some_and(is_link)))).await?.1?
        {
            let detail = "a share link or a bound read-only key cannot hold locks: use a login or another key";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        handle(&self.change(|user| command::RenewLease { user, lease }.into()).await?)
    }

    /// # Errors
    /// When the lease has ended.
    pub async fn end_lease(&self, lease: u64) -> ApiResult<()> {
        self.change(|user| command::EndLease { user, lease }.into()).await.map(drop)
    }

    /// Takes or converts a lock and returns the file, or releases a lock.
    ///
    /// # Errors
    /// When another lock conflicts with it, or the lease has ended.
    pub async fn set_range_lock(&self, file_id: FileId, lock: RangeLock, unlock: bool) -> ApiResult<Option<Inode>> {
        let outcome = self.change(|user| command::SetRangeLock { user, file_id, lock, unlock }.into()).await?;
        Ok(if unlock { None } else { Some(changed(outcome)?.inode) })
    }

    /// A lock that prevents `wanted`, without its lease and holder.
    ///
    /// # Errors
    /// When the file does not exist or is not visible.
    pub async fn conflicting_lock(&self, file: FileId, wanted: RangeLock) -> ApiResult<Option<RangeLock>> {
        self.require_inodes().await?;
        let found =
            self.read(move |store, principal| query::conflicting_lock(store, principal.user, file, &wanted)).await??;
        Ok(found.map(|lock| RangeLock { lease: 0, holder: 0, ..lock }))
    }
}
