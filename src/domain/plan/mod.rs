//! The planner: derives the leader's next tasks from the state. It only reads. Each task ends in a command, which `apply`
//! validates against the state at that time.
//!
//! What is owed is derived, not listed: the counters of the servers say how many records name a server that is down,
//! drains, or came back in a new epoch, and a scan of that server's `placements` finds them. So the death of a server
//! with a million files writes one row, a leader that falls takes no list with it, and nothing can be taken off a list
//! too early. Only what no counter tells stands in `repairs` and `sweeps`.
//!
//! What ends by itself (locks, sessions, remembered operations) is `endings`' alone: it waits for nothing here.
//!
//! The job goes in rounds. A round passes once through everything, in windows of bounded size. Where files have three copies
//! or more, or some servers drain while others are lost, it first passes through all that has one copy left or none, and then
//! through the rest; within a window the fewest counted copies come first, and then the smallest. What cannot be mended at the
//! moment is passed by, and met again in the next round.
//!
//! A server that is down is not given up: for a while (`GracePeriods`) its copies are waited for. What it is to be is judged from
//! the moment of its death, which the log has, so that no leader begins to count anew.

mod balance;
mod cluster_view;
mod expiry;
mod garbage;
mod repair;

use std::collections::{BTreeMap, BTreeSet};

pub use balance::unable;
pub use cluster_view::{Absence, ClusterView, GracePeriods};
pub use expiry::{Expiries, endings};
pub use repair::{ExtentRepair, mend};

use super::placement::LevelBy;
use super::query;
use super::rows::{Extent, Server, ServerState, Sweep, SweepKind};
use super::simulation::tuned_count;
use super::tables::{self, keys};
use super::terms::MAX_COPIES_LISTED;
use super::{BlobId, ClusterTime, Command, CopyAt, ExtentAt, Fault, ReadStore, ServerId, command};
use garbage::GarbagePosition;
use repair::needs;
use ringmaster_types::simulation::tuned;

/// How many rows one `Reap` works off: some forty files with two copies. Whoever reads meanwhile waits for it to be applied, and
/// with a thousand rows one in a hundred took seven times as long as in peace; with half as many as this, the way through the
/// log takes most of the time.
const BATCH_ROWS: u32 = 300;
/// How many rows one `HandOver` works off. Eyeballed, too: seldom, and a user waits for it.
const HANDED_OVER: u32 = 800;
/// A walk, most of whose files need nothing, looks at this many pages.
const WALK_PAGES: usize = 16;

/// The most rows of one source that one call looks at. The resulting work fits into one command.
fn page_rows() -> usize {
    tuned_count("planner page", MAX_COPIES_LISTED, 2..=24)
}

/// What only the leader knows: it is in no table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// Cluster time by the leader's own monotonic clock: it has watched it go by itself.
    pub now: ClusterTime,
    /// Servers that do not answer the leader. Nothing is planned onto them.
    pub suspect: BTreeSet<ServerId>,
    /// For how long one that is down is waited for.
    pub patience: GracePeriods,
    /// What servers are to have equal parts of.
    pub level_by: LevelBy,
    /// See [`LevelBy::weight`].
    pub usable: BTreeMap<ServerId, u64>,
    /// Servers whose room is wanted: of what is listed for deletion there, they lose at once what was listed before
    /// `unread_before`.
    pub pressed: BTreeSet<ServerId>,
    /// No read that runs needs what was listed before.
    pub unread_before: ClusterTime,
    /// How far this round has come.
    pub round: RoundPosition,
    /// How many more files can be taken on.
    pub room: usize,
    /// Walks of which a window is in the works: its files have to be done before the walk goes on.
    pub walking: BTreeSet<SweepKind>,
    /// Servers that are deleting what was found there before.
    pub erasing: BTreeSet<ServerId>,
}

/// How far a round has come. A fresh one begins at the front of everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundPosition {
    repairs: ScanPosition<Vec<u8>>,
    /// It has been through all that has one copy left or none.
    past_lone: bool,
    servers: BTreeMap<ServerId, ScanPosition<BlobId>>,
    garbage: GarbagePosition,
}

impl RoundPosition {
    /// The beginning of the next round. Deletions go on from where they are: with millions of them there would be no end else.
    #[must_use]
    pub fn next(self) -> Self {
        Self { garbage: self.garbage.next(), ..Self::default() }
    }

