//! Explains out-of-space errors and reports pending deletions.

use std::time::Duration;

use futures_util::future::join_all;

use crate::error::{ApiError, SAFE_MODE_IS_ON};
use crate::hooks::RarePath;
use crate::membership::peers::{self, PeerCall, PeerReply, ask_leader};
use crate::node::Node;
use crate::transfer::active_reads::{LEAST_LINGER_MS, unread_before};
use ringmaster_domain::plan;
use ringmaster_domain::query::{self, Maintenance};
use ringmaster_domain::rows::Server;
use ringmaster_domain::{ClusterTime, WallTime, safe_mode};
use ringmaster_platform::task;
use ringmaster_protocol::api::{ToDelete, time};
use ringmaster_protocol::problem::Code;

const MIB: u64 = 1024 * 1024;
/// How long the leader's loop waits for the other nodes to report their oldest reads.
const PATIENCE: Duration = Duration::from_secs(1);

impl Node {
    /// The error for a file that fits on no file server. Also notifies the leader, which then erases garbage as soon as
    /// no running read needs it.
    pub(crate) async fn no_room(&self) -> ApiError {
        RarePath::NoFreeSpace.reached();
        let handle = self.handle().clone();
        task::spawn(async move {
            if let Err(error) = ask_leader(&handle, &PeerCall::RoomWanted).await {
                tracing::debug!(cause = ?error, "cannot notify the leader that free space is needed");
            }
        });
        let mut detail =
            "the file servers do not have enough free space for the file, and nothing was stored".to_owned();
        let refusals = self.servers.refusals();
        let read = self.handle().read_local(move |store| {
            let servers = query::servers(store)?;
            Ok((plan::unable(servers.iter(), &refusals), query::upkeep(store)?, servers, safe_mode::is_on(store)?))
        });
        // The local state is recent enough for an explanation.
        if let Ok((unable, upkeep, servers, is_safe_mode)) = read.await {
            if !unable.is_empty() {
                detail += &format!(" ({})", unable.join(", "));
            }
            if is_safe_mode {
                return ApiError::new(Code::StorageFull, format!("{detail}; {SAFE_MODE_IS_ON}"));
            }
            detail += &waiting(&self.to_delete(&upkeep, &servers));
        }
        detail += ": delete files permanently (old versions and the trash still use space), or add a file server";
        ApiError::new(Code::StorageFull, detail)
    }

    /// No running read on any node needs garbage that was listed before the returned time.
    pub(crate) async fn unread_before(&self) -> ClusterTime {
        let status = self.handle().status();
        let others = status.members.iter().map(|member| member.id).filter(|id| *id != status.node_id);
        let asked = others.map(async |node| {
            let asked = peers::ask(self.handle(), node, &PeerCall::OldestRead);
            match tokio::time::timeout(PATIENCE, asked).await {
                Ok(Ok(PeerReply::OldestRead { seen_at })) => Some(seen_at.map(ClusterTime)),
                _ => None,
            }
        });
        let mut answers = join_all(asked).await;
        answers.push(Some(self.reads.oldest()));
        unread_before(self.handle().cluster_time(), &answers)
    }

    /// When the last backup hold on deleted data expires.
    pub(crate) fn backup_until(&self, upkeep: &Maintenance) -> Option<String> {
        let (now, wall_ms) = (self.handle().cluster_time(), self.clock.agreed_ms());
        upkeep.held_until.map(|at| time(WallTime(wall_ms.saturating_add(at.0.saturating_sub(now.0)))))
    }

    /// The garbage on each server, and when it is due for erasure.
    pub(crate) fn to_delete(&self, upkeep: &Maintenance, servers: &[Server]) -> Vec<ToDelete> {
        let (now, wall_ms) = (self.handle().cluster_time(), self.clock.agreed_ms());
        let at = |when: ClusterTime| time(WallTime(wall_ms.saturating_add(when.0.saturating_sub(now.0))));
        let wanted = self.servers.is_room_wanted();
        let mut found = Vec::new();
        for (server_id, listed) in &upkeep.to_delete {
            let server = servers.iter().find(|server| server.server_id == *server_id);
            let pressed = wanted || server.is_some_and(|server| server.full);
            let linger_ms = if pressed { upkeep.linger_ms.min(LEAST_LINGER_MS) } else { upkeep.linger_ms };
            let due = |since: ClusterTime| at(since.plus_ms(linger_ms).max(now));
            // Garbage is the used space that no record accounts for. The recorded total omits copies of older epochs,
            // so it is unusable while any exist.
            let bytes = server
                .filter(|server| server.stale == 0)
                .and_then(|server| Some(self.servers.last(*server_id)?.used.saturating_sub(server.bytes)));
            found.push(ToDelete {
                server_id: server_id.0,
                copies: listed.copies,
                bytes,
                first_at: due(listed.first),
                last_at: due(listed.last),
                held_until: upkeep.held_until.map(at),
            });
        }
        found
    }
}

/// Describes the pending deletions, as a clause to append to an error message.
fn waiting(to_delete: &[ToDelete]) -> String {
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
    fn what_waits_is_told_with_the_reason() {
        assert_eq!(waiting(&[]), "");
        let listed = ToDelete {
            server_id: 1,
            copies: 3,
            bytes: Some(5 * MIB),
            first_at: "2026-11-28T10:00:00.000Z".to_owned(),
            last_at: "2026-11-28T10:00:09.000Z".to_owned(),
            held_until: None,
        };
        let told = waiting(&[ToDelete { server_id: 2, bytes: None, ..listed.clone() }, listed.clone()]);
        assert!(told.contains("6 copies") && told.contains("5 MiB") && told.contains("10:00:09.000Z on"), "{told}");
        let held = waiting(&[ToDelete { held_until: Some("2026-11-28T11:00:00.000Z".to_owned()), ..listed }]);
        assert!(held.contains("a backup holds them") && held.contains("11:00:00.000Z"), "{held}");
    }
}
