//! How a file server is shared between clients and repair.
//!
//! Every call that moves data has a *cost*, an estimate of the disk time that it takes. The clients' cost per second is
//! their *load*. Heartbeats report it, and the leader slows ordinary repair in proportion.
//!
//! The repair of an extent that has only one copy left is never slowed, but enough clients could still crowd it out of
//! the disk, the network and the processors. So while such a repair runs here, the first half of each 400 ms period is
//! *reserved* for it: clients that have spent a small allowance wait for the second half. Periods follow the cluster's
//! agreed time, so that source and target are free at the same moment.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, sleep};

use ringmaster_platform::clock::SharedClock;

/// The minimum cost of a call. A read from the page cache takes less time on this server, but it also causes work on a
/// directory node.
const MIN_CALL_COST: Duration = Duration::from_millis(2);
/// A call costs its duration up to this limit. A longer one is usually waiting for the network.
const MAX_CALL_COST: Duration = Duration::from_millis(250);
/// Data costs extra, at the speed of a hard disk: 100 MB/s.
const NANOS_PER_BYTE: u64 = 10;
/// The time constant of the moving average of the load.
const AVERAGING_WINDOW: Duration = Duration::from_secs(3);

const PERIOD_MS: u64 = 400;
/// The reserved part of each period, and thus the longest wait of a client. It is below the 250 ms after which a
/// directory node considers a batch slow and sends the next one without waiting for it.
const RESERVED_MS: u64 = 200;
/// The cost that clients may cause in the reserved time, so that light use never waits.
const ALLOWANCE: Duration = Duration::from_millis(20);
/// Each repair call prolongs the time in which periods are reserved by this multiple of its cost. The reservation is
/// thus continuous only if repair uses at least 5 % of this server, and a single repaired copy hardly delays any
/// client.
const RESERVATION_PER_COST: u32 = 20;
/// The reservation ends at most this long after the repair.
const MAX_RESERVATION: Duration = Duration::from_secs(1);

/// On whose behalf a call moves data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrafficClass {
    Client,
    LastCopyRepair,
    /// Other background work, which the leader paces.
    Background,
}

/// The load of one file server.
#[derive(Debug, Default)]
pub(super) struct FileServerLoad {
    pub(super) user_calls: Counter,
    pub(super) user_bytes: Counter,
    pub(super) user_waits: Counter,
    account: Mutex<LoadAccount>,
}

impl FileServerLoad {
    fn account(&self) -> MutexGuard<'_, LoadAccount> {
        self.account.lock()
    }

    /// The clients' recent load, from 0 to 100.
    pub(super) fn percent(&self) -> u8 {
        self.account().percent(Instant::now())
    }

    /// Starts a call. A client's call waits for at most [`RESERVED_MS`].
    pub(super) async fn admit(self: &Arc<Self>, traffic: TrafficClass, clock: &SharedClock) -> MeteredCall {
        self.user_calls.inc_by(u64::from(traffic == TrafficClass::Client));
        let mut call = MeteredCall { load: Arc::clone(self), clock: clock.clone(), traffic, started: Instant::now() };
        call.wait_for_turn().await;
        call.started = Instant::now();
        call.charge(MIN_CALL_COST);
        call
    }
}

/// A call in flight. Its duration is charged when it is dropped.
pub(super) struct MeteredCall {
    load: Arc<FileServerLoad>,
    clock: SharedClock,
    traffic: TrafficClass,
    started: Instant,
}

impl MeteredCall {
    pub(super) fn count(&self, bytes: usize) {
        if self.traffic == TrafficClass::Client {
            self.load.user_bytes.inc_by(bytes as u64);
        }
        self.charge(Duration::from_nanos(bytes as u64 * NANOS_PER_BYTE));
    }

    /// Counts a streamed body. A client's body pauses during the reserved time.
    pub(super) fn meter<E>(self, body: impl Stream<Item = Result<Bytes, E>>) -> impl Stream<Item = Result<Bytes, E>> {
        let call = Arc::new(self);
        body.and_then(move |bytes| {
            let call = Arc::clone(&call);
            async move {
                call.wait_for_turn().await;
                call.count(bytes.len());
                Ok(bytes)
            }
        })
    }

