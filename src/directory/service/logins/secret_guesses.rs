//! Limits the guessing of secret keys that were imported from another store, which can be as weak as passwords.
//!
//! Failures are counted per pair of key and address, so guesses from elsewhere never block a client. The allowance
//! refills at a fixed rate: a busy program that now and then signs a request wrongly must not run into ever longer
//! waits.

use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::guesses::BoundedMap;
use ringmaster_domain::AccessKey;
use ringmaster_listener::AddressBlock;

/// The time after which one failure is forgiven: 8,640 guesses a day.
const REFILL_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct SecretKeyThrottle {
    /// A pair of key and address may make another attempt if all its failures will be forgiven within this time.
    allowance: Duration,
    /// When all failures of a pair will be forgiven.
    cleared_at: Mutex<BoundedMap<KeyAndAddress, Option<Instant>>>,
}

type KeyAndAddress = (AccessKey, Option<AddressBlock>);

impl SecretKeyThrottle {
    /// `burst` failures in a row are free.
    pub(crate) fn new(burst: u64) -> Self {
        let allowance = REFILL_INTERVAL.saturating_mul(u32::try_from(burst.saturating_sub(1)).unwrap_or(u32::MAX));
        Self { allowance, cleared_at: Mutex::default() }
    }

    /// Records the result of a comparison. Returns the time to wait if the request must be refused, whatever that
    /// result was.
    ///
    /// The limit is checked and updated under one lock, after the secret has been compared, so concurrent guesses
    /// cannot exceed it.
    pub(crate) fn record(
        &self,
        key: AccessKey,
        address: Option<IpAddr>,
        is_wrong: bool,
        now: Instant,
    ) -> Option<Duration> {
        let pair = (key, address.map(AddressBlock::of));
        let mut pairs = self.cleared_at.lock();
        let cleared_at = pairs.get(&pair, Duration::MAX, now).flatten().map_or(now, |at| at.max(now));
        let wait = (cleared_at - now).saturating_sub(self.allowance);
        if wait.is_zero() && is_wrong {
            pairs.change(&pair, Duration::MAX, now, |at| *at = Some(cleared_at + REFILL_INTERVAL));
        }
        drop(pairs);
        (!wait.is_zero()).then_some(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_guessing_pair_waits_and_successes_refill_nothing() {
        let (guesses, now) = (SecretKeyThrottle::new(3), Instant::now());
        let record =
            |key, address: &str, is_wrong, at| guesses.record(AccessKey(key), address.parse().ok(), is_wrong, at);
        for is_wrong in [true, false, true, false, true] {
            assert_eq!(record(1, "2001:db8::1", is_wrong, now), None);
        }
        for is_wrong in [true, false, true] {
            assert_eq!(record(1, "2001:db8::2", is_wrong, now), Some(REFILL_INTERVAL), "the same /64");
        }
        assert_eq!(record(1, "2001:db8:1::1", false, now), None);
        assert_eq!(record(2, "2001:db8::1", false, now), None);
        assert_eq!(record(1, "2001:db8::1", true, now + REFILL_INTERVAL), None);
        assert_eq!(record(1, "2001:db8::1", true, now + REFILL_INTERVAL), Some(REFILL_INTERVAL));
    }
}
