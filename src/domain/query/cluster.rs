//! The cluster, its servers and its jobs.

use super::RingSnapshot;
use crate::placement::{interleaved_ring, required_machines};
use crate::rows::{ClusterInfo, REAP_PARENT, Server, ServerState, SweepKind};
use crate::tables::ExpiryClass;
use crate::terms::Policy;
use crate::{ClusterTime, Epoch, Fault, PublicKey, ReadStore, ServerId, ServerUuid, tables};

/// # Errors
/// When the storage fails.
pub fn ring(store: &dyn ReadStore) -> Result<RingSnapshot, Fault> {
    let (servers, policy) = (tables::servers(store)?, tables::policy(store)?);
    let required_machines = required_machines(store, &policy)?;
    Ok(RingSnapshot {
        copies: policy.copies,
        required_machines,
        order: interleaved_ring(tables::ring(store)?, &servers),
        servers,
    })
}

/// All registered file servers, by id.
///
/// # Errors
/// When the storage fails.
pub fn servers(store: &dyn ReadStore) -> Result<Vec<Server>, Fault> {
    tables::servers(store)
}

/// The trusted public key of a file server; `None` if it is unknown or was removed.
///
/// # Errors
/// When the storage fails.
pub fn member_key(store: &dyn ReadStore, uuid: ServerUuid) -> Result<Option<PublicKey>, Fault> {
    Ok(tables::member_key(store, uuid)?.filter(|row| !row.removed).map(|row| row.key))
}

/// # Errors
/// When the storage fails.
pub fn server(store: &dyn ReadStore, id: ServerId) -> Result<Option<Server>, Fault> {
    tables::server(store, id)
}

/// The policy; its defaults before bootstrap.
///
/// # Errors
/// When the storage fails.
pub fn policy(store: &dyn ReadStore) -> Result<Policy, Fault> {
    tables::policy(store)
}

/// The cluster's id and name; `None` before bootstrap.
///
/// # Errors
/// When the storage fails.
pub fn cluster_info(store: &dyn ReadStore) -> Result<Option<ClusterInfo>, Fault> {
    tables::cluster(store)
}

/// The time of the last applied entry.
///
/// # Errors
/// When the storage fails.
pub fn cluster_time(store: &dyn ReadStore) -> Result<ClusterTime, Fault> {
    tables::cluster_time(store)
}

/// Whether an `Expire` at `now` would end something.
///
/// # Errors
/// When the storage fails.
pub fn due(store: &dyn ReadStore, now: ClusterTime) -> Result<bool, Fault> {
    for class in ExpiryClass::ALL {
        if !tables::due_expiries(store, class, now, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a `Reap` at `now` would find permanently deleted entries or unreferenced contents to remove. `unread_before`
/// is as in [`command::Reap`](crate::command::Reap).
///
/// # Errors
/// When the storage fails.
pub fn trash_pending(store: &dyn ReadStore, now: ClusterTime, unread_before: ClusterTime) -> Result<bool, Fault> {
    Ok(tables::has_children(store, REAP_PARENT)? || !tables::dead(store, now, unread_before, 1)?.is_empty())
}

/// A summary of the state whose change wakes the repair job. It is cheap to poll, and omits counters that change during
/// normal operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairSignal {
    pub servers: Vec<ServerSignal>,
    pub ring: Vec<ServerId>,
    pub copies: u32,
    /// For each kind of sweep, its start time and whether it is paused.
    pub sweeps: Vec<Option<(ClusterTime, bool)>>,
    /// The time at which the most recent repair was queued, even if it is finished.
    pub newest_repair: Option<ClusterTime>,
}

/// The part of a server's state that matters to the repair job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerSignal {
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub state: ServerState,
    pub full: bool,
    /// The server has referenced copies that must be replaced, moved, verified or recounted.
    pub owes: bool,
}

/// # Errors
/// When the storage fails.
pub fn signal(store: &dyn ReadStore) -> Result<RepairSignal, Fault> {
    let describe = |server: &Server| ServerSignal {
        server_id: server.server_id,
        epoch: server.epoch,
        state: server.state,
        full: server.full,
        owes: server.is_unsound() || server.recount.is_some(),
    };
    let sweep = |kind| Ok(tables::sweep(store, kind)?.map(|sweep| (sweep.since, sweep.resting)));
    Ok(RepairSignal {
        servers: tables::servers(store)?.iter().map(describe).collect(),
        ring: tables::ring(store)?,
        copies: tables::policy(store)?.copies,
        sweeps: SweepKind::ALL.into_iter().map(sweep).collect::<Result<_, Fault>>()?,
        newest_repair: tables::newest_repair(store)?,
    })
}
