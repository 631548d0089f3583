//! Checks that all nodes apply the same log and reach the same, valid state, and maintains the committed state.

use std::fmt::Write as _;

use super::committed::{self, StateTransition, readable};
use super::truth::GroundTruth;
use super::{durability, spread};
use crate::machine::SimMachine;
use crate::world::{self, CounterGroup};
use ringmaster_consensus::simulation::{Applied, AppliedEntry, LogPromise, ObservedState};
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::{check, recovery};

/// One in this many writes of a node is compared. A divergence lasts, so a sample finds it.
const COMPARED_WRITES: u32 = 32;
/// The invariants are checked after one in this many entries.
const CHECKED_ENTRIES: u32 = 64;
/// One in this many votes, truncations and purges is compared with the disk.
const CHECKED_PROMISES: u32 = 4;
/// The maximum number of rows that a failure lists.
const SHOWN_ROWS: usize = 4;

pub(super) fn state_changed(truth: &mut GroundTruth, node: &SimMachine, Applied { entries, state }: &Applied) {
    truth.follow_rewind();
    truth.identify_drives();
    if entries.is_empty() {
        // A node may find out only after opening its state that it is damaged, so the comparison waits for a write.
        truth.uncompared.insert(node.address);
        if state.has_damaged_block() && !truth.cluster.waivers.had_damaged_block(&node.name) {
            world::fail("damaged block spreads", format_args!("{} has installed it", node.name));
        }
        if truth.cluster.waivers.divergence().is_some() {
            truth.tainted.insert(node.address);
            follow_damage(truth, node, state);
        }
    }
    let Some(index) = entries.last().map(|entry| entry.index).or_else(|| state.applied_index()) else { return };
    if truth.abandoned.is_some() {
        let generation = state.read(recovery::generation_counter).unwrap_or_default();
        if truth.committed.index().is_some() && generation < truth.committed.generation() {
            return;
        }
        if generation > truth.committed.generation() {
            truth.committed.forget_log();
        }
    }
    let can_replay = truth.abandoned.is_none() || truth.committed.index().is_some();
    entries.iter().filter(|_| can_replay).for_each(|entry| applied(truth, node, entry));
    if state.is_damaged() || truth.may_diverge(node) {
        return;
    }
    if Some(index) > truth.committed.index() {
        // The index was rewound, or the process that applied the missing entries ended before it could report them.
        let Ok(rows) = state.rows() else { return };
        world::count(CounterGroup::Check, "state adopted");
        let transition = truth.committed.adopt(index, &rows);
        check_transition(truth, &transition);
        check_invariants(truth);
    } else if !entries.is_empty()
        && (truth.uncompared.remove(&node.address) || truth.random.u32(..COMPARED_WRITES) == 0)
        && let Some(difference) = difference(truth, state)
    {
        world::fail("replicas differ", format_args!("{}: {difference}", node.name));
    }
}

/// Checks that snapshots do not carry lost rows to every node, after which no comparison could reveal the loss.
fn follow_damage(truth: &mut GroundTruth, node: &SimMachine, state: &ObservedState) {
    if state.applied_index().is_none() {
        return;
    }
    let is_wrong = difference(truth, state).is_some();
    truth.opened_wrong.insert(node.address, is_wrong);
    let is_damaged = |machine: &SimMachine| {
        let was_hit = truth.cluster.waivers.diverged(&machine.name).is_some();
        truth.opened_wrong.get(&machine.address).copied().unwrap_or(was_hit)
    };
    if truth.cluster.nodes().iter().all(|node| is_damaged(&node.machine)) {
        world::fail("lost rows spread", "every node has inherited a damaged state");
    }
}

fn applied(truth: &mut GroundTruth, node: &SimMachine, entry: &AppliedEntry) {
    if entry.index == truth.committed.next_index() {
        let transition = truth.committed.apply(entry);
        check_transition(truth, &transition);
        check_safe_mode(truth, &transition);
        spread::check_dropped(truth, &transition);
        durability::check_min_copies(truth, &transition);
        if truth.random.u32(..CHECKED_ENTRIES) == 0 {
            check_invariants(truth);
        }
    } else if let Some(first) = truth.committed.entry(entry.index) {
        world::count(CounterGroup::Check, "entry applied again");
        if first != entry {
            let (name, AppliedEntry { index, term, .. }) = (&node.name, entry);
            let message =
                format!("{name} applies entry {index} of term {term}, but another of term {} was", first.term);
            world::fail("committed entry changed", message);
        }
    }
}

fn check_transition(truth: &mut GroundTruth, transition: &StateTransition) {
    for copy in &transition.named {
        durability::named(truth, truth.locate(*copy));
    }
    spread::note_erasable(truth);
    if truth.abandoned.is_some()
        && let floor @ 1.. = readable(recovery::id_floor(truth.committed.rows()))
    {
        truth.id_floors.entry(floor).or_insert_with(world::now);
    }
}

/// Safe mode needs an operator, so it must not report a fault that has not happened.
fn check_safe_mode(truth: &GroundTruth, transition: &StateTransition) {
    if !transition.entered_safe_mode {
        return;
    }
    for cause in readable(safe_mode::causes(truth.committed.rows())) {
        note!("checks", "safe mode is on: {}", cause.detail);
        let is_justified = match cause.reason {
            SafeModeReason::ReplicasDisagree => truth.cluster.waivers.has_index_damage(),
            reason => !reason.is_rewind() || truth.abandoned.is_some(),
        };
        if !is_justified {
            world::fail("safe mode without a cause", &cause.detail);
        }
    }
}

/// A power cut seldom falls into the short time for which a missing sync of a vote or a truncation matters.
pub(super) fn check_promise(truth: &mut GroundTruth, node: &SimMachine, promise: &LogPromise) {
    // A recovery is too rare for a sample.
    if !truth.cluster.waivers.rewinds().is_empty() || truth.random.u32(..CHECKED_PROMISES) == 0 {
        world::count(CounterGroup::Check, "Raft log is durable");
        if !node.disk.durable_copy().inspect(|| promise.is_kept()) {
            world::fail("Raft log is not durable", format_args!("{}: {promise:?}", node.name));
        }
    }
}

pub(super) fn check_invariants(truth: &GroundTruth) {
    world::count(CounterGroup::Check, "invariants");
    if let Some(violation) = readable(check(truth.committed.rows())).first() {
        world::fail("invariant violated", format_args!("{}: {}", violation.invariant, violation.detail));
    }
}

/// How a node's state differs from the committed one at the same index, if it does.
pub(super) fn difference(truth: &GroundTruth, state: &ObservedState) -> Option<String> {
    let index = state.applied_index()?;
    let expected = truth.committed.digest_at(index)?;
    let digest = state.read(committed::digest).ok()?;
    world::count(CounterGroup::Check, "replica compared");
    if digest == expected {
        return None;
    }
    let mut text = format!("its state at entry {index} is not the committed one");
    if truth.committed.index() == Some(index) {
        for (table, key, value) in truth.committed.differences(&state.rows().ok()?).into_iter().take(SHOWN_ROWS) {
            let problem = if value.is_some() { "is wrong" } else { "is missing" };
            _ = write!(text, "; row {} of {} {problem}", hex::encode(key), table.name());
        }
    }
    Some(text)
}
