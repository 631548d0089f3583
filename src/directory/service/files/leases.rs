//! The leases of mounts, and the advisory locks that they hold.

use super::inodes::changed;
use super::patches::handle;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::posix::Inode;
use ringmaster_domain::rows::RangeLock;
use ringmaster_domain::{FileId, Permission, Scope, command, query};
use ringmaster_protocol::fs::Handle;
use ringmaster_protocol::problem::Code;

impl Caller {
    /// Renews a lease, or opens one.
    ///
    /// # Errors
    /// When the lease has ended, or the caller has too many. Also for a bound read-only key: it is a share link too, whose
    /// visitors could otherwise block the owner's locks and use up the owner's leases.
    pub async fn renew_lease(&self, lease: Option<u64>) -> ApiResult<Handle> {
        let is_link = |scope: Scope| scope.bound_to.is_some() && scope.permission == Permission::Read;
        if self.is_program() && self.look(move |_, who| Ok(Ok(who.scope().is_some_and(is_link)))).await?.1? {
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
        let found = self.read(move |store, who| query::conflicting_lock(store, who.user, file, &wanted)).await??;
        Ok(found.map(|lock| RangeLock { lease: 0, holder: 0, ..lock }))
    }
}
