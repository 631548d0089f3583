//! The only source of time and randomness for replicated or signed data. The simulator substitutes its own.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use crate::host::Clock;

/// A clock offset above this many milliseconds is logged. An estimate: without NTP, a clock drifts this far in weeks.
pub const CLOCK_SKEW_WARNING_MS: u64 = 30_000;

/// A shared source of local time, the cluster's agreed time, and randomness.
#[derive(Clone)]
pub struct SharedClock {
    local: Arc<dyn Clock>,
    offset: Arc<ClusterClockOffset>,
}

/// The offset between this machine's clock and the time that the cluster's machines agree on.
#[derive(Default)]
struct ClusterClockOffset {
    /// Milliseconds by which the agreed time is ahead of this machine's clock.
    ahead_ms: AtomicI64,
    /// [`SharedClock::origin_ms`] when `ahead_ms` was measured.
    origin_ms: AtomicI64,
    /// The offset has been measured at least once.
    is_known: AtomicBool,
    has_warned: AtomicBool,
}

impl SharedClock {
    pub fn new(clock: impl Clock) -> Self {
        Self { local: Arc::new(clock), offset: Arc::default() }
    }

    /// This machine's clock, which in the simulator is the simulated machine's.
    pub fn system() -> Self {
        match crate::host::current() {
            Some(host) => Self { local: host.clock(), offset: Arc::default() },
            None => Self::new(SystemClock { origin: Instant::now() }),
        }
    }

    pub fn monotonic(&self) -> Duration {
        self.local.monotonic()
    }

    pub fn wall_ms(&self) -> u64 {
        self.local.wall_ms()
    }

    /// Unix milliseconds by the time that the cluster's machines agree on. Use it for all times exchanged between
    /// machines. Falls back to the local clock until the offset is known.
    pub fn agreed_ms(&self) -> u64 {
        self.wall_ms().saturating_add_signed(self.ahead_ms())
    }

    /// As `agreed_ms`, but `None` until the offset is known.
    pub fn told_ms(&self) -> Option<u64> {
        self.offset.is_known.load(Ordering::Acquire).then(|| self.agreed_ms())
    }

    /// By how many milliseconds the agreed time is ahead of this machine's clock.
    pub fn ahead_ms(&self) -> i64 {
        let ahead_ms = self.offset.ahead_ms.load(Ordering::Relaxed);
        if ahead_ms.unsigned_abs() <= CLOCK_SKEW_WARNING_MS {
            return ahead_ms;
        }
        // If the wall clock has been corrected since the offset was measured, applying the offset would make the time
        // wrong again. All certificates could then look invalid, and without a TLS connection the offset would never be
        // measured again.
        let stepped_ms = self.origin_ms().saturating_sub(self.offset.origin_ms.load(Ordering::Relaxed));
        let was_corrected = stepped_ms.abs_diff(ahead_ms) < stepped_ms.unsigned_abs();
        if was_corrected { 0 } else { ahead_ms }
    }

    /// The wall-clock time at which the monotonic clock was zero. It changes when the wall clock is set.
    fn origin_ms(&self) -> i64 {
        let signed = |ms: u128| i64::try_from(ms).unwrap_or(i64::MAX);
        signed(self.wall_ms().into()).saturating_sub(signed(self.monotonic().as_millis()))
    }

    /// Records the offset to the agreed time, learned from `source`. Logs once when the local clock becomes wrong, and
    /// once when it is right again.
    pub fn agree(&self, ahead_ms: i64, source: &str) {
        self.offset.origin_ms.store(self.origin_ms(), Ordering::Relaxed);
        self.offset.ahead_ms.store(ahead_ms, Ordering::Relaxed);
        self.offset.is_known.store(true, Ordering::Release);
        let is_skewed = ahead_ms.unsigned_abs() > CLOCK_SKEW_WARNING_MS;
        if self.offset.has_warned.swap(is_skewed, Ordering::Relaxed) == is_skewed {
            return;
        }
        let (seconds, direction) = (ahead_ms.unsigned_abs() / 1000, if ahead_ms > 0 { "behind" } else { "ahead of" });
        if is_skewed {
            tracing::warn!(
                seconds,
                "this machine's clock is {seconds} s {direction} that of {source}: correct it, preferably with NTP; until then \
                 the cluster uses the time of the majority"
            );
        } else {
            tracing::info!("this machine's clock agrees with that of {source} again");
        }
    }

    /// Records the current agreed time, which `source` has just reported.
    pub fn agreed_is(&self, now_ms: u64, source: &str) {
        let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
        self.agree(signed(now_ms).saturating_sub(signed(self.wall_ms())), source);
    }

    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.local.fill_random(&mut bytes);
        bytes
    }

    /// A fresh 128-bit id. Two calls never give the same one, for any practical number of calls.
    pub fn random_u128(&self) -> u128 {
        u128::from_be_bytes(self.random())
    }
}

impl fmt::Debug for SharedClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedClock")
    }
}

struct SystemClock {
    origin: Instant,
}

impl Clock for SystemClock {
    fn monotonic(&self) -> Duration {
        self.origin.elapsed()
    }

    #[allow(clippy::disallowed_methods, reason = "this is the one reader of the wall clock")]
    fn wall_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        getrandom::fill(bytes).expect("the kernel gives random bytes on every system that this runs on");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    struct ManualWallClock(Arc<AtomicU64>);

    impl Clock for ManualWallClock {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }

        fn fill_random(&self, _: &mut [u8]) {}
    }

    #[test]
    fn corrected_clock_is_not_offset_twice() {
        const NOW_MS: u64 = 1_800_000_000_000;
        const MONTH_MS: u64 = 30 * 24 * 3600 * 1000;
        for wrong_ms in [NOW_MS + MONTH_MS, NOW_MS - MONTH_MS] {
            let wall_ms = Arc::new(AtomicU64::new(wrong_ms));
            let clock = SharedClock::new(ManualWallClock(Arc::clone(&wall_ms)));
            clock.agreed_is(NOW_MS, "the cluster");
            assert_eq!(clock.agreed_ms(), NOW_MS);
            wall_ms.store(wrong_ms + 500, Ordering::Relaxed);
            assert_eq!(clock.agreed_ms(), NOW_MS + 500, "a small adjustment keeps the offset");
            wall_ms.store(NOW_MS, Ordering::Relaxed);
            assert_eq!(clock.agreed_ms(), NOW_MS);
        }
    }
}