    /// Goes through the list of repairs once more, in the same round; whether it had been through: else it goes on, and is not
    /// sure to meet what was listed meanwhile.
    pub fn list_again(&mut self) -> bool {
        let is_through = self.repairs == ScanPosition::End;
        if is_through {
            self.repairs = ScanPosition::Start;
        }
        is_through
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum ScanPosition<K> {
    #[default]
    Start,
    /// Everything up to this key was looked at.
    After(K),
    End,
}

impl<K> ScanPosition<K> {
    const fn after(&self) -> Option<Option<&K>> {
        match self {
            Self::Start => Some(None),
            Self::After(key) => Some(Some(key)),
            Self::End => None,
        }
    }

    /// Where the scan stands after a page of at most `limit` rows that ended with `last`.
    fn passed(count: usize, limit: usize, last: Option<K>) -> Self {
        match last {
            Some(last) if count == limit => Self::After(last),
            _ => Self::End,
        }
    }
}

/// An extent that lacks something, or has something too much.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwedExtent {
    pub at: ExtentAt,
    /// How many of its copies count.
    pub counted: usize,
    /// In bytes.
    pub size: u64,
    /// Where it is to be, the primary first; nothing where it is to stay as near as possible to where it is.
    pub goal: Option<Vec<ServerId>>,
}

/// A part of a walk over all files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    pub kind: SweepKind,
    pub since: ClusterTime,
    pub through: Option<ExtentAt>,
    /// It is the last one.
    pub done: bool,
    /// Some file in it cannot be given what it should have.
    pub short: bool,
    pub extents: Vec<OwedExtent>,
    /// Those that nothing can be done for at the moment, though there are servers enough, or that are on the list of
    /// repairs and need none any more: `AdvanceSweep` sees to it that the list is right.
    pub owed: Vec<ExtentAt>,
}

/// One piece of work, safe to do twice.
#[allow(clippy::large_enum_variant, reason = "a plan has a few hundred of them at most")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Proposing this command is all there is to do.
    Propose(Command),
    Mend(OwedExtent),
    /// The files of the window, and then `AdvanceSweep`.
    Walk(Window),
    /// Delete the bytes of these copies, which are on one server, and then `Deleted`.
    Erase(Vec<CopyAt>),
}

/// What is due now, the most urgent first, and how far the round has come with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub tasks: Vec<Task>,
    pub round: RoundPosition,
    /// The round has more to look at.
    pub more: bool,
}

/// # Errors
/// When the storage fails.
pub fn plan(store: &dyn ReadStore, observed: &Observed) -> Result<Plan, Fault> {
    let mut planner = Planner {
        store,
        observed,
        scene: ClusterView::read(store, |_| observed.suspect.clone())?
            .waiting(observed.patience, observed.now)
            .levelled(observed.level_by, observed.usable.clone()),
        room: observed.room,
        planned: BTreeSet::new(),
        plan: Plan { round: observed.round.clone(), ..Plan::default() },
    };
    planner.housekeeping()?;
    planner.repairs()?;
    planner.unsound_servers()?;
    planner.walks()?;
    planner.garbage()?;
    let RoundPosition { repairs, servers, garbage, .. } = &planner.plan.round;
    let open = *repairs != ScanPosition::End
        || garbage.is_open(&observed.erasing)
        || servers.values().any(|mark| *mark != ScanPosition::End);
    planner.plan.more = open;
    Ok(planner.plan)
}

/// What holds up repairs, drains and levelling out, in words with what to do; nothing where enough file servers take files.
/// `refusals` are the servers whose disks take no writes, with the reason, which no table has.
///
/// # Errors
/// When the storage fails.
pub fn hindrance(store: &dyn ReadStore, refusals: &BTreeMap<ServerId, String>) -> Result<Option<String>, Fault> {
    Ok(balance::hindrance(&ClusterView::read(store, |_| BTreeSet::new())?, refusals))
}

struct Planner<'a> {
    store: &'a dyn ReadStore,
    observed: &'a Observed,
    scene: ClusterView,
    room: usize,
    /// What this call has planned already.
    planned: BTreeSet<ExtentAt>,
    plan: Plan,
}

