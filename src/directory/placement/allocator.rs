//! Chooses file servers for new files. The leader decides for all nodes, because only it sees every upload in flight;
//! independent writers would all pick the same least-loaded server.
//!
//! Uploads in flight are tracked in memory. A new leader starts with none and regains balance after a few files;
//! correctness does not depend on them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

use super::placer::message::{PlacementAnswer, PlacerCall, PlacerReply, Release, Renew};
use super::placer::{NoPlace, Placer, Survey, Wish, space};
use super::weights;
use crate::health::monitor::{ServerWatch, address};
use ringmaster_client::blobs::ServerAddress;
use ringmaster_consensus::{Handle, ReadError};
use ringmaster_domain::placement::LevelBy;
use ringmaster_domain::query;
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{BlobId, ServerId};
use ringmaster_platform::clock::SharedClock;

/// How long the file server records are cached.
const FRESH: Duration = Duration::from_millis(50);

/// Handles placement calls while this node is the leader.
pub(crate) struct Allocator {
    placer: Placer,
    servers: Arc<ServerWatch>,
    level_by: LevelBy,
    clock: SharedClock,
    /// The lock is held during a refresh, so concurrent callers wait for its result.
    fleet: Mutex<Option<Arc<Fleet>>>,
}

/// A recent snapshot of the file servers, in ring order.
struct Fleet {
    survey: Survey,
    members: Vec<Member>,
    copies: usize,
    /// The effective `min_copies`.
    required_machines: usize,
    /// By the monotonic clock.
    read_at: Duration,
}

struct Member {
    at: ServerAddress,
    machine: String,
    is_up: bool,
    is_eligible: bool,
    /// Suspect, or with a disk that refuses writes.
    is_unfit: bool,
    /// Unfit, or failing repeatedly.
    is_doubtful: bool,
    /// Free bytes, if the server has reported them recently.
    room: Option<u64>,
}

impl Allocator {
    pub(crate) fn new(servers: Arc<ServerWatch>, level_by: LevelBy, clock: SharedClock) -> Self {
        Self { placer: Placer::new(clock.clone()), servers, level_by, clock, fleet: Mutex::default() }
    }

    pub(crate) async fn answer(&self, handle: &Handle, call: PlacerCall) -> PlacerReply {
        if !leads(handle) {
            self.placer.clear();
            return PlacerReply::NotLeader;
        }
        match call {
            PlacerCall::Place(request) => PlacerReply::Placement(self.place(handle, request.into()).await),
            PlacerCall::Renew(Renew { blob_id }) => PlacerReply::Known(self.placer.renew(blob_id)),
            PlacerCall::Release(Release { blob_id }) => PlacerReply::Known(self.placer.release(blob_id)),
        }
    }

    /// Releases the lease of an upload handled by this node.
    pub(crate) fn release(&self, blob_id: BlobId) {
        self.placer.release(blob_id);
    }

    async fn place(&self, handle: &Handle, mut wish: Wish) -> PlacementAnswer {
        let fleet = match self.fleet(handle).await {
            Ok(fleet) => fleet,
            Err(error) => {
                tracing::error!(%error, "cannot read the file server records");
                return PlacementAnswer::Failed;
            }
        };
        fleet.exclude_doubtful(&mut wish.excluded);
        if !fleet.has_enough_machines(|member| member.is_up && !wish.excluded.contains(&member.at.server_id)) {
            return PlacementAnswer::NoFileServer;
        }
        match fleet.too_small(&wish) {
            Some(small) => wish.excluded.extend(small),
            None => {
                self.servers.room_is_wanted();
                return PlacementAnswer::Full;
            }
        }
        match fleet.survey.lease(&wish) {
            Ok(chosen) if !fleet.has_enough_machines(|member| chosen.contains(&member.at.server_id)) => {
                // Enough machines are up, so the missing ones lack space.
                self.placer.release(wish.blob_id);
                self.servers.room_is_wanted();
                PlacementAnswer::Full
            }
            Ok(chosen) => {
                let find = |id: &ServerId| fleet.members.iter().find(|member| member.at.server_id == *id);
                let targets: Vec<ServerAddress> =
                    chosen.iter().filter_map(find).map(|found| found.at.clone()).collect();
                PlacementAnswer::placed(&targets, handle.cluster_time())
            }
            Err(NoPlace::NoFileServer) => PlacementAnswer::NoFileServer,
            Err(NoPlace::Full) => {
                self.servers.room_is_wanted();
                PlacementAnswer::Full
            }
            Err(NoPlace::Busy) => PlacementAnswer::Busy,
        }
    }

