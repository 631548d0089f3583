//! Disks that are slow, failing or full for a while, and keep their data.

use std::path::{Path, PathBuf};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::FaultInjector;
use super::mix::Kind;
use crate::checks;
use crate::cluster::{DATA_DIR, RESERVE_BYTES, SimMember};
use crate::disk::DiskErrorRates;
use crate::machine::BlockingLatency;
use crate::scenario::one_of;
use crate::world::millis;

/// A leader's fast syncs expire after 10 seconds, and it then needs a few checks of the slow ones.
const STEP_DOWN_LIMIT: Duration = Duration::from_secs(14);

impl FaultInjector {
    pub(super) async fn slow_down_disk(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let latency =
            BlockingLatency { fraction: one_of(random, [0.1, 1.0, 1.0]), max_ms: one_of(random, [30, 200, 600, 2000]) };
        self.begin(Kind::SlowDisk.name(), format_args!("{} {latency:?}", member.drive().name));
        member.drive().set_latency(latency);
        match random.bool() {
            true => self.wait_fault_duration(random).await,
            false => self.wait(self.cluster.scenario.duration / 2).await,
        }
        member.drive().set_latency(self.baseline.1);
        Some(())
    }

    /// Blocks one drive, while the others of its machine keep working.
    pub(super) async fn hang_disk(&self, random: &mut Rng) -> Option<()> {
        let mut servers = self.cluster.servers();
        servers.retain(|server| server.machine.chassis().is_some());
        let drive = &random.choice(servers)?.machine;
        drive.hang()?;
        self.begin(Kind::HungDisk.name(), &drive.name);
        self.wait_fault_duration(random).await;
        note!(drive.name, "responds again");
        drive.end_hang();
        Some(())
    }

    /// Keeps the log growing until the leader hands over to a node with a faster disk, even beyond the stop signal. The
    /// leader judges by the median of its recent syncs, and clients write too seldom to move that.
    pub(super) async fn slow_down_leader(&self) -> Option<()> {
        let _active = self.calm.try_read().ok()?;
        let is_possible = self.cluster.nodes().len() > 1 && self.cluster.scenario.disaster.is_none();
        let leader = self.cluster.leader().filter(|_| is_possible)?;
        let _guard = self.slow_leader.try_lock().ok()?;
        self.begin(Kind::SlowLeader.name(), &leader.machine.name);
        let writing = async {
            while self.cluster.leader().is_none_or(|current| current.id == leader.id) {
                // Another fault of this disk restores the usual latency when it ends.
                leader.machine.set_latency(BlockingLatency { fraction: 1.0, max_ms: 350 });
                self.extend_log(checks::committed_index() + 1).await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        _ = timeout(STEP_DOWN_LIMIT, writing).await;
        leader.machine.set_latency(self.baseline.1);
        Some(())
    }

    pub(super) async fn fail_disk(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let folders = match member {
            SimMember::Node(_) => ["raft", "state", "snapshots"],
            SimMember::Server(_) => ["blobs", "packs", "packs/index"],
        };
        let under = if random.bool() { PathBuf::new() } else { Path::new(DATA_DIR).join(one_of(random, folders)) };
        let [lookup, read, write, sync] = [(); 4].map(|()| one_of(random, [0.0, 0.0, 0.0, 0.03, 0.3, 1.0]));
        let (errors, is_read_only) = match random.u32(..8) {
            0 => (DiskErrorRates::default(), true),
            _ => (DiskErrorRates { lookup, read, write, sync, under }, false),
        };
        self.claim_disk(member)?;
        let (name, disk) = (&member.drive().name, &member.drive().disk);
        self.begin(Kind::DiskErrors.name(), format_args!("{name} {errors:?}, read-only: {is_read_only}"));
        disk.set_errors(errors);
        disk.set_read_only(is_read_only);
        self.wait_fault_duration(random).await;
        self.release_disk(member);
        Some(())
    }

    pub(super) async fn fill_disk(&self, member: &SimMember, random: &mut Rng) -> Option<()> {
        let free_bytes = one_of(random, [0, 0, 4 << 10, 32 << 10, RESERVE_BYTES / 2]);
        self.claim_disk(member)?;
        self.begin(Kind::FullDisk.name(), format_args!("{} has {free_bytes} bytes left", member.drive().name));
        member.drive().disk.set_free_bytes(Some(free_bytes));
        self.wait_fault_duration(random).await;
        self.release_disk(member);
        Some(())
    }

    /// Takes all nodes below `storage.reserve`, where the leader accepts only deletions.
    pub(super) async fn fill_directory(&self, random: &mut Rng) -> Option<()> {
        let nodes = self.cluster.nodes();
        let members: Vec<_> =
            nodes.iter().map(SimMember::from).filter(|node| self.claim_disk(node).is_some()).collect();
        self.begin(Kind::FullDirectory.name(), format_args!("{} nodes", members.len()));
        let shortages = members.iter().map(|member| {
            member.drive().disk.set_free_bytes(Some(RESERVE_BYTES / 2));
            let time = millis(random, 1000..=4000);
            async move {
                self.wait(time).await;
                self.release_disk(member);
            }
        });
        join_all(shortages.collect::<Vec<_>>()).await;
        Some(())
    }

    /// `None` if the disk has another fault.
    pub(super) fn claim_disk(&self, member: &SimMember) -> Option<()> {
        self.supervisor.begin_disk_fault(member).then(|| {
            member.drive().note_fault();
            self.cluster.waivers.begin_disk_faults();
        })
    }

    pub(super) fn release_disk(&self, member: &SimMember) {
        note!(member.drive().name, "has a working disk again");
        let disk = &member.drive().disk;
        disk.set_errors(DiskErrorRates::default());
        disk.set_read_only(false);
        disk.set_free_bytes(None);
        self.supervisor.end_disk_fault(member);
    }
}
