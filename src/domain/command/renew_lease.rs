use super::{Act, Schema};
use crate::change::Change;
use crate::posix::LEASE_MS;
use crate::record::declare::record;
use crate::rows::Lease;
use crate::stop::{Stop, require};
use crate::tables::{self, Counter, Ending, MAX_LEASES};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// Renews a lease, or opens one if none is named. A lease with a lock that its user could not take now is left to expire.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RenewLease as "renewal of a lease" {
        pub user: UserId = 1,
        pub lease: Option<u64> = 2,
    }
}

impl Act for RenewLease {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (id, files) = if let Some(id) = self.lease {
            let lease = rules::own_lease(change.store, self.user, id)?;
            for file in &lease.files {
                let detail = "you have lost access to a locked file, so the lease ends: lock the other files again";
                let is_allowed = rules::may_keep_locks(change.store, self.user, id, *file)?;
                require(is_allowed, RejectionKind::VersionConflict, detail)?;
            }
            tables::delete_expiry(change.store, lease.expires_at, &Ending::Lease(self.user, id))?;
            (id, lease.files)
        } else {
            rules::caller(change.store, self.user)?;
            let detail = "you already have the maximum of 256 mounts that use locks: unmount one";
            require(
                tables::count_leases(change.store, self.user)? < MAX_LEASES,
                RejectionKind::TooManyRequests,
                detail,
            )?;
            (Counter::File.take(change.store)?, Vec::new())
        };
        let lease = Lease { key: rules::acting_key(change.store), expires_at: change.now.plus_ms(LEASE_MS), files };
        tables::put_lease(change.store, self.user, id, &lease)?;
        Ok(Outcome::Handle { id, size: 0 })
    }
}
