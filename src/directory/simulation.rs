//! Starts and inspects a directory node in the simulator.

pub use crate::hooks::{DirectoryBug, DirectoryRarePath};
use crate::{ApiRouters, ClosedPort, DirectoryServer, NodePorts};
use ringmaster_config::DirectoryConfig;
use ringmaster_listener::ListenSocket;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::cluster_health::ClusterHealth;

/// As [`crate::start`], on the simulated ports that `config` names and without a monitoring port.
///
/// # Errors
/// As [`crate::start`].
pub async fn start(config: DirectoryConfig, routers: ApiRouters) -> anyhow::Result<DirectoryServer> {
    let ports = NodePorts {
        users: ClosedPort::Simulated(config.node.listen.port()),
        s3: config.s3.listen.map(|address| ClosedPort::Simulated(address.port())),
        peers: ListenSocket::simulated(config.node.peer_listen.port())?,
        monitoring: None,
    };
    crate::start_on(ports, config, SharedClock::system(), routers).await
}

/// The result of `GET /health` at this node; `None` if its state cannot be read.
pub fn health(directory: &DirectoryServer) -> impl Future<Output = Option<ClusterHealth>> + Send + use<> {
    let node = directory.node.clone();
    async move { node.health().await.ok() }
}
