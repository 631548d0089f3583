//! The leader's job that enforces lifecycle rules.
//!
//! Each bucket with rules is scanned in a *pass* four times a day, starting at midnight in UTC, and when its settings
//! or the leader change. Buckets take turns, so a large one does not delay the others. One command is in flight at a
//! time. The scan may read stale state, because the state machine checks each item again. A step of the scan that finds
//! nothing is normally not proposed.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::node::SharedNode;
use crate::placement::allocator::is_leader;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::command::{ApplyLifecycle, NoteClock};
use ringmaster_domain::query::{self, LifecycleBucket};
use ringmaster_domain::{Command, CommandResult, FileId, Outcome, Proposal};

const PASSES_PER_DAY: u64 = 4;
/// How often an idle leader looks at the bucket settings, which it holds in memory.
const TICK: Duration = Duration::from_secs(2);
/// The shortest time per step. With 40 items each, the job removes at most about 2,600 a second.
const MIN_STEP_TIME: Duration = Duration::from_millis(15);
/// A step also lasts this many times as long as its scan, which limits the scan's share of a core and of the disk.
const SCAN_FACTOR: u32 = 4;
/// Steps of one bucket before the next has its turn.
const STEPS_PER_TURN: u32 = 16;
/// After this many steps without a command the cursor is replicated anyway, so a new leader repeats little.
const CHECKPOINT_STEPS: u32 = 200;

/// The leader's view of the latest pass over one bucket.
struct LifecyclePass {
    /// Its cursor may be ahead of the replicated one.
    position: LifecycleBucket,
    /// The quarter of a day in which the pass began.
    period: u64,
    is_finished: bool,
    has_replicated_cursor: bool,
    steps_unrecorded: u32,
}

/// Runs until the node stops.
pub(crate) async fn run(node: SharedNode) {
    let tick = TICK.min(Duration::from_millis(period_ms(&node) / 2)).max(MIN_STEP_TIME);
    let mut passes = BTreeMap::new();
    let mut is_busy = false;
    while !node.is_stopping() && node.handle().stopped().borrow().is_none() {
        if !is_busy {
            tokio::time::sleep(tick).await;
        }
        let done = if is_leader(node.handle()) { Some(round(&node, &mut passes).await) } else { None };
        is_busy = matches!(done, Some(Ok(true)));
        match done {
            Some(Ok(_)) => {}
            Some(Err(error)) => tracing::warn!(%error, "cannot apply lifecycle rules; retrying"),
            None => passes.clear(),
        }
    }
}

fn period_ms(node: &SharedNode) -> u64 {
    (node.settings.lifecycle_day.ms / PASSES_PER_DAY).max(1)
}

/// Gives each bucket with an unfinished pass one turn. Returns whether a pass is still unfinished.
async fn round(node: &SharedNode, passes: &mut BTreeMap<FileId, LifecyclePass>) -> anyhow::Result<bool> {
    let time = node.lifecycle_time();
    let work = node.handle().read_local_as(QueryKind::Job, move |store| query::lifecycle_work(store, time)).await?;
    if work.note_clock
        && let Err(rejection) = propose(node, NoteClock {}.into()).await?
    {
        tracing::debug!(reason = rejection.detail, "the reading of the clocks was refused");
    }
    // `work.buckets` is sorted by id.
    passes.retain(|id, _| work.buckets.binary_search_by_key(id, |known| known.bucket).is_ok());
    let period = time.wall.0 / period_ms(node);
    let mut is_busy = false;
    for position in work.buckets {
        let id = position.bucket;
        let is_current = |pass: &LifecyclePass| {
            pass.position.revision == position.revision && (!pass.is_finished || pass.period == period)
        };
        let mut pass = passes.remove(&id).filter(is_current).unwrap_or_else(|| {
            let has_replicated_cursor = position.cursor.is_some();
            LifecyclePass { position, period, is_finished: false, has_replicated_cursor, steps_unrecorded: 0 }
        });
        // If the turn fails, the pass is dropped, and the next round resumes from the replicated cursor.
        if turn(node, &mut pass).await? {
            is_busy |= !pass.is_finished;
            passes.insert(id, pass);
        }
    }
    Ok(is_busy)
}

/// Returns false if the pass cannot continue from where it stands.
async fn turn(node: &SharedNode, pass: &mut LifecyclePass) -> anyhow::Result<bool> {
    for _ in 0..STEPS_PER_TURN {
        if pass.is_finished {
            break;
        }
        if !is_leader(node.handle()) || node.is_stopping() {
            return Ok(false);
        }
        let (began, time, from) = (Instant::now(), node.lifecycle_time(), pass.position.clone());
        let scan = node.handle().read_local_as(QueryKind::Job, move |store| query::lifecycle_step(store, &from, time));
        let Some(step) = scan.await? else {
            pass.is_finished = true;
            break;
        };
        let ends = began + MIN_STEP_TIME.max(began.elapsed() * SCAN_FACTOR);
        pass.position.cursor.clone_from(&step.next);
        pass.is_finished = step.next.is_none();
        pass.steps_unrecorded += 1;
        let records =
            if pass.is_finished { pass.has_replicated_cursor } else { pass.steps_unrecorded >= CHECKPOINT_STEPS };
        if records || !step.due.is_empty() {
            if !commit(node, step).await? {
                return Ok(false);
            }
            (pass.has_replicated_cursor, pass.steps_unrecorded) = (!pass.is_finished, 0);
        }
        tokio::time::sleep_until(ends).await;
    }
    Ok(true)
}

/// Proposes a step, in several commands if its items touch many rows. Returns false if it is refused.
async fn commit(node: &SharedNode, mut step: ApplyLifecycle) -> anyhow::Result<bool> {
    loop {
        match propose(node, step.clone().into()).await? {
            Ok(Outcome::Progress { rows, more: true }) => {
                step.due = step.due.into_iter().skip(rows as usize).collect();
            }
            Ok(_) => return Ok(true),
            Err(rejection) => {
                tracing::debug!(reason = rejection.detail, "a step of the lifecycle scan was refused");
                return Ok(false);
            }
        }
    }
}

async fn propose(node: &SharedNode, command: Command) -> anyhow::Result<CommandResult> {
    let proposal = Proposal::new(command);
    Ok(node.handle().propose(proposal).await?)
}
