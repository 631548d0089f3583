//! This node's observations of the file servers: heartbeats, failed calls and probes.
//!
//! A server is suspect after missed heartbeats or a failed call. Suspicion is local, held in memory and never
//! replicated. It directs reads and new files to other servers at once, and a false suspicion is harmless. The
//! authoritative state is in the replicated records.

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
/// How long `has_space_pressure` returns true after a file was rejected for lack of space.
const SPACE_PRESSURE_DURATION: Duration = Duration::from_secs(120);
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
    started_at: Instant,
    observations: Mutex<BTreeMap<ServerId, ServerObservation>>,
    /// The data directory that each server last reported. It is retained after a failure, when it is needed most.
    paths: Mutex<BTreeMap<ServerId, String>>,
    wake: Notify,
    /// When a file was last rejected for lack of space.
    out_of_space_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Debug)]
struct ServerObservation {
    epoch: Epoch,
    /// When the server last came up or went down, according to its record.
    changed_at: ClusterTime,
    /// The last heartbeat or successful probe. Initially the time when this node learned of the state change, which
    /// gives a newly admitted server time to send a heartbeat.
    last_contact: Instant,
    heartbeat: Option<(Instant, HeartbeatRequest)>,
    /// The client load reported with the last heartbeat, in percent.
    load: u8,
    /// Why the server's disk refused a write since the last contact.
    write_error: Option<String>,
    /// Why a call failed since the last contact.
    failure: Option<String>,
    /// Whether the suspicion has been logged.
    is_logged: bool,
    /// Whether a probe has failed since the last contact.
    confirmed: bool,
}

/// The failure detector's view of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerLiveness {
    pub(crate) suspect: bool,
    /// Whether a probe has failed since the last contact.
    pub(crate) confirmed: bool,
    /// The last heartbeat or successful probe.
    pub(crate) last_contact: Instant,
}

impl ServerWatch {
    pub(crate) fn new(heartbeat: Duration) -> Self {
        Self {
            heartbeat,
            started_at: Instant::now(),
            observations: Mutex::default(),
            paths: Mutex::default(),
            wake: Notify::new(),
            out_of_space_at: Mutex::default(),
        }
    }

    /// Records a heartbeat. The caller has checked its epoch (the server's registration counter) against the replicated
    /// state.
    pub(crate) fn record_heartbeat(&self, heartbeat: HeartbeatRequest, load: Option<u8>) {
        let (server_id, epoch, now) = (heartbeat.server_id, heartbeat.epoch, Instant::now());
        let mut observations = self.observations();
        let observation = self.observation(&mut observations, server_id, now);
        if observation.epoch > epoch {
            return;
        }
        // Releases before 0.3.0 report only whether they are idle.
        observation.load = load.unwrap_or(if heartbeat.is_idle { 0 } else { 100 });
        observation.heartbeat = Some((now, heartbeat));
        observation.record_contact(server_id, epoch, now, "a heartbeat arrived");
    }

