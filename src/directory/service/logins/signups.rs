//! Limits the open signups per address and hour.
//!
//! The counts are only in this node's memory: an address gets the limit at each node, and a restart resets it. All
//! clients behind an untrusted proxy share one address.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::guesses::BoundedMap;
use crate::error::{ApiError, ApiResult};
use ringmaster_listener::AddressBlock;
use ringmaster_protocol::problem::Code;

const WINDOW: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(crate) struct SignupThrottle {
    limit: u64,
    windows: Mutex<BoundedMap<AddressBlock, SignupWindow>>,
}

/// The signups of one address in its current window.
#[derive(Clone, Copy, Debug, Default)]
struct SignupWindow {
    started_at: Option<Instant>,
    count: u64,
}

impl SignupThrottle {
    pub(crate) fn new(limit: u64) -> Self {
        Self { limit, windows: Mutex::default() }
    }

    /// Counts a signup before any work is done for it.
    ///
    /// # Errors
    /// When the address has to wait.
    pub(crate) fn begin(&self, address: Option<AddressBlock>, now: Instant) -> ApiResult<()> {
        let Some(address) = address else { return Ok(()) };
        let mut windows = self.windows.lock();
        let mut refused = None;
        windows.change(&address, WINDOW, now, |window| {
            let started_at = window.started_at.filter(|started_at| now.duration_since(*started_at) < WINDOW);
            if started_at.is_none() {
                *window = SignupWindow { started_at: Some(now), count: 0 };
            }
            if window.count < self.limit {
                window.count += 1;
            } else {
                refused = started_at.map(|started_at| WINDOW.saturating_sub(now.duration_since(started_at)));
            }
        });
        let detail = "too many signups from this address: try again later, or ask an admin for an invitation";
        refused.map_or(Ok(()), |wait| Err(ApiError::new(Code::TooManyRequests, detail).retry_after(wait)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> Option<AddressBlock> {
        Some(AddressBlock::of(std::net::IpAddr::from([10, 0, 0, last])))
    }

    #[test]
    fn an_address_waits_until_its_hour_is_over_and_others_do_not() {
        let (signups, started_at) = (SignupThrottle::new(3), Instant::now());
        for second in 0..3 {
            signups.begin(address(1), started_at + Duration::from_secs(second)).expect("so many are free");
        }
        let wait = |at| signups.begin(address(1), at).err().and_then(|error| error.retry_after);
        let first = wait(started_at + Duration::from_secs(10)).expect("it waits");
        assert_eq!(first, WINDOW - Duration::from_secs(10));
        // Rejected attempts do not extend the wait.
        assert_eq!(wait(started_at + Duration::from_secs(20)), Some(WINDOW - Duration::from_secs(20)));
        assert!(signups.begin(address(2), started_at).is_ok());
        assert!(signups.begin(address(1), started_at + WINDOW).is_ok());
    }
}
