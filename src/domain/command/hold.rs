//! Backup holds. While a hold exists no copy is erased, so that a backup finds every blob that its index references.
//!
//! A hold is in force as long as its row exists. Like a lock, it expires only when `Expire` is applied.

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows;
use crate::rule_error::{RuleError, reject, require};
use crate::{HoldId, Outcome, RejectionKind, tables};

/// The allowed duration per request. The limit of an hour bounds the space that a crashed backup wastes.
const TTL_MS: std::ops::RangeInclusive<u64> = 1_000..=3_600_000;
/// Maximum concurrent backups.
const MAX_HOLDS: usize = 16;

record! {
    /// Takes or renews a hold, which suspends the erasure of garbage.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Hold as "hold command" {
        pub hold_id: HoldId = 1,
        /// 1,000 to 3,600,000.
        pub ttl_ms: u64 = 2,
        /// Renews an existing hold. The command is rejected if the hold has ended.
        pub renew: bool = 3,
    }
}

impl CommandHandler for Hold {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = TTL_MS.contains(&self.ttl_ms);
        require(bounded, RejectionKind::InvalidRequest, "the duration of a hold must be 1,000 to 3,600,000 ms")?;
        let id = self.hold_id;
        let old = tables::hold(change.store, id)?;
        let since = match old {
            Some(old) => {
                tables::delete_hold(change.store, id, &old)?;
                old.since
            }
            None if self.renew => {
                return Err(reject(
                    RejectionKind::NotFound,
                    "the backup's hold has expired, and data may have been garbage-collected: start the backup again",
                ));
            }
            None if tables::count_holds(change.store, MAX_HOLDS)? == MAX_HOLDS => {
                return Err(reject(
                    RejectionKind::TooManyRequests,
                    "too many backups are running: wait until one has finished",
                ));
            }
            None => {
                // A restore cannot handle a tree whose ownership is only partly transferred.
                let no_removals = tables::removals(change.store)?.is_empty();
                let detail = "an account is being removed: start the backup when `ringmaster users` no longer lists it";
                require(no_removals, RejectionKind::TooManyRequests, detail)?;
                change.now
            }
        };
        let hold = rows::GarbageHold { since, expires_at: change.now.plus_ms(self.ttl_ms) };
        tables::put_hold(change.store, id, &hold)?;
        Ok(Outcome::Done)
    }
}
