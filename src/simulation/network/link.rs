//! One direction between two processes: whether and when a message arrives.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fastrand::Rng;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::conditions::NetworkConditions;
use crate::world::{self, CounterGroup};
use ringmaster_platform::network::SimulatedRequest;

/// How long TCP retransmits before it gives up: reqwest's `TCP_USER_TIMEOUT`.
const TCP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a silent connection takes to fail. It is less than the timeout if the peer restarts and answers with a
/// reset.
const SILENCE_MS: RangeInclusive<u64> = 500..=30_000;
/// The wait for the next retransmission after a partition has healed.
const RETRANSMISSION_MS: RangeInclusive<u64> = 0..=400;

/// The state that all links share.
pub(super) struct NetworkMedium {
    state: Mutex<MediumState>,
    pub healed: Notify,
}

pub(super) struct MediumState {
    pub random: Rng,
    pub conditions: NetworkConditions,
    pub blocked: BTreeSet<(IpAddr, IpAddr)>,
    /// The latest process at each address.
    pub stations: BTreeMap<IpAddr, Arc<NetworkStation>>,
}

impl NetworkMedium {
    pub(super) fn new(random: Rng) -> Self {
        let state = MediumState {
            random,
            conditions: NetworkConditions::default(),
            blocked: BTreeSet::new(),
            stations: BTreeMap::new(),
        };
        Self { state: Mutex::new(state), healed: Notify::new() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, MediumState> {
        self.state.lock()
    }
}

impl MediumState {
    pub(super) fn happens(&mut self, probability: impl FnOnce(&NetworkConditions) -> f64) -> bool {
        let probability = probability(&self.conditions);
        probability > 0.0 && self.random.f64() < probability
    }

    /// Favours short delays, so that they fall on both sides of every timeout.
    fn lateness(&mut self) -> Duration {
        let max_ms = self.conditions.late_ms >> self.random.u32(0..5);
        world::millis(&mut self.random, 0..=max_ms)
    }

    pub(super) fn lateness_or_none(&mut self) -> Duration {
        if self.random.bool() { self.lateness() } else { Duration::ZERO }
    }

    fn latency(&mut self) -> Duration {
        if !self.happens(|conditions| conditions.delayed) {
            return Duration::ZERO;
        }
        world::millis(&mut self.random, 0..=self.conditions.latency_ms)
    }
}

/// One process on the network.
pub(super) struct NetworkStation {
    name: String,
    pub address: IpAddr,
    ports: Mutex<BTreeMap<u16, mpsc::UnboundedSender<SimulatedRequest>>>,
    /// Set when the process ends: whether its connections are reset.
    resets: OnceLock<bool>,
}

impl NetworkStation {
    pub(super) fn new(name: &str, address: IpAddr) -> Self {
        Self { name: name.to_owned(), address, ports: Mutex::default(), resets: OnceLock::new() }
    }

    fn ports(&self) -> MutexGuard<'_, BTreeMap<u16, mpsc::UnboundedSender<SimulatedRequest>>> {
        self.ports.lock()
    }

    pub(super) fn listen(&self, port: u16) -> mpsc::UnboundedReceiver<SimulatedRequest> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.ports().insert(port, sender);
        receiver
    }

    pub(super) fn port(&self, port: u16) -> Option<mpsc::UnboundedSender<SimulatedRequest>> {
        self.ports().get(&port).filter(|port| !port.is_closed() && !self.is_closed()).cloned()
    }

    pub(super) fn close(&self, resets_connections: bool) {
        self.resets.get_or_init(|| resets_connections);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.resets.get().is_some()
    }

    /// Whether the machine has lost power.
    pub(super) fn is_silent(&self) -> bool {
        self.resets.get() == Some(&false)
    }
}

impl fmt::Display for NetworkStation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// The names under which the faults of one kind of message are counted.
pub(super) struct MessageFaultNames {
    lost: &'static str,
    reset: &'static str,
    late: &'static str,
}

pub(super) const REQUEST: MessageFaultNames =
    MessageFaultNames { lost: "request lost", reset: "request reset", late: "request late" };