    pub(crate) fn record_path(&self, server_id: ServerId, path: Option<&str>) {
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

    pub(super) fn record_probe_success(&self, server_id: ServerId, epoch: Epoch) {
        let now = Instant::now();
        let mut observations = self.observations();
        let observation = self.observation(&mut observations, server_id, now);
        if observation.epoch == epoch {
            observation.record_contact(server_id, epoch, now, "a probe reached it");
        }
    }

    pub(super) fn record_probe_failure(&self, server_id: ServerId, epoch: Epoch, cause: &str) {
        let mut observations = self.observations();
        let observation = self.observation(&mut observations, server_id, self.started_at);
        if observation.epoch == epoch && !observation.confirmed {
            observation.confirmed = true;
            observation.failure.get_or_insert_with(|| cause.to_owned());
            observation.log_suspicion(server_id);
            let silent_ms = millis(observation.last_contact.elapsed());
            tracing::info!(%server_id, %epoch, silent_ms, cause, "the probe of a suspect file server also failed");
        }
    }

    /// Records a failed or interrupted call. The server is probed at once, and avoided until it responds again.
    pub(crate) fn mark_suspect(&self, server_id: ServerId, cause: &str) {
        let mut observations = self.observations();
        let observation = self.observation(&mut observations, server_id, self.started_at);
        if observation.failure.is_none() {
            observation.failure = Some(cause.to_owned());
            observation.log_suspicion(server_id);
            drop(observations);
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
        self.observations()
            .get(&server_id)
            .map_or(self.started_at.elapsed() > self.suspicion_timeout(), |observation| {
                self.is_unresponsive(observation)
            })
    }

    /// The last heartbeat of a server, if it is recent.
    pub(crate) fn last_heartbeat(&self, server_id: ServerId) -> Option<HeartbeatRequest> {
        let observations = self.observations();
        let (at, heartbeat) = observations.get(&server_id)?.heartbeat.as_ref()?;
        (at.elapsed() <= self.suspicion_timeout()).then(|| heartbeat.clone())
    }

    /// The clients' load on a server in percent, if its last heartbeat is recent.
    pub(crate) fn load(&self, server_id: ServerId) -> Option<u8> {
        let observations = self.observations();
        let observation = observations.get(&server_id)?;
        (observation.heartbeat.as_ref()?.0.elapsed() <= self.suspicion_timeout()).then_some(observation.load)
    }

    /// Records that a server's disk refused a write. The server's next heartbeat confirms or clears the error.
    pub(crate) fn record_write_error(&self, server_id: ServerId, cause: &str) {
        let mut observations = self.observations();
        let observation = self.observation(&mut observations, server_id, self.started_at);
        observation.write_error.get_or_insert_with(|| cause.to_owned());
    }

    /// The reason, if the server's disk is known to refuse writes.
    pub(crate) fn write_error(&self, server_id: ServerId) -> Option<String> {
        let observations = self.observations();
        let observation = observations.get(&server_id)?;
        let reported = observation.heartbeat.as_ref().and_then(|(_, heartbeat)| heartbeat.refusal.clone());
        reported.or_else(|| observation.write_error.clone())
    }

    /// All servers whose disks are known to refuse writes, with the reasons.
    pub(crate) fn write_errors(&self) -> BTreeMap<ServerId, String> {
        let known: Vec<ServerId> = self.observations().keys().copied().collect();
        known.into_iter().filter_map(|id| Some((id, self.write_error(id)?))).collect()
    }

    /// Whether the server should receive no new data.
    pub(crate) fn is_unfit(&self, server_id: ServerId) -> bool {
        self.is_suspect(server_id) || self.write_error(server_id).is_some()
    }

    /// Whether a heartbeat of this epoch came within the last two periods.
    pub(crate) fn has_recent_heartbeat(&self, server_id: ServerId, epoch: Epoch) -> bool {
        let observations = self.observations();
        let Some((at, heartbeat)) = observations.get(&server_id).and_then(|observation| observation.heartbeat.as_ref())
        else {
            return false;
        };
        heartbeat.epoch == epoch && at.elapsed() <= self.heartbeat * RECENT_HEARTBEATS
    }

    /// Merges the replicated record of a server that is up or draining, and returns its liveness. Logs a suspicion
    /// caused by missing heartbeats.
    pub(crate) fn update_liveness(&self, server: &Server) -> ServerLiveness {
        let (server_id, now) = (server.server_id, Instant::now());
        let mut observations = self.observations();
        let observation = self.observation(&mut observations, server_id, now);
        if observation.epoch < server.epoch {
            *observation = ServerObservation::new(server.epoch, now);
        }
        if observation.changed_at < server.changed_at {
            // After an announced restart a server returns in the same epoch. Its downtime must not make it suspect.
            observation.reset(now);
            observation.changed_at = server.changed_at;
        }
        let suspect = self.is_unresponsive(observation);
        if suspect {
            observation.log_suspicion(server_id);
        }
        ServerLiveness { suspect, confirmed: observation.confirmed, last_contact: observation.last_contact }
    }

    /// Forgets removed servers.
    pub(crate) fn retain(&self, known: impl Fn(ServerId) -> bool) {
        self.observations().retain(|server_id, _| known(*server_id));
        self.paths().retain(|server_id, _| known(*server_id));
    }

    /// Records that a file was rejected for lack of space.
    pub(crate) fn record_space_pressure(&self) {
        *self.out_of_space_at.lock() = Some(Instant::now());
    }

    /// Whether a file was recently rejected for lack of space, so that a retry is likely.
    pub(crate) fn has_space_pressure(&self) -> bool {
        let at = *self.out_of_space_at.lock();
        at.is_some_and(|at| {
            at.elapsed() < tuned_delay("pressure after a refusal", SPACE_PRESSURE_DURATION, 5_000..=20_000)
        })
    }

    /// How long the silence of a server may last before it is suspect.
    fn suspicion_timeout(&self) -> Duration {
        self.heartbeat * MISSED_HEARTBEATS
    }

    fn is_unresponsive(&self, observation: &ServerObservation) -> bool {
        observation.failure.is_some() || observation.last_contact.elapsed() > self.suspicion_timeout()
    }

    fn observation<'a>(
        &self,
        observations: &'a mut BTreeMap<ServerId, ServerObservation>,
        server_id: ServerId,
        last_contact: Instant,
    ) -> &'a mut ServerObservation {
        observations.entry(server_id).or_insert_with(|| ServerObservation::new(Epoch(0), last_contact))
    }

