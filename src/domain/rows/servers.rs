//! File servers.

use crate::injected_bug::{InjectedBug, is_injected};
use crate::record::Schema;
use crate::record::declare::{numbered, record};
use crate::{BlobId, ClusterTime, Epoch, Incarnation, Replica, ServerId, ServerUuid, WallTime};

const TOLERATED_FLAPS: u32 = 2;
const FIRST_WAIT_MS: u64 = 10 * 1000;
const MAX_WAIT_MS: u64 = 10 * 60 * 1000;

numbered! {
    /// The replicated state of a file server. Suspicion of a failure is local to a node and never stored.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum ServerState as "server state" {
        Up = 1,
        Down = 2,
        /// Out of the ring; its replicas count until they are moved.
        Draining = 3,
    }
}

record! {
    /// A file server.
    ///
    /// `primaries`, `backups` and `bytes` count the replicas recorded on this server *in valid epochs*; an extent's
    /// first replica is its primary. `stale` counts the replicas of older epochs, so a new epoch moves all counts to
    /// `stale`. Declaring a server down changes no counter, because a sweep rewrites its extents later. The counters
    /// thus stay exact although a failure or a return writes only one row, and they show the remaining work without a
    /// scan.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Server as "file server" {
        pub server_id: ServerId = 1,
        pub uuid: ServerUuid = 2,
        pub url: String = 3,
        pub zone: String = 4,
        pub epoch: Epoch = 5,
        pub state: ServerState = 6,
        pub full: bool = 7,
        /// The capacity in bytes, as the server reports it.
        pub capacity: u64 = 8,
        pub primaries: u64 = 9,
        pub backups: u64 = 10,
        pub bytes: u64 = 11,
        pub down_since: Option<WallTime> = 12,
        /// Recorded replicas of older epochs. Each must be verified and given the current epoch, or replaced.
        pub stale: u64 = 13,
        /// When it last came up, went down or began to drain.
        pub changed_at: ClusterTime = 14,
        /// How often in a row it was declared down without ten minutes up in between.
        pub flaps: u32 = 15,
        /// The id of the latest registration, which the server also stores on its disk; `None` if the server never sent
        /// one.
        pub incarnation: Option<Incarnation> = 16,
        /// The server is draining, or was draining when it was declared down.
        pub leaving: bool = 17,
        /// The previous incarnation, by which a delayed registration is recognised.
        pub previous: Option<Incarnation> = 18,
        /// The progress of a recount after the counters were found inconsistent. The counters are unreliable until it
        /// ends.
        pub recount: Option<RecountProgress> = 19 since Schema::FIRST,
        /// After an announced restart, repair of the server's copies is postponed until this time. Without an
        /// announcement, the leader uses its configured grace period.
        pub awaited_until: Option<ClusterTime> = 20 since Schema::FIRST,
        /// The first epoch whose copies are valid; `None` means the current epoch.
        pub counted_from: Option<Epoch> = 21 since Schema::FIRST,
        /// The copies that the server held when its machine crashed, and has not confirmed yet.
        pub doubt: Option<UnconfirmedCopies> = 22 since Schema::FIRST,
        /// Its `server.machine`; empty if that is not set. Use [`Server::machine`].
        pub named_machine: String = 30 since Schema::SECOND,
    }
}

record! {
    /// Copies that a file server has not confirmed yet: see `Confirm`.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct UnconfirmedCopies as "doubt" {
        /// Copies of this and later epochs become valid again on confirmation.
        pub from: Epoch = 1,
        /// The server's counters after confirmation; `None` if they need a recount.
        pub tally: Option<ReplicaTally> = 2,
        /// When the copies first became unconfirmed.
        pub since: ClusterTime = 3,
    }
}

record! {
    /// A partial recount of a server's copies, covering all blobs up to `through`. It stays exact while extents change,
    /// because changes to those blobs update it too.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct RecountProgress as "recount" {
        pub through: Option<BlobId> = 1,
        pub tally: ReplicaTally = 2,
    }
}

record! {
    /// Counts of the replicas recorded on one server. See `Server`.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct ReplicaTally as "tally" {
        pub primaries: u64 = 1,
        pub backups: u64 = 2,
        pub bytes: u64 = 3,
        pub stale: u64 = 4,
    }
}

