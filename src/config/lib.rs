//! The configuration of directory nodes and file servers.
//!
//! Later sources override earlier ones: defaults, the TOML file, the environment
//! (`RINGMASTER__REPLICATION__INTERVAL=5s`), flags (`replication.interval=5s`). An unknown key is an error, because an
//! ignored typo is noticed only in production.
//!
//! This crate reads and validates; it starts nothing. Start with `keys`, the table from which error messages and the
//! reference are generated. Later releases may add fields to these types: build them with `load`, not with struct
//! literals.

mod checks;
mod edge;
mod home;
mod keys;
mod load;
mod member_url;
mod oidc;
mod s3;
mod sources;
mod units;
mod values;
mod webhooks;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use serde::Deserialize;

pub use edge::{MetricsSection, TlsSection};
pub use home::expand_home;
pub use keys::{ConfigDefault, ConfigKey, ConfigValueType, ENV_PREFIX, ProcessRole, reference};
pub use member_url::MemberUrl;
pub use oidc::{GroupMapping, OidcSection, OidcSignupMode};
pub use s3::{BucketRetention, CorsOrigins, S3Section};
pub use sources::{environment, environment_of};
pub use units::{has_capital_m, parse_duration, parse_size};
pub use values::BaseUrl;
pub use webhooks::{Webhook, WebhookFormat};

use ringmaster_domain::NodeId;
use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::plan::GracePeriods;
use ringmaster_domain::terms::Policy;
use ringmaster_types::injected_bug::InjectedBug;

/// Everything that is wrong with a configuration, one line each; a line names the key, where it was set, and what
/// to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct ConfigError(Vec<String>);

impl ConfigError {
    fn one(line: String) -> Self {
        Self(vec![line])
    }

    pub fn lines(&self) -> &[String] {
        &self.0
    }
}

/// Configuration of a directory node.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DirectoryConfig {
    /// Allows plain HTTP even for clients on other machines.
    pub insecure: bool,
    /// Proxies that are trusted to report the client's address.
    #[serde(deserialize_with = "values::networks")]
    pub trusted_proxies: Vec<IpNet>,
    pub node: NodeSection,
    pub cluster: DirectoryClusterSection,
    pub replication: ReplicationSection,
    pub placement: PlacementSection,
    pub garbage: GarbageSection,
    pub detection: DetectionSection,
    pub http: HttpSection,
    pub connections: ConnectionsSection,
    pub logins: LoginsSection,
    pub shedding: SheddingSection,
    pub limits: LimitsSection,
    pub storage: StorageSection,
    pub s3: S3Section,
    pub oidc: OidcSection,
    #[serde(default)]
    tls: TlsSection,
    #[serde(default)]
    metrics: MetricsSection,
    pub log: LogSection,
    pub raft: RaftSection,
    pub test: TestSection,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSection {
    pub id: u64,
    #[serde(deserialize_with = "values::path")]
    pub data_dir: PathBuf,
    pub listen: SocketAddr,
    #[serde(default)]
    advertise: Option<BaseUrl>,
    pub peer_listen: SocketAddr,
    #[serde(default)]
    peer_advertise: Option<MemberUrl>,
}

impl NodeSection {
    pub const fn node_id(&self) -> NodeId {
        NodeId(self.id)
    }

    /// The url at which clients and file servers reach this node.
    pub fn advertise(&self) -> BaseUrl {
        self.advertise.clone().unwrap_or_else(|| BaseUrl::of(self.listen, false))
    }

    /// Listens for users at another address, and keeps advertising the configured one.
    pub fn listen_elsewhere(&mut self, listen: SocketAddr) {
        (self.advertise, self.listen) = (Some(self.advertise()), listen);
    }

