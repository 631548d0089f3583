//! Reports the rare paths at which a seed aims faults, because a missing sync matters only for a few milliseconds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::machine::{self, Machine};
use ringmaster_consensus::simulation::RarePath;

/// Paths that few seeds reach, and after which a crash tests the most.
const CRITICAL: [RarePath; 5] = [
    RarePath::JointMembership,
    RarePath::SnapshotSent,
    RarePath::SnapshotInstalled,
    RarePath::LogTruncated,
    RarePath::VoteSaved,
];

/// A machine whose process has just reached a rare path.
pub(super) type Sighting = (&'static str, Arc<Machine>);

struct Aim {
    random: Rng,
    /// For each path that was reached, how often it may still be reported.
    budgets: BTreeMap<&'static str, u32>,
    sightings: UnboundedSender<Sighting>,
}

thread_local! {
    static AIM: RefCell<Option<Aim>> = const { RefCell::new(None) };
}

/// Reports a random subset of the paths from now on, each a few times.
pub(super) fn watch(random: Rng) -> UnboundedReceiver<Sighting> {
    let (sightings, receiver) = unbounded_channel();
    AIM.set(Some(Aim { random, budgets: BTreeMap::new(), sightings }));
    receiver
}

/// To be called at every rare path.
pub(crate) fn reached(path: &'static str) {
    AIM.with_borrow_mut(|aim| {
        let Some(Aim { random, budgets, sightings }) = aim else { return };
        let budget = budgets.entry(path).or_insert_with(|| {
            let fraction = if CRITICAL.iter().any(|critical| critical.name() == path) { 0.8 } else { 0.15 };
            if random.f64() < fraction { random.u32(1..=2) } else { 0 }
        });
        // The first to reach a joint membership is the leader.
        if *budget > 0
            && (path == RarePath::JointMembership.name() || random.u32(..3) > 0)
            && let Some(machine) = machine::executing()
        {
            *budget -= 1;
            // The receiver is gone once the faults have stopped.
            let _ = sightings.send((path, machine));
        }
    });
}
