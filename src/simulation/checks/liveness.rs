//! Checks that after the faults the cluster repairs every file and removes all garbage within a bound.
//!
//! The conditions are tested from the cheapest to the most expensive, so the disks are usually read only once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use super::committed::readable;
use super::ledger::{CopyCondition, HostedCopy};
use super::spread::{PhysicalSpread, PhysicalTopology};
use super::truth::{GroundTruth, read_truth, with_truth};
use super::{disks, durability, health, replicas};
use crate::cluster::{SimCluster, SimFileServer};
use crate::scenario::{ScenarioTimers, one_of};
use crate::world::{self, CounterGroup};
use ringmaster_consensus::simulation as consensus;
use ringmaster_domain::rows::{Extent, ServerState};
use ringmaster_domain::{BlobId, Table, query, safe_mode, simulation};
use ringmaster_protocol::cluster_health::HealthLevel;

/// The longest fixed backoff of the product is two minutes: that of a disk which has refused writes.
const LONGEST_BACKOFF: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_millis(200);
/// The interval between scrubs that are ordered because a corrupt copy has not been noticed.
const SCRUB_PAUSE: Duration = Duration::from_secs(20);

/// Repairs and erasures can each cause more of the other, so the sum of the timers is allowed several times.
fn bound(timers: &ScenarioTimers) -> Duration {
    let repair = timers.dead_after + timers.out_after + timers.repair_interval + timers.inventory;
    let erasure = timers.grace + timers.quarantine + 2 * timers.linger + timers.receipt_ttl;
    LONGEST_BACKOFF + 3 * (repair + erasure)
}

/// How much of the garbage collection a run waits for. Its timers make up much of a short run, so not every run waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SettleGoal {
    Repairs,
    Erasures,
    /// A garbage row outlives its copy.
    GarbageRows,
}

impl SettleGoal {
    fn choose(truth: &mut GroundTruth) -> Self {
        use SettleGoal::{Erasures, GarbageRows, Repairs};
        // After a disaster, the dangerous erasures are those that follow the end of safe mode.
        let least = if truth.cluster.scenario.disaster.is_some() { Erasures } else { Repairs };
        one_of(&mut truth.random, [least, least, Erasures, GarbageRows])
    }
}

pub(super) async fn wait(cluster: &SimCluster) {
    let goal = with_truth(SettleGoal::choose);
    let began = world::now();
    let (mut next_scrub, mut shown) = (began, String::new());
    loop {
        let Err(remaining) = settled(cluster, goal).await else {
            world::count(CounterGroup::Check, "settled");
            return read_truth(|truth| {
                replicas::check_invariants(truth);
                cluster.servers().iter().for_each(|server| durability::verify_recovery(truth, &server.machine));
            });
        };
        let waited = world::now() - began;
        if waited > bound(&cluster.scenario.timers) {
            return world::fail(&format!("not settled: {remaining}"), format_args!("after {waited:?}: {remaining:#}"));
        }
        if world::shows(world::TimelineDetail::Events) && shown != remaining.to_string() {
            note!("checks", "wait for {remaining:#}");
            shown = remaining.to_string();
        }
        if world::now() >= next_scrub && read_truth(has_unnoticed_corruption) {
            note!("checks", "order a scrub");
            // A scrub that cannot be ordered now is ordered again.
            _ = cluster.as_admin(|client| async move { client.scrub(None).await }).await;
            next_scrub = world::now() + SCRUB_PAUSE;
        }
        tokio::time::sleep(POLL.max(waited / 8)).await;
    }
}