impl Planner<'_> {
    fn housekeeping(&mut self) -> Result<(), Fault> {
        let pressed = !self.observed.pressed.is_empty();
        let unread_before = if pressed { self.observed.unread_before } else { ClusterTime(0) };
        let pending = query::trash_pending(self.store, self.observed.now, unread_before)?;
        if pending && !query::is_restoring(self.store)? {
            let limit = u32::try_from(tuned("reaper batch", BATCH_ROWS.into(), 1..=60)).unwrap_or(BATCH_ROWS);
            self.plan.tasks.push(Task::Propose(Command::Reap(command::Reap { limit, unread_before })));
        }
        if !tables::removals(self.store)?.is_empty() {
            self.plan.tasks.push(Task::Propose(Command::HandOver(command::HandOver { limit: HANDED_OVER })));
        }
        for server in self.scene.servers.values().filter(|server| server.recount.is_some()) {
            let server_id = server.server_id;
            self.plan.tasks.push(Task::Propose(Command::Recount(command::Recount { server_id })));
        }
        if self.balance_is_due()? {
            self.plan.tasks.push(Task::Propose(Command::StartSweep(command::StartSweep { kind: SweepKind::Balance })));
        }
        Ok(())
    }

    /// What stands in `repairs`, by its keys the fewest copies first.
    fn repairs(&mut self) -> Result<(), Fault> {
        let Some(after) = self.plan.round.repairs.after() else { return Ok(()) };
        let from = after.map(|key| keys::after(key)).unwrap_or_default();
        let limit = page_rows().min(self.room);
        if limit == 0 {
            return Ok(());
        }
        let rows = tables::repairs_from(self.store, &from, limit)?;
        for (_, at, _) in &rows {
            self.consider(*at)?;
        }
        self.plan.round.repairs =
            ScanPosition::passed(rows.len(), limit, rows.into_iter().next_back().map(|(key, ..)| key));
        Ok(())
    }

    /// The records that name servers that are down, that drain, or that came back in a new epoch. Not yet those of servers that
    /// are waited for; where another copy is lost meanwhile, that one's server leads to the file.
    fn unsound_servers(&mut self) -> Result<(), Fault> {
        let unsound = self.scene.servers.values().filter(|server| server.is_unsound());
        let unsound: Vec<ServerId> =
            unsound.map(|server| server.server_id).filter(|id| !self.scene.waits_for(*id)).collect();
        self.plan.round.servers.retain(|id, _| unsound.contains(id));
        // What is only moved counts where it is, and must not take the places of what is in danger.
        let moved = unsound.iter().filter(|id| self.scene.servers[id].state == ServerState::Draining).count();
        let lone_first = self.scene.copies > 2 || (1..unsound.len()).contains(&moved);
        let lone_alone = lone_first && !self.plan.round.past_lone;
        let passed = |id: &&ServerId| self.plan.round.servers.get(id) == Some(&ScanPosition::End);
        let mut left = unsound.len() - unsound.iter().filter(passed).count();
        let mut found = Vec::new();
        for id in &unsound {
            let mark = self.plan.round.servers.entry(*id).or_default();
            let Some(after) = mark.after() else { continue };
            let after = after.copied();
            // Each gets its share, so that a server with a million files does not keep the others waiting.
            let limit = (self.room / left).max(1).min(self.room).min(page_rows());
            left -= 1;
            if limit == 0 {
                continue;
            }
            let rows = tables::placements_after(self.store, *id, after, limit)?;
            for (_, placement) in &rows {
                let at = placement.at;
                if self.planned.contains(&at) {
                    continue;
                }
                let Some(extent) = tables::live_extent(self.store, at)? else { continue };
                if lone_alone && self.scene.counted(&extent) > 1 {
                    continue;
                }
                if let Some(mend) = needs(self.store, &self.scene, at, &extent, None)? {
                    found.push(OwedExtent { at, counted: mend.counted, size: extent.size, goal: None });
                    self.planned.insert(at);
                    self.room -= 1;
                }
            }
            let last = rows.last().map(|(blob, _)| *blob);
            self.plan.round.servers.insert(*id, ScanPosition::passed(rows.len(), limit, last));
        }
        found.sort_by_key(|owed| (owed.counted, owed.size));
        self.plan.tasks.extend(found.into_iter().map(Task::Mend));
        if lone_alone && self.plan.round.servers.values().all(|mark| *mark == ScanPosition::End) {
            self.plan.round.past_lone = true;
            self.plan.round.servers.values_mut().for_each(|mark| *mark = ScanPosition::Start);
        }
        Ok(())
    }

    fn consider(&mut self, at: ExtentAt) -> Result<(), Fault> {
        let Some(extent) = tables::live_extent(self.store, at)? else { return Ok(()) };
        if let Some(mend) = needs(self.store, &self.scene, at, &extent, None)? {
            self.plan.tasks.push(Task::Mend(OwedExtent { at, counted: mend.counted, size: extent.size, goal: None }));
            self.planned.insert(at);
            self.room -= 1;
        }
        Ok(())
    }

    fn walks(&mut self) -> Result<(), Fault> {
        for kind in SweepKind::ALL {
            let running = tables::sweep(self.store, kind)?.filter(|sweep| !sweep.resting);
            let Some(sweep) = running else { continue };
            // Files are not moved for the sake of balance while others are in danger.
            let waits = kind == SweepKind::Balance && self.scene.servers.values().any(Server::is_unsound);
            if !waits && self.room > 0 && !self.observed.walking.contains(&kind) {
                self.walk(kind, &sweep)?;
            }
        }
        Ok(())
    }

    fn walk(&mut self, kind: SweepKind, sweep: &Sweep) -> Result<(), Fault> {
        let (since, through) = (sweep.since, sweep.through);
        let (extents, owed) = (Vec::new(), Vec::new());
        let mut window = Window { kind, since, through, done: false, short: false, extents, owed };
        let mut loads = balance::Loads::new(&self.scene);
        for _ in 0..tuned_count("pages of a sweep", WALK_PAGES, 1..=4) {
            // All that is found may have to be owed, in one command.
            let found = window.extents.len() + window.owed.len();
            let limit = (page_rows() - found).min(self.room - window.extents.len());
            if window.done || limit == 0 {
                break;
            }
            let (extents, done) = tables::extents_after(self.store, window.through, limit)?;
            window.done = done;
            window.through = extents.last().map(|(at, _)| *at).or(window.through);
            for (at, extent) in &extents {
                self.pass(*at, extent, &mut window, &mut loads)?;
            }
        }
        if kind == SweepKind::Balance && window.done {
            // Another walk would come to no more.
            window.short |= loads.are_uneven(tables::policy(self.store)?.rebalance_percent);
        }
        window.extents.sort_by_key(|owed| (owed.counted, owed.size));
        self.room = self.room.saturating_sub(window.extents.len());
        self.planned.extend(window.extents.iter().map(|owed| owed.at));
        self.plan.tasks.push(Task::Walk(window));
        Ok(())
    }

    /// What a walk finds at one extent.
    fn pass(
        &self,
        at: ExtentAt,
        extent: &Extent,
        window: &mut Window,
        loads: &mut balance::Loads,
    ) -> Result<(), Fault> {
        let copying = window.kind == SweepKind::Copies;
        let goal = if copying { None } else { loads.goal(&self.scene, extent) };
        if !copying && goal.is_none() {
            return Ok(());
        }
        match needs(self.store, &self.scene, at, extent, goal.as_deref())? {
            Some(mend) => {
                window.short |= copying && mend.falls_short();
                window.extents.push(OwedExtent { at, counted: mend.counted, size: extent.size, goal });
            }
            None if extent.lost => {}
            None if !copying => window.short = true,
            None => {
                let lacks = self.scene.fit(extent) < self.scene.copies;
                // Where some server could take a copy, what hinders it will pass; and no server's coming would tell of it.
                let passing = lacks && self.scene.has_place(extent);
                window.short |= lacks;
                // A surplus copy cannot be dropped while a holder is suspect.
                let has_surplus = extent.replicas.len() > self.scene.copies;
                if passing || has_surplus || extent.owed.is_some() || self.scene.model.could_spread(extent) {
                    window.owed.push(at);
                }
            }
        }
        Ok(())
    }

    fn balance_is_due(&self) -> Result<bool, Fault> {
        let known = tables::sweep(self.store, SweepKind::Balance)?.is_some();
        let copying = tables::sweep(self.store, SweepKind::Copies)?.is_some_and(|sweep| !sweep.resting);
        let calm = !known && !copying && !self.scene.servers.values().any(Server::is_unsound);
        Ok(calm && balance::is_uneven(&self.scene, tables::policy(self.store)?.rebalance_percent))
    }
}
