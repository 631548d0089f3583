//! The work that the background jobs have pending, from their queues and the servers' counters.
//!
//! An empty queue is no evidence that the data is safe; the `health` module measures that.

use std::collections::{BTreeMap, BTreeSet};

use super::deleted::DeletedExtents;
use crate::record::Record;
use crate::redundancy::RedundancyModel;
use crate::rows::{Entry, QueuedRepair, Server, ServerState, Sweep, SweepKind};
use crate::rule_error::split_rejection;
use crate::tables::{self, MAX_COPIES};
use crate::{ClusterTime, ExtentAt, Fault, FileId, FilePath, ReadStore, ServerId, Table, UserId, rules};

/// Row counts are capped at this value.
const MAX_COUNTED_ROWS: usize = 10_000;
/// Maximum number of repairs whose age is read. Within a priority the queue is not sorted by age, so the sample may
/// miss the oldest repair, but it is a good enough estimate.
const MAX_AGE_SAMPLES: usize = 1_000;
/// Maximum number of copies on unhealthy servers, and of queued repairs, that are searched for files at risk.
const MAX_SEARCHED_ROWS: usize = 2_000;
/// Maximum number of files at risk that are listed.
const MAX_LISTED_FILES: usize = 20;

/// Counts of the pending background work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaintenanceBacklog {
    /// Queued repairs, indexed by the number of valid copies at the time of queuing. The last element includes higher
    /// numbers.
    pub by_copies: [u64; MAX_COPIES as usize + 1],
    pub servers_down: u64,
    /// Copies on servers that are down: to be replaced.
    pub to_replace: u64,
    /// Copies of older epochs on servers that returned: to be verified.
    pub to_verify: u64,
    /// Files that lack a copy since `copies` was raised, and are not yet queued for repair. An estimate from the
    /// servers' counters, which is 0 only if there are none.
    pub to_raise: u64,
    /// Copies on servers that drain: to be moved.
    pub to_move: u64,
    /// The size of the copies to replace or move, excluding copies of older epochs.
    pub bytes_left: u64,
    pub sweeps: Vec<(SweepKind, Sweep)>,
    /// The number of garbage rows, including those whose copy is already deleted.
    pub garbage: u64,
    /// The garbage that is still on disk, except orphans in quarantine.
    pub to_delete: BTreeMap<ServerId, DeletionBacklog>,
    /// When the last hold expires, unless it is released earlier. A running backup takes a hold to suspend the deletion
    /// of garbage.
    pub held_until: Option<ClusterTime>,
    /// How long garbage normally stays before it is deleted.
    pub linger_ms: u64,
    /// When the oldest pending work arose.
    pub oldest: Option<ClusterTime>,
}

/// Copies on one server whose bytes are to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletionBacklog {
    pub copies: u64,
    /// When the oldest and the newest of these copies became garbage.
    pub first: ClusterTime,
    pub last: ClusterTime,
}

impl MaintenanceBacklog {
    /// The number of files pending repair. A file that is affected on two servers counts twice.
    pub fn pending(&self) -> u64 {
        [self.to_replace, self.to_verify, self.to_raise].into_iter().chain(self.by_copies).fold(0, u64::saturating_add)
    }

    /// The age of the oldest pending work, if any.
    pub fn oldest_age_ms(&self, now: ClusterTime) -> Option<u64> {
        self.oldest.map(|since| now.0.saturating_sub(since.0))
    }
}

/// A file with fewer copies than it should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AtRiskFile {
    pub file_id: FileId,
    /// The number of valid copies.
    pub copies: usize,
    /// The owner's name and the path in the owner's tree, if the viewer may read the file.
    pub name: Option<(String, FilePath)>,
}

/// The caller of a status query, which determines the file names that are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusViewer {
    User(UserId),
    /// Sees the names of all files.
    Admin,
}

