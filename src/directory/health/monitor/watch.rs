//! What this node has seen of the file servers: heartbeats, calls that failed, probes.
//!
//! Suspicion is this node's own, held in memory and never proposed: it sends reads and new files elsewhere at once,
//! and is wrong at no cost. What the whole cluster goes by stands in the replicated records.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::hooks::tuned_delay;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_domain::rows::Server;
use ringmaster_domain::{ClusterTime, Epoch, ServerId};
use ringmaster_protocol::registration::HeartbeatRequest;

/// How many heartbeats in a row may be missed before the server is suspect.
const MISSED_HEARTBEATS: u32 = 3;
/// For how long a file that was refused for want of room is remembered.
const ROOM_WANTED: Duration = Duration::from_secs(120);
/// A heartbeat this many periods old still shows that the server is there.
const RECENT_HEARTBEATS: u32 = 2;

/// Where a server is, by its record.
pub(crate) fn address(server: &Server) -> ServerAddress {
    ServerAddress { server_id: server.server_id, epoch: server.epoch, uuid: server.uuid, url: server.url.clone() }
}

/// The file servers as this node sees them.
#[derive(Debug)]
pub(crate) struct ServerWatch {
    heartbeat: Duration,
    since: Instant,
    seen: Mutex<BTreeMap<ServerId, Sight>>,
    /// The data directory that each server has named last. It outlives a failure, when it is needed most.
    paths: Mutex<BTreeMap<ServerId, String>>,
    wake: Notify,
    /// When a file was last refused for want of room.
    room_wanted: Mutex<Option<Instant>>,
}

#[derive(Clone, Debug)]
struct Sight {
    epoch: Epoch,
    /// When the server last came up or went down, by its record.
    changed_at: ClusterTime,
    /// The last sign of life since then, a heartbeat or a probe. Before there was one: when this node learned of the
    /// change, so that a server which has just been admitted has time to say so.
    heard: Instant,
    heartbeat: Option<(Instant, HeartbeatRequest)>,
    /// The clients' load that came with it, in percent.
    load: u8,
    /// Why its disk refused a call after that.
    refusal: Option<String>,
    /// Why the last call failed, where no sign of life came after it.
    failed: Option<String>,
    /// The suspicion is in the log.
    told: bool,
    /// A probe has failed since the last sign of life.
    confirmed: bool,
}

/// One server as the loop that watches them all has to know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) suspect: bool,
    /// A probe has failed since the last sign of life.
    pub(crate) confirmed: bool,
    /// The last sign of life.
    pub(crate) heard: Instant,
}

impl ServerWatch {
    pub(crate) fn new(heartbeat: Duration) -> Self {
        Self {
            heartbeat,
            since: Instant::now(),
            seen: Mutex::default(),
            paths: Mutex::default(),
            wake: Notify::new(),
            room_wanted: Mutex::default(),
        }
    }