    fn observations(&self) -> MutexGuard<'_, BTreeMap<ServerId, ServerObservation>> {
        self.observations.lock()
    }
}

impl ServerObservation {
    fn new(epoch: Epoch, last_contact: Instant) -> Self {
        let changed_at = ClusterTime(0);
        Self {
            epoch,
            changed_at,
            last_contact,
            heartbeat: None,
            load: 0,
            write_error: None,
            failure: None,
            is_logged: false,
            confirmed: false,
        }
    }

    /// Clears suspicion and errors, and keeps the last heartbeat.
    fn reset(&mut self, now: Instant) {
        let (changed_at, heartbeat) = (self.changed_at, self.heartbeat.take());
        *self = Self { changed_at, heartbeat, load: self.load, ..Self::new(self.epoch, now) };
    }

    fn record_contact(&mut self, server_id: ServerId, epoch: Epoch, now: Instant, sign: &str) {
        if self.heartbeat.as_ref().is_some_and(|(_, last)| last.stops && last.epoch == epoch) {
            // The server has announced its shutdown. It still responds, but stays suspect so that it gets no new data
            // until it has restarted.
            (self.epoch, self.last_contact) = (epoch, now);
            self.failure.get_or_insert_with(|| "it is shutting down".to_owned());
            self.log_suspicion(server_id);
            return;
        }
        if self.is_logged {
            let silent_ms = millis(now.saturating_duration_since(self.last_contact));
            tracing::info!(%server_id, %epoch, silent_ms, sign, "file server responds again");
        }
        self.epoch = epoch;
        self.reset(now);
    }

    fn log_suspicion(&mut self, server_id: ServerId) {
        if self.is_logged {
            return;
        }
        self.is_logged = true;
        let (epoch, silent_ms) = (self.epoch, millis(self.last_contact.elapsed()));
        let reason = self.failure.as_deref().unwrap_or("its heartbeats are missing");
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
    fn return_in_the_same_epoch_clears_suspicion() {
        let watch = ServerWatch::new(Duration::from_millis(1));
        let mut server = Server::new(ServerId(1), ServerUuid(1), ClusterTime(5));
        watch.update_liveness(&server);
        watch.record_probe_failure(server.server_id, server.epoch, "refused");
        let before = watch.update_liveness(&server);
        assert!(before.suspect && before.confirmed);
        std::thread::sleep(Duration::from_millis(5));
        assert_eq!(watch.update_liveness(&server).last_contact, before.last_contact, "its silence goes on");

        server.changed_at = ClusterTime(6);
        let after = watch.update_liveness(&server);
        assert!(!after.confirmed && after.last_contact > before.last_contact);
    }
}
