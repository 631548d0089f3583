//! The status of the file servers.

use std::collections::BTreeMap;

use crate::error::ApiResult;
use crate::node::DirectoryNode;
use crate::placement::machines::copies_share_a_machine;
use crate::service::caller::Caller;
use ringmaster_domain::ServerId;
use ringmaster_domain::placement::{ServerLocation, spread};
use ringmaster_domain::query;
use ringmaster_domain::rows::{self, Server};
use ringmaster_protocol::admin::{MachineInfo, RingReport, RingStatus};
use ringmaster_protocol::api::{self, RingInfo, ScrubProgressInfo, ServerInfo, ServerStateName};

impl Caller {
    /// # Errors
    /// When the credentials are invalid.
    pub async fn ring(&self) -> ApiResult<RingReport> {
        let (ring, is_admin) = self.read(|store, caller| Ok((query::ring(store)?, caller.admin))).await?;
        let servers = self.node().server_infos(&ring).await?;
        let summary = RingInfo { copies: ring.copies, order: ring.order.iter().map(|id| id.0).collect(), servers };
        let mut machines: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for server in &ring.servers {
            machines.entry(server.machine()).or_default().push(server.server_id.0);
        }
        let machines = machines.into_iter().map(|(name, servers)| MachineInfo::new(name.to_owned(), servers)).collect();
        let warnings = self
            .node()
            .writes_refused(&ring)
            .into_iter()
            .chain(copies_share_a_machine(&ring))
            .chain(super::blockers::drain_protection_warning(&ring))
            .collect();
        let min_copies = u32::try_from(ring.required_machines).unwrap_or(u32::MAX);
        let free = |server: &Server| {
            let heartbeat = self.node().servers.last_heartbeat(server.server_id)?;
            Some((server.server_id.0.to_string(), heartbeat.free))
        };
        let free_bytes = ring.servers.iter().filter_map(free).collect();
        let mut status = RingStatus::new(summary, min_copies, machines, warnings);
        if is_admin {
            let path =
                |server: &Server| Some((server.server_id.0.to_string(), self.node().servers.path(server.server_id)?));
            status.paths = ring.servers.iter().filter_map(path).collect();
        }
        Ok(RingReport::new(status, free_bytes))
    }
}

impl DirectoryNode {
    /// Describes the file servers. Other nodes are asked only if one of them is drained.
    pub(crate) async fn server_infos(&self, ring: &query::RingSnapshot) -> ApiResult<Vec<ServerInfo>> {
        let drained = ring.servers.iter().filter(|server| is_drained(server));
        let blockers = self.reported_blockers(drained.map(|server| server.server_id).collect()).await?;
        let describe = |server: &Server| self.server_info(ring, server, blockers.get(&server.server_id).copied());
        Ok(ring.servers.iter().map(describe).collect())
    }

    fn server_info(&self, ring: &query::RingSnapshot, server: &Server, blocker: Option<&str>) -> ServerInfo {
        let state = match state(server) {
            ServerStateName::Up if self.servers.is_suspect(server.server_id) => ServerStateName::Suspect,
            replicated => replicated,
        };
        let now = self.handle().cluster_time();
        let is_down = server.state == rows::ServerState::Down;
        let awaited =
            if is_down { Some(self.settings.grace_periods.short_until(server)) } else { server.awaited_until };
        let awaited = awaited.map(|until| until.0.saturating_sub(now.0)).filter(|left| *left > 0);
        let in_grace_period = is_down && awaited.is_some();
        ServerInfo {
            server_id: server.server_id.0,
            url: server.url.clone(),
            state,
            epoch: server.epoch.0,
            successor: successor(ring, server).map(|id| id.0),
            primaries: server.primaries,
            backups: server.backups,
            bytes: server.bytes,
            capacity: server.capacity,
            zone: server.zone.clone(),
            down_since: server.down_since.map(api::format_time),
            awaited_ms: awaited,
            stale: server.stale,
            leaving: server.leaving,
            drained: is_drained(server) && blocker.is_none(),
            moving: if server.state == rows::ServerState::Up || in_grace_period { 0 } else { server.named() },
            held_up: blocker.map(str::to_owned).or_else(|| self.drain_blocker(ring, server)),
            checking: self.servers.last_heartbeat(server.server_id).and_then(|heartbeat| {
                let pass = heartbeat.scrub?;
                Some(ScrubProgressInfo { copies: pass.copies, of: heartbeat.blobs, damaged: pass.damaged })
            }),
            full: server.full,
            cannot_write: self.servers.write_error(server.server_id).filter(|_| server.is_serving()),
        }
    }
}

/// Whether the server is drained according to this node's state. False while the server's counters are being
/// recomputed.
fn is_drained(server: &Server) -> bool {
    server.is_drained() && server.is_empty()
}

/// A server's replicated state, without this node's suspicion.
pub(crate) fn state(server: &Server) -> ServerStateName {
    match server.state {
        rows::ServerState::Up => ServerStateName::Up,
        rows::ServerState::Down => ServerStateName::Down,
        rows::ServerState::Draining => ServerStateName::Draining,
    }
}

/// The server that holds this server's second copies; `None` if this one is alone or not in the ring.
fn successor(ring: &query::RingSnapshot, server: &Server) -> Option<ServerId> {
    let at = ring.order.iter().position(|id| *id == server.server_id)?;
    let following = ring.order.iter().copied().cycle().skip(at + 1).take(ring.order.len() - 1);
    let known = |id: ServerId| ring.servers.binary_search_by_key(&id, |server| server.server_id).ok();
    let located = following.filter_map(|id| Some((id, ServerLocation::of(&ring.servers[known(id)?]))));
    spread(located, [ServerLocation::of(server)], 1).pop()
}
