//! This node's observations of the file servers: heartbeats, failed calls and probes.
//!
//! Suspicion is local, held in memory and never proposed. It redirects reads and new files at once, and a false
//! suspicion is harmless. The authoritative state is in the replicated records.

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
/// How long space pressure lasts after a file was rejected for lack of space.
const ROOM_WANTED: Duration = Duration::from_secs(120);
/// A heartbeat up to this many periods old proves that the server is reachable.
const RECENT_HEARTBEATS: u32 = 2;

/// The address in a server's record.
pub(crate) fn address(server: &Server) -> ServerAddress {
    ServerAddress { server_id: server.server_id, epoch: server.epoch, uuid: server.uuid, url: server.url.clone() }
}

/// The file servers as this node sees them.
#[derive(Debug)]
pub(crate) struct ServerWatch {
    heartbeat: Duration,
    since: Instant,
    seen: Mutex<BTreeMap<ServerId, Sight>>,
    /// The data directory that each server last reported. It is retained after a failure, when it is needed most.
    paths: Mutex<BTreeMap<ServerId, String>>,
    wake: Notify,
    /// When a file was last rejected for lack of space.
    room_wanted: Mutex<Option<Instant>>,
}

#[derive(Clone, Debug)]
struct Sight {
    epoch: Epoch,
    /// When the server last came up or went down, according to its record.
    changed_at: ClusterTime,
    /// The last heartbeat or successful probe. Initially the time when this node learned of the state change, which
    /// gives a newly admitted server time to send a heartbeat.
    heard: Instant,
    heartbeat: Option<(Instant, HeartbeatRequest)>,
    /// The client load reported with the last heartbeat, in percent.
    load: u8,
    /// Why the server's disk refused a write since the last contact.
    refusal: Option<String>,
    /// Why a call failed since the last contact.
    failed: Option<String>,
    /// Whether the suspicion has been logged.
    told: bool,
    /// Whether a probe has failed since the last contact.
    confirmed: bool,
}

/// The failure detector's view of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) suspect: bool,
    /// Whether a probe has failed since the last contact.
    pub(crate) confirmed: bool,
    /// The last heartbeat or successful probe.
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

    /// Records a heartbeat. The caller has checked its epoch against the replicated state.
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

    pub(super) fn reached(&self, server_id: ServerId, epoch: Epoch) {
        let now = Instant::now();
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, now);
        if sight.epoch == epoch {
            sight.alive(server_id, epoch, now, "a probe reached it");
        }
    }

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

    /// Records a failed or interrupted call. The server is probed at once, and avoided until it responds again.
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

    /// Wakes the failure detector before its next tick.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Waits for a call to `wake`.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// A server without observations becomes suspect a few heartbeat periods after this node's start.
    pub(crate) fn is_suspect(&self, server_id: ServerId) -> bool {
        self.seen().get(&server_id).map_or(self.since.elapsed() > self.patience(), |sight| self.doubts(sight))
    }

    /// The last heartbeat of a server, if it is recent.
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

    /// Records that a server's disk refused a write. The server's next heartbeat confirms or clears the error.
    pub(crate) fn refused(&self, server_id: ServerId, cause: &str) {
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, self.since);
        sight.refusal.get_or_insert_with(|| cause.to_owned());
    }

    /// The reason, if the server's disk is known to refuse writes.
    pub(crate) fn refusal(&self, server_id: ServerId) -> Option<String> {
        let seen = self.seen();
        let sight = seen.get(&server_id)?;
        let told = sight.heartbeat.as_ref().and_then(|(_, heartbeat)| heartbeat.refusal.clone());
        told.or_else(|| sight.refusal.clone())
    }

    /// All servers whose disks are known to refuse writes, with the reasons.
    pub(crate) fn refusals(&self) -> BTreeMap<ServerId, String> {
        let known: Vec<ServerId> = self.seen().keys().copied().collect();
        known.into_iter().filter_map(|id| Some((id, self.refusal(id)?))).collect()
    }

    /// Whether the server should receive no new data.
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

    /// Merges the replicated record of a server that is up or draining, and returns its liveness. Logs a suspicion
    /// caused by missing heartbeats.
    pub(crate) fn look_at(&self, server: &Server) -> Sighting {
        let (server_id, now) = (server.server_id, Instant::now());
        let mut seen = self.seen();
        let sight = self.sight(&mut seen, server_id, now);
        if sight.epoch < server.epoch {
            *sight = Sight::new(server.epoch, now);
        }
        if sight.changed_at < server.changed_at {
            // After an announced restart a server returns in the same epoch. Its downtime must not make it suspect.
            sight.renew(now);
            sight.changed_at = server.changed_at;
        }
        let suspect = self.doubts(sight);
        if suspect {
            sight.tell(server_id);
        }
        Sighting { suspect, confirmed: sight.confirmed, heard: sight.heard }
    }

    /// Forgets removed servers.
    pub(crate) fn keep_only(&self, known: impl Fn(ServerId) -> bool) {
        self.seen().retain(|server_id, _| known(*server_id));
        self.paths().retain(|server_id, _| known(*server_id));
    }

    /// Records that a file was rejected for lack of space.
    pub(crate) fn room_is_wanted(&self) {
        *self.room_wanted.lock() = Some(Instant::now());
    }

    /// Whether a file was recently rejected for lack of space, so that a retry is likely.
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

    /// Clears suspicion and errors, and keeps the last heartbeat.
    fn renew(&mut self, now: Instant) {
        let (changed_at, heartbeat) = (self.changed_at, self.heartbeat.take());
        *self = Self { changed_at, heartbeat, load: self.load, ..Self::new(self.epoch, now) };
    }

    fn alive(&mut self, server_id: ServerId, epoch: Epoch, now: Instant, sign: &str) {
        if self.heartbeat.as_ref().is_some_and(|(_, last)| last.stops && last.epoch == epoch) {
            // The server is running, but accepts no new data until it has restarted.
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
