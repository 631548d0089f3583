use super::Change;
use crate::machine::rows::LegacyBackupHold;
use crate::machine::stop::{LegacyRuleError, reject, require};
use crate::machine::{HoldId, Outcome, RejectionKind, tables};
const TTL_MS: std::ops::RangeInclusive<u64> = 1_000..=3_600_000;
const MAX_HOLDS: usize = 16;

impl Change<'_> {
    pub(super) fn hold(&mut self, id: HoldId, ttl_ms: u64, renew: bool) -> Result<Outcome, LegacyRuleError> {
        let bounded = TTL_MS.contains(&ttl_ms);
        require(bounded, RejectionKind::InvalidRequest, "a hold lasts from 1,000 to 3,600,000 ms: ask for as much")?;
        let old = tables::hold(self.store, id)?;
        let since = match old {
            Some(old) => {
                tables::delete_hold(self.store, id, &old)?;
                old.since
            }
            None if renew => {
                return Err(reject(
                    RejectionKind::NotFound,
                    "the hold has ended, and garbage may have gone since: begin the backup again",
                ));
            }
            None if tables::holds(self.store, MAX_HOLDS)? == MAX_HOLDS => {
                return Err(reject(
                    RejectionKind::TooManyRequests,
                    "too many backups run at once: wait until one has ended",
                ));
            }
            None => self.now,
        };
        tables::put_hold(self.store, id, &LegacyBackupHold { since, expires_at: self.now.plus_ms(ttl_ms) })?;
        Ok(Outcome::Done)
    }

    pub(super) fn release_hold(&mut self, id: HoldId) -> Result<Outcome, LegacyRuleError> {
        if let Some(hold) = tables::hold(self.store, id)? {
            tables::delete_hold(self.store, id, &hold)?;
        }
        Ok(Outcome::Done)
    }
}
