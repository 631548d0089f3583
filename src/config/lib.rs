//! The configuration of directory nodes and file servers.
//!
//! Later sources override earlier ones: defaults, the TOML file, the environment (`RINGMASTER__REPLICATION__INTERVAL=5s`),
//! flags (`replication.interval=5s`). An unknown key is an error, because an ignored typo is noticed only in production.
//!
//! This crate reads and validates; it starts nothing. Start with `keys`, the table from which error messages and the
//! reference are generated. Later releases may add fields to these types: build them with `load`, not with struct literals.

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

pub use edge::{Metrics, Tls};
pub use home::expand_home;
pub use keys::{DefaultValue, ENV_PREFIX, Key, Role, Takes, reference};
pub use member_url::MemberUrl;
pub use oidc::{GroupMapping, IssuerSignup, Oidc};
pub use s3::{BucketRetention, Origins, S3};
pub use sources::{environment, environment_of};
pub use units::{has_capital_m, parse_duration, parse_size};
pub use values::BaseUrl;
pub use webhooks::{Webhook, WebhookFormat};

use ringmaster_domain::NodeId;
use ringmaster_domain::placement::LevelBy;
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
    /// Users are served in plain HTTP, also those of other machines.
    pub insecure: bool,
    /// Whose word about where requests come from is believed.
    #[serde(deserialize_with = "values::networks")]
    pub trusted_proxies: Vec<IpNet>,
    pub node: Node,
    pub cluster: DirectoryCluster,
    pub replication: Replication,
    pub placement: Placement,
    pub garbage: Garbage,
    pub detection: Detection,
    pub http: Http,
    pub connections: Connections,
    pub logins: Logins,
    pub shedding: Shedding,
    pub limits: Limits,
    pub storage: Storage,
    pub s3: S3,
    pub oidc: Oidc,
    #[serde(default)]
    tls: Tls,
    #[serde(default)]
    metrics: Metrics,
    pub log: Log,
    pub raft: Raft,
    pub test: Test,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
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

impl Node {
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
pub struct DirectoryCluster {
    pub name: String,
    #[serde(deserialize_with = "values::path")]
    pub secret_file: PathBuf,
    pub members: Vec<Member>,
    pub join: bool,
}

/// One of the first members of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    pub id: u64,
    pub url: BaseUrl,
    pub peer: MemberUrl,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replication {
    #[serde(deserialize_with = "values::duration")]
    pub interval: Duration,
    /// Only the value at bootstrap; what holds is the replicated policy.
    pub copies: u32,
    /// Likewise only the value at bootstrap.
    pub min_copies: u32,
    /// Whether `copies` and `min_copies` rise by themselves as machines join. Only the value at bootstrap counts.
    pub grow: bool,
    /// Copyings of more than 4 MiB that one file server takes part in at once.
    pub streams: u32,
    /// Bytes per second that the job reads and writes at one file server. Without it, that depends on whether users use the server.
    #[serde(default, deserialize_with = "values::optional_size")]
    pub server_bandwidth: Option<u64>,
    /// Bytes per second that the job has copied, in all.
    #[serde(deserialize_with = "values::size")]
    pub bandwidth: u64,
}

/// Which file servers new files go to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Placement {
    #[serde(deserialize_with = "values::level_by")]
    pub by: LevelBy,
    /// In percent of a server's capacity, 10 to 98.
    pub high_water: u64,
}

/// The first two are only the values at bootstrap; what holds is the replicated policy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Garbage {
    #[serde(deserialize_with = "values::duration")]
    pub linger: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub grace: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub quarantine: Duration,
    /// Between two complete inventories of a file server.
    #[serde(deserialize_with = "values::duration")]
    pub inventory: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Detection {
    #[serde(deserialize_with = "values::duration")]
    pub heartbeat: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub dead_after: Duration,
    /// For how long one that is down is waited for where one other copy counts.
    #[serde(deserialize_with = "values::duration")]
    pub lone_after: Duration,
    /// The same where more do.
    #[serde(deserialize_with = "values::duration")]
    pub out_after: Duration,
}

