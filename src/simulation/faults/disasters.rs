//! Faults beyond the guarantees. Before it acts, each declares in the cluster's waivers which guarantees it breaks.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::sleep;

use super::mix::Special;
use super::{FaultInjector, Incident};
use crate::checks;
use crate::cluster::{DATA_DIR, SimFileServer, SimMember, happens_within};
use crate::scenario::{Disaster, one_of};
use crate::world::{self, millis};
use ringmaster_consensus::simulation::state;
use ringmaster_domain::Table;
use ringmaster_platform::fs;
use ringmaster_protocol::admin::PolicyChange;

/// Log entries by which every file server is ahead of a rolled-back index. A smaller rollback can go undetected, which
/// `docs/develop/deletion.md` lists as a known gap.
const ROLLBACK_MARGIN: u64 = 25;
/// The leader sends its log position to the file servers every 2 seconds.
const POSITION_LIMIT: Duration = Duration::from_secs(6);

impl FaultInjector {
    pub(super) async fn disaster(&self, disaster: Disaster, mut random: Rng) -> Option<()> {
        let random = &mut random;
        // Late enough for files to exist.
        self.wait(self.cluster.scenario.duration.mul_f64(0.25 + 0.35 * random.f64())).await;
        match disaster {
            Disaster::LostQuorum => self.lose_quorum(random).await,
            Disaster::DirectoryRollback => self.roll_back_directory(random).await,
            Disaster::Divergence => self.lose_rows(random).await,
            Disaster::AbsentCopies => self.hide_last_copies(random).await,
            Disaster::RottenCopies => self.rot_all_copies(random).await,
            Disaster::SecondFailure => self.fail_after_absence(random).await,
            Disaster::IndexRestore => self.lose_directory(random).await,
        }
    }

    async fn lose_quorum(&self, random: &mut Rng) -> Option<()> {
        let permit = Arc::clone(&self.directory).lock_owned().await;
        let mut lost = self.cluster.nodes();
        let survivor = lost.swap_remove(random.usize(..lost.len()));
        let since = world::now();
        self.catch_up(std::slice::from_ref(&survivor)).await?;
        self.cluster.waivers.begin_rewind(since);
        self.begin(Special::LostQuorum.name(), format_args!("{} survives", survivor.machine.name));
        let machines: Vec<_> = lost.iter().map(|node| Arc::clone(&node.machine)).collect();
        let lag = if random.bool() { millis(random, 0..=2500) } else { Duration::ZERO };
        let lagging = async {
            self.wait(lag).await;
            for machine in &machines {
                machine.cut_power();
                self.cluster.retire(machine);
            }
        };
        self.separate(&[Arc::clone(&survivor.machine)], &machines, true, lagging).await;
        self.report(Incident::QuorumLost { survivor, lost, backup: None, permit });
        Some(())
    }

    /// Takes an index-only backup, and usually lets compaction and garbage collection run before the nodes are lost.
    async fn lose_directory(&self, random: &mut Rng) -> Option<()> {
        let permit = Arc::clone(&self.directory).lock_owned().await;
        self.wait(self.cluster.scenario.duration.mul_f64(random.f64())).await;
        let since = world::now();
        let backup = self.cluster.as_admin(|client| async move {
            let path = Path::new("/index-backup");
            client.backup_index(path).await.ok()?;
            fs::read(path).ok()
        });
        let backup = Some(backup.await?);
        note!("fault", "the index is backed up");
        sleep(millis(random, 0..=5000)).await;
        let mut lost = self.cluster.nodes();
        let survivor = lost.swap_remove(random.usize(..lost.len()));
        self.cluster.waivers.begin_rewind(since);
        self.begin(Special::LostDirectory.name(), format_args!("{} is reused", survivor.machine.name));
        for node in &lost {
            node.machine.cut_power();
            self.cluster.retire(&node.machine);
        }
        self.report(Incident::QuorumLost { survivor, lost, backup, permit });
        Some(())
    }

