//! Limits the open signups per address and hour.
//!
//! The counts are only in this node's memory: an address gets the limit at each node, and a restart resets it. All
//! clients behind an untrusted proxy share one address.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::guesses::Bounded;
use crate::error::{ApiError, ApiResult};
use ringmaster_listener::Block;
use ringmaster_protocol::problem::Code;

const WINDOW: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(crate) struct Signups {
    most: u64,
    known: Mutex<Bounded<Block, Window>>,
}

/// The signups of one address in its current window.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    begun: Option<Instant>,
    count: u64,
}

impl Signups {
    pub(crate) fn new(most: u64) -> Self {
        Self { most, known: Mutex::default() }
    }

    /// Counts a signup before any work is done for it.
    ///
    /// # Errors
    /// When the address has to wait.
    pub(crate) fn begin(&self, address: Option<Block>, now: Instant) -> ApiResult<()> {
        let Some(address) = address else { return Ok(()) };
        let mut known = self.known.lock();
        let mut refused = None;
        known.change(&address, WINDOW, now, |window| {
            let begun = window.begun.filter(|begun| now.duration_since(*begun) < WINDOW);
            if begun.is_none() {
                *window = Window { begun: Some(now), count: 0 };
            }
            if window.count < self.most {
                window.count += 1;
            } else {
                refused = begun.map(|begun| WINDOW.saturating_sub(now.duration_since(begun)));
            }
        });
        let detail = "too many signups from this address: try again later, or ask an admin for an invitation";
        refused.map_or(Ok(()), |wait| Err(ApiError::new(Code::TooManyRequests, detail).after(wait)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> Option<Block> {
        Some(Block::of(std::net::IpAddr::from([10, 0, 0, last])))
    }

    #[test]
    fn an_address_waits_until_its_hour_is_over_and_others_do_not() {
        let (signups, begun) = (Signups::new(3), Instant::now());
        for second in 0..3 {
            signups.begin(address(1), begun + Duration::from_secs(second)).expect("so many are free");
        }
        let wait = |at| signups.begin(address(1), at).err().and_then(|error| error.after);
        let first = wait(begun + Duration::from_secs(10)).expect("it waits");
        assert_eq!(first, WINDOW - Duration::from_secs(10));
        // Rejected attempts do not extend the wait.
        assert_eq!(wait(begun + Duration::from_secs(20)), Some(WINDOW - Duration::from_secs(20)));
        assert!(signups.begin(address(2), begun).is_ok());
        assert!(signups.begin(address(1), begun + WINDOW).is_ok());
    }
}
