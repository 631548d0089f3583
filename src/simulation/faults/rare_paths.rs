//! Reports the rare paths at which a seed aims faults, because a missing sync matters only for a few milliseconds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::machine::{self, SimMachine};
use ringmaster_consensus::simulation::ConsensusRarePath;

/// Paths that few seeds reach, and after which a crash tests the most.
const CRITICAL: [ConsensusRarePath; 5] = [
    ConsensusRarePath::JointMembership,
    ConsensusRarePath::SnapshotSent,
    ConsensusRarePath::SnapshotInstalled,
    ConsensusRarePath::LogTruncated,
    ConsensusRarePath::VoteSaved,
];

/// A machine whose process has just reached a rare path.
pub(super) type RarePathHit = (&'static str, Arc<SimMachine>);

struct RarePathWatcher {
    random: Rng,
    /// For each path that was reached, how often it may still be reported.
    budgets: BTreeMap<&'static str, u32>,
    hits: UnboundedSender<RarePathHit>,
}

thread_local! {
    static AIM: RefCell<Option<RarePathWatcher>> = const { RefCell::new(None) };
}

/// Reports a random subset of the paths from now on, each a few times.
pub(super) fn watch(random: Rng) -> UnboundedReceiver<RarePathHit> {
    let (hits, receiver) = unbounded_channel();
    AIM.set(Some(RarePathWatcher { random, budgets: BTreeMap::new(), hits }));
    receiver
}

/// To be called at every rare path.
pub(crate) fn reached(path: &'static str) {
    AIM.with_borrow_mut(|aim| {
        let Some(RarePathWatcher { random, budgets, hits }) = aim else { return };
        let budget = budgets.entry(path).or_insert_with(|| {
            let fraction = if CRITICAL.iter().any(|critical| critical.name() == path) { 0.8 } else { 0.15 };
            if random.f64() < fraction { random.u32(1..=2) } else { 0 }
        });
        // The first to reach a joint membership is the leader.
        if *budget > 0
            && (path == ConsensusRarePath::JointMembership.name() || random.u32(..3) > 0)
            && let Some(machine) = machine::executing()
        {
            *budget -= 1;
            // The receiver is gone once the faults have stopped.
            let _ = hits.send((path, machine));
        }
    });
}