impl ReplicaTally {
    /// Adds or subtracts one copy. Returns false on underflow, which means that the counters are inconsistent. A sum
    /// that overflows saturates, as it would in any recount.
    pub(crate) fn step(&mut self, stale: bool, position: usize, size: u64, add: bool) -> bool {
        let mut exact = true;
        let mut step = |value: &mut u64, by: u64| {
            exact &= add || *value >= by;
            *value = if add { value.saturating_add(by) } else { value.saturating_sub(by) };
        };
        match (stale, position) {
            (true, _) => step(&mut self.stale, 1),
            (false, 0) => step(&mut self.primaries, 1),
            (false, _) => step(&mut self.backups, 1),
        }
        if !stale {
            step(&mut self.bytes, size);
        }
        exact
    }

    pub(crate) fn total(&self) -> u64 {
        self.primaries.saturating_add(self.backups).saturating_add(self.stale)
    }

    /// The tally in the server's next epoch, in which every replica is stale.
    pub(crate) fn all_stale(&self) -> Self {
        Self { stale: self.total(), ..Self::default() }
    }
}

impl Server {
    /// An empty server that is up, in its first epoch.
    #[doc(hidden)]
    pub fn new(server_id: ServerId, uuid: ServerUuid, now: ClusterTime) -> Self {
        Self {
            server_id,
            uuid,
            url: String::new(),
            zone: String::new(),
            epoch: Epoch(1),
            state: ServerState::Up,
            full: false,
            capacity: 0,
            primaries: 0,
            backups: 0,
            bytes: 0,
            stale: 0,
            down_since: None,
            changed_at: now,
            flaps: 0,
            incarnation: None,
            previous: None,
            leaving: false,
            recount: None,
            awaited_until: None,
            counted_from: None,
            doubt: None,
            named_machine: String::new(),
        }
    }

    /// The machine that it runs on: its `server.machine`, or else the host of its URL.
    pub fn machine(&self) -> &str {
        if self.named_machine.is_empty() { host_of(&self.url) } else { &self.named_machine }
    }

    /// Whether the server is up or draining, so that its copies can be valid.
    pub fn is_serving(&self) -> bool {
        matches!(self.state, ServerState::Up | ServerState::Draining)
    }

    /// Whether the server is serving and `epoch` is its current epoch.
    pub fn serves(&self, epoch: Epoch) -> bool {
        self.is_serving() && (self.epoch == epoch || is_injected(InjectedBug::NoEpochCheck))
    }

    /// The first epoch whose copies are valid.
    fn counted_from(&self) -> Epoch {
        self.counted_from.unwrap_or(self.epoch)
    }

    /// Whether `epoch` is outside the range of valid epochs.
    pub fn is_stale(&self, epoch: Epoch) -> bool {
        !(self.counted_from()..=self.epoch).contains(&epoch)
    }

    /// Whether a replica on this server is valid, and so counts towards redundancy.
    pub fn counts(&self, replica: &Replica) -> bool {
        let is_stale = self.is_stale(replica.epoch) && !is_injected(InjectedBug::NoEpochCheck);
        !replica.damaged && self.is_serving() && !is_stale
    }

    /// Whether a replica becomes valid once the server confirms its copies.
    pub fn is_in_doubt(&self, replica: &Replica) -> bool {
        let covers = |doubt: UnconfirmedCopies| (doubt.from..=self.epoch).contains(&replica.epoch);
        !replica.damaged && self.is_stale(replica.epoch) && self.doubt.is_some_and(covers)
    }

    /// Starts a new epoch, which makes all of the server's copies stale. With `may_confirm`, `Confirm` can revalidate
    /// those that were valid.
    pub(crate) fn begin_epoch(&mut self, may_confirm: bool, now: ClusterTime) {
        let exact = self.recount.is_none().then(|| self.tally());
        let doubt = self.doubt.unwrap_or(UnconfirmedCopies { from: self.counted_from(), tally: exact, since: now });
        self.doubt = may_confirm.then_some(doubt);
        self.counted_from = None;
        self.epoch = Epoch(self.epoch.0.saturating_add(1));
        self.recount = self.recount.map(|recount| RecountProgress { tally: recount.tally.all_stale(), ..recount });
        self.set_tally(self.tally().all_stale());
    }

