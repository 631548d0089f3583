//! Explains out-of-space errors and reports pending deletions.

use std::time::Duration;

use futures_util::future::join_all;

use crate::error::{ApiError, SAFE_MODE_IS_ON};
use crate::hooks::DirectoryRarePath;
use crate::membership::peers::{self, PeerCall, PeerReply, call_leader};
use crate::node::DirectoryNode;
use crate::transfer::active_reads::{MIN_LINGER_MS, unread_before};
use ringmaster_domain::plan;
use ringmaster_domain::query::{self, MaintenanceBacklog};
use ringmaster_domain::rows::Server;
use ringmaster_domain::{ClusterTime, WallTime, safe_mode};
use ringmaster_platform::task;
use ringmaster_protocol::api::{PendingDeletionInfo, format_time};
use ringmaster_protocol::problem::Code;

const MIB: u64 = 1024 * 1024;
/// How long the leader's loop waits for the other nodes to report their oldest reads.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

impl DirectoryNode {
    /// The error for a file that fits on no file server. Also notifies the leader, which then erases garbage as soon as
    /// no running read needs it.
    pub(crate) async fn storage_full_error(&self) -> ApiError {
        DirectoryRarePath::NoFreeSpace.reached();
        let handle = self.handle().clone();
        task::spawn(async move {
            if let Err(error) = call_leader(&handle, &PeerCall::RoomWanted).await {
                tracing::debug!(cause = ?error, "cannot notify the leader that free space is needed");
            }
        });
        let mut detail =
            "the file servers do not have enough free space for the file, and nothing was stored".to_owned();
        let write_errors = self.servers.write_errors();
        let read = self.handle().read_local(move |store| {
            let servers = query::servers(store)?;
            Ok((
                plan::ineligibility_reasons(servers.iter(), &write_errors),
                query::backlog(store)?,
                servers,
                safe_mode::is_on(store)?,
            ))
        });
        // The local state is recent enough for an explanation.
        if let Ok((unable, maintenance, servers, is_safe_mode)) = read.await {
            if !unable.is_empty() {
                detail += &format!(" ({})", unable.join(", "));
            }
            if is_safe_mode {
                return ApiError::new(Code::StorageFull, format!("{detail}; {SAFE_MODE_IS_ON}"));
            }
            detail += &describe_pending(&self.pending_deletions(&maintenance, &servers));
        }
        detail += ": delete files permanently (old versions and the trash still use space), or add a file server";
        ApiError::new(Code::StorageFull, detail)
    }

    /// No running read on any node needs garbage that was listed before the returned time.
    pub(crate) async fn unread_before(&self) -> ClusterTime {
        let status = self.handle().status();
        let others = status.members.iter().map(|member| member.id).filter(|id| *id != status.node_id);
        let calls = others.map(async |node| {
            let calls = peers::call_node(self.handle(), node, &PeerCall::OldestRead);
            match tokio::time::timeout(PEER_TIMEOUT, calls).await {
                Ok(Ok(PeerReply::OldestRead { seen_at })) => Some(seen_at.map(ClusterTime)),
                _ => None,
            }
        });
        let mut responses = join_all(calls).await;
        responses.push(Some(self.reads.oldest()));
        unread_before(self.handle().cluster_time(), &responses)
    }

    /// When the last backup hold on deleted data expires.
    pub(crate) fn backup_until(&self, maintenance: &MaintenanceBacklog) -> Option<String> {
        let (now, wall_ms) = (self.handle().cluster_time(), self.clock.agreed_ms());
        maintenance.held_until.map(|at| format_time(WallTime(wall_ms.saturating_add(at.0.saturating_sub(now.0)))))
    }

    /// The garbage on each server, and when it is due for erasure.
    pub(crate) fn pending_deletions(
        &self,
        maintenance: &MaintenanceBacklog,
        servers: &[Server],
    ) -> Vec<PendingDeletionInfo> {
        let (now, wall_ms) = (self.handle().cluster_time(), self.clock.agreed_ms());
        let at = |when: ClusterTime| format_time(WallTime(wall_ms.saturating_add(when.0.saturating_sub(now.0))));
        let has_pressure = self.servers.has_space_pressure();
        let mut found = Vec::new();
        for (server_id, listed) in &maintenance.to_delete {
            let server = servers.iter().find(|server| server.server_id == *server_id);
            let is_urgent = has_pressure || server.is_some_and(|server| server.full);
            let linger_ms = if is_urgent { maintenance.linger_ms.min(MIN_LINGER_MS) } else { maintenance.linger_ms };
            let due = |since: ClusterTime| at(since.plus_ms(linger_ms).max(now));
            // Garbage is the used space that no record accounts for. The recorded total omits copies of older epochs,
            // so it is unusable while any exist.
            let bytes = server
                .filter(|server| server.stale == 0)
                .and_then(|server| Some(self.servers.last_heartbeat(*server_id)?.used.saturating_sub(server.bytes)));
            found.push(PendingDeletionInfo {
                server_id: server_id.0,
                copies: listed.copies,
                bytes,
                first_at: due(listed.first),
                last_at: due(listed.last),
                held_until: maintenance.held_until.map(at),
            });
        }
        found
    }
}

/// Describes the pending deletions, as a clause to append to an error message.
fn describe_pending(to_delete: &[PendingDeletionInfo]) -> String {
    let copies: u64 = to_delete.iter().map(|listed| listed.copies).sum();
    let Some(last) = to_delete.iter().map(|listed| listed.last_at.as_str()).max() else { return String::new() };
    let bytes: u64 = to_delete.iter().filter_map(|listed| listed.bytes).sum();
    let mut text = format!("; {copies} copies of deleted data (about {} MiB) are still on the disks", bytes / MIB);
    match to_delete.iter().find_map(|listed| listed.held_until.as_deref()) {
        Some(until) => {
            text += &format!(" because a backup holds them until it finishes, or until {until} at the latest")
        }
        None => {
            text += &format!(" and will be removed from {last} on, once no running read needs them: try again then")
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_pending_deletions_with_the_reason() {
        assert_eq!(describe_pending(&[]), "");
        let listed = PendingDeletionInfo {
            server_id: 1,
            copies: 3,
            bytes: Some(5 * MIB),
            first_at: "2026-11-28T10:00:00.000Z".to_owned(),
            last_at: "2026-11-28T10:00:09.000Z".to_owned(),
            held_until: None,
        };
        let text =
            describe_pending(&[PendingDeletionInfo { server_id: 2, bytes: None, ..listed.clone() }, listed.clone()]);
        assert!(text.contains("6 copies") && text.contains("5 MiB") && text.contains("10:00:09.000Z on"), "{text}");
        let held = describe_pending(&[PendingDeletionInfo {
            held_until: Some("2026-11-28T11:00:00.000Z".to_owned()),
            ..listed
        }]);
        assert!(held.contains("a backup holds them") && held.contains("11:00:00.000Z"), "{held}");
    }
}