    async fn fleet(&self, handle: &Handle) -> Result<Arc<Fleet>, ReadError> {
        let mut kept = self.fleet.lock().await;
        let now = self.clock.monotonic();
        if let Some(fleet) = kept.as_ref().filter(|fleet| now.saturating_sub(fleet.read_at) < FRESH) {
            return Ok(Arc::clone(fleet));
        }
        let reading = self.placer.reading();
        let ring = handle.read_local(|store| query::ring(store)).await?;
        let at = handle.cluster_time();
        let member = |server: &Server| Member {
            at: address(server),
            machine: server.machine().to_owned(),
            is_up: server.state == ServerState::Up,
            is_eligible: server.is_eligible(),
            is_unfit: self.servers.is_unfit(server.server_id),
            is_doubtful: self.servers.is_unfit(server.server_id) || server.is_unsteady(at),
            room: self.servers.last(server.server_id).map(|heartbeat| heartbeat.free),
        };
        let usable = weights::usable(&ring.servers, |id| self.servers.last(id).map(|last| (last.used, last.free)));
        let fleet = Arc::new(Fleet {
            members: ring.members().into_iter().map(member).collect(),
            copies: usize::try_from(ring.copies).unwrap_or(usize::MAX),
            required_machines: ring.required_machines,
            survey: reading.saw_with_space(&ring, weights::level_by(self.level_by, &ring.servers), &usable),
            read_at: now,
        });
        *kept = Some(Arc::clone(&fleet));
        Ok(fleet)
    }
}

impl Fleet {
    /// Whether the members that `counts` selects can satisfy a `min_copies` above 1.
    fn has_enough_machines(&self, counts: impl Fn(&Member) -> bool) -> bool {
        let mut machines = BTreeSet::new();
        self.required_machines <= 1
            || self.members.iter().filter(|member| counts(member)).any(|member| {
                machines.insert(member.machine.as_str());
                machines.len() >= self.required_machines
            })
    }

    /// The eligible servers with too little free space for this file; `None` if too few servers would remain. Uploads
    /// in flight are not subtracted, because servers already count their bytes as they arrive.
    fn too_small(&self, wish: &Wish) -> Option<BTreeSet<ServerId>> {
        let fit = self.members.iter().filter(|member| member.is_eligible);
        let fit = fit.filter(|member| !wish.excluded.contains(&member.at.server_id));
        let space = fit.map(|member| (member.at.server_id, member.room)).collect();
        let small = space::too_small(&space, wish.size_hint, self.copies)?;
        // For a file of unknown size this is only a preference, which must not cost a machine that `min_copies` needs.
        let is_left = |member: &Member| {
            let id = member.at.server_id;
            member.is_eligible && !wish.excluded.contains(&id) && !small.contains(&id)
        };
        Some(if wish.size_hint == 0 && !self.has_enough_machines(is_left) { BTreeSet::new() } else { small })
    }

    /// Excludes unreliable servers unless too few other servers or machines remain, in which case they are worth
    /// trying.
    fn exclude_doubtful(&self, excluded: &mut BTreeSet<ServerId>) {
        let up = || self.members.iter().filter(|member| member.is_up && !excluded.contains(&member.at.server_id));
        if !up().any(|member| member.is_doubtful) {
            return;
        }
        let sure = up().filter(|member| member.is_eligible && !member.is_doubtful);
        let sure: BTreeSet<&str> = sure.map(|member| member.machine.as_str()).collect();
        // For `min_copies` any server is worth a try. Beyond that, only one that responds is better than a second disk.
        let is_required = self.required_machines > 1 && sure.len() < self.required_machines;
        let is_avoided = |member: &&Member| {
            let is_wanted = is_required || (!member.is_unfit && sure.len() < self.copies);
            member.is_doubtful && (sure.contains(member.machine.as_str()) || !is_wanted)
        };
        let avoided: Vec<_> = up().filter(is_avoided).map(|member| member.at.server_id).collect();
        if up().count() - avoided.len() >= self.copies {
            excluded.extend(avoided);
        }
    }
}

pub(crate) fn leads(handle: &Handle) -> bool {
    handle.leader() == Some(handle.node_id())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ClusterTime, ServerUuid};

    /// The servers that two copies avoid. Each disk is its machine's letter, with `!` if it is unfit and `?` if it is unsteady.
    fn avoided(disks: &[&str], required_machines: usize) -> Vec<u64> {
        let member = |(disk, id): (&&str, u64)| Member {
            at: address(&Server::new(ServerId(id), ServerUuid(id.into()), ClusterTime(0))),
            machine: disk[..1].to_owned(),
            is_up: true,
            is_eligible: true,
            is_unfit: disk.ends_with('!'),
            is_doubtful: disk.len() > 1,
            room: None,
        };
        let survey = Placer::new(SharedClock::system()).reading().saw(&query::Ring::default(), LevelBy::Files);
        let members = disks.iter().zip(1..).map(member).collect();
        let mut excluded = BTreeSet::new();
        Fleet { survey, members, copies: 2, required_machines, read_at: Duration::ZERO }
            .exclude_doubtful(&mut excluded);
        excluded.into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn a_second_disk_does_not_stand_in_for_a_machine_that_responds() {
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