/// The outermost context of the error names the kind of work that remains.
async fn settled(cluster: &SimCluster, goal: SettleGoal) -> anyhow::Result<()> {
    let expects_health = read_truth(|truth| {
        let achievable = AchievableState::of(truth);
        directory_is_current(truth).context("the directory")?;
        repairs_are_done(truth, &achievable).context("repairs")?;
        // Compaction makes garbage, so it must finish first.
        ensure!(!achievable.can_finish || !truth.committed.has_rows(Table::Patched), "compaction");
        if goal != SettleGoal::Repairs && !achievable.is_held {
            garbage_rows_are_gone(truth, goal).context("garbage rows")?;
            unrecorded_copies_are_erased(truth).context("unrecorded copies")?;
            cluster
                .servers()
                .iter()
                .try_for_each(|server| disk_matches(truth, &achievable, server))
                .context("disks")?;
            world::count(CounterGroup::Check, "settled without garbage");
        }
        replicas_are_equal(truth).context("replicas")?;
        anyhow::Ok(achievable.can_be_healthy)
    })?;
    if expects_health {
        leader_reports_health(cluster).await.context("health")?;
        world::count(CounterGroup::Check, "settled and healthy");
    }
    Ok(())
}

/// The best state that the cluster can reach with its remaining machines and data.
struct AchievableState {
    /// The live extents, except those without an intact copy after a fault beyond the guarantees.
    repairable: BTreeMap<BlobId, Extent>,
    /// The spread that each repairable extent must have on servers that are not being drained.
    spread: PhysicalSpread,
    /// Whether no repair or drain is blocked by lost data or too few servers.
    can_finish: bool,
    can_be_healthy: bool,
    /// A backup that was interrupted holds garbage collection for longer than a run.
    is_held: bool,
}

impl AchievableState {
    fn of(truth: &GroundTruth) -> Self {
        let mut repairable = truth.committed.live_extents();
        let all = repairable.len();
        repairable.retain(|blob, extent| !truth.may_be_lost(*blob) || !truth.good_copies(extent).is_empty());
        let (servers, machines) = (truth.committed.servers(), truth.cluster.servers());
        let exists = |id| machines.iter().any(|server| server.id() == Some(id));
        let staying = servers.values().filter(|server| exists(server.server_id) && !server.leaving);
        let staying = staying.map(|server| truth.committed.host(server.server_id));
        let spread = PhysicalSpread::of(&truth.cluster.scenario, staying).with_copies(truth.committed.copies());
        let can_finish = repairable.len() == all && spread.reaches(PhysicalTopology::of(truth).target);
        Self {
            repairable,
            spread,
            can_finish,
            can_be_healthy: can_finish && servers.keys().all(|id| exists(*id)),
            is_held: truth.committed.has_rows(Table::Holds),
        }
    }
}

fn directory_is_current(truth: &GroundTruth) -> anyhow::Result<()> {
    for node in truth.cluster.nodes() {
        let name = &node.machine.name;
        let status = node.inspect(|directory| directory.handle().status());
        let status = status.with_context(|| format!("{name} is not running"))?;
        ensure!(status.ready, "{name} is not ready: leader {:?}, waiting for {:?}", status.leader, status.waiting_for);
    }
    if let Some(cause) = readable(safe_mode::causes(truth.committed.rows())).first() {
        bail!("safe mode is on: {}", cause.detail);
    }
    Ok(())
}

fn replicas_are_equal(truth: &GroundTruth) -> anyhow::Result<()> {
    for node in truth.cluster.nodes() {
        let name = &node.machine.name;
        let state = node.inspect(|directory| consensus::state(directory.handle())).context("a node has stopped")?;
        let (applied, committed) = (state.applied_index(), truth.committed.index());
        ensure!(applied == committed, "{name} has applied entry {applied:?} of {committed:?}");
        ensure!(!state.is_damaged(), "{name} has not rebuilt its state");
        if let Some(difference) = replicas::difference(truth, &state) {
            bail!("{name}: {difference}");
        }
    }
    Ok(())
}

