//! Admission and eviction of a listener's connections.
//!
//! An unauthenticated connection is in two eviction queues: that of all unauthenticated connections, and that of its
//! address. A user's connection is in the queue of all users and in that of its user. Each queue starts with the
//! connection that has kept the server waiting longest, and ends with the busy ones. The first in a queue is evicted.

mod client;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use self::client::{AddressBlock, ClientKind, ConnectionLimitError};
use super::limits::ListenerLimits;
use super::metrics::{ConnectionLabels, ListenerLabels, ListenerMetrics};
use super::origin::TrustedProxies;
use ringmaster_types::UserId;

/// How many unauthenticated connections are evicted when the process runs out of file descriptors.
const EVICTION_BATCH: usize = 16;

/// The sort key in an eviction queue: whether the connection is busy, the sequence number of its last change, and its
/// id.
type EvictionKey = (bool, u64, u64);
type EvictionQueue = BTreeSet<EvictionKey>;

struct OpenConnection {
    kind: ClientKind,
    /// `None` for a proxy's connection until a request names the client's address.
    block: Option<AddressBlock>,
    busy: bool,
    sequence: u64,
    evicted: CancellationToken,
}

impl OpenConnection {
    const fn eviction_key(&self, id: u64) -> EvictionKey {
        (self.busy, self.sequence, id)
    }
}

#[derive(Default)]
struct ConnectionTable {
    open: HashMap<u64, OpenConnection>,
    next: u64,
    unauthenticated: EvictionQueue,
    by_address: HashMap<AddressBlock, EvictionQueue>,
    users: EvictionQueue,
    by_user: HashMap<UserId, EvictionQueue>,
}

impl ConnectionTable {
    fn next(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Inserts the connection into its eviction queues, or removes it from them.
    fn set_queued(&mut self, id: u64, queued: bool) {
        fn change<K: Copy + Eq + Hash>(
            queues: &mut HashMap<K, EvictionQueue>,
            key: K,
            eviction_key: EvictionKey,
            queued: bool,
        ) {
            let queue = queues.entry(key).or_default();
            if queued {
                queue.insert(eviction_key);
                return;
            }
            queue.remove(&eviction_key);
            // Otherwise the map would grow with every address that ever connected.
            if queue.is_empty() {
                queues.remove(&key);
            }
        }
        let Some(open) = self.open.get(&id) else { return };
        let (eviction_key, kind, block) = (open.eviction_key(id), open.kind, open.block);
        let queue = match kind {
            ClientKind::Member => return,
            ClientKind::Unauthenticated => {
                if let Some(block) = block {
                    change(&mut self.by_address, block, eviction_key, queued);
                }
                &mut self.unauthenticated
            }
            ClientKind::User(user) => {
                change(&mut self.by_user, user, eviction_key, queued);
                &mut self.users
            }
        };
        if queued {
            queue.insert(eviction_key);
        } else {
            queue.remove(&eviction_key);
        }
    }

    fn change(&mut self, id: u64, update: impl FnOnce(&mut OpenConnection)) {
        self.set_queued(id, false);
        if let Some(open) = self.open.get_mut(&id) {
            update(open);
        }
        self.set_queued(id, true);
    }

    fn remove(&mut self, id: u64) -> Option<OpenConnection> {
        self.set_queued(id, false);
        self.open.remove(&id)
    }
}

/// Tracks and limits the connections of one listener. Clones share their state.
#[derive(Clone)]
pub struct ConnectionLimiter(Arc<ConnectionLimiterInner>);

struct ConnectionLimiterInner {
    name: &'static str,
    limits: ListenerLimits,
    metrics: ListenerMetrics,
    proxies: TrustedProxies,
    table: Mutex<ConnectionTable>,
}

impl fmt::Debug for ConnectionLimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate").field("name", &self.0.name).field("limits", &self.0.limits).finish_non_exhaustive()
    }
}

impl ConnectionLimiter {
    /// `name` identifies the listener in metrics and logs.
    pub fn new(name: &'static str, limits: ListenerLimits, metrics: ListenerMetrics) -> Self {
        Self::behind(TrustedProxies::default(), name, limits, metrics)
    }