impl Detection {
    pub fn patience(&self) -> GracePeriods {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        GracePeriods { lone_ms: ms(self.lone_after), out_ms: ms(self.out_after) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Http {
    pub write_routing: WriteRouting,
    /// The URL that public links name, such as that of a proxy in front of all nodes.
    #[serde(default)]
    pub public_url: Option<BaseUrl>,
}

/// What a follower does with an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WriteRouting {
    /// Answers 307 with a ticket where the client says by `Expect: 100-continue` that it waits with the body, and called
    /// the node by its own address.
    Redirect,
    /// Streams the body to the file servers itself and forwards only the commit.
    Forward,
}

/// What connections may cost.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Connections {
    /// In all; a part of the descriptors where it is `None`.
    #[serde(default)]
    pub max: Option<u64>,
    /// For the head of a request.
    #[serde(deserialize_with = "values::duration")]
    pub head: Duration,
    /// Between two requests.
    #[serde(deserialize_with = "values::duration")]
    pub idle: Duration,
    /// Bytes per second of the body of a caller who has not authenticated.
    #[serde(deserialize_with = "values::size")]
    pub slowest: u64,
    /// For which such a caller may leave an answer unread.
    #[serde(deserialize_with = "values::duration")]
    pub stall: Duration,
    /// For which who has authenticated may pause.
    #[serde(deserialize_with = "values::duration")]
    pub pause: Duration,
    /// Bytes of requests that are not whole yet; of a directory node alone.
    #[serde(default, deserialize_with = "values::size")]
    pub unfinished: u64,
}

/// How many requests of each class a node has in hand at the most.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shedding {
    pub reads: u64,
    pub writes: u64,
    pub uploads: u64,
    pub downloads: u64,
    pub listings: u64,
    pub logins: u64,
}

/// Whom guessing of passwords is refused, and when.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Logins {
    /// Wrong passwords of one account before it has to wait.
    pub account_failures: u64,
    /// Wrong passwords from one address before it has to wait.
    pub address_failures: u64,
    #[serde(deserialize_with = "values::duration")]
    pub longest_wait: Duration,
    /// Accounts that an address may ask for within an hour, where anybody may make one.
    pub address_signups: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    #[serde(deserialize_with = "values::size")]
    pub max_file_bytes: u64,
}

/// The Raft log and the index on this node's disk, and what it keeps in memory.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Storage {
    /// Bytes of memory for what is read of them.
    #[serde(deserialize_with = "values::size")]
    pub cache: u64,
    /// Bytes of memory for small files that are read often.
    #[serde(deserialize_with = "values::size")]
    pub file_cache: u64,
    /// Bytes of the disk that are to stay free; a part of it where it is `None`.
    #[serde(default, deserialize_with = "values::optional_size")]
    pub reserve: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Log {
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
pub struct Raft {
    #[serde(deserialize_with = "values::duration")]
    pub heartbeat: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub election_min: Duration,
    #[serde(deserialize_with = "values::duration")]
    pub election_max: Duration,
    /// Changes between two snapshots.
    pub snapshot_after: u64,
    /// Or bytes of them, whichever comes first.
    #[serde(deserialize_with = "values::size")]
    pub snapshot_after_bytes: u64,
    /// Bytes of the log that stay though a snapshot covers them.
    #[serde(deserialize_with = "values::size")]
    pub keep_log: u64,
    /// For how long they stay.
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
pub struct Test {
    /// The bug that this process is to have.
    #[serde(deserialize_with = "values::plant")]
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
    pub server: Server,
    pub store: Store,
    pub cluster: FileServerCluster,
    pub scrub: Scrub,
    pub connections: Connections,
    #[serde(default)]
    metrics: Metrics,
    pub log: Log,
    pub test: Test,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Server {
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
    /// Empty for the host of the advertised URL.
    pub machine: String,
    /// The most bytes that it stores; as much as the disk holds where it is `None`.
    #[serde(default, deserialize_with = "values::optional_size")]
    pub capacity: Option<u64>,
}

impl Server {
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
pub struct FileServerCluster {
    /// The directory nodes that it registers with and sends heartbeats to.
    pub directory: Vec<MemberUrl>,
    /// A token by which the cluster comes to know a server that is new to it.
    #[serde(default, deserialize_with = "values::optional_path")]
    pub join_token_file: Option<PathBuf>,
}

/// How it keeps blobs.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Store {
    /// In bytes; zero for never.
    #[serde(deserialize_with = "values::size")]
    pub pack_below: u64,
}

/// How it looks for damage in what nobody reads.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scrub {
    /// Zero for never.
    #[serde(deserialize_with = "values::duration")]
    pub interval: Duration,
    /// Bytes per second.
    #[serde(deserialize_with = "values::size")]
    pub max_rate: u64,
}
