//! The replication status: under-replicated data, the repair rate and the estimated time left.

use crate::error::{ApiError, ApiResult};
use crate::membership::peers::{PeerCall, PeerReply, call_leader};
use crate::node::DirectoryNode;
use crate::repair::progress::RepairJobStatus;
use crate::service::caller::Caller;
use ringmaster_domain::health::RedundancyReport;
use ringmaster_domain::plan;
use ringmaster_domain::query::{self, AtRiskFile, MaintenanceBacklog, StatusViewer};
use ringmaster_domain::rows::{Sweep, SweepKind};
use ringmaster_domain::{ClusterTime, WallTime};
use ringmaster_protocol::api::{self, FileAtRisk, ReplicationResponse, SweepInfo, SweepName, SweepState};
use ringmaster_protocol::cluster_health::MEASURING;

impl Caller {
    /// # Errors
    /// When the credentials are invalid, or there is no leader.
    pub async fn replication(&self) -> ApiResult<ReplicationResponse> {
        let (node, write_errors) = (self.node(), self.node().servers.write_errors());
        let measure = node.redundancy_query();
        let reading = self.read_many(move |store, principal| {
            let viewer = if principal.admin { StatusViewer::Admin } else { StatusViewer::User(principal.user) };
            let redundancy = measure(store)?;
            let at_risk = query::at_risk_with(store, viewer, &redundancy.examples)?;
            Ok((
                query::backlog(store)?,
                redundancy,
                at_risk,
                plan::blocked_reason(store, &write_errors)?,
                query::servers(store)?,
                ringmaster_domain::safe_mode::is_on(store)?,
            ))
        });
        let (maintenance, redundancy, at_risk, blocker, servers, is_safe_mode) = reading.await?;
        let job = job_status(node).await?;
        let has_work =
            redundancy.pending(&maintenance) > 0 || maintenance.to_move > 0 || !maintenance.sweeps.is_empty();
        let status = describe(&maintenance, &redundancy, &at_risk, &job, node.handle().cluster_time());
        let to_delete = node.pending_deletions(&maintenance, &servers);
        let backup_until = node.backup_until(&maintenance);
        let safe_mode = is_safe_mode.then(|| crate::error::SAFE_MODE_IS_ON.to_owned());
        let blocked_by =
            blocker.filter(|_| has_work).into_iter().chain(safe_mode).reduce(|one, other| format!("{one}; {other}"));
        let blocked_by =
            blocked_by.or_else(|| (!redundancy.is_current && status.pending == 0).then(|| MEASURING.to_owned()));
        Ok(ReplicationResponse { to_delete, backup_until, held_up: blocked_by, ..status })
    }
}

pub(super) async fn job_status(node: &DirectoryNode) -> ApiResult<RepairJobStatus> {
    match call_leader(node.handle(), &PeerCall::JobStatus).await? {
        PeerReply::JobStatus(status) => Ok(status),
        _ => Err(ApiError::internal("unexpected response from the leader")),
    }
}

fn describe(
    maintenance: &MaintenanceBacklog,
    redundancy: &RedundancyReport,
    at_risk: &[AtRiskFile],
    job: &RepairJobStatus,
    now: ClusterTime,
) -> ReplicationResponse {
    // The redundancy scan omits the copies that a drain moves, and may be out of date. In those cases, also consider
    // the backlog counters.
    let is_measured = redundancy.is_current && maintenance.to_move == 0;
    let bytes_left = redundancy.bytes_to_copy.max(if is_measured { 0 } else { maintenance.bytes_left });
    let is_copying = job.bytes_per_second > 0 && bytes_left > 0;
    ReplicationResponse {
        pending: redundancy.pending(maintenance),
        in_flight: job.in_flight,
        bytes_per_second: job.bytes_per_second,
        seconds_left: is_copying.then(|| bytes_left.div_ceil(job.bytes_per_second)),
        oldest_age_ms: maintenance.oldest_age_ms(now),
        last_run_at: job.last_run_at_wall_ms.map(|at| api::format_time(WallTime(at))),
        by_copies: redundancy.by_copies.iter().map(|amount| amount.files).collect(),
        servers_down: maintenance.servers_down,
        to_verify: maintenance.to_verify,
        to_move: maintenance.to_move,
        sweeps: maintenance.sweeps.iter().map(|(kind, sweep)| sweep_info(*kind, sweep)).collect(),
        garbage: maintenance.garbage,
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

pub(crate) fn file_at_risk(file: &AtRiskFile) -> FileAtRisk {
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
    fn time_left_is_reported_only_while_copying() {
        let maintenance =
            MaintenanceBacklog { bytes_left: 1001, oldest: Some(ClusterTime(40)), ..MaintenanceBacklog::default() };
        let unknown = RedundancyReport::default();
        let job = RepairJobStatus { bytes_per_second: 100, ..RepairJobStatus::default() };
        let status = describe(&maintenance, &unknown, &[], &job, ClusterTime(100));
        assert_eq!((status.seconds_left, status.oldest_age_ms), (Some(11), Some(60)));
        assert_eq!(
            describe(&maintenance, &unknown, &[], &RepairJobStatus::default(), ClusterTime(100)).seconds_left,
            None
        );
        assert_eq!(describe(&MaintenanceBacklog::default(), &unknown, &[], &job, ClusterTime(100)).seconds_left, None);
    }
}