/// # Errors
/// When the storage fails.
pub fn backlog(store: &dyn ReadStore) -> Result<MaintenanceBacklog, Fault> {
    let mut backlog = MaintenanceBacklog::default();
    let (mut extents, mut copies) = (0_u64, 0_u64);
    let (servers, repairs) = (tables::servers(store)?, store.scan(Table::Repairs, &[], None, MAX_COUNTED_ROWS)?);
    let is_healthy = repairs.is_empty() && !servers.iter().any(Server::is_unsound);
    let deleted = if is_healthy { DeletedExtents::default() } else { DeletedExtents::read(store, &servers)? };
    for server in &servers {
        let recorded = server.named();
        extents = extents.saturating_add(server.primaries);
        copies = copies.saturating_add(recorded);
        let gone = deleted.on(server.server_id);
        let stale = server.stale.saturating_sub(gone.stale);
        let pending = match server.state {
            ServerState::Down => {
                let needed = recorded.saturating_sub(gone.total());
                backlog.servers_down += 1;
                backlog.to_replace = backlog.to_replace.saturating_add(needed);
                backlog.bytes_left = backlog.bytes_left.saturating_add(server.bytes.saturating_sub(gone.bytes));
                needed
            }
            ServerState::Draining => {
                backlog.to_move = backlog.to_move.saturating_add(recorded);
                backlog.bytes_left = backlog.bytes_left.saturating_add(server.bytes);
                backlog.to_verify = backlog.to_verify.saturating_add(stale);
                stale
            }
            ServerState::Up => {
                backlog.to_verify = backlog.to_verify.saturating_add(stale);
                stale
            }
        };
        if pending > 0 {
            backlog.note_pending_since(server.changed_at);
        }
    }
    // Repairs of deleted files are left out, unless the scan reached its limit. Repairs of live files may then follow,
    // so all rows that were read are counted.
    let is_needed = |key: &Vec<u8>| repairs.len() == MAX_COUNTED_ROWS || !deleted.has_repair(key);
    for (position, (key, value)) in repairs.iter().filter(|(key, _)| is_needed(key)).enumerate() {
        let copies = key.first().copied().unwrap_or_default().min(MAX_COPIES);
        backlog.by_copies[usize::from(copies)] += 1;
        if position < MAX_AGE_SAMPLES {
            backlog.note_pending_since(QueuedRepair::from_bytes(value)?.since);
        }
    }
    for kind in SweepKind::ALL {
        backlog.sweeps.extend(tables::sweep(store, kind)?.map(|sweep| (kind, sweep)));
    }
    let policy = tables::policy(store)?;
    if let Some(sweep) = tables::sweep(store, SweepKind::Copies)?.filter(|sweep| !sweep.resting) {
        let lacking = extents.saturating_mul(policy.copies.into()).saturating_sub(copies).min(extents);
        // The estimate can be 0 although a copy is missing: another file's surplus may offset it, and an extent whose
        // primary is stale is not counted in `extents`. In those cases, report at least 1.
        let least = u64::from((sweep.mixed && extents > 0) || servers.iter().any(|server| server.stale > 0));
        backlog.to_raise = lacking.max(least).saturating_sub(backlog.by_copies.iter().sum());
        if backlog.to_raise > 0 {
            backlog.note_pending_since(sweep.since);
        }
    }
    for (_, copy, row) in tables::garbage_from(store, &[], MAX_COUNTED_ROWS)? {
        backlog.garbage += 1;
        if row.deleted_at.is_none() && row.orphan_bytes.is_none() {
            let (copies, first, last) = (0, row.since, row.since);
            let listed = backlog.to_delete.entry(copy.server_id).or_insert(DeletionBacklog { copies, first, last });
            listed.copies += 1;
            listed.first = listed.first.min(row.since);
            listed.last = listed.last.max(row.since);
        }
    }
    backlog.held_until = tables::last_hold_ends(store)?;
    backlog.linger_ms = policy.garbage_linger_ms;
    Ok(backlog)
}

impl MaintenanceBacklog {
    fn note_pending_since(&mut self, since: ClusterTime) {
        self.oldest = Some(self.oldest.map_or(since, |oldest| oldest.min(since)));
    }
}