    /// Like `new`, but trusts `proxies` to report the addresses of their clients.
    #[doc(hidden)]
    pub fn behind(
        proxies: TrustedProxies,
        name: &'static str,
        limits: ListenerLimits,
        metrics: ListenerMetrics,
    ) -> Self {
        let limiter =
            Self(Arc::new(ConnectionLimiterInner { name, limits, metrics, proxies, table: Mutex::default() }));
        for kind in [ClientKind::Unauthenticated, ClientKind::User(UserId(0)), ClientKind::Member] {
            limiter.count(kind, 0);
        }
        limiter
    }

    pub(crate) fn name(&self) -> &'static str {
        self.0.name
    }

    pub(super) fn limits(&self) -> &ListenerLimits {
        &self.0.limits
    }

    #[cfg(test)]
    pub(super) fn metrics(&self) -> &ListenerMetrics {
        &self.0.metrics
    }

    fn table(&self) -> MutexGuard<'_, ConnectionTable> {
        self.0.table.lock()
    }

    fn count(&self, kind: ClientKind, delta: i64) {
        self.0.metrics.open.get_or_create(&ConnectionLabels { listener: self.0.name, what: kind.name() }).inc_by(delta);
    }

    /// Gives a new connection a slot, evicting unauthenticated connections if necessary. Returns `None` if users and
    /// members hold all slots.
    pub(super) fn admit(&self, from: SocketAddr) -> Option<ConnectionSlot> {
        let (block, limits) = (Some(AddressBlock::of(from.ip())), self.limits());
        let block = block.filter(|_| !self.0.proxies.trusts(from.ip()));
        let mut table = self.table();
        if let Some(block) = block {
            self.limit_address(&mut table, block, limits.per_address.saturating_sub(1));
        }
        while table.unauthenticated.len() >= limits.strangers
            && self.evict_first(&mut table, |table| Some(&table.unauthenticated), "full")
        {}
        while table.open.len() >= limits.total {
            if !self.evict_first(&mut table, |table| Some(&table.unauthenticated), "full") {
                self.0.metrics.refused.get_or_create(&ListenerLabels { listener: self.0.name }).inc();
                return None;
            }
        }
        let (id, sequence, evicted) = (table.next(), table.next(), CancellationToken::new());
        let open = OpenConnection {
            kind: ClientKind::Unauthenticated,
            block,
            busy: false,
            sequence,
            evicted: evicted.clone(),
        };
        table.open.insert(id, open);
        table.set_queued(id, true);
        drop(table);
        self.count(ClientKind::Unauthenticated, 1);
        let phase = Mutex::new(ConnectionPhase::Idle { since: Instant::now(), first: true });
        Some(ConnectionSlot(ConnectionLease(Arc::new(ConnectionLeaseInner {
            limiter: self.clone(),
            id,
            from,
            evicted,
            phase,
        }))))
    }

    /// Evicts unauthenticated connections from `block` until at most `max` remain.
    fn limit_address(&self, table: &mut ConnectionTable, block: AddressBlock, max: usize) {
        while table.by_address.get(&block).is_some_and(|queue| queue.len() > max)
            && self.evict_first(table, |table| table.by_address.get(&block), "address")
        {}
    }

    /// Evicts unauthenticated connections because the process has run out of file descriptors.
    pub(super) fn free_descriptors(&self) {
        let mut table = self.table();
        for _ in 0..EVICTION_BATCH {
            if !self.evict_first(&mut table, |table| Some(&table.unauthenticated), "full") {
                return;
            }
        }
    }

    fn evict_first(
        &self,
        table: &mut ConnectionTable,
        queue: impl Fn(&ConnectionTable) -> Option<&EvictionQueue>,
        reason: &'static str,
    ) -> bool {
        let Some((_, _, id)) = queue(table).and_then(|queue| queue.first().copied()) else { return false };
        let Some(open) = table.remove(id) else { return false };
        open.evicted.cancel();
        self.count(open.kind, -1);
        self.count_closed(reason);
        true
    }

    /// Counts a connection that the server closes.
    fn count_closed(&self, reason: &'static str) {
        self.0.metrics.cut.get_or_create(&ConnectionLabels { listener: self.0.name, what: reason }).inc();
    }

    fn remove(&self, id: u64) {
        let removed = self.table().remove(id);
        if let Some(open) = removed {
            self.count(open.kind, -1);
        }
    }

    /// Attributes a proxy's connection to a client in `block`. If no other request is in flight, the connection becomes
    /// unauthenticated again.
    fn set_proxied_client(&self, id: u64, block: AddressBlock, was_idle: bool) {
        let mut table = self.table();
        let Some(before) = table.open.get(&id).map(|open| open.kind) else { return };
        let kind = if was_idle { ClientKind::Unauthenticated } else { before };
        table.change(id, |open| (open.kind, open.block) = (kind, Some(block)));
        self.count(before, -1);
        self.count(kind, 1);
        if kind == ClientKind::Unauthenticated {
            self.limit_address(&mut table, block, self.limits().per_address);
        }
    }

    fn set_busy(&self, id: u64, busy: bool) {
        let mut table = self.table();
        let sequence = table.next();
        table.change(id, |open| (open.busy, open.sequence) = (busy, sequence));
    }

    /// Records whether the server is waiting for the client. This affects only unauthenticated connections: a user who
    /// pauses does not move up in the eviction queue.
    fn waiting(&self, id: u64, waiting: bool) {
        if self.kind(id) == ClientKind::Unauthenticated {
            self.set_busy(id, !waiting);
        }
    }

    fn kind(&self, id: u64) -> ClientKind {
        self.table().open.get(&id).map_or(ClientKind::Unauthenticated, |open| open.kind)
    }

    /// # Errors
    /// Fails, and leaves the connection's kind unchanged, if a limit on users' connections is reached.
    fn authenticate(&self, id: u64, kind: ClientKind) -> Result<(), ConnectionLimitError> {
        let limits = self.limits();
        let mut table = self.table();
        let Some(before) = table.open.get(&id).map(|open| open.kind) else { return Ok(()) };
        if before == kind {
            return Ok(());
        }
        if let ClientKind::User(user) = kind {
            // Evicting an idle connection costs its user only a reconnect.
            let idle = |queue: Option<&EvictionQueue>| {
                queue.and_then(|queue| queue.first()).is_some_and(|eviction_key| !eviction_key.0)
            };
            if table.by_user.get(&user).is_some_and(|queue| queue.len() >= limits.per_user) {
                let is_idle = idle(table.by_user.get(&user));
                if !(is_idle && self.evict_first(&mut table, |table| table.by_user.get(&user), "user")) {
                    return Err(ConnectionLimitError::User);
                }
            }
            if !matches!(before, ClientKind::User(_))
                && table.users.len() >= limits.total.saturating_sub(limits.reserved)
            {
                let is_idle = idle(Some(&table.users));
                if !(is_idle && self.evict_first(&mut table, |table| Some(&table.users), "users")) {
                    return Err(ConnectionLimitError::Users);
                }
            }
        }
        // A connection authenticates during a request, so it is busy.
        table.change(id, |open| (open.kind, open.busy) = (kind, true));
        drop(table);
        self.count(before, -1);
        self.count(kind, 1);
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum ConnectionPhase {
    /// No byte of the next request has arrived.
    Idle { since: Instant, first: bool },
    /// A part of the request headers has arrived.
    Headers { since: Instant },
    /// Requests are in flight. `bodies` counts the unfinished request and response bodies.
    Busy { bodies: u32 },
}

/// A handle to a connection's slot. It is in the extensions of each request, so that the router can report who has
/// authenticated.
#[derive(Clone)]
pub struct ConnectionLease(Arc<ConnectionLeaseInner>);

struct ConnectionLeaseInner {
    limiter: ConnectionLimiter,
    id: u64,
    from: SocketAddr,
    evicted: CancellationToken,
    phase: Mutex<ConnectionPhase>,
}

impl fmt::Debug for ConnectionLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("id", &self.0.id).field("from", &self.0.from).finish_non_exhaustive()
    }
}

