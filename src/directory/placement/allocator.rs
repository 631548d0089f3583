//! Chooses file servers for new files. The leader decides for all nodes, because only it sees every upload in flight;
//! independent writers would all pick the same least-loaded server.
//!
//! Uploads in flight are tracked in memory. A new leader starts with none and regains balance after a few files;
//! correctness does not depend on them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

use super::placer::message::{PlacementResponse, PlacerCall, PlacerReply, ReleasePlacement, RenewPlacement};
use super::placer::{PlacementError, PlacementSnapshot, PlacementSpec, Placer, space};
use super::weights;
use crate::health::monitor::{ServerWatch, address};
use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::{ConsensusHandle, ReadError};
use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::query;
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{BlobId, ServerId};
use ringmaster_platform::clock::SharedClock;

/// How long the file server records are cached.
const FLEET_CACHE_TTL: Duration = Duration::from_millis(50);

/// Handles placement calls while this node is the leader.
pub(crate) struct PlacementAllocator {
    placer: Placer,
    servers: Arc<ServerWatch>,
    balance_by: BalanceMetric,
    clock: SharedClock,
    /// The lock is held during a refresh, so concurrent callers wait for its result.
    fleet: Mutex<Option<Arc<FleetSnapshot>>>,
}

/// A recent snapshot of the file servers, in ring order.
struct FleetSnapshot {
    snapshot: PlacementSnapshot,
    members: Vec<FleetMember>,
    copies: usize,
    /// The effective `min_copies`.
    required_machines: usize,
    /// By the monotonic clock.
    read_at: Duration,
}

struct FleetMember {
    address: ServerAddress,
    machine: String,
    is_up: bool,
    is_eligible: bool,
    /// Whether the server does not respond to this node, or its disk refuses writes.
    is_unfit: bool,
    /// Whether the server is unfit, or has failed repeatedly and returned only recently.
    is_unreliable: bool,
    /// Free bytes, if the server has reported them recently.
    free_space: Option<u64>,
}

impl PlacementAllocator {
    pub(crate) fn new(servers: Arc<ServerWatch>, balance_by: BalanceMetric, clock: SharedClock) -> Self {
        Self { placer: Placer::new(clock.clone()), servers, balance_by, clock, fleet: Mutex::default() }
    }

    pub(crate) async fn handle_call(&self, handle: &ConsensusHandle, call: PlacerCall) -> PlacerReply {
        if !is_leader(handle) {
            self.placer.clear();
            return PlacerReply::NotLeader;
        }
        match call {
            PlacerCall::Place(request) => PlacerReply::Placement(self.place(handle, request.into()).await),
            PlacerCall::Renew(RenewPlacement { blob_id }) => PlacerReply::Known(self.placer.renew(blob_id)),
            PlacerCall::Release(ReleasePlacement { blob_id }) => PlacerReply::Known(self.placer.release(blob_id)),
        }
    }

    /// Releases the lease of an upload handled by this node.
    pub(crate) fn release(&self, blob_id: BlobId) {
        self.placer.release(blob_id);
    }

    async fn place(&self, handle: &ConsensusHandle, mut spec: PlacementSpec) -> PlacementResponse {
        let fleet = match self.fleet(handle).await {
            Ok(fleet) => fleet,
            Err(error) => {
                tracing::error!(%error, "cannot read the file server records");
                return PlacementResponse::Failed;
            }
        };
        fleet.exclude_unreliable(&mut spec.excluded);
        if !fleet.has_enough_machines(|member| member.is_up && !spec.excluded.contains(&member.address.server_id)) {
            return PlacementResponse::NoFileServer;
        }
        match fleet.too_small(&spec) {
            Some(small) => spec.excluded.extend(small),
            None => {
                self.servers.record_space_pressure();
                return PlacementResponse::Full;
            }
        }
        match fleet.snapshot.lease(&spec) {
            Ok(chosen) if !fleet.has_enough_machines(|member| chosen.contains(&member.address.server_id)) => {
                // Enough machines are up, so the missing ones lack space.
                self.placer.release(spec.blob_id);
                self.servers.record_space_pressure();
                PlacementResponse::Full
            }
            Ok(chosen) => {
                let find = |id: &ServerId| fleet.members.iter().find(|member| member.address.server_id == *id);
                let targets: Vec<ServerAddress> =
                    chosen.iter().filter_map(find).map(|found| found.address.clone()).collect();
                PlacementResponse::placed(&targets, handle.cluster_time())
            }
            Err(PlacementError::NoFileServer) => PlacementResponse::NoFileServer,
            Err(PlacementError::Full) => {
                self.servers.record_space_pressure();
                PlacementResponse::Full
            }
            Err(PlacementError::Busy) => PlacementResponse::Busy,
        }
    }

