//! The procedures of `docs/operate/recovery.md`, which follow a disaster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use fastrand::Rng;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::{POLL, SimOperator, index_restore, safe_mode};
use crate::checks::has_wrong_state;
use crate::cluster::{DATA_DIR, SimMember, SimNode, happens_within};
use crate::faults::FaultPauseGuard;
use crate::world::{self, millis};
use ringmaster_consensus::recovery::{self, PreparedRecovery};
use ringmaster_domain::safe_mode::SafeModeReason;
use ringmaster_domain::{Generation, NodeId, WallTime};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs;

/// How long a rolled-back directory may take to elect a leader and to compare its log position with a file server's.
const DETECTION_LIMIT: Duration = Duration::from_secs(30);
/// How long an old node may take to notice that the cluster was recovered without it.
const SUPERSEDED_LIMIT: Duration = Duration::from_secs(8);
/// Part of the message with which such a node exits.
const SUPERSEDED: &str = "recovered without this node";
/// Checks that may fail before the operator concludes that no quorum decides which node is faulty.
const CHECKS_BEFORE_INTERVENTION: u32 = 5;

impl SimOperator<'_> {
    pub(super) async fn recover_quorum(
        &self,
        survivor: &Arc<SimNode>,
        lost: &[Arc<SimNode>],
        backup: Option<Vec<u8>>,
        random: &mut Rng,
    ) -> Option<()> {
        let investigation = self.investigation.read().await;
        self.wait(millis(random, 0..=2000)).await;
        let member = SimMember::from(survivor);
        let off = self.faults.supervisor.stop(&member).await;
        if let Some(backup) = &backup {
            index_restore::install(&self.cluster, survivor, backup);
        }
        self.cluster.waivers.end_old_timeline();
        loop {
            while self.faults.supervisor.has_disk_fault(&member) {
                sleep(POLL).await;
            }
            let process = survivor.machine.launch();
            if random.bool() {
                survivor.machine.disk.cut_power_after(random.u64(0..200));
            }
            note!("operator", "recovers node {}", survivor.id);
            let outcome = process.within(|| recover(survivor));
            survivor.machine.disk.cancel_power_cut();
            if !process.has_ended() {
                survivor.machine.kill();
                outcome.map_err(|error| world::fail("recovery fails", format_args!("{error:#}"))).ok()?;
                break;
            }
        }
        if random.bool() {
            survivor.machine.cut_power();
        }
        self.cluster.update_configurations();
        drop(off);
        if let Some(old) = random.choice(lost).filter(|_| random.u32(..3) == 0) {
            self.let_old_node_return(old).await;
        }
        if random.u32(..3) == 0 {
            self.add_node().await;
        }
        self.examine_files().await;
        drop(investigation);
        Some(())
    }

    /// A node of the old generation is no quorum by itself, so it must not be able to do harm.
    async fn let_old_node_return(&self, node: &Arc<SimNode>) {
        let member = SimMember::from(node);
        self.faults.supervisor.expect_failure(&member, Some(SUPERSEDED));
        node.start();
        happens_within(SUPERSEDED_LIMIT, || !node.is_running()).await;
        node.machine.kill();
        self.faults.supervisor.has_failed_as_expected(&member);
    }

    pub(super) async fn accept_rollback(&self, calm: FaultPauseGuard) -> Option<()> {
        let _investigation = self.investigation.read().await;
        let is_detected = || safe_mode::causes().iter().any(|cause| cause.reason == SafeModeReason::DirectoryBehind);
        if !happens_within(DETECTION_LIMIT, is_detected).await {
            world::fail("rolled-back index not detected", "safe mode is still off");
        }
        drop(calm);
        self.examine_files().await;
        Some(())
    }

    /// Keeps safe mode on until an orphan would have been erased without it.
    async fn examine_files(&self) {
        let timers = &self.cluster.scenario.timers;
        sleep(timers.grace + timers.inventory + timers.quarantine + timers.linger).await;
    }

    /// Follows "Comparing replicas" in the manual. The operator notices late, so that the node has time to do harm.
    pub(super) async fn resolve_divergence(&self, node: &Arc<SimNode>, random: &mut Rng) -> Option<()> {
        let _investigation = self.investigation.read().await;
        let suspects = Mutex::new(BTreeMap::from([(node.id, Arc::clone(node))]));
        let all_suspects = || suspects.lock().clone().into_values();
        let is_left_alone = random.u32(..4) > 0;
        let resolving = async {
            if is_left_alone {
                self.examine_files().await;
            }
            for checks in 1.. {
                if self.check_replicas().await.is_some_and(|check| check.agree) {
                    break;
                }
                if checks % CHECKS_BEFORE_INTERVENTION == 0 {
                    // A snapshot can have passed the damage on. The checks stand in for `ringmaster verify`.
                    let mut faulty = self.cluster.nodes();
                    faulty.retain(|node| has_wrong_state(node));
                    if faulty.is_empty() {
                        faulty.push(Arc::clone(node));
                    }
                    suspects.lock().extend(faulty.iter().map(|node| (node.id, Arc::clone(node))));
                    self.move_states_aside(&faulty).await;
                }
                sleep(POLL).await;
            }
        };
        let reviving = async {
            loop {
                sleep(POLL).await;
                for node in all_suspects() {
                    if self.faults.supervisor.has_failed_as_expected(&SimMember::from(&node)) {
                        self.move_states_aside(&[node]).await;
                    }
                }
            }
        };
        tokio::select! {
            () = resolving => {}
            () = reviving => {}
        }
        for node in all_suspects() {
            self.faults.supervisor.expect_failure(&SimMember::from(&node), None);
        }
        Some(())
    }

    /// None of the nodes starts again before all have stopped.
    async fn move_states_aside(&self, nodes: &[Arc<SimNode>]) {
        let mut off = Vec::new();
        for node in nodes {
            off.push(self.faults.supervisor.stop(&SimMember::from(node)).await);
        }
        for node in nodes {
            self.move_state_aside(node);
        }
    }

    fn move_state_aside(&self, node: &Arc<SimNode>) {
        note!("operator", "moves the state of node {} aside", node.id);
        let (data, suffix) = (Path::new(DATA_DIR), world::now().as_millis());
        node.machine.disk.inspect(|| {
            for folder in ["state", "snapshots"] {
                // Either may be absent.
                let _ = fs::rename(data.join(folder), data.join(format!("{folder}.{suffix}")));
            }
        });
        self.faults.supervisor.expect_failure(&SimMember::from(node), Some(""));
    }
}

/// As `ringmaster cluster recover --yes`, or `restore --index-only` if the node has no data. It omits the survey of the
/// file servers, because they all have the survivor's generation.
fn recover(node: &SimNode) -> anyhow::Result<()> {
    let folder = Path::new(DATA_DIR);
    let prepared = match recovery::read_status(folder)? {
        Some(standing) if standing.unfinished => return recovery::finish(folder).map(drop),
        Some(_) => PreparedRecovery::from_node(folder, false)?,
        None => index_restore::load(node)?,
    };
    let summary = prepared.summary();
    // The state is not synced, so a power cut may have emptied it.
    let is_harmless = |warning: &String| warning.starts_with("the state is rebuilt");
    anyhow::ensure!(summary.warnings.iter().all(is_harmless), "the preview warns: {:?}", summary.warnings);
    if summary.is_freshly_recovered {
        return Ok(());
    }
    let clock = SharedClock::system();
    let generation = Generation::after(summary.counter, clock.random_u128()).context("no generation is left")?;
    let peer = node.member().peer.as_str().to_owned();
    let own = ringmaster_consensus::ClusterMember { id: NodeId(node.id), url: node.url(), peer };
    prepared.commit(generation, own, WallTime(clock.wall_ms())).map(drop)
}