    /// The url at which the other directory nodes reach this node.
    pub fn peer_advertise(&self) -> MemberUrl {
        self.peer_advertise.clone().unwrap_or_else(|| MemberUrl::of(self.peer_listen))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DirectoryClusterSection {
    pub name: String,
    #[serde(deserialize_with = "values::path")]
    pub secret_file: PathBuf,
    pub members: Vec<InitialMember>,
    pub join: bool,
}

/// An entry of `cluster.members`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitialMember {
    pub id: u64,
    pub url: BaseUrl,
    pub peer: MemberUrl,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationSection {
    #[serde(deserialize_with = "values::duration")]
    pub interval: Duration,
    /// Used only at bootstrap; afterwards the replicated policy applies.
    pub copies: u32,
    /// Used only at bootstrap, like `copies`.
    pub min_copies: u32,
    /// Whether `copies` and `min_copies` rise by themselves as machines join. Only the value at bootstrap counts.
    pub grow: bool,
    /// Maximum concurrent repair and rebalancing transfers over 4 MiB per file server.
    pub streams: u32,
    /// Repair and rebalancing bytes per second per file server. If unset, the limit depends on client load.
    #[serde(default, deserialize_with = "values::optional_size")]
    pub server_bandwidth: Option<u64>,
    /// Repair and rebalancing bytes per second for the whole cluster.
    #[serde(deserialize_with = "values::size")]
    pub bandwidth: u64,
}

/// Settings for choosing the file servers of new files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlacementSection {
    #[serde(deserialize_with = "values::level_by")]
    pub by: BalanceMetric,
    /// The usage at which a server is full, in percent of its capacity: 10 to 98.
    pub high_water: u64,
}

/// `linger`, `grace` and `quarantine` are used only at bootstrap; afterwards the replicated policy applies.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GarbageSection {
    #[serde(deserialize_with = "values::duration")]
    pub linger: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub grace: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub quarantine: Duration,
    /// The interval between complete inventories of a file server.
    #[serde(deserialize_with = "values::duration")]
    pub inventory: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DetectionSection {
    #[serde(deserialize_with = "values::duration")]
    pub heartbeat: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub dead_after: Duration,
    /// A server's downtime before files with one remaining copy are repaired.
    #[serde(deserialize_with = "values::duration")]
    pub lone_after: Duration,
    /// A server's downtime before files with more remaining copies are repaired.
    #[serde(deserialize_with = "values::duration")]
    pub out_after: Duration,
}

impl DetectionSection {
    pub fn patience(&self) -> GracePeriods {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        GracePeriods { lone_ms: ms(self.lone_after), out_ms: ms(self.out_after) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpSection {
    pub write_routing: WriteRouting,
    /// The URL that public links name, such as that of a proxy in front of all nodes.
    #[serde(default)]
    pub public_url: Option<BaseUrl>,
}

/// How a follower handles an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WriteRouting {
    /// Responds 307 with a ticket if the client sent `Expect: 100-continue` and used the node's own address.
    Redirect,
    /// Streams the body to the file servers itself and forwards only the commit.
    Forward,
}

/// Connection limits and timeouts.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectionsSection {
    /// Maximum number of connections; `None` derives it from the open file limit.
    #[serde(default)]
    pub max: Option<u64>,
    /// Timeout for request headers.
    #[serde(deserialize_with = "values::duration")]
    pub head: Duration,
    /// Timeout between two requests.
    #[serde(deserialize_with = "values::duration")]
    pub idle: Duration,
    /// Minimum body rate of an unauthenticated client, in bytes per second.
    #[serde(deserialize_with = "values::size")]
    pub slowest: u64,
    /// How long an unauthenticated client may leave a response unread.
    #[serde(deserialize_with = "values::duration")]
    pub stall: Duration,
    /// How long an authenticated client may pause a transfer.
    #[serde(deserialize_with = "values::duration")]
    pub pause: Duration,
    /// Memory for incomplete requests, in bytes. Directory nodes only.
    #[serde(default, deserialize_with = "values::size")]
    pub unfinished: u64,
}

/// A node's limits on concurrent requests, by class.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SheddingSection {
    pub reads: u64,
    pub writes: u64,
    pub uploads: u64,
    pub downloads: u64,
    pub listings: u64,
    pub logins: u64,
}

/// Rate limits against password guessing and mass signups.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoginsSection {
    /// Failed logins per account before backoff starts.
    pub account_failures: u64,
    /// Failed logins per address before backoff starts.
    pub address_failures: u64,
    #[serde(deserialize_with = "values::duration")]
    pub longest_wait: Duration,
    /// Open signups per address and hour.
    pub address_signups: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LimitsSection {
    #[serde(deserialize_with = "values::size")]
    pub max_file_bytes: u64,
}

/// A directory node's caches and disk reserve.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageSection {
    /// The size of the block cache for the Raft log and the index, in bytes.
    #[serde(deserialize_with = "values::size")]
    pub cache: u64,
    /// Bytes of memory for small files that are read often.
    #[serde(deserialize_with = "values::size")]
    pub file_cache: u64,
    /// Disk space to keep free, in bytes; `None` derives it from the disk's size.
    #[serde(default, deserialize_with = "values::optional_size")]
    pub reserve: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogSection {
    pub format: LogFormat,
    /// A filter in the syntax of `tracing_subscriber::EnvFilter`.
    pub level: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    Text,
    Json,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftSection {
    #[serde(deserialize_with = "values::duration")]
    pub heartbeat: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub election_min: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub election_max: Duration,
    /// Log entries between two snapshots.
    pub snapshot_after: u64,
    /// Log bytes between two snapshots, if reached before `snapshot_after`.
    #[serde(deserialize_with = "values::size")]
    pub snapshot_after_bytes: u64,
    /// Log bytes retained although a snapshot covers them.
    #[serde(deserialize_with = "values::size")]
    pub keep_log: u64,
    /// Maximum time for which `keep_log` is retained.
    #[serde(deserialize_with = "values::duration")]
    pub keep_log_for: Duration,
    /// Bytes of a snapshot that one request carries.
    #[serde(deserialize_with = "values::size")]
    pub snapshot_piece: u64,
    /// A switch for tests: added to every sync of the log.
    #[serde(deserialize_with = "values::duration")]
    pub sync_delay: Duration,
}

/// Switches for tests.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TestSection {
    /// The bug to inject into this process.
    #[serde(deserialize_with = "values::injected_bug_name")]
    pub plant: Option<InjectedBug>,
    /// The length of a day in lifecycle rules.
    #[serde(deserialize_with = "values::duration")]
    pub lifecycle_day: Duration,
}

impl DirectoryConfig {
    /// The policy that a cluster starts with.
    pub fn bootstrap_policy(&self) -> Policy {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Policy {
            copies: self.replication.copies,
            garbage_linger_ms: ms(self.garbage.linger),
            garbage_grace_ms: ms(self.garbage.grace),
            garbage_quarantine_ms: Some(ms(self.garbage.quarantine)),
            min_copies: Some(self.replication.min_copies),
            raises_copies: self.replication.grow,
            raises_min_copies: self.replication.grow,
            ..Policy::default()
        }
        .without_explicit_defaults()
    }
}

/// Configuration of a file server.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileServerConfig {
    pub server: ServerSection,
    pub store: StoreSection,
    pub cluster: FileServerClusterSection,
    pub scrub: ScrubSection,
    pub connections: ConnectionsSection,
    #[serde(default)]
    metrics: MetricsSection,
    pub log: LogSection,
    pub test: TestSection,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerSection {
    /// Empty if `data_dirs` is set.
    #[serde(default, deserialize_with = "values::path")]
    pub data_dir: PathBuf,
    /// One folder for each disk; empty if `data_dir` is set.
    #[serde(default, deserialize_with = "values::paths")]
    pub data_dirs: Vec<PathBuf>,
    #[serde(default)]
    pub allow_shared_file_system: bool,
    pub listen: SocketAddr,
    #[serde(default)]
    advertise: Option<MemberUrl>,
    pub zone: String,
    /// The name of the server's machine. If it is empty, the host of the advertised URL is used.
    pub machine: String,
    /// Maximum bytes stored per disk; `None` selects the disk's size.
    #[serde(default, deserialize_with = "values::optional_size")]
    pub capacity: Option<u64>,
}

impl ServerSection {
    /// `data_dirs`, or else `data_dir`.
    pub fn folders(&self) -> &[PathBuf] {
        if self.data_dirs.is_empty() { std::slice::from_ref(&self.data_dir) } else { &self.data_dirs }
    }

    /// The url at which directory nodes and other file servers reach this one.
    pub fn advertise(&self) -> MemberUrl {
        self.advertise.clone().unwrap_or_else(|| MemberUrl::of(self.listen))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileServerClusterSection {
    /// The directory nodes that the server registers with and sends heartbeats to.
    pub directory: Vec<MemberUrl>,
    /// The file with the join token that admits a new server.
    #[serde(default, deserialize_with = "values::optional_path")]
    pub join_token_file: Option<PathBuf>,
}

/// Settings of a file server's blob store.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreSection {
    /// Blobs up to this many bytes are packed; zero disables packing.
    #[serde(deserialize_with = "values::size")]
    pub pack_below: u64,
}

/// Settings of the background verification of stored data.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubSection {
    /// The duration of one full pass; zero disables automatic scrubs.
    #[serde(deserialize_with = "values::duration")]
    pub interval: Duration,
    /// Maximum read rate, in bytes per second.
    #[serde(deserialize_with = "values::size")]
    pub max_rate: u64,
}