    async fn wait_for_turn(&self) {
        if self.traffic == TrafficClass::Client {
            let delay = self.load.account().delay(Instant::now(), self.clock.agreed_ms());
            if !delay.is_zero() {
                self.load.user_waits.inc();
                sleep(delay).await;
            }
        }
    }

    fn charge(&self, cost: Duration) {
        match self.traffic {
            TrafficClass::Client => self.load.account().charge_client(cost),
            TrafficClass::LastCopyRepair => self.load.account().charge_repair(cost, Instant::now()),
            TrafficClass::Background => {}
        }
    }
}

impl Drop for MeteredCall {
    fn drop(&mut self) {
        self.charge(self.started.elapsed().min(MAX_CALL_COST).saturating_sub(MIN_CALL_COST));
    }
}

#[derive(Debug, Default)]
struct LoadAccount {
    /// The moving average of the load, from 0 to 1, as of `sampled`.
    average: f64,
    sampled: Option<Instant>,
    /// The clients' cost since `sampled`.
    unsampled: Duration,
    /// The number of the latest period in which a client has asked for its turn, and the clients' cost in it.
    period: u64,
    spent: Duration,
    reserved_until: Option<Instant>,
}

impl LoadAccount {
    fn charge_client(&mut self, cost: Duration) {
        self.unsampled += cost;
        self.spent += cost;
    }

    fn charge_repair(&mut self, cost: Duration, now: Instant) {
        self.reserved_until = Some(now + MAX_RESERVATION.min(self.reservation(now) + cost * RESERVATION_PER_COST));
    }

    fn reservation(&self, now: Instant) -> Duration {
        self.reserved_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }

    /// How long a client has to wait.
    fn delay(&mut self, now: Instant, agreed_ms: u64) -> Duration {
        if self.period != agreed_ms / PERIOD_MS {
            (self.period, self.spent) = (agreed_ms / PERIOD_MS, Duration::ZERO);
        }
        if self.spent < ALLOWANCE {
            return Duration::ZERO;
        }
        Duration::from_millis(RESERVED_MS.saturating_sub(agreed_ms % PERIOD_MS)).min(self.reservation(now))
    }

    fn percent(&mut self, now: Instant) -> u8 {
        let elapsed = self.sampled.replace(now).map_or(AVERAGING_WINDOW, |sampled| now - sampled);
        let cost = AVERAGING_WINDOW.saturating_sub(elapsed).mul_f64(self.average) + std::mem::take(&mut self.unsampled);
        self.average = cost.div_duration_f64(AVERAGING_WINDOW.max(elapsed)).min(1.0);
        (self.average * 100.0).round() as u8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_load_follows_the_cost_per_second() {
        let (mut account, mut now) = (LoadAccount::default(), Instant::now());
        for (cost_ms, expected) in [(10, 1), (300, 30), (50_000, 100), (0, 0)] {
            for _ in 0..20 {
                now += 1000 * MS;
                account.charge_client(cost_ms * MS);
                account.percent(now);
            }
            assert_eq!(account.percent(now), expected);
        }
    }

    /// The milliseconds out of 4,000 in which clients wait, given the cost that each side causes per millisecond.
    fn waiting_ms(clients: Duration, repair: impl Fn(u32) -> Duration) -> usize {
        let (mut account, start) = (LoadAccount::default(), Instant::now());
        let waits = |ms: &u32| {
            let now = start + *ms * MS;
            account.charge_repair(repair(*ms), now);
            let delay = account.delay(now, u64::from(*ms));
            assert!(delay <= Duration::from_millis(RESERVED_MS));
            if delay.is_zero() {
                account.charge_client(clients);
            }
            !delay.is_zero()
        };
        (0..4000).filter(waits).count()
    }

    #[test]
    fn saturating_clients_leave_half_of_the_time_to_last_copies() {
        assert_eq!(waiting_ms(32 * MS, |_| MS / 10), 1990);
    }

    #[test]
    fn light_clients_never_wait() {
        assert_eq!(waiting_ms(MS / 10, |_| MS), 0);
    }

    #[test]
    fn clients_wait_only_while_last_copies_are_repaired() {
        for (cost_ms, expected) in [(0, 0), (2, 39), (60_000, 3 * 199)] {
            assert_eq!(waiting_ms(32 * MS, |ms| if ms == 0 { cost_ms * MS } else { Duration::ZERO }), expected);
        }
    }
}