    async fn fleet(&self, handle: &ConsensusHandle) -> Result<Arc<FleetSnapshot>, ReadError> {
        let mut cached = self.fleet.lock().await;
        let now = self.clock.monotonic();
        if let Some(fleet) = cached.as_ref().filter(|fleet| now.saturating_sub(fleet.read_at) < FLEET_CACHE_TTL) {
            return Ok(Arc::clone(fleet));
        }
        let read_guard = self.placer.reading();
        let ring = handle.read_local(|store| query::ring(store)).await?;
        let at = handle.cluster_time();
        let member = |server: &Server| FleetMember {
            address: address(server),
            machine: server.machine().to_owned(),
            is_up: server.state == ServerState::Up,
            is_eligible: server.is_eligible(),
            is_unfit: self.servers.is_unfit(server.server_id),
            is_unreliable: self.servers.is_unfit(server.server_id) || server.is_unsteady(at),
            free_space: self.servers.last_heartbeat(server.server_id).map(|heartbeat| heartbeat.free),
        };
        let usable =
            weights::usable(&ring.servers, |id| self.servers.last_heartbeat(id).map(|last| (last.used, last.free)));
        let fleet = Arc::new(FleetSnapshot {
            members: ring.members().into_iter().map(member).collect(),
            copies: usize::try_from(ring.copies).unwrap_or(usize::MAX),
            required_machines: ring.required_machines,
            snapshot: read_guard.snapshot_with_space(
                &ring,
                weights::balance_by(self.balance_by, &ring.servers),
                &usable,
            ),
            read_at: now,
        });
        *cached = Some(Arc::clone(&fleet));
        Ok(fleet)
    }
}

impl FleetSnapshot {
    /// Whether the members that `counts` selects can satisfy a `min_copies` above 1.
    fn has_enough_machines(&self, counts: impl Fn(&FleetMember) -> bool) -> bool {
        let mut machines = BTreeSet::new();
        self.required_machines <= 1
            || self.members.iter().filter(|member| counts(member)).any(|member| {
                machines.insert(member.machine.as_str());
                machines.len() >= self.required_machines
            })
    }

    /// The eligible servers with too little free space for this file; `None` if too few servers would remain. Uploads
    /// in flight are not subtracted, because servers already count their bytes as they arrive.
    fn too_small(&self, spec: &PlacementSpec) -> Option<BTreeSet<ServerId>> {
        let eligible = self.members.iter().filter(|member| member.is_eligible);
        let eligible = eligible.filter(|member| !spec.excluded.contains(&member.address.server_id));
        let space = eligible.map(|member| (member.address.server_id, member.free_space)).collect();
        let small = space::too_small(&space, spec.size_hint, self.copies)?;
        // For a file of unknown size, avoiding servers with little space is only a preference. Ignore it if it would
        // leave fewer machines than `min_copies` requires.
        let is_left = |member: &FleetMember| {
            let id = member.address.server_id;
            member.is_eligible && !spec.excluded.contains(&id) && !small.contains(&id)
        };
        Some(if spec.size_hint == 0 && !self.has_enough_machines(is_left) { BTreeSet::new() } else { small })
    }

    /// Excludes unreliable servers unless too few other servers or machines remain, in which case they are worth
    /// trying.
    fn exclude_unreliable(&self, excluded: &mut BTreeSet<ServerId>) {
        let up = || self.members.iter().filter(|member| member.is_up && !excluded.contains(&member.address.server_id));
        if !up().any(|member| member.is_unreliable) {
            return;
        }
        let reliable = up().filter(|member| member.is_eligible && !member.is_unreliable);
        let reliable: BTreeSet<&str> = reliable.map(|member| member.machine.as_str()).collect();
        // If `min_copies` needs another machine, try any server there. If only `copies` needs one, prefer an unreliable
        // server to a second disk of the same machine, provided that it responds and accepts writes.
        let is_required = self.required_machines > 1 && reliable.len() < self.required_machines;
        let is_avoided = |member: &&FleetMember| {
            let is_wanted = is_required || (!member.is_unfit && reliable.len() < self.copies);
            member.is_unreliable && (reliable.contains(member.machine.as_str()) || !is_wanted)
        };
        let avoided: Vec<_> = up().filter(is_avoided).map(|member| member.address.server_id).collect();
        if up().count() - avoided.len() >= self.copies {
            excluded.extend(avoided);
        }
    }
}

pub(crate) fn is_leader(handle: &ConsensusHandle) -> bool {
    handle.leader() == Some(handle.node_id())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ClusterTime, ServerUuid};

    /// The ids of the servers that are excluded when two copies are placed. Each disk is written as its machine's
    /// letter, with `!` if it is unfit and `?` if it has failed repeatedly.
    fn avoided(disks: &[&str], required_machines: usize) -> Vec<u64> {
        let member = |(disk, id): (&&str, u64)| FleetMember {
            address: address(&Server::new(ServerId(id), ServerUuid(id.into()), ClusterTime(0))),
            machine: disk[..1].to_owned(),
            is_up: true,
            is_eligible: true,
            is_unfit: disk.ends_with('!'),
            is_unreliable: disk.len() > 1,
            free_space: None,
        };
        let snapshot =
            Placer::new(SharedClock::system()).reading().saw(&query::RingSnapshot::default(), BalanceMetric::Files);
        let members = disks.iter().zip(1..).map(member).collect();
        let mut excluded = BTreeSet::new();
        FleetSnapshot { snapshot, members, copies: 2, required_machines, read_at: Duration::ZERO }
            .exclude_unreliable(&mut excluded);
        excluded.into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn prefers_a_responsive_machine_to_a_second_disk() {
        assert_eq!(avoided(&["a", "a", "b?"], 1), [0_u64; 0]);
        assert_eq!(avoided(&["a", "a", "b!"], 1), [3]);
        assert_eq!(avoided(&["a", "a", "b!"], 2), [0_u64; 0]);
        assert_eq!(avoided(&["a", "b?", "c"], 1), [2]);
    }

    #[test]
    fn a_hung_disk_is_avoided_while_its_machine_has_another() {
        assert_eq!(avoided(&["a!", "a", "b"], 2), [1]);
        assert_eq!(avoided(&["a!", "a", "b?"], 2), [1]);
        assert_eq!(avoided(&["a!", "a"], 1), [0_u64; 0]);
    }
}
