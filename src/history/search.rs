//! The search for a linearization: depth first, remembering the configurations that lead nowhere (Wing and Gong, 1993;
//! Lowe, "Testing for linearizability", 2017).
//!
//! Each step works towards the *due* operation, which returns first among those that have not taken effect. Two
//! reductions keep the search small. A response that fits the state and changes nothing is placed at once. And only
//! operations that share paths with the due one, directly or through others, are tried before it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::model::ModelState;
use super::operation::{CallOutcome, FILES, ModelCall, ModelPath, RecordedOperation};
use super::rules::ModelRequest;
use super::tree::TreeRules;

/// The maximum number of configurations that one search visits. They take about a second.
const MAX_CONFIGURATIONS: usize = 200_000;

pub(super) enum LinearizationResult {
    Order,
    Nothing(SearchDeadEnd),
    Limit,
}

/// The configuration that explains the most responses. Operations are indices into the history.
pub(super) struct SearchDeadEnd {
    pub order: Vec<usize>,
    pub state: ModelState,
    pub due: usize,
    /// The other operations that could come next.
    pub concurrent: Vec<usize>,
}

/// `operations` are in the order of their invocations.
pub(super) fn linearize(rules: &TreeRules, operations: &[&RecordedOperation]) -> LinearizationResult {
    let mut by_return: Vec<usize> = (0..operations.len()).filter(|it| is_known(operations[*it])).collect();
    by_return.sort_by_key(|it| operations[*it].returned);
    let search = |max_consecutive_unknown| {
        let (by_return, placed) = (&by_return, vec![false; operations.len()]);
        let (order, visited, furthest) = Default::default();
        LinearizationSearch { rules, operations, by_return, max_consecutive_unknown, placed, order, visited, furthest }
            .run()
    };
    // The permutations of unknown outcomes are most of the search space, and few histories need them.
    [1, 2]
        .into_iter()
        .map(search)
        .find(|found| matches!(found, LinearizationResult::Order))
        .unwrap_or_else(|| search(usize::MAX))
}

struct LinearizationSearch<'a> {
    rules: &'a TreeRules,
    operations: &'a [&'a RecordedOperation],
    /// The operations with a known outcome.
    by_return: &'a [usize],
    /// How many operations with an unknown outcome may directly follow each other.
    max_consecutive_unknown: usize,
    placed: Vec<bool>,
    order: Vec<usize>,
    /// Hashes of `placed` and the state.
    visited: BTreeSet<u64>,
    /// The deepest dead end, with the rank of its due operation in `by_return`.
    furthest: Option<(usize, SearchDeadEnd)>,
}

/// A configuration on the current path.
struct SearchFrame {
    state: ModelState,
    due: usize,
    /// The operations still to try next, the most promising last.
    untried: Vec<usize>,
}