fn repairs_are_done(truth: &GroundTruth, achievable: &AchievableState) -> anyhow::Result<()> {
    let servers = truth.committed.servers();
    for server in truth.cluster.servers() {
        let row = server.id().and_then(|id| servers.get(&id));
        let is_serving = row.is_some_and(|row| row.is_serving() && row.doubt.is_none() && row.recount.is_none());
        ensure!(is_serving && server.is_running(), "{} is not serving: {row:?}", server.machine.name);
    }
    for (blob, extent) in &achievable.repairable {
        let fit = extent.replicas.iter().filter(|replica| {
            let server = &servers[&replica.server_id];
            server.counts(replica) && server.state == ServerState::Up
        });
        let good = fit.map(|replica| truth.locate_replica(extent, replica)).filter(|copy| is_in_place(truth, *copy));
        let spread = PhysicalSpread::of(&truth.cluster.scenario, good.map(|copy| copy.host));
        if !spread.reaches(achievable.spread)
            || (achievable.can_finish && extent.replicas.len() > achievable.spread.disks)
        {
            let statuses: Vec<_> =
                truth.ledger.of_blob(*blob).map(|(copy, status)| format!("{copy}: {status:?}")).collect();
            bail!("blob {blob} has {spread:?} instead of {:?}; {:?}; {statuses:?}", achievable.spread, extent.replicas);
        }
    }
    let work = readable(query::backlog(truth.committed.rows()));
    let is_idle = work.pending() == 0 && work.to_move == 0 && work.sweeps.iter().all(|(_, sweep)| sweep.resting);
    ensure!(is_idle || !achievable.can_finish || achievable.is_held, "work is pending: {work:?}");
    Ok(())
}

/// Whether a copy is good, or is on its disk although a replacement had begun: that failed, or was erased before the
/// older copy's segment became readable again.
fn is_in_place(truth: &GroundTruth, copy: HostedCopy) -> bool {
    let was_replaced =
        matches!(truth.ledger.condition(copy), Some(CopyCondition::BeingReplaced | CopyCondition::Missing));
    let Some(machine) = truth.machine(copy.host).filter(|_| was_replaced) else { return truth.is_good(copy) };
    let found = disks::current(&machine, Some(copy.blob)).copies;
    found.iter().any(|found| found.is_intact && found.copy_id == Some(copy.copy))
}

fn garbage_rows_are_gone(truth: &GroundTruth, goal: SettleGoal) -> anyhow::Result<()> {
    let servers = truth.committed.servers();
    // The garbage of a server that is down waits for its return or its removal.
    let is_waiting = |id| servers.get(&id).is_some_and(|server| !server.is_serving());
    let mut rows = readable(simulation::garbage(truth.committed.rows()));
    rows.retain(|(_, row)| goal == SettleGoal::GarbageRows || row.deleted_at.is_none());
    let topology = PhysicalTopology::of(truth);
    let is_kept = |copy: HostedCopy| truth.committed.record(copy.blob).is_some_and(|it| topology.needs(&it, copy.host));
    rows.retain(|(copy, row)| !is_kept(truth.locate(*copy)) && row.replaced.is_none());
    if let Some((copy, row)) = rows.iter().find(|(copy, _)| !is_waiting(copy.server_id)) {
        bail!("{} are left, such as {}: {row:?}", rows.len(), truth.locate(*copy));
    }
    ensure!(!truth.committed.has_rows(Table::Dead), "a deleted content has not been reaped");
    Ok(())
}

/// The blobs that a machine is allowed to hold. An unrecorded copy of a blob that lacks copies is kept for adoption.
fn allowed_blobs(truth: &GroundTruth, server: &SimFileServer) -> BTreeSet<BlobId> {
    let (copies, topology) = (truth.committed.copies(), PhysicalTopology::of(truth));
    let is_allowed = |extent: &Extent| {
        truth.recorded(extent).any(|copy| copy.host == server.machine.address)
            || truth.good_copies(extent).len() < copies
            || topology.needs(extent, server.machine.address)
    };
    let live = truth.committed.live_extents().into_values().filter(is_allowed).map(|extent| extent.blob_id);
    live.chain(retained_blobs(truth, server)).collect()
}

