//! Registration and heartbeats of file servers.

use std::time::Duration;

use super::FileServerCaller;
use crate::error::{ApiError, ApiResult};
use crate::health::server_list::ServerList;
use crate::node::{DirectoryNode, SharedNode};
use crate::service::status;
use ringmaster_domain::command::MAX_RESTART_MS;
use ringmaster_domain::query;
use ringmaster_domain::rows::Server;
use ringmaster_domain::{Command, Epoch, Outcome, Proposal, Schema, ServerUuid, command};
use ringmaster_protocol::api;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::registration::{HeartbeatRequest, HeartbeatResponse, RegisterRequest, RegisterResponse};

/// How long a file server may take to respond at its advertised address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout at a previously recorded address, where usually nothing listens any more.
const OLD_ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest url and zone, in bytes.
const MAX_TEXT_BYTES: usize = 1024;

impl FileServerCaller {
    /// Adds the server to the ring at its advertised address.
    ///
    /// # Errors
    /// When the server is unknown or unreachable, or another process has the same identity.
    pub async fn register(&self, request: RegisterRequest) -> ApiResult<RegisterResponse> {
        let node = &self.node;
        if request.url.len() > MAX_TEXT_BYTES || request.zone.len() > MAX_TEXT_BYTES {
            return Err(ApiError::invalid(
                "the URL and the zone are limited to 1,024 bytes: shorten server.advertise or server.zone",
            ));
        }
        // Retrying cannot fix a `Forbidden` error, so report it as an invalid request, which makes the file server stop
        // retrying.
        self.authenticate(request.uuid).await.map_err(|error| match error.code {
            Code::Forbidden => ApiError::invalid(error.detail),
            _ => error,
        })?;
        check_address(node, &request).await?;
        check_unique_identity(node, &request).await?;
        check_reachable_by_all(node, &request).await?;
        let command = Command::RegisterServer(command::RegisterServer {
            uuid: request.uuid,
            url: request.url.clone(),
            zone: request.zone.clone(),
            capacity: request.capacity,
            last: request.last,
            next: request.next,
            doubts: request.doubts,
        });
        let command = node.with_machine(command, &self.machine);
        let outcome = node.propose(Proposal::new(command)).await?;
        let Outcome::Server { server_id, epoch } = outcome else { return Err(ApiError::unexpected(&outcome)) };
        tracing::info!(%server_id, %epoch, url = request.url, zone = request.zone, "file server registered");
        let cluster_id =
            node.handle().status().cluster_id.ok_or_else(|| ApiError::internal("the cluster has no id"))?;
        let ServerList { revision, entries } =
            ServerList::of(&node.handle().read(|store| query::servers(store)).await?);
        Ok(RegisterResponse {
            cluster_id,
            server_id,
            epoch,
            heartbeat_ms: millis(node.settings.heartbeat),
            inventory_ms: millis(node.settings.inventory),
            directory: node.directory_urls(),
            servers: entries,
            servers_revision: revision,
            now_ms: node.clock.told_ms(),
        })
    }

    /// Records a heartbeat and returns this node's view of the server and the cluster.
    ///
    /// # Errors
    /// When the server's key is not registered.
    pub async fn heartbeat(&self, heartbeat: HeartbeatRequest) -> ApiResult<HeartbeatResponse> {
        let node = &self.node;
        self.authenticate(heartbeat.uuid).await?;
        let server_id = heartbeat.server_id;
        let found = node.handle().read_local(move |store| query::server(store, server_id)).await?;
        let known = found.filter(|server| server.uuid == heartbeat.uuid);
        let list = node.latest_servers.list();
        let is_new = list.revision != 0 && list.revision != heartbeat.servers_revision;
        // A lagging follower may not yet know a server that has just registered.
        let response = HeartbeatResponse {
            known: known.is_some(),
            epoch: known.as_ref().map_or(Epoch(0), |server| server.epoch),
            state: known.as_ref().map_or(api::ServerStateName::Down, status::state),
            directory: node.directory_urls(),
            servers: is_new.then(|| list.entries.clone()),
            servers_revision: list.revision,
            now_ms: node.clock.told_ms(),
            // Only the leader sends the CAs, because nodes may disagree during a secret rotation.
            authorities: match node.handle().leader() {
                Some(leader) if leader == node.node_id => node.secrets.credentials.authorities(),
                _ => Vec::new(),
            },
        };
        if let Some(server) = known.filter(|server| server.epoch == heartbeat.epoch) {
            if heartbeat.stops {
                self.await_return(&server).await;
            }
            let copies_verified = !heartbeat.doubts;
            node.servers.record_heartbeat(heartbeat, self.load);
            node.servers.record_path(server_id, self.disk.as_deref());
            node.record_machine(&server, &self.machine).await;
            if copies_verified && server.doubt.is_some() && node.handle().leader() == Some(node.node_id) {
                self.confirm_copies(&server).await;
            }
        }
        Ok(response)
    }