    /// Makes the unconfirmed copies valid again. Returns whether a confirmation was pending.
    pub(crate) fn confirm(&mut self) -> bool {
        let Some(UnconfirmedCopies { from, tally, .. }) = self.doubt.take() else { return false };
        self.counted_from = Some(from);
        match tally {
            Some(tally) => self.set_tally(tally),
            None => self.recount = Some(RecountProgress::default()),
        }
        true
    }

    /// The number of replicas recorded on this server, valid or not.
    pub fn named(&self) -> u64 {
        self.tally().total()
    }

    pub(crate) fn tally(&self) -> ReplicaTally {
        ReplicaTally { primaries: self.primaries, backups: self.backups, bytes: self.bytes, stale: self.stale }
    }

    /// The tally to use for placement, which includes unconfirmed copies.
    pub(crate) fn expected_tally(&self) -> ReplicaTally {
        self.doubt.and_then(|doubt| doubt.tally).unwrap_or_else(|| self.tally())
    }

    pub(crate) fn set_tally(&mut self, tally: ReplicaTally) {
        ReplicaTally { primaries: self.primaries, backups: self.backups, bytes: self.bytes, stale: self.stale } = tally;
    }

    /// Whether the server is known to have no recorded replicas.
    pub fn is_empty(&self) -> bool {
        self.named() == 0 && self.recount.is_none()
    }

    /// Whether a drain has emptied it, so that the operator may stop it.
    #[doc(hidden)]
    pub fn is_drained(&self) -> bool {
        self.leaving && self.named() == 0
    }

    /// Whether any replica on this server must be replaced, moved or verified.
    pub fn is_unsound(&self) -> bool {
        self.stale > 0 || (self.state != ServerState::Up && self.named() > 0)
    }

    /// Whether the server is down for an announced restart, and is expected back with its copies.
    pub fn is_awaited(&self, now: ClusterTime) -> bool {
        self.state == ServerState::Down && self.awaited_until.is_some_and(|until| now < until)
    }

    /// Whether the server has failed repeatedly and returned only recently. New files then go elsewhere if there are
    /// enough other servers. This lasts 10 s after the third consecutive failure, and doubles with each further one, up
    /// to ten minutes.
    pub fn is_unsteady(&self, now: ClusterTime) -> bool {
        let wait_ms = match self.flaps.checked_sub(TOLERATED_FLAPS + 1) {
            None => 0,
            Some(doublings) => FIRST_WAIT_MS.saturating_mul(2_u64.saturating_pow(doublings)).min(MAX_WAIT_MS),
        };
        now.0.saturating_sub(self.changed_at.0) < wait_ms
    }

    /// Whether a new file may be placed on it.
    pub fn is_eligible(&self) -> bool {
        self.state == ServerState::Up && !self.full
    }
}

/// The host of a URL, without the brackets of an IPv6 address.
fn host_of(url: &str) -> &str {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    match address.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => address.split([':', '/']).next(),
    }
    .unwrap_or(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_defaults_to_the_host_of_the_url() {
        let mut server = Server::new(ServerId(1), ServerUuid(1), ClusterTime(0));
        for (url, host) in [("https://node-1:7403", "node-1"), ("https://[::1]:7403", "::1"), ("https://a/", "a")] {
            server.url = url.to_owned();
            assert_eq!(server.machine(), host);
        }
        server.named_machine = "rack-1".to_owned();
        assert_eq!(server.machine(), "rack-1");
    }

    #[test]
    fn flapping_server_is_avoided_with_exponential_backoff() {
        let mut server = Server::new(ServerId(1), ServerUuid(1), ClusterTime(1_000_000));
        let mut until = |flaps| {
            server.flaps = flaps;
            (0..1000).find(|seconds| !server.is_unsteady(ClusterTime(1_000_000 + seconds * 1000)))
        };
        assert_eq!([0, 1, 2, 3, 4, 5, 9, 4000].map(&mut until).map(Option::unwrap), [0, 0, 0, 10, 20, 40, 600, 600]);
    }
}