    async fn roll_back_directory(&self, random: &mut Rng) -> Option<()> {
        let _permit = Arc::clone(&self.directory).lock_owned().await;
        let nodes = self.cluster.nodes();
        let images: Vec<_> = nodes.iter().map(|node| node.machine.disk.image()).collect();
        let (since, index) = (world::now(), checks::committed_index());
        note!("fault", "the disks of all nodes are saved at entry {index}");
        sleep(millis(random, 500..=4000)).await;
        let calm = Arc::clone(&self.calm).write_owned().await;
        self.extend_log(index + ROLLBACK_MARGIN).await?;
        let is_ahead = |server: &Arc<SimFileServer>| log_position(server) >= Some(index + ROLLBACK_MARGIN);
        happens_within(POSITION_LIMIT, || self.cluster.servers().iter().all(is_ahead)).await.then_some(())?;

        self.cluster.waivers.begin_rewind(since);
        self.begin(Special::DirectoryRollback.name(), format_args!("to entry {index}"));
        for (node, image) in nodes.iter().zip(&images) {
            node.machine.cut_power();
            node.machine.disk.restore(image);
        }
        let _off: Vec<_> = nodes.iter().map(|node| self.supervisor.hold(&SimMember::from(node))).collect();
        // Messages of the old nodes arrive before the new ones start.
        sleep(millis(random, 500..=1500)).await;
        self.cluster.waivers.end_old_timeline();
        self.report(Incident::DirectoryRolledBack(calm));
        Some(())
    }

    /// Commits changes without any effect until the log has reached `index`.
    pub(super) async fn extend_log(&self, index: u64) -> Option<()> {
        while checks::committed_index() < index {
            let change = PolicyChange { audit_files: Some(false), ..PolicyChange::default() };
            self.cluster.as_admin(|client| async move { client.set_policy(&change).await }).await.ok()?;
        }
        Some(())
    }

    /// Removes rows from one node, and lets it lead: its state then decides which copies look like orphans.
    async fn lose_rows(&self, random: &mut Rng) -> Option<()> {
        let permit = self.stop.run_until_cancelled(Arc::clone(&self.directory).lock_owned()).await?;
        let calm = Arc::clone(&self.calm).write_owned().await;
        let nodes = Some(self.cluster.nodes()).filter(|nodes| nodes.len() >= 3)?;
        self.catch_up(&nodes).await?;
        let node = random.choice(nodes)?;
        let tables: &[Table] = one_of(
            random,
            [
                &[Table::Placements][..],
                &[Table::Placements],
                &[Table::Placements, Table::Contents, Table::Extents],
                &[Table::Placements, Table::Contents, Table::Extents, Table::Entries, Table::Names],
                &[Table::Names],
                &[Table::Garbage, Table::Repairs, Table::Operations],
            ],
        );
        let fraction = one_of(random, [0.2, 1.0, 1.0]);
        self.cluster.waivers.begin_divergence(&node.machine.name);
        self.begin(Special::Divergence.name(), format_args!("{} {tables:?}", node.machine.name));
        self.supervisor.expect_failure(&SimMember::from(&node), Some(""));
        node.inspect(|directory| {
            for &table in tables {
                state(directory.handle()).lose_rows(table, |_| random.f64() < fraction).expect("the disk has no fault");
            }
        });
        let id = node.id;
        // The node may stop or be outvoted first.
        let _ = self.cluster.as_admin(move |client| async move { client.transfer(Some(id)).await }).await;
        self.report(Incident::Diverged(node, permit, calm));
        Some(())
    }
}

/// The index in the server's `log-position.json`.
fn log_position(server: &SimFileServer) -> Option<u64> {
    let bytes = server.machine.disk.inspect(|| fs::read(Path::new(DATA_DIR).join("log-position.json"))).ok()?;
    serde_json::from_slice::<serde_json::Value>(&bytes).ok()?["position"]["index"].as_u64()
}
