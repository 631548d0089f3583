use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::LEASE_MS;
use crate::record::declare::record;
use crate::rows::Lease;
use crate::rule_error::{RuleError, require};
use crate::tables::{self, ExpiryTarget, IdCounter, MAX_LEASES};
use crate::{FileId, Outcome, ReadStore, RejectionKind, UserId, rules};

record! {
    /// Renews the lease under which a mount holds its advisory locks, or opens one if none is named. The renewal is
    /// rejected if the user has lost the access that one of the locks requires, so that the lease expires. If checking
    /// all locked files takes too much work, successive renewals check them in turn.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RenewLease as "renewal of a lease" {
        pub user: UserId = 1,
        pub lease: Option<u64> = 2,
    }
}

impl CommandHandler for RenewLease {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (id, files, unchecked) = if let Some(id) = self.lease {
            let lease = rules::own_lease(change.store, self.user, id)?;
            let unchecked = self.check_files(change.store, id, &lease)?;
            tables::delete_expiry(change.store, lease.expires_at, &ExpiryTarget::Lease(self.user, id))?;
            (id, lease.files, unchecked)
        } else {
            rules::caller(change.store, self.user)?;
            let detail = "you already have the maximum of 256 mounts that use locks: unmount one";
            require(
                tables::count_leases(change.store, self.user)? < MAX_LEASES,
                RejectionKind::TooManyRequests,
                detail,
            )?;
            (IdCounter::File.take(change.store)?, Vec::new(), Vec::new())
        };
        let lease = Lease {
            key: rules::acting_key(change.store),
            expires_at: change.now.plus_ms(LEASE_MS),
            files,
            unchecked,
            has_ended: false,
        };
        tables::put_lease(change.store, self.user, id, &lease)?;
        Ok(Outcome::Handle { id, size: 0 })
    }
}

impl RenewLease {
    /// Checks the user's access to the locked files, and returns the files that are left for the next renewal. Files
    /// that are locked later wait for the next pass over all files, so every pass ends.
    fn check_files(&self, store: &dyn ReadStore, id: u64, lease: &Lease) -> Result<Vec<FileId>, RuleError> {
        let round = if lease.unchecked.is_empty() { &lease.files } else { &lease.unchecked };
        let mut files = round.iter().copied().filter(|file| lease.files.binary_search(file).is_ok());
        let access = &mut rules::BulkAccess::default();
        for file in files.by_ref() {
            let detail = "you have lost access to a locked file, so the lease ends: lock the other files again";
            require(
                rules::may_keep_locks(store, access, self.user, id, file)?,
                RejectionKind::VersionConflict,
                detail,
            )?;
            if access.allowance.is_spent(store)? {
                break;
            }
        }
        Ok(files.collect())
    }
}