    /// Records that a cleanly stopping server is expected back, unless a restart was already announced. Any node
    /// proposes this, because the leader may be stopping on the same machine.
    async fn await_return(&self, server: &Server) {
        let (node, within_ms) = (&self.node, self.node.settings.grace_periods.out_ms.min(MAX_RESTART_MS));
        let is_announced = server.awaited_until.is_some_and(|until| until > node.handle().cluster_time());
        if within_ms == 0 || is_announced || !server.is_serving() {
            return;
        }
        let server_id = server.server_id;
        tracing::info!(%server_id, within_ms, "a file server is shutting down cleanly: waiting for it to return");
        if let Err(error) = node.command(command::AwaitReturn { server_id, within_ms }.into()).await {
            tracing::warn!(
                %server_id,
                ?error,
                "cannot record a file server's clean shutdown: it is treated as a failure"
            );
        }
    }

    /// Records that the server has verified its copies after a crash of its machine.
    async fn confirm_copies(&self, server: &Server) {
        let Server { server_id, epoch, .. } = *server;
        match self.node.command(command::Confirm { server_id, epoch }.into()).await {
            Ok(_) => tracing::info!(
                %server_id,
                %epoch,
                "the file server has verified its copies, and they count as valid again"
            ),
            Err(error) => {
                tracing::warn!(
                    %server_id,
                    ?error,
                    "cannot record that a file server has verified its copies; retrying later"
                )
            }
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Checks that the registering server itself responds at its advertised address, so that data is not sent to another
/// process.
async fn check_address(node: &SharedNode, request: &RegisterRequest) -> ApiResult<()> {
    probe_address(node, request.uuid, &request.url, PROBE_TIMEOUT).await.map_err(|cause| {
        let detail = format!(
            "the file server does not respond at its advertised address {} ({cause}): set server.advertise to an \
             address that the directory nodes can reach",
            request.url
        );
        ApiError::new(Code::Forbidden, detail)
    })
}

/// Prevents two processes from sharing an identity. A copied data directory has the original's UUID, and is rejected
/// while the original responds at its recorded address. A server that has moved is admitted: its old address does not
/// respond, or advertises a different URL.
async fn check_unique_identity(node: &SharedNode, request: &RegisterRequest) -> ApiResult<()> {
    let own = node.handle().status().cluster_id;
    if let (Some(own), Some(theirs)) = (own, request.cluster_id)
        && own != theirs
    {
        return Err(ApiError::invalid(format!(
            "this data directory belongs to cluster {theirs}, but this is cluster {own}: correct server.data_dir or \
             cluster.directory. If the directory nodes started without their index (is a disk not mounted?), they have \
             formed a new cluster: keep this data directory, which may hold the only copies, and see \
             docs/operate/recovery.md"
        )));
    }
    let servers = node.handle().read(|store| query::servers(store)).await?;
    let Some(known) = servers.into_iter().find(|server| server.uuid == request.uuid) else {
        let Some(server_id) = request.server_id else { return Ok(()) };
        return Err(ApiError::invalid(format!(
            "this data directory belonged to file server {server_id}, which was removed from the cluster: move it aside to \
             join as a new server. If nobody removed it, or its copies are needed, keep it and readmit it with \
             `ringmaster join-token --replace {}`: see docs/operate/recovery.md",
            request.uuid
        )));
    };
    let moved = known.url.trim_end_matches('/') != request.url.trim_end_matches('/');
    if known.is_serving() && moved && probe_address(node, known.uuid, &known.url, OLD_ADDRESS_TIMEOUT).await.is_ok() {
        return Err(ApiError::new(
            Code::Forbidden,
            format!(
                "two processes have the identity of file server {} in their data directories, one at {} and one at \
                 {}: stop one of them. To add a server, move the copied data directory aside and join with a new token",
                known.server_id, known.url, request.url
            ),
        ));
    }
    Ok(())
}

/// Rejects a new file server that shares its URL with a running one while the cluster is at schema 1. A directory node
/// that supports only that schema can reach just one file server per URL, so the further disks of a process must wait
/// until the upgrade is complete.
async fn check_reachable_by_all(node: &SharedNode, request: &RegisterRequest) -> ApiResult<()> {
    if node.handle().schema() >= Schema::SECOND {
        return Ok(());
    }
    let servers = node.handle().read(|store| query::servers(store)).await?;
    if servers.iter().any(|server| server.uuid == request.uuid) {
        return Ok(());
    }
    for other in servers.iter().filter(|server| server.url == request.url) {
        if probe_address(node, other.uuid, &other.url, OLD_ADDRESS_TIMEOUT).await.is_ok() {
            let detail =
                "a second disk can join only when the cluster's upgrade is complete: see docs/operate/upgrading.md";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
    }
    Ok(())
}

/// Checks that the server `uuid` responds at `url` and advertises it. The error reveals nothing about any other service
/// at that address.
async fn probe_address(node: &SharedNode, uuid: ServerUuid, url: &str, deadline: Duration) -> Result<(), String> {
    let health = node.health_monitor.prober.fetch_health(uuid, url, deadline).await?;
    if health.url.trim_end_matches('/') == url.trim_end_matches('/') {
        Ok(())
    } else {
        Err("it responds, but advertises a different address".to_owned())
    }
}

impl DirectoryNode {
    /// Where members of the cluster reach every directory node.
    fn directory_urls(&self) -> Vec<String> {
        self.handle().status().members.into_iter().map(|member| member.peer).collect()
    }
}