impl LinearizationSearch<'_> {
    fn run(mut self) -> LinearizationResult {
        let Some(first) = self.frame(ModelState::new()) else { return LinearizationResult::Order };
        let mut frames = vec![first];
        while let Some(frame) = frames.last_mut() {
            let Some(next) = frame.untried.pop() else {
                frames.pop();
                self.unplace();
                continue;
            };
            let Some(state) = self.step(&frame.state, next, frame.due) else { continue };
            if is_observation(self.operations[next]) && state == frame.state {
                frame.untried.clear();
            }
            self.placed[next] = true;
            self.order.push(next);
            let mut hasher = DefaultHasher::new();
            (&self.placed, &state).hash(&mut hasher);
            if !self.visited.insert(hasher.finish()) {
                self.unplace();
            } else if self.visited.len() > MAX_CONFIGURATIONS {
                return LinearizationResult::Limit;
            } else {
                let Some(frame) = self.frame(state) else { return LinearizationResult::Order };
                frames.push(frame);
            }
        }
        LinearizationResult::Nothing(self.furthest.expect("the first frame was recorded").1)
    }

    fn unplace(&mut self) {
        if let Some(last) = self.order.pop() {
            self.placed[last] = false;
        }
    }

    fn step(&self, state: &ModelState, index: usize, due: usize) -> Option<ModelState> {
        let request = ModelRequest { rules: self.rules, operation: self.operations[index], number: index as u32 };
        state.step(&request, self.operations[due].returned.time)
    }

    /// `None` if every operation with a known outcome has been placed.
    fn frame(&mut self, state: ModelState) -> Option<SearchFrame> {
        let rank = self.by_return.iter().position(|it| !self.placed[*it])?;
        let due = self.by_return[rank];
        let invoked = self.operations.partition_point(|it| it.invoked < self.operations[due].returned);
        let concurrent: Vec<usize> = (0..invoked).filter(|it| !self.placed[*it] && *it != due).collect();
        let mut untried = self.related(&state, due, &concurrent);
        if self.order.iter().rev().take_while(|it| !is_known(self.operations[**it])).count()
            >= self.max_consecutive_unknown
        {
            untried.retain(|it| is_known(self.operations[*it]));
        }
        untried.push(due);
        untried.sort_by_key(|it| {
            let operation = self.operations[*it];
            std::cmp::Reverse((!is_observation(operation), !is_known(operation), operation.returned))
        });
        if self.furthest.as_ref().is_none_or(|(furthest, _)| rank > *furthest) {
            self.furthest =
                Some((rank, SearchDeadEnd { order: self.order.clone(), state: state.clone(), due, concurrent }));
        }
        Some(SearchFrame { state, due, untried })
    }

    /// Those of `concurrent` that may have to take effect before `due`.
    fn related(&self, state: &ModelState, due: usize, concurrent: &[usize]) -> Vec<usize> {
        // A response can prove that a lock has expired, which affects all the files that it covers.
        let now = self.operations[due].returned.time;
        let expiring = || state.tree.locks().filter(|(_, lock)| lock.lasts_until <= now).map(|(at, _)| files_of(at));
        let mut paths = footprint(self.operations[due].call);
        loop {
            let footprints = concurrent.iter().map(|it| (*it, footprint(self.operations[*it].call)));
            let related = footprints.filter(|(_, other)| other & paths != 0);
            let all = related.clone().fold(paths, |all, (_, other)| all | other);
            let all = expiring().filter(|covered| covered & paths != 0).fold(all, |all, covered| all | covered);
            if all == paths {
                return related.map(|(index, _)| index).collect();
            }
            paths = all;
        }
    }
}

fn is_known(operation: &RecordedOperation) -> bool {
    operation.outcome != CallOutcome::Unknown
}

/// Whether the operation changes nothing, wherever it is placed.
fn is_observation(operation: &RecordedOperation) -> bool {
    !operation.call.is_change() || matches!(operation.outcome, CallOutcome::Refused(_))
}

/// The files at or below a path, as bits.
fn files_of(path: ModelPath) -> u64 {
    let first = path.folder.map_or(0, |folder| (usize::from(folder) + 1) * FILES.len());
    match path.file {
        Some(file) => 1 << (first + usize::from(file)),
        None if path == ModelPath::BASE => u64::MAX,
        None => ((1 << FILES.len()) - 1) << first,
    }
}

/// The files that a call reads or changes. Calls with disjoint footprints commute, unless a lock covers both.
fn footprint(call: ModelCall) -> u64 {
    let of = files_of;
    // A new file may create its folder, which decides the locks that its siblings must pass.
    let of_new = |path: ModelPath| of(path.parent().filter(|parent| *parent != ModelPath::BASE).unwrap_or(path));
    /// Orders the calls that raise the fence.
    const FENCE: u64 = 1 << 63;
    match call {
        ModelCall::Write(target, ..) | ModelCall::BeginUpload(target, _) => of_new(target.path),
        ModelCall::Read(path, _) | ModelCall::Stat(path) | ModelCall::List(path) | ModelCall::ListVersions(path) => {
            of(path)
        }
        ModelCall::MakeFolder(path)
        | ModelCall::BreakLock(path)
        | ModelCall::Share(path, ..)
        | ModelCall::Unshare(path, _) => of(path),
        ModelCall::Delete { target, .. } | ModelCall::RestoreVersion(target, _) => of(target.path),
        ModelCall::Move { from, to } | ModelCall::Copy { from, to, .. } => of(from.path) | of_new(to),
        ModelCall::Lock { path, .. } => of(path) | FENCE,
        ModelCall::ListTrash | ModelCall::RestoreTrashed { .. } | ModelCall::EmptyTrash(_) => u64::MAX,
        ModelCall::Renew(..)
        | ModelCall::Unlock(_)
        | ModelCall::LogOut
        | ModelCall::Checkpoint
        | ModelCall::RollBack
        | ModelCall::RaiseFloor(_) => u64::MAX,
    }
}
