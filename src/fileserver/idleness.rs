//! Whether users have left this server alone of late. Repairs need not spare it then.

use std::time::Duration;

use tokio::time::Instant;

/// Eyeballed: longer than the pauses of somebody who works through a folder.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// Follows the count of users' calls and bytes: one call may take long, and a busy disk may give it no bytes.
pub(super) struct Idleness {
    count: u64,
    /// When that was first seen.
    since: Instant,
}

impl Idleness {
    pub(super) fn new() -> Self {
        Self { count: 0, since: Instant::now() }
    }

    /// `count` grows with each of either.
    pub(super) fn is_idle(&mut self, count: u64) -> bool {
        if count != self.count {
            *self = Self { count, since: Instant::now() };
        }
        self.since.elapsed() >= IDLE_AFTER
    }
}
