//! The registration and heartbeats of file servers.
//!
//! A file server calls `POST /register` at the cluster port of any directory node, with the certificate from
//! `POST /join`. Before admitting it, the directory connects to its advertised address and requires the same server's
//! certificate there. Otherwise data could be sent to another host.

use serde::{Deserialize, Serialize};

use super::api::ServerStateName;
use ringmaster_types::{ClusterId, Epoch, Incarnation, PublicKey, ServerId, ServerUuid};

/// The header in which a file server sends its `server.machine` with `POST /register` and `POST /heartbeat`. Without
/// it, or if it is empty, the machine is the host of the server's URL.
pub const MACHINE_HEADER: &str = "ringmaster-machine";

/// The header in which a file server sends the path of its data directory, as UTF-8. It is only shown to admins.
pub const DISK_HEADER: &str = "ringmaster-disk";
/// The longest value of [`DISK_HEADER`]. A longer path is cut.
pub const MAX_DISK_BYTES: usize = 512;

/// The header of `POST /heartbeat` with the clients' recent load on the file server, in percent.
pub const LOAD_HEADER: &str = "ringmaster-load";
/// A file server counts as idle up to this load.
pub const IDLE_LOAD: u8 = 5;

/// Body of `POST /register`. The sender must present that server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterRequest {
    pub uuid: ServerUuid,
    /// The server's URL for directory nodes and other file servers, such as `https://10.0.0.7:3031`.
    pub url: String,
    pub zone: String,
    /// The total capacity in bytes.
    pub capacity: u64,
    /// The id that the data directory got at its first admission.
    #[serde(default)]
    pub server_id: Option<ServerId>,
    /// The cluster that the data directory belongs to; `None` before the first admission.
    #[serde(default)]
    pub cluster_id: Option<ClusterId>,
    /// The incarnation that was admitted last; `None` before the first admission. An incarnation is a random id for one
    /// registration. Knowing the last one proves that the data directory is not an older image or a clone.
    #[serde(default)]
    pub last: Option<Incarnation>,
    /// The incarnation to be admitted. A retry sends the same one.
    #[serde(default)]
    pub next: Option<Incarnation>,
    /// The server's machine crashed, and the server has not confirmed its copies yet. Every heartbeat repeats this
    /// until it has.
    #[serde(default)]
    pub doubts: bool,
}

/// The interval between full inventories if the directory specifies none, in milliseconds.
pub const DEFAULT_INVENTORY_MS: u64 = 30 * 60 * 1000;

const fn default_inventory_ms() -> u64 {
    DEFAULT_INVENTORY_MS
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterResponse {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub epoch: Epoch,
    /// How often the server is to send a heartbeat to every directory node.
    pub heartbeat_ms: u64,
    /// How often the server is to report its whole inventory.
    #[serde(default = "default_inventory_ms")]
    pub inventory_ms: u64,
    /// The URLs of all directory nodes.
    pub directory: Vec<String>,
    pub servers: Vec<ServerEntry>,
    /// The revision of `servers`. Equal revisions mean equal lists; 0 means unknown.
    #[serde(default)]
    pub servers_revision: u64,
    /// The cluster's agreed time, in milliseconds since the Unix epoch. Absent if the node has not compared clocks with
    /// another yet, or runs an earlier release.
    #[serde(default)]
    pub now_ms: Option<u64>,
}

/// A file server's identity and address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerEntry {
    pub server_id: ServerId,
    pub uuid: ServerUuid,
    pub url: String,
    pub epoch: Epoch,
}

/// Body of `POST /heartbeat`. The sender must present that server's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatRequest {
    pub uuid: ServerUuid,
    pub server_id: ServerId,
    pub epoch: Epoch,
    /// The total capacity in bytes.
    pub capacity: u64,
    /// The free space in bytes.
    pub free: u64,
    /// The size of the server's blobs. After a start it is too low until they have been counted.
    pub used: u64,
    pub blobs: u64,
    /// The number of damaged copies found since the server started.
    pub errors: u64,
    /// Why the disk refuses writes, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// The progress of a requested scrub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<ScrubPass>,
    /// The CAs that the server trusts, starting with the issuer of its certificate.
    #[serde(default)]
    pub authorities: Vec<PublicKey>,
    /// The server is shutting down gracefully and finishes its in-flight requests. It must get no new ones, and the
    /// cluster waits for its return.
    #[serde(default)]
    pub stops: bool,
    /// The server has had almost no client load for several seconds.
    #[serde(default)]
    pub is_idle: bool,
    /// The server has not yet confirmed the copies that it held when its machine crashed.
    #[serde(default)]
    pub doubts: bool,
    /// The revision of the server's list of servers; 0 if it has none.
    #[serde(default)]
    pub servers_revision: u64,
}

/// The copies that a scrub has verified so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubPass {
    pub copies: u64,
    pub damaged: u64,
}

/// The response to a heartbeat. The server registers again if it gets `known: false`, another epoch, or the state
/// `down`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatResponse {
    pub known: bool,
    /// The server's epoch according to the responding node; 0 if unknown.
    pub epoch: Epoch,
    pub state: ServerStateName,
    pub directory: Vec<String>,
    /// Absent if the server already has this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<Vec<ServerEntry>>,
    #[serde(default)]
    pub servers_revision: u64,
    /// The cluster's agreed time, in milliseconds since the Unix epoch. Absent if the node has not compared clocks with
    /// another yet, or runs an earlier release.
    #[serde(default)]
    pub now_ms: Option<u64>,
    /// The CAs that the leader trusts; empty from a follower. A server that trusts other CAs requests a new certificate
    /// and CA list from the same node (`POST /join`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authorities: Vec<PublicKey>,
}
