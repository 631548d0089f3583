//! Lifecycle rules: what they remove and when, the scan that finds it, and what stops it.

mod clocks;
mod moves;
mod rules;
mod scan;

use ringmaster_domain::query::{self, LifecycleTime};
use ringmaster_domain::response::{Outcome, Stat};
use ringmaster_domain::rows::{BucketChange, Lifecycle, LifecycleDay, LifecycleRule, Versioning};
use ringmaster_domain::terms::ReplaceConditions;
use ringmaster_domain::{
    ClusterTime, Command, CommandResult, Proposal, StampedProposal, StoreOverlay, WallTime, apply, command,
};

use crate::cases::cluster::{ADA, Cluster, at, file};

const DAY: u64 = LifecycleDay::REAL.ms;
/// Noon of some day.
const START: u64 = 20_000 * DAY + DAY / 2;

/// A cluster with ada's bucket `b`, and a wall clock of its own.
struct World {
    cluster: Cluster,
    wall: u64,
}

fn rule() -> LifecycleRule {
    LifecycleRule { enabled: true, ..LifecycleRule::default() }
}

fn expire(days: u32) -> LifecycleRule {
    LifecycleRule { expire_days: Some(days), ..rule() }
}

fn noncurrent(days: u32) -> LifecycleRule {
    LifecycleRule { noncurrent_days: Some(days), ..rule() }
}

impl World {
    fn new() -> Self {
        let mut cluster = Cluster::new();
        cluster.mkdir("/b");
        Self { cluster, wall: START }
    }

    fn versioned() -> Self {
        let mut world = Self::new();
        world.set(BucketChange::Versioning(Versioning::Enabled)).expect("versioning can be enabled");
        world
    }

    fn stamped(&self, command: impl Into<Command>) -> StampedProposal {
        let proposal = Proposal::new(command.into());
        StampedProposal { at: self.cluster.time(), wall: WallTime(self.wall), proposal }
    }

    fn run(&mut self, command: impl Into<Command>) -> CommandResult {
        let stamped = self.stamped(command);
        apply(&mut self.cluster.store, 0, &stamped).expect("no fault in memory")
    }

    fn rows_touched_by(&self, command: impl Into<Command>) -> usize {
        let mut overlay = StoreOverlay::new(&self.cluster.store);
        apply(&mut overlay, 0, &self.stamped(command)).expect("no fault in memory").expect("the command is allowed");
        overlay.len()
    }

    fn set(&mut self, change: BucketChange) -> CommandResult {
        self.run(command::SetBucket { user: ADA, bucket: file("/b"), change })
    }

    fn rules(&mut self, rules: impl Into<Vec<LifecycleRule>>) {
        let to = Some(Lifecycle { rules: rules.into(), ..Default::default() }.with_ids());
        self.set(BucketChange::Lifecycle { to }).expect("the rules are valid");
    }

    fn put(&mut self, key: &str) -> Stat {
        let write = command::Write::new(ADA, at(&format!("/b/{key}")), self.cluster.content());
        match self.run(command::Write { replace: Some(ReplaceConditions { precondition: None, lock: None }), ..write })
        {
            Ok(Outcome::Stat(stat)) => *stat,
            other => panic!("a write was answered {other:?}"),
        }
    }

    fn exists(&self, key: &str) -> bool {
        query::stat(&self.cluster.store, ADA, &file(&format!("/b/{key}"))).expect("no fault in memory").is_ok()
    }

    /// The numbers of a live file's versions, newest first.
    fn versions(&self, key: &str) -> Vec<u64> {
        let page = query::versions(&self.cluster.store, ADA, &file(&format!("/b/{key}")), None, 1000);
        page.expect("no fault in memory").expect("the file exists").versions.iter().map(|it| it.version.0).collect()
    }

    fn wait(&mut self, ms: u64) {
        self.cluster.now += ms;
        self.wall += ms;
    }

    fn time(&self) -> LifecycleTime {
        LifecycleTime { now: ClusterTime(self.cluster.now), wall: WallTime(self.wall), day: LifecycleDay::REAL }
    }

    /// The step that a leader would propose next, knowing only the replicated state.
    fn next_step(&mut self) -> Option<command::ApplyLifecycle> {
        let work = query::lifecycle_work(&self.cluster.store, self.time()).expect("no fault in memory");
        if work.note_clock {
            self.run(command::NoteClock {}).expect("the clock can be noted");
        }
        query::lifecycle_step(&self.cluster.store, work.buckets.first()?, self.time()).expect("no fault in memory")
    }

    /// Runs one pass, and returns the number of items that it found.
    fn pass(&mut self) -> usize {
        let mut found = 0;
        while let Some(mut step) = self.next_step() {
            found += step.due.len();
            loop {
                assert!(self.rows_touched_by(step.clone()) <= 1100);
                let outcome = self.run(step.clone()).expect("the step is current");
                let Outcome::Progress { rows, more: true } = outcome else { break };
                step.due.drain(..rows as usize);
            }
            if step.next.is_none() {
                break;
            }
        }
        self.cluster.assert_consistent();
        found
    }

    fn pass_after(&mut self, ms: u64) -> usize {
        self.wait(ms);
        self.pass()
    }
}
