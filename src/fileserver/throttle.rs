//! Limits work to a number of bytes per second.

use std::time::Duration;

use tokio::time::Instant;

/// A delayed caller may catch up on at most this much time.
const MAX_CATCH_UP: Duration = Duration::from_secs(1);

/// Spreads work over time: the caller waits after each unit of work.
#[derive(Debug)]
pub(super) struct ByteThrottle {
    bytes_per_second: u64,
    due: Instant,
}

impl ByteThrottle {
    /// `bytes_per_second` is at least one.
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), due: Instant::now() }
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: u64) {
        self.bytes_per_second = bytes_per_second.max(1);
    }

    /// Waits until `bytes` more are allowed. They are charged at once, so a cancelled wait carries over to the next
    /// call.
    pub(super) async fn spend(&mut self, bytes: u64) {
        let now = Instant::now();
        let due = self.charge(bytes, now);
        if due > now {
            tokio::time::sleep_until(due).await;
        }
    }

    fn charge(&mut self, bytes: u64, now: Instant) -> Instant {
        let earliest = now.checked_sub(MAX_CATCH_UP).unwrap_or(now);
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_second);
        self.due = self.due.max(earliest) + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_in_proportion_to_bytes() {
        let mut pace = ByteThrottle::new(1000);
        let started = pace.due;
        assert_eq!(pace.charge(500, started), started + Duration::from_millis(500));
        assert_eq!(
            pace.charge(4500, started),
            started + Duration::from_secs(5),
            "what was not waited for is still owed"
        );
        let later = started + Duration::from_secs(60);
        assert_eq!(pace.charge(1000, later), later, "a second of lost time is made up for");
        assert_eq!(pace.charge(1000, later), later + Duration::from_secs(1), "and no more");
    }
}
