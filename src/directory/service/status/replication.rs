//! The replication status: under-replicated data, the repair rate and the estimated time left.

use crate::error::{ApiError, ApiResult};
use crate::membership::peers::{PeerCall, PeerReply, ask_leader};
use crate::node::Node;
use crate::repair::progress::JobStatus;
use crate::service::caller::Caller;
use ringmaster_domain::health::RedundancyReport;
use ringmaster_domain::plan;
use ringmaster_domain::query::{self, AtRisk, Maintenance, Viewer};
use ringmaster_domain::rows::{Sweep, SweepKind};
use ringmaster_domain::{ClusterTime, WallTime};
use ringmaster_protocol::api::{self, FileAtRisk, Replication, SweepInfo, SweepName, SweepState};
use ringmaster_protocol::cluster_health::MEASURING;

impl Caller {
    /// # Errors
    /// When the credentials are invalid, or there is no leader.
    pub async fn replication(&self) -> ApiResult<Replication> {
        let (node, refusals) = (self.node(), self.node().servers.refusals());
        let measure = node.redundancy_query();
        let reading = self.read_many(move |store, who| {
            let viewer = if who.admin { Viewer::Admin } else { Viewer::User(who.user) };
            let redundancy = measure(store)?;
            let at_risk = query::at_risk_with(store, viewer, &redundancy.examples)?;
            Ok((
                query::upkeep(store)?,
                redundancy,
                at_risk,
                plan::hindrance(store, &refusals)?,
                query::servers(store)?,
                ringmaster_domain::safe_mode::is_on(store)?,
            ))
        });
        let (upkeep, redundancy, at_risk, hindrance, servers, is_safe_mode) = reading.await?;
        let job = job_status(node).await?;
        let owed = redundancy.pending(&upkeep) > 0 || upkeep.to_move > 0 || !upkeep.sweeps.is_empty();
        let told = describe(&upkeep, &redundancy, &at_risk, &job, node.handle().cluster_time());
        let to_delete = node.to_delete(&upkeep, &servers);
        let backup_until = node.backup_until(&upkeep);
        let safe_mode = is_safe_mode.then(|| crate::error::SAFE_MODE_IS_ON.to_owned());
        let held_up =
            hindrance.filter(|_| owed).into_iter().chain(safe_mode).reduce(|one, other| format!("{one}; {other}"));
        let held_up = held_up.or_else(|| (!redundancy.is_current && told.pending == 0).then(|| MEASURING.to_owned()));
        Ok(Replication { to_delete, backup_until, held_up, ..told })
    }
}

pub(super) async fn job_status(node: &Node) -> ApiResult<JobStatus> {
    match ask_leader(node.handle(), &PeerCall::JobStatus).await? {
        PeerReply::JobStatus(status) => Ok(status),
        _ => Err(ApiError::internal("unexpected response from the leader")),
    }
}

fn describe(
    upkeep: &Maintenance,
    redundancy: &RedundancyReport,
    at_risk: &[AtRisk],
    job: &JobStatus,
    now: ClusterTime,
) -> Replication {
    // The counters also know the copies that a drain moves, and those that are not measured yet.
    let is_measured = redundancy.is_current && upkeep.to_move == 0;
    let bytes_left = redundancy.bytes_to_copy.max(if is_measured { 0 } else { upkeep.bytes_left });
    let moves = job.bytes_per_second > 0 && bytes_left > 0;
    Replication {
        pending: redundancy.pending(upkeep),
        in_flight: job.in_flight,
        bytes_per_second: job.bytes_per_second,
        seconds_left: moves.then(|| bytes_left.div_ceil(job.bytes_per_second)),
        oldest_age_ms: upkeep.oldest_age_ms(now),
        last_run_at: job.last_run_at_wall_ms.map(|at| api::time(WallTime(at))),
        by_copies: redundancy.by_copies.iter().map(|amount| amount.files).collect(),
        servers_down: upkeep.servers_down,
        to_verify: upkeep.to_verify,
        to_move: upkeep.to_move,
        sweeps: upkeep.sweeps.iter().map(|(kind, sweep)| sweep_info(*kind, sweep)).collect(),
        garbage: upkeep.garbage,
        to_delete: Vec::new(),
        backup_until: None,
        at_risk: at_risk.iter().map(file_at_risk).collect(),
        held_up: None,
    }
}

fn sweep_info(kind: SweepKind, sweep: &Sweep) -> SweepInfo {
    SweepInfo {
        kind: match kind {
            SweepKind::Copies => SweepName::Copies,
            SweepKind::Balance => SweepName::Balance,
        },
        state: if sweep.resting { SweepState::Resting } else { SweepState::Running },
        through: sweep.through.map(|at| at.to_string()),
    }
}

pub(crate) fn file_at_risk(file: &AtRisk) -> FileAtRisk {
    FileAtRisk {
        file_id: file.file_id.0,
        copies: file.copies as u64,
        owner: file.name.as_ref().map(|(owner, _)| owner.clone()),
        path: file.name.as_ref().map(|(_, path)| path.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_is_told_only_while_something_moves() {
        let upkeep = Maintenance { bytes_left: 1001, oldest: Some(ClusterTime(40)), ..Maintenance::default() };
        let unknown = RedundancyReport::default();
        let job = JobStatus { bytes_per_second: 100, ..JobStatus::default() };
        let told = describe(&upkeep, &unknown, &[], &job, ClusterTime(100));
        assert_eq!((told.seconds_left, told.oldest_age_ms), (Some(11), Some(60)));
        assert_eq!(describe(&upkeep, &unknown, &[], &JobStatus::default(), ClusterTime(100)).seconds_left, None);
        assert_eq!(describe(&Maintenance::default(), &unknown, &[], &job, ClusterTime(100)).seconds_left, None);
    }
}
