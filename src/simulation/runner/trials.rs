//! Shows that the simulator finds bugs: injects one at a time and counts the seeds until a check fails.

use std::collections::BTreeSet;

use super::batch::SeedBatch;
use super::seed::SeedVariation;
use crate::world::PropertyViolation;

/// The name of each trial and its bugs. Those after the first switch off a further layer of protection.
const TRIALS: &[(&str, &[&str])] = &[
    (
        "a node that lost rows erases live copies",
        &["no_erasure_quorum", "no_continuity_check", "no_replica_comparison", "no_orphan_quarantine", "no_adoption"],
    ),
    (
        "a rolled-back index erases newer copies",
        &["no_rewind_check", "no_log_position_guard", "no_orphan_quarantine", "no_adoption"],
    ),
    ("a segment that was absent is unlinked", &["unlink_uncounted_segment", "no_segment_examination"]),
    ("a follower serves a deleted file's bytes", &["early_read_by_content_id"]),
    ("a retried upload takes effect twice", &["upload_retry_forgotten"]),
    ("an upload commits after its session ended", &["session_not_in_commit"]),
    ("lowering copies keeps the damaged copy", &["kept_copies_not_verified"]),
    ("inventories miss a vanished segment", &["inventory_ignores_segments"]),
    ("policy changes undo each other", &["policy_replaced_whole"]),
    ("the log skips the sync of an append", &["no_append_sync"]),
    ("the log skips the sync of a vote", &["no_vote_sync"]),
    ("the log skips the sync of a truncation", &["no_truncation_sync"]),
    ("the log skips the sync of a purge", &["no_purge_sync"]),
    ("a recovery skips the sync of its new log", &["no_recovered_log_sync"]),
    ("a start trusts unsynced pack records", &["no_pack_replay_sync"]),
    ("adding a node returns while the membership is joint", &["add_returns_while_joint"]),
    ("a read skips ReadIndex", &["read_without_read_index"]),
    ("an idempotency record is lost", &["lost_operation_record"]),
    ("a snapshot is installed without its rows", &["torn_snapshot_install"]),
    (SPREADING_DAMAGE, &["no_block_verification"]),
    ("redundancy: a returning server's needed copies are erased", &["erases_needed_copy"]),
    ("redundancy: a drain ignores min_copies", &["drain_ignores_machines"]),
    (UNREPORTED_LOSS, &["health_from_repair_queue"]),
    (RESTORED_ONE_COPY, &["restore_without_sweep", "no_redundancy_audit", "health_from_repair_queue"]),
];

const SPREADING_DAMAGE: &str = "a snapshot spreads a damaged block";
const UNREPORTED_LOSS: &str = "redundancy: unreadable files are reported as degraded";
const RESTORED_ONE_COPY: &str = "redundancy: a restored cluster keeps one copy and reports two";
/// The only check that counts for each of these trials, because their bugs also fail other checks.
const REQUIRED_CHECKS: [(&str, &str); 3] = [
    (SPREADING_DAMAGE, "damaged block spreads"),
    (UNREPORTED_LOSS, "unreadable files not reported"),
    (RESTORED_ONE_COPY, "false health report after a restore"),
];

/// Enough seeds to reach every sync.
const DISCOVERY_SEEDS: u64 = 500;
/// The syncs in the files whose paths start with these are removed in turn.
const SYNC_PATHS: &[&str] = &["src/consensus/log/", "src/fileserver/store/", "src/fileserver/identity.rs"];
/// The name of a trial without a sync starts with this.
const NO_SYNC: &str = "no sync at ";

/// The names of the liveness checks start with these. Almost anything can fail them, so they do not catch an injected
/// bug.
const LIVENESS: [&str; 2] = ["not settled", "administration does not finish"];

/// Runs the trials whose name contains `filter`, each on the seeds of `batch`. Returns whether all bugs were caught. A
/// sync whose removal is not caught is only reported, because a later sync may cover it.
pub(super) fn run(batch: &SeedBatch, filter: &str) -> anyhow::Result<bool> {
    let selected: Vec<_> = TRIALS.iter().filter(|(name, _)| name.contains(filter)).collect();
    let mut all_caught = true;
    for (name, bugs) in &selected {
        let bugs = bugs.iter().map(|&bug| bug.to_owned()).collect();
        all_caught &= trial(batch, name, SeedVariation { bugs, ..batch.variation.clone() })?;
    }
    if filter.is_empty() || selected.is_empty() {
        let sites = sync_sites(batch)?.into_iter().map(|site| (format!("{NO_SYNC}{site}"), site));
        let sites: Vec<_> = sites.filter(|(name, _)| name.contains(filter)).collect();
        anyhow::ensure!(!sites.is_empty(), "no trial has \"{filter}\" in its name");
        for (name, site) in sites {
            trial(batch, &name, SeedVariation { without_sync: Some(site), ..batch.variation.clone() })?;
        }
    }
    Ok(all_caught)
}

fn sync_sites(batch: &SeedBatch) -> anyhow::Result<BTreeSet<String>> {
    let mut sites = BTreeSet::new();
    SeedBatch { seeds: batch.seeds.min(DISCOVERY_SEEDS), ..batch.clone() }
        .run(|outcome| sites.extend(outcome.sync_sites))?;
    sites.retain(|site| SYNC_PATHS.iter().any(|path| site.starts_with(path)));
    Ok(sites)
}

/// Returns whether a seed fails with the variation and passes without it.
fn trial(batch: &SeedBatch, name: &str, variation: SeedVariation) -> anyhow::Result<bool> {
    let mut tried = 0;
    while tried < batch.seeds {
        let (from, seeds) = (batch.from.wrapping_add(tried), batch.seeds - tried);
        let Some((seed, failure)) =
            first_failure(SeedBatch { from, seeds, variation: variation.clone(), ..batch.clone() })?
        else {
            break;
        };
        tried = seed.wrapping_sub(batch.from) + 1;
        let is_liveness = !variation.bugs.is_empty() && LIVENESS.iter().any(|prefix| failure.check.starts_with(prefix));
        if is_liveness || REQUIRED_CHECKS.iter().any(|(trial, check)| *trial == name && *check != failure.check) {
            println!("{name}: seed {seed} only fails \"{}\", and does not count", failure.check);
            continue;
        }
        if first_failure(SeedBatch { from: seed, seeds: 1, ..batch.clone() })?.is_none() {
            let replay = variation.arguments(seed).join(" ");
            println!("{name}: caught after {tried} seeds by \"{}\" ({replay})", failure.check);
            return Ok(true);
        }
        println!("{name}: seed {seed} also fails without the bug, and does not count");
    }
    println!("{name}: NOT caught in {} seeds", batch.seeds);
    Ok(false)
}

fn first_failure(batch: SeedBatch) -> anyhow::Result<Option<(u64, PropertyViolation)>> {
    let (from, mut failures) = (batch.from, Vec::new());
    SeedBatch { stops_at_failure: true, ..batch }
        .run(|outcome| failures.extend(outcome.failure.map(|failure| (outcome.seed, failure))))?;
    Ok(failures.into_iter().min_by_key(|(seed, _)| seed.wrapping_sub(from)))
}
