//! Logs and counts each state change of a file server.
//!
//! Changes are derived from the replicated rows, so every node logs the same ones. The node that proposes a change also
//! logs details, such as who requested it or which nodes could reach the server. Whether a server is suspect (it has
//! stopped responding but is not declared down) is local to each node.

use std::collections::BTreeMap;

use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{Epoch, ServerId};
use ringmaster_telemetry::{Counter, Family, Metrics};

type Labels = Vec<(String, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ObservedServerState {
    state: ServerState,
    epoch: Epoch,
    leaving: bool,
    full: bool,
    suspect: bool,
    refuses_writes: bool,
}

/// Compares the file servers with their previous states.
pub(super) struct ServerJournal {
    /// `None` before the first comparison, so that the state at startup is not logged as a change.
    previous: Option<BTreeMap<ServerId, ObservedServerState>>,
    changes: Family<Labels, Counter>,
}

impl ServerJournal {
    pub(super) fn new(metrics: &Metrics) -> Self {
        let changes = metrics.counters(
            "ringmaster_fileserver_changes_total",
            "File server state changes seen by this node, by change: joined, returned, down, draining, kept, removed, \
             full, room, suspect, heard_again, refuses, writes",
        );
        Self { previous: None, changes }
    }

    /// Logs and counts the changes since the last call. `write_errors` has the reason for each server whose disk
    /// refuses writes.
    pub(super) fn record_changes(
        &mut self,
        servers: &[Server],
        write_errors: &BTreeMap<ServerId, String>,
        is_suspect: impl Fn(&Server) -> bool,
    ) {
        let now: BTreeMap<ServerId, ObservedServerState> = servers
            .iter()
            .map(|server| {
                let Server { state, epoch, leaving, full, .. } = *server;
                let suspect = server.is_serving() && is_suspect(server);
                let refuses_writes = server.is_serving() && write_errors.contains_key(&server.server_id);
                (server.server_id, ObservedServerState { state, epoch, leaving, full, suspect, refuses_writes })
            })
            .collect();
        let Some(before) = self.previous.replace(now.clone()) else { return };
        for server in servers {
            let (id, url) = (server.server_id, server.url.as_str());
            let Some(new) = now.get(&id) else { continue };
            for (change, reason) in changes(before.get(&id), *new) {
                self.count(change);
                // Changes of suspicion have no reason here, because `ServerWatch` logs them.
                if let Some(reason) = reason {
                    let refusal = write_errors.get(&id);
                    tracing::info!(
                        server_id = %id,
                        epoch = %new.epoch,
                        url,
                        change,
                        reason,
                        refusal,
                        "file server state changed"
                    );
                }
            }
        }
        for (id, old) in before.iter().filter(|(id, _)| !now.contains_key(id)) {
            self.count("removed");
            let reason = "it was empty, and an admin removed it";
            tracing::info!(
                server_id = %id,
                epoch = %old.epoch,
                change = "removed",
                reason,
                "file server state changed"
            );
        }
    }

    fn count(&self, change: &str) {
        self.changes.get_or_create(&vec![("change".to_owned(), change.to_owned())]).inc();
    }
}

/// The changes of one server, each with a reason if this module should log it.
fn changes(
    before: Option<&ObservedServerState>,
    now: ObservedServerState,
) -> Vec<(&'static str, Option<&'static str>)> {
    let Some(before) = before else { return vec![("joined", Some("it registered for the first time"))] };
    let mut found = Vec::new();
    match (before.state, now.state) {
        (_, ServerState::Down) if before.state != ServerState::Down => {
            found.push(("down", Some("a quorum of directory nodes cannot reach it, or it has to register again")));
        }
        (ServerState::Down, ServerState::Down) => {}
        (ServerState::Down, _) => found.push(("returned", Some("it was down, and has registered again"))),
        _ if now.epoch != before.epoch => found.push(("returned", Some("its process was restarted"))),
        _ => {}
    }
    match (before.leaving, now.leaving) {
        (false, true) => found.push(("draining", Some("an admin started draining it"))),
        (true, false) => found.push(("kept", Some("an admin cancelled the drain"))),
        _ => {}
    }
    match (before.full, now.full) {
        (false, true) if now.refuses_writes => {
            found.push(("full", Some("its disk does not accept writes, so it receives no new data")))
        }
        (false, true) => found.push(("full", Some("it has less than 2% free space, so it receives no new data"))),
        (true, false) => found.push(("room", Some("its disk accepts writes and has more than 4% free space"))),
        _ => {}
    }
    match (before.refuses_writes, now.refuses_writes) {
        (false, true) => {
            found.push(("refuses", Some("its disk does not accept writes; existing copies are still read")))
        }
        (true, false) if now.state != ServerState::Down => {
            found.push(("writes", Some("its disk accepts writes again")))
        }
        _ => {}
    }
    match (before.suspect, now.suspect) {
        (false, true) => found.push(("suspect", None)),
        (true, false) if now.state != ServerState::Down => found.push(("heard_again", None)),
        _ => {}
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_reported_once_by_name() {
        let up = ObservedServerState {
            state: ServerState::Up,
            epoch: Epoch(1),
            leaving: false,
            full: false,
            suspect: false,
            refuses_writes: false,
        };
        let names = |before: Option<&ObservedServerState>, now: ObservedServerState| -> Vec<&str> {
            changes(before, now).into_iter().map(|(change, _)| change).collect()
        };
        assert_eq!(names(None, up), ["joined"]);
        assert_eq!(names(Some(&up), up), [""; 0]);
        let suspect = ObservedServerState { suspect: true, ..up };
        let down = ObservedServerState { state: ServerState::Down, ..up };
        assert_eq!(names(Some(&up), suspect), ["suspect"]);
        assert_eq!(names(Some(&suspect), up), ["heard_again"]);
        assert_eq!(names(Some(&suspect), down), ["down"]);
        assert_eq!(names(Some(&down), down), [""; 0]);
        assert_eq!(names(Some(&down), ObservedServerState { epoch: Epoch(2), ..up }), ["returned"]);
        assert_eq!(names(Some(&up), ObservedServerState { epoch: Epoch(2), ..up }), ["returned"]);
        let draining = ObservedServerState { state: ServerState::Draining, leaving: true, ..up };
        assert_eq!(names(Some(&up), draining), ["draining"]);
        assert_eq!(names(Some(&draining), up), ["kept"]);
        assert_eq!(names(Some(&up), ObservedServerState { full: true, ..up }), ["full"]);
        assert_eq!(names(Some(&ObservedServerState { full: true, ..up }), up), ["room"]);
        let refuses_writes = ObservedServerState { refuses_writes: true, ..up };
        assert_eq!(names(Some(&up), refuses_writes), ["refuses"]);
        assert_eq!(names(Some(&refuses_writes), up), ["writes"]);
    }
}
