//! The search for a linearization: depth first, remembering the configurations that lead nowhere (Wing and Gong, 1993;
//! Lowe, "Testing for linearizability", 2017).
//!
//! Each step works towards the *due* operation, which returns first among those that have not taken effect. Two
//! reductions keep the search small. A response that fits the state and changes nothing is placed at once. And only
//! operations that share paths with the due one, directly or through others, are tried before it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::model::State;
use super::operation::{Call, FILES, Operation, Outcome, Path};
use super::rules::Request;
use super::tree::Rules;

/// The maximum number of configurations that one search visits. They take about a second.
const MOST_CONFIGURATIONS: usize = 200_000;

pub(super) enum Found {
    Order,
    Nothing(DeadEnd),
    Limit,
}

/// The configuration that explains the most responses. Operations are indices into the history.
pub(super) struct DeadEnd {
    pub order: Vec<usize>,
    pub state: State,
    pub due: usize,
    /// The other operations that could come next.
    pub concurrent: Vec<usize>,
}

/// `operations` are in the order of their invocations.
pub(super) fn linearize(rules: &Rules, operations: &[&Operation]) -> Found {
    let mut by_return: Vec<usize> = (0..operations.len()).filter(|it| is_known(operations[*it])).collect();
    by_return.sort_by_key(|it| operations[*it].returned);
    let search = |most_in_a_row| {
        let (by_return, placed) = (&by_return, vec![false; operations.len()]);
        let (order, visited, furthest) = Default::default();
        Search { rules, operations, by_return, most_in_a_row, placed, order, visited, furthest }.run()
    };
    // The permutations of unknown outcomes are most of the search space, and few histories need them.
    [1, 2].into_iter().map(search).find(|found| matches!(found, Found::Order)).unwrap_or_else(|| search(usize::MAX))
}

struct Search<'a> {
    rules: &'a Rules,
    operations: &'a [&'a Operation],
    /// The operations with a known outcome.
    by_return: &'a [usize],
    /// How many operations with an unknown outcome may directly follow each other.
    most_in_a_row: usize,
    placed: Vec<bool>,
    order: Vec<usize>,
    /// Hashes of `placed` and the state.
    visited: BTreeSet<u64>,
    /// The deepest dead end, with the rank of its due operation in `by_return`.
    furthest: Option<(usize, DeadEnd)>,
}

/// A configuration on the current path.
struct Frame {
    state: State,
    due: usize,
    /// The operations still to try next, the most promising last.
    untried: Vec<usize>,
}

impl Search<'_> {
    fn run(mut self) -> Found {
        let Some(first) = self.frame(State::new()) else { return Found::Order };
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
            } else if self.visited.len() > MOST_CONFIGURATIONS {
                return Found::Limit;
            } else {
                let Some(frame) = self.frame(state) else { return Found::Order };
                frames.push(frame);
            }
        }
        Found::Nothing(self.furthest.expect("the first frame was recorded").1)
    }

    fn unplace(&mut self) {
        if let Some(last) = self.order.pop() {
            self.placed[last] = false;
        }
    }

    fn step(&self, state: &State, index: usize, due: usize) -> Option<State> {
        let request = Request { rules: self.rules, operation: self.operations[index], number: index as u32 };
        state.step(&request, self.operations[due].returned.time)
    }

    /// `None` if every operation with a known outcome has been placed.
    fn frame(&mut self, state: State) -> Option<Frame> {
        let rank = self.by_return.iter().position(|it| !self.placed[*it])?;
        let due = self.by_return[rank];
        let invoked = self.operations.partition_point(|it| it.invoked < self.operations[due].returned);
        let concurrent: Vec<usize> = (0..invoked).filter(|it| !self.placed[*it] && *it != due).collect();
        let mut untried = self.related(&state, due, &concurrent);
        if self.order.iter().rev().take_while(|it| !is_known(self.operations[**it])).count() >= self.most_in_a_row {
            untried.retain(|it| is_known(self.operations[*it]));
        }
        untried.push(due);
        untried.sort_by_key(|it| {
            let operation = self.operations[*it];
            std::cmp::Reverse((!is_observation(operation), !is_known(operation), operation.returned))
        });
        if self.furthest.as_ref().is_none_or(|(furthest, _)| rank > *furthest) {
            self.furthest = Some((rank, DeadEnd { order: self.order.clone(), state: state.clone(), due, concurrent }));
        }
        Some(Frame { state, due, untried })
    }

    /// Those of `concurrent` that may have to take effect before `due`.
    fn related(&self, state: &State, due: usize, concurrent: &[usize]) -> Vec<usize> {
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

fn is_known(operation: &Operation) -> bool {
    operation.outcome != Outcome::Unknown
}

/// Whether the operation changes nothing, wherever it is placed.
fn is_observation(operation: &Operation) -> bool {
    !operation.call.is_change() || matches!(operation.outcome, Outcome::Refused(_))
}

/// The files at or below a path, as bits.
fn files_of(path: Path) -> u64 {
    let first = path.folder.map_or(0, |folder| (usize::from(folder) + 1) * FILES.len());
    match path.file {
        Some(file) => 1 << (first + usize::from(file)),
        None if path == Path::BASE => u64::MAX,
        None => ((1 << FILES.len()) - 1) << first,
    }
}

/// The files that a call reads or changes. Calls with disjoint footprints commute, unless a lock covers both.
fn footprint(call: Call) -> u64 {
    let of = files_of;
    // A new file may create its folder, which decides the locks that its siblings must pass.
    let of_new = |path: Path| of(path.parent().filter(|parent| *parent != Path::BASE).unwrap_or(path));
    /// Orders the calls that raise the fence.
    const FENCE: u64 = 1 << 63;
    match call {
        Call::Write(target, ..) | Call::BeginUpload(target, _) => of_new(target.path),
        Call::Read(path, _) | Call::Stat(path) | Call::List(path) | Call::ListVersions(path) => of(path),
        Call::MakeFolder(path) | Call::BreakLock(path) | Call::Share(path, ..) | Call::Unshare(path, _) => of(path),
        Call::Delete { target, .. } | Call::RestoreVersion(target, _) => of(target.path),
        Call::Move { from, to } | Call::Copy { from, to, .. } => of(from.path) | of_new(to),
        Call::Lock { path, .. } => of(path) | FENCE,
        Call::ListTrash | Call::RestoreTrashed { .. } | Call::EmptyTrash(_) => u64::MAX,
        Call::Renew(..) | Call::Unlock(_) | Call::LogOut | Call::Checkpoint | Call::RollBack | Call::RaiseFloor(_) => {
            u64::MAX
        }
    }
}