pub(super) const RESPONSE: MessageFaultNames =
    MessageFaultNames { lost: "response lost", reset: "response reset", late: "response late" };
pub(super) const BODY: MessageFaultNames =
    MessageFaultNames { lost: "body lost", reset: "body reset", late: "body stalled" };

/// The arrival time or the failure of a message, unless a partition holds it back.
#[derive(Clone, Copy, Debug)]
pub(super) struct MessageFate {
    /// The arrival time. `None` means immediately.
    due: Option<Instant>,
    /// The error with which the connection fails instead of delivering the message.
    pub error: Option<ErrorKind>,
}

impl MessageFate {
    pub(super) const IMMEDIATE: Self = Self { due: None, error: None };

    pub(super) fn after(delay: Duration, error: Option<ErrorKind>) -> Self {
        Self { due: (!delay.is_zero()).then(|| Instant::now() + delay), error }
    }
}

#[derive(Clone)]
pub(super) struct NetworkLink {
    medium: Arc<NetworkMedium>,
    pub from: Arc<NetworkStation>,
    pub to: Arc<NetworkStation>,
}

impl NetworkLink {
    pub(super) fn new(medium: &Arc<NetworkMedium>, from: &Arc<NetworkStation>, to: Arc<NetworkStation>) -> Self {
        Self { medium: Arc::clone(medium), from: Arc::clone(from), to }
    }

    pub(super) fn reversed(&self) -> Self {
        Self::new(&self.medium, &self.to, Arc::clone(&self.from))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, MediumState> {
        self.medium.state()
    }

    pub(super) fn count(&self, fault: &'static str) {
        world::count(CounterGroup::Fault, fault);
        detail!(self.from, "-> {}: {fault}", self.to);
    }

    /// Decides the fate of a message that is sent now.
    pub(super) fn fate(&self, message: &MessageFaultNames) -> MessageFate {
        let mut state = self.state();
        let (fault, delay, error) = if state.happens(|conditions| conditions.lost) {
            (message.lost, world::millis(&mut state.random, SILENCE_MS), Some(ErrorKind::TimedOut))
        } else if state.happens(|conditions| conditions.reset) {
            (message.reset, state.latency(), Some(ErrorKind::ConnectionReset))
        } else if state.happens(|conditions| conditions.late) {
            (message.late, state.lateness(), None)
        } else {
            return MessageFate::after(state.latency(), None);
        };
        self.count(fault);
        MessageFate::after(delay, error)
    }

    /// When the receiver learns that the sender has closed the connection now.
    pub(super) fn closing(&self) -> MessageFate {
        let mut state = self.state();
        let delay = if self.from.is_silent() || state.happens(|conditions| conditions.lost) {
            world::millis(&mut state.random, SILENCE_MS)
        } else {
            state.latency()
        };
        MessageFate::after(delay, Some(ErrorKind::ConnectionReset))
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.state().blocked.contains(&(self.from.address, self.to.address))
    }

    /// Whether [`Self::cross`] would return at once.
    pub(super) fn is_due(&self, fate: MessageFate) -> bool {
        fate.due.is_none_or(|due| due <= Instant::now()) && !self.is_blocked()
    }

    /// Waits until a message has arrived or its connection has failed.
    pub(super) async fn cross(&self, fate: MessageFate) -> Result<(), ErrorKind> {
        if let Some(due) = fate.due {
            sleep_until(due).await;
        }
        if self.is_blocked() {
            Box::pin(self.outlast_partition()).await?;
        }
        fate.error.map_or(Ok(()), Err)
    }

    async fn outlast_partition(&self) -> Result<(), ErrorKind> {
        self.count("message blocked by a partition");
        let healing = async {
            while self.is_blocked() {
                self.medium.healed.notified().await;
                let delay = world::millis(&mut self.state().random, RETRANSMISSION_MS);
                sleep(delay).await;
            }
        };
        timeout(TCP_TIMEOUT, healing).await.map_err(|_| ErrorKind::TimedOut)?;
        self.count("message delivered after a partition");
        Ok(())
    }
}