impl ConnectionLease {
    /// Records the kind of client that the connection belongs to, until the next call.
    ///
    /// # Errors
    /// When a limit on users' connections is reached.
    pub fn authenticate(&self, kind: ClientKind) -> Result<(), ConnectionLimitError> {
        self.0.limiter.authenticate(self.0.id, kind)
    }

    /// The address that the connection comes from.
    pub(crate) fn from(&self) -> SocketAddr {
        self.0.from
    }

    pub(super) fn proxies(&self) -> &TrustedProxies {
        &self.0.limiter.0.proxies
    }

    pub(super) fn is_from_proxy(&self) -> bool {
        self.proxies().trusts(self.0.from.ip())
    }

    pub(super) fn set_proxied_client(&self, block: AddressBlock, was_idle: bool) {
        self.0.limiter.set_proxied_client(self.0.id, block, was_idle);
    }

    pub(crate) fn listener(&self) -> &'static str {
        self.0.limiter.name()
    }

    pub(super) fn id(&self) -> u64 {
        self.0.id
    }

    pub(super) fn limits(&self) -> &ListenerLimits {
        self.0.limiter.limits()
    }

    pub(super) fn is_unauthenticated(&self) -> bool {
        self.0.limiter.kind(self.0.id) == ClientKind::Unauthenticated
    }

    /// Returns a token that is cancelled when the connection is evicted.
    pub(super) fn evicted(&self) -> CancellationToken {
        self.0.evicted.clone()
    }

    fn phase(&self) -> MutexGuard<'_, ConnectionPhase> {
        self.0.phase.lock()
    }

    /// Records that bytes have arrived.
    pub(super) fn on_read(&self) {
        let mut phase = self.phase();
        if let ConnectionPhase::Idle { since, first } = *phase {
            // The header timeout of the first request starts when the connection is accepted.
            *phase = ConnectionPhase::Headers { since: if first { since } else { Instant::now() } };
        }
    }

    /// Returns the deadline of the idle or header timeout, or `None` while a request is in flight.
    pub(super) fn header_deadline(&self) -> Option<Instant> {
        let limits = self.limits();
        match *self.phase() {
            ConnectionPhase::Idle { since, first: true } | ConnectionPhase::Headers { since } => {
                Some(since + limits.head)
            }
            ConnectionPhase::Idle { since, first: false } => Some(since + limits.idle),
            ConnectionPhase::Busy { .. } => None,
        }
    }

    /// Records that request headers were read. Returns guards for the request and response bodies, and whether no other
    /// request was in flight.
    pub(super) fn begin_request(&self) -> (BodyGuard, BodyGuard, bool) {
        let bodies = {
            let mut phase = self.phase();
            let before = if let ConnectionPhase::Busy { bodies } = *phase { bodies } else { 0 };
            *phase = ConnectionPhase::Busy { bodies: before + 2 };
            before
        };
        if bodies == 0 {
            self.0.limiter.set_busy(self.0.id, true);
        }
        (BodyGuard(self.clone()), BodyGuard(self.clone()), bodies == 0)
    }

    /// Records whether the server is waiting for the client in the middle of a request.
    pub(super) fn waiting(&self, waiting: bool) {
        self.0.limiter.waiting(self.0.id, waiting);
    }

    /// Counts a connection that is closed because of the client, for example after a timeout.
    pub(super) fn count_closed(&self, reason: &'static str) {
        self.0.limiter.count_closed(reason);
    }
}

/// Marks the connection as busy until a request or response body has ended.
pub(super) struct BodyGuard(ConnectionLease);

impl Drop for BodyGuard {
    fn drop(&mut self) {
        let lease = &self.0;
        {
            let mut phase = lease.phase();
            let ConnectionPhase::Busy { bodies } = *phase else { return };
            if bodies > 1 {
                *phase = ConnectionPhase::Busy { bodies: bodies - 1 };
                return;
            }
            *phase = ConnectionPhase::Idle { since: Instant::now(), first: false };
        }
        lease.0.limiter.set_busy(lease.0.id, false);
    }
}

/// Owns a connection slot, and frees it when dropped.
pub(super) struct ConnectionSlot(ConnectionLease);

impl ConnectionSlot {
    pub(super) const fn lease(&self) -> &ConnectionLease {
        &self.0
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.0.0.limiter.remove(self.0.0.id);
    }
}