/// Whether a sweep of this kind is running.
///
/// # Errors
/// When the storage fails.
pub fn is_sweeping(store: &dyn ReadStore, kind: SweepKind) -> Result<bool, Fault> {
    Ok(tables::sweep(store, kind)?.is_some_and(|sweep| !sweep.resting))
}

/// Files with too few copies, the fewest first.
///
/// # Errors
/// When the storage fails.
pub fn at_risk(store: &dyn ReadStore, viewer: StatusViewer) -> Result<Vec<AtRiskFile>, Fault> {
    at_risk_with(store, viewer, &[])
}

/// As [`at_risk`], and also considers `measured`, the extents that a scan has found to be under-replicated.
///
/// # Errors
/// When the storage fails.
pub fn at_risk_with(
    store: &dyn ReadStore,
    viewer: StatusViewer,
    measured: &[ExtentAt],
) -> Result<Vec<AtRiskFile>, Fault> {
    let model = RedundancyModel::read(store)?;
    let mut found = BTreeSet::new();
    for at in suspects(store)?.iter().chain(measured) {
        // The repair of a deleted content stays queued until the content is reaped.
        let Some(extent) = tables::live_extent(store, *at)? else { continue };
        let margin = model.margin(&extent);
        if !margin.covers(model.target()) && (margin.is_readable() || !extent.lost) {
            found.insert((margin.disks, *at));
        }
    }
    let (mut files, mut listed) = (Vec::new(), BTreeSet::new());
    for (copies, at) in found {
        if let Some(file) = file_at(store, viewer, at, copies)?
            && listed.insert(file.file_id)
        {
            files.push(file);
        }
        if files.len() == MAX_LISTED_FILES {
            break;
        }
    }
    Ok(files)
}

/// Describes the file of an extent that has `copies` valid copies. `None` if the file was removed, since it can then no
/// longer be lost.
pub(super) fn file_at(
    store: &dyn ReadStore,
    viewer: StatusViewer,
    at: ExtentAt,
    copies: usize,
) -> Result<Option<AtRiskFile>, Fault> {
    let Some(content) = tables::content(store, at.content_id)? else { return Ok(None) };
    let multipart = content.part_of.map(|multipart| tables::content(store, multipart)).transpose()?.flatten();
    let made_for = multipart.map_or(content.made_for, |multipart| multipart.made_for);
    let Some(entry) = tables::entry(store, made_for)? else { return Ok(None) };
    let Some(owner_view) = owner_and_path(store, entry.owner, &entry)? else { return Ok(None) };
    let name = match viewer {
        StatusViewer::Admin => Some(owner_view),
        StatusViewer::User(user) => owner_and_path(store, user, &entry)?,
    };
    Ok(Some(AtRiskFile { file_id: entry.file_id, copies, name }))
}

/// Extents that may have an invalid copy.
fn suspects(store: &dyn ReadStore) -> Result<BTreeSet<ExtentAt>, Fault> {
    let mut extents: BTreeSet<ExtentAt> =
        tables::repairs_from(store, &[], MAX_SEARCHED_ROWS)?.into_iter().map(|(_, at, _)| at).collect();
    let unhealthy: Vec<Server> = tables::servers(store)?
        .into_iter()
        .filter(|server| server.stale > 0 || (server.state == ServerState::Down && server.named() > 0))
        .collect();
    for server in &unhealthy {
        let share = (MAX_SEARCHED_ROWS / unhealthy.len()).max(1);
        let rows = tables::placements_after(store, server.server_id, None, share)?;
        extents.extend(rows.into_iter().map(|(_, placement)| placement.at));
    }
    Ok(extents)
}

/// The owner and the path of a file, if `user` may read it and it was not removed.
fn owner_and_path(store: &dyn ReadStore, user: UserId, entry: &Entry) -> Result<Option<(String, FilePath)>, Fault> {
    let Ok(resolved) = split_rejection(rules::resolve_id(store, user, entry.file_id))? else { return Ok(None) };
    let owner = rules::EntryDescriber::new(store).username(entry.owner)?;
    Ok(Some((owner, resolved.path)))
}