/// The blobs that compaction has replaced, and that a server keeps for days because a backup of the index names them.
fn retained_blobs(truth: &GroundTruth, server: &SimFileServer) -> Vec<BlobId> {
    let mut rows = readable(simulation::garbage(truth.committed.rows()));
    rows.retain(|(copy, row)| {
        Some(copy.server_id) == server.id() && row.replaced.is_some() && row.deleted_at.is_none()
    });
    rows.into_iter().map(|(copy, _)| copy.blob_id).collect()
}

/// The cheap part of [`disk_matches`].
fn unrecorded_copies_are_erased(truth: &GroundTruth) -> anyhow::Result<()> {
    for server in truth.cluster.servers() {
        let allowed = allowed_blobs(truth, &server);
        let promised = truth.ledger.promised_on(server.machine.address);
        if let Some(copy) = promised.iter().find(|copy| !allowed.contains(&copy.blob)) {
            bail!("{copy} has not been erased");
        }
    }
    Ok(())
}

/// Compares a file server's disk with the records, and with its own totals.
fn disk_matches(truth: &GroundTruth, achievable: &AchievableState, server: &SimFileServer) -> anyhow::Result<()> {
    let (machine, name) = (&server.machine, &server.machine.name);
    let listed = disks::listed(machine).with_context(|| name.clone())?;
    let allowed = allowed_blobs(truth, server);
    if let Some(blob) = listed.iter().find(|blob| !allowed.contains(blob)) {
        bail!("{name} holds an unrecorded copy of blob {blob}");
    }
    let contents = disks::current(machine, None);
    ensure!(contents.temporary_files == 0, "{name} has {} temporary files", contents.temporary_files);
    if truth.changed_disks.contains(&machine.address) {
        // Segments with damaged parts are retained, and files that changed behind the server's back distort its totals.
        return Ok(());
    }
    if let Some(segment) =
        contents.segments.iter().find(|segment| segment.live_copies == 0 && !segment.is_newest && !segment.is_doubtful)
    {
        bail!("{name} keeps the empty segment {}", segment.path.display());
    }
    if achievable.can_finish && retained_blobs(truth, server).is_empty() {
        totals_match(truth, server, listed.len())?;
    }
    Ok(())
}

fn totals_match(truth: &GroundTruth, server: &SimFileServer, copies_on_disk: usize) -> anyhow::Result<()> {
    let name = &server.machine.name;
    let is_here = |extent: &Extent| truth.recorded(extent).any(|copy| copy.host == server.machine.address);
    let bytes: u64 = truth.committed.live_extents().into_values().filter(is_here).map(|extent| extent.size).sum();
    let expected = Some((bytes, copies_on_disk as u64));
    let own = server.totals();
    let recorded = server.id().and_then(|id| truth.committed.servers().remove(&id)).map(|row| (row.bytes, row.named()));
    world::count(CounterGroup::Check, "totals");
    ensure!(own == expected, "{name} counts {own:?} bytes and copies, but holds {expected:?}");
    ensure!(
        recorded == expected,
        "the directory counts {recorded:?} bytes and copies on {name}, which holds {expected:?}"
    );
    Ok(())
}

async fn leader_reports_health(cluster: &SimCluster) -> anyhow::Result<()> {
    let leader = cluster.leader().context("there is no leader")?;
    let report = health::current_report(&leader).await.context("the leader has no current report")?;
    ensure!(report.level == HealthLevel::Healthy, "{} reports {report:?}", leader.machine.name);
    Ok(())
}

/// Whether a record relies on a corrupt copy. Nothing but a read finds it, and the regular scrub may be a week away.
fn has_unnoticed_corruption(truth: &GroundTruth) -> bool {
    let is_corrupt = |copy: HostedCopy| truth.ledger.condition(copy) == Some(CopyCondition::Corrupt);
    truth.ledger.all().any(|(copy, _)| is_corrupt(copy))
        && truth.committed.live_extents().values().any(|extent| {
            extent.replicas.iter().any(|replica| !replica.damaged && is_corrupt(truth.locate_replica(extent, replica)))
        })
}