    /// A heartbeat has come from a server that the replicated state knows in just that epoch.
    pub(crate) fn heard(&self, heartbeat: HeartbeatRequest, load: Option<u8>) {
        let (server_id, epoch, now) = (heartbeat.server_id, heartbeat.epoch, Instant::now());
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, now);
        if sight.epoch > epoch {
            return;
        }
        // Releases before 0.3.0 report only whether they are idle.
        sight.load = load.unwrap_or(if heartbeat.is_idle { 0 } else { 100 });
        sight.heartbeat = Some((now, heartbeat));
        sight.alive(server_id, epoch, now, "a heartbeat arrived");
    }

    pub(crate) fn note_path(&self, server_id: ServerId, path: Option<&str>) {
        if let Some(path) = path {
            path.clone_into(self.paths().entry(server_id).or_default());
        }
    }

    /// The server's data directory, if this node has had a heartbeat that names it.
    pub(crate) fn path(&self, server_id: ServerId) -> Option<String> {
        self.paths().get(&server_id).cloned()
    }

    fn paths(&self) -> MutexGuard<'_, BTreeMap<ServerId, String>> {
        self.paths.lock()
    }

    /// A probe reached the server.
    pub(super) fn reached(&self, server_id: ServerId, epoch: Epoch) {
        let now = Instant::now();
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, now);
        if sight.epoch == epoch {
            sight.alive(server_id, epoch, now, "a probe reached it");
        }
    }

    /// A probe did not reach the server.
    pub(super) fn not_reached(&self, server_id: ServerId, epoch: Epoch, cause: &str) {
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, self.since);
        if sight.epoch == epoch && !sight.confirmed {
            sight.confirmed = true;
            sight.failed.get_or_insert_with(|| cause.to_owned());
            sight.tell(server_id);
            let silent_ms = millis(sight.heard.elapsed());
            tracing::info!(%server_id, %epoch, silent_ms, cause, "the probe of a suspect file server also failed");
        }
    }

    /// A call to the server could not be made, or broke off: nothing more goes there until its next sign of life. It is
    /// probed at once.
    pub(crate) fn suspect(&self, server_id: ServerId, cause: &str) {
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, self.since);
        if sight.failed.is_none() {
            sight.failed = Some(cause.to_owned());
            sight.tell(server_id);
            drop(seen);
            self.wake();
        }
    }

    /// Has suspect servers looked at now rather than at the next tick.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Returns when somebody wants suspect servers to be looked at.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// A server that was never heard of is given the time of a few heartbeats from this node's start.
    pub(crate) fn is_suspect(&self, server_id: ServerId) -> bool {
        self.seen().get(&server_id).map_or(self.since.elapsed() > self.patience(), |sight| self.doubts(sight))
    }

    /// The last heartbeat of a server, where it is not an old one.
    pub(crate) fn last(&self, server_id: ServerId) -> Option<HeartbeatRequest> {
        let seen = self.seen();
        let (at, heartbeat) = seen.get(&server_id)?.heartbeat.as_ref()?;
        (at.elapsed() <= self.patience()).then(|| heartbeat.clone())
    }

    /// The clients' load on a server in percent, if its last heartbeat is recent.
    pub(crate) fn load(&self, server_id: ServerId) -> Option<u8> {
        let seen = self.seen();
        let sight = seen.get(&server_id)?;
        (sight.heartbeat.as_ref()?.0.elapsed() <= self.patience()).then_some(sight.load)
    }

    /// A server's disk did not take a write. It says so itself with its next heartbeat, or takes writes again by then.
    pub(crate) fn refused(&self, server_id: ServerId, cause: &str) {
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, self.since);
        sight.refusal.get_or_insert_with(|| cause.to_owned());
    }

    /// Why a server's disk takes no writes, where it is known to take none.
    pub(crate) fn refusal(&self, server_id: ServerId) -> Option<String> {
        let seen = self.seen();
        let sight = seen.get(&server_id)?;
        let told = sight.heartbeat.as_ref().and_then(|(_, heartbeat)| heartbeat.refusal.clone());
        told.or_else(|| sight.refusal.clone())
    }

    /// All servers whose disks are known to take no writes, with the reason.
    pub(crate) fn refusals(&self) -> BTreeMap<ServerId, String> {
        let known: Vec<ServerId> = self.seen().keys().copied().collect();
        known.into_iter().filter_map(|id| Some((id, self.refusal(id)?))).collect()
    }

    /// Whether nothing new is to be sent there.
    pub(crate) fn is_unfit(&self, server_id: ServerId) -> bool {
        self.is_suspect(server_id) || self.refusal(server_id).is_some()
    }

    /// Whether a heartbeat of this epoch came within the last two periods.
    pub(crate) fn heard_lately(&self, server_id: ServerId, epoch: Epoch) -> bool {
        let seen = self.seen();
        let Some((at, heartbeat)) = seen.get(&server_id).and_then(|sight| sight.heartbeat.as_ref()) else {
            return false;
        };
        heartbeat.epoch == epoch && at.elapsed() <= self.heartbeat * RECENT_HEARTBEATS
    }

    /// Takes in what the replicated state says of a server that is up or draining, and tells how it looks from here.
    /// A suspicion that came of silence is logged here.
    pub(crate) fn look_at(&self, server: &Server) -> Sighting {
        let (server_id, now) = (server.server_id, Instant::now());
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, now);
        if sight.epoch < server.epoch {
            *sight = Sight::new(server.epoch, now);
        }
        if sight.changed_at < server.changed_at {
            // One whose restart was announced returns in the epoch that it had: its silence was an absence.
            sight.renew(now);
            sight.changed_at = server.changed_at;
        }
        let suspect = self.doubts(sight);
        if suspect {
            sight.tell(server_id);
        }
        Sighting { suspect, confirmed: sight.confirmed, heard: sight.heard }
    }

    /// Forgets the servers that are no more.
    pub(crate) fn keep_only(&self, known: impl Fn(ServerId) -> bool) {
        self.seen().retain(|server_id, _| known(*server_id));
        self.paths().retain(|server_id, _| known(*server_id));
    }

    /// A file was refused for want of room.
    pub(crate) fn room_is_wanted(&self) {
        *self.room_wanted.lock() = Some(Instant::now());
    }

    /// Whether some file was refused for want of room lately. Whoever it was will try again.
    pub(crate) fn is_room_wanted(&self) -> bool {
        let at = *self.room_wanted.lock();
        at.is_some_and(|at| at.elapsed() < tuned_delay("pressure after a refusal", ROOM_WANTED, 5_000..=20_000))
    }

    /// How long the silence of a server may last before it is suspect.
    fn patience(&self) -> Duration {
        self.heartbeat * MISSED_HEARTBEATS
    }

    fn doubts(&self, sight: &Sight) -> bool {
        sight.failed.is_some() || sight.heard.elapsed() > self.patience()
    }

    fn sight<'a>(&self, seen: &'a mut BTreeMap<ServerId, Sight>, server_id: ServerId, heard: Instant) -> &'a mut Sight {
        seen.entry(server_id).or_insert_with(|| Sight::new(Epoch(0), heard))
    }

    /// No code that holds this can panic between two steps of one change.
    fn seen(&self) -> MutexGuard<'_, BTreeMap<ServerId, Sight>> {
        self.seen.lock()
    }
}

