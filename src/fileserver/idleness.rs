//! Whether users have left this server alone of late. Repairs need not spare it then.

use std::time::Duration;

use tokio::time::Instant;

/// Eyeballed: longer than the pauses of somebody who works through a folder.
const IDLE_AFTER: Duration = Duration::from_secs(5);

/// Follows the count of users' bytes.
pub(super) struct Idleness {
    bytes: u64,
    /// When that was first seen.
    since: Instant,
}

impl Idleness {
    pub(super) fn new() -> Self {
        Self { bytes: 0, since: Instant::now() }
    }

    /// `bytes` are all that were read and written for users so far.
    pub(super) fn is_idle(&mut self, bytes: u64) -> bool {
        if bytes != self.bytes {
            *self = Self { bytes, since: Instant::now() };
        }
        self.since.elapsed() >= IDLE_AFTER
    }
}