impl Sight {
    fn new(epoch: Epoch, heard: Instant) -> Self {
        let changed_at = ClusterTime(0);
        Self {
            epoch,
            changed_at,
            heard,
            heartbeat: None,
            load: 0,
            refusal: None,
            failed: None,
            told: false,
            confirmed: false,
        }
    }

    /// Begins anew with what is known of the server at this moment.
    fn renew(&mut self, now: Instant) {
        let (changed_at, heartbeat) = (self.changed_at, self.heartbeat.take());
        *self = Self { changed_at, heartbeat, load: self.load, ..Self::new(self.epoch, now) };
    }

    fn alive(&mut self, server_id: ServerId, epoch: Epoch, now: Instant, sign: &str) {
        if self.heartbeat.as_ref().is_some_and(|(_, last)| last.stops && last.epoch == epoch) {
            // It lives, and takes nothing new until it is back.
            (self.epoch, self.heard) = (epoch, now);
            self.failed.get_or_insert_with(|| "it is shutting down".to_owned());
            self.tell(server_id);
            return;
        }
        if self.told {
            let silent_ms = millis(now.saturating_duration_since(self.heard));
            tracing::info!(%server_id, %epoch, silent_ms, sign, "file server responds again");
        }
        self.epoch = epoch;
        self.renew(now);
    }

    fn tell(&mut self, server_id: ServerId) {
        if self.told {
            return;
        }
        self.told = true;
        let (epoch, silent_ms) = (self.epoch, millis(self.heard.elapsed()));
        let reason = self.failed.as_deref().unwrap_or("its heartbeats are missing");
        tracing::warn!(%server_id, %epoch, silent_ms, reason, "file server is suspect and receives no new data");
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::ServerUuid;

    #[test]
    fn a_server_that_returns_in_its_epoch_is_not_held_to_the_silence_before() {
        let watch = ServerWatch::new(Duration::from_millis(1));
        let mut server = Server::new(ServerId(1), ServerUuid(1), ClusterTime(5));
        watch.look_at(&server);
        watch.not_reached(server.server_id, server.epoch, "refused");
        let before = watch.look_at(&server);
        assert!(before.suspect && before.confirmed);
        std::thread::sleep(Duration::from_millis(5));
        assert_eq!(watch.look_at(&server).heard, before.heard, "its silence goes on");

        server.changed_at = ClusterTime(6);
        let after = watch.look_at(&server);
        assert!(!after.confirmed && after.heard > before.heard);
    }
}
