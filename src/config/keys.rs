//! The single definition of every configuration key: its type, default and description. Loading, error messages and the
//! reference in `docs/operate/configuration.md` all use these two tables, so they cannot disagree.

mod edge;
mod maintenance;
mod oidc;
mod s3;
mod shedding;

use std::fmt::Write as _;

use edge::{INSECURE, METRICS_LISTEN, METRICS_TOKEN_FILE, TLS_CERTIFICATE, TLS_KEY, TRUSTED_PROXIES};

/// The prefix of environment variables that set keys. The double underscore keeps them apart from `RINGMASTER_URL`
/// and the like, which belong to the command line client.
pub const ENV_PREFIX: &str = "RINGMASTER__";

/// The type of a key's value, which determines how an environment variable or a flag is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigValueType {
    Integer,
    Boolean,
    Text,
    Path,
    /// `ip:port` to bind.
    Address,
    /// `http://host:port` or `https://host:port` for others to call.
    Url,
    Urls,
    Duration,
    Size,
    Choice(&'static [&'static str]),
    Members,
    /// IP addresses and CIDR networks.
    Networks,
    /// Browser origins, or `*`.
    Origins,
    /// A list of strings, separated by commas in an environment variable.
    Texts,
    Webhooks,
}

impl ConfigValueType {
    /// Describes the expected value for an error message.
    pub fn expected(self) -> String {
        match self {
            Self::Integer => "an integer".into(),
            Self::Boolean => "true or false".into(),
            Self::Text => "text in quotes".into(),
            Self::Path => "a path in quotes".into(),
            Self::Address => "an IP address with a port, such as \"127.0.0.1:3041\"".into(),
            Self::Url => "a URL, such as \"http://10.0.0.1:3041\"".into(),
            Self::Urls => "a list of URLs, such as [\"http://10.0.0.1:3041\", \"http://10.0.0.2:3041\"]".into(),
            Self::Duration => "a duration in quotes, such as \"30s\", \"15m\" or \"100ms\"".into(),
            Self::Size => "a size, such as \"1GiB\", \"500MB\" or a number of bytes".into(),
            Self::Networks => "a list of addresses and networks, such as [\"10.0.0.5\", \"10.1.0.0/16\"]".into(),
            Self::Origins => "a list of origins, such as [\"https://photos.example.org\"], or [\"*\"]".into(),
            Self::Texts => "a list of strings, such as [\"one\", \"two\"]".into(),
            Self::Webhooks => "a list of webhooks, such as [{name=\"app\", url=\"https://app.example/events\"}]".into(),
            Self::Choice(choices) => {
                choices.iter().map(|choice| format!("\"{choice}\"")).collect::<Vec<_>>().join(" or ")
            }
            Self::Members => {
                "a list of members, such as [{id=1, url=\"http://10.0.0.1:3041\", peer=\"https://10.0.0.1:4041\"}]"
                    .into()
            }
        }
    }

    fn type_name(self) -> String {
        match self {
            Self::Integer => "number".into(),
            Self::Boolean => "boolean".into(),
            Self::Text => "text".into(),
            Self::Path => "path".into(),
            Self::Address => "ip:port".into(),
            Self::Url => "url".into(),
            Self::Urls => "list of urls".into(),
            Self::Duration => "duration".into(),
            Self::Size => "size".into(),
            Self::Choice(choices) => choices.iter().map(|c| format!("`{c}`")).collect::<Vec<_>>().join(" or "),
            Self::Members => "list of `{id, url, peer}`".into(),
            Self::Networks => "list of addresses and networks".into(),
            Self::Origins => "list of origins".into(),
            Self::Texts => "list of strings".into(),
            Self::Webhooks => "list of `{name, url, token_file, ca_file, users, format}`".into(),
        }
    }
}

/// The default of a configuration key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigDefault {
    /// Loading fails unless the key is set.
    Required,
    /// The key has no default. The text explains the effect in the reference.
    Absent(&'static str),
    /// The default, in the syntax of an environment variable.
    Value(&'static str),
}

/// One configuration key.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    /// The dotted name, such as `replication.interval`.
    pub name: &'static str,
    pub takes: ConfigValueType,
    pub default: ConfigDefault,
    pub about: &'static str,
    /// A switch for tests, left out of the reference and of suggestions.
    pub hidden: bool,
}

impl ConfigKey {
    /// The environment variable that sets this key.
    pub fn variable(&self) -> String {
        format!("{ENV_PREFIX}{}", self.name.to_uppercase().replace('.', "__"))
    }
}

/// Which kind of process a configuration is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessRole {
    Directory,
    FileServer,
}

impl ProcessRole {
    pub const fn keys(self) -> &'static [ConfigKey] {
        match self {
            Self::Directory => DIRECTORY,
            Self::FileServer => FILE_SERVER,
        }
    }

    pub fn key(self, name: &str) -> Option<&'static ConfigKey> {
        self.keys().iter().find(|key| key.name == name)
    }

    pub const fn other(self) -> Self {
        match self {
            Self::Directory => Self::FileServer,
            Self::FileServer => Self::Directory,
        }
    }

    /// The role's name in messages, such as "file server".
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Directory => "directory node",
            Self::FileServer => "file server",
        }
    }

    /// The subcommand of `ringmaster` that runs this role.
    pub const fn command(self) -> &'static str {
        match self {
            Self::Directory => "directory",
            Self::FileServer => "fileserver",
        }
    }

    /// The section that no file of the other role has.
    pub(super) const fn section(self) -> &'static str {
        match self {
            Self::Directory => "node",
            Self::FileServer => "server",
        }
    }
}

const fn key(name: &'static str, takes: ConfigValueType, default: ConfigDefault, about: &'static str) -> ConfigKey {
    ConfigKey { name, takes, default, about, hidden: false }
}

use ConfigDefault::{Absent, Required, Value};
use ConfigValueType::{Address, Boolean, Choice, Duration, Integer, Members, Path, Size, Text, Url, Urls};

const LOG_FORMAT: ConfigKey =
    key("log.format", Choice(&["text", "json"]), Value("text"), "format of the log on standard error");
const LOG_LEVEL: ConfigKey =
    key("log.level", Text, Value("info"), "level, or a filter such as `info,ringmaster::consensus=debug`");
const SECRET_FILE: ConfigKey = key(
    "cluster.secret_file",
    Path,
    Required,
    "file with the cluster secret (64 hex digits) that all directory nodes share; further lines hold \
     other trusted keys",
);

const CONNECTIONS_HEAD: ConfigKey = key("connections.head", Duration, Value("10s"), "timeout for request headers");
const CONNECTIONS_IDLE: ConfigKey = key("connections.idle", Duration, Value("60s"), "idle connection timeout");
const CONNECTIONS_SLOWEST: ConfigKey =
    key("connections.slowest", Size, Value("1KiB"), "minimum body bytes/s, if unauthenticated");
const CONNECTIONS_STALL: ConfigKey =
    key("connections.stall", Duration, Value("30s"), "response read timeout, if unauthenticated");

const TEST_INJECTED_BUG: ConfigKey =
    ConfigKey { hidden: true, ..key("test.plant", Text, Value(""), "for tests: the bug to inject into this process") };

const TEST_LIFECYCLE_DAY: ConfigKey = ConfigKey {
    hidden: true,
    ..key("test.lifecycle_day", Duration, Value("24h"), "for tests: the length of a day in lifecycle rules")
};

const DIRECTORY: &[ConfigKey] = &[
    INSECURE,
    TRUSTED_PROXIES,
    key("node.id", Integer, Required, "node id, from 1; never reuse one"),
    key("node.data_dir", Path, Required, "folder for the Raft log and the index"),
    key("node.listen", Address, Required, "client listen address"),
    key("node.advertise", Url, Absent("`http://` and `node.listen`"), "URL at which clients reach this node"),
    key("node.peer_listen", Address, Required, "listen address for cluster members; always TLS"),
    key(
        "node.peer_advertise",
        Url,
        Absent("`https://` and `node.peer_listen`"),
        "URL at which members reach this node",
    ),
    key("cluster.name", Text, Value("ringmaster"), "display name"),
    SECRET_FILE,
    key("cluster.members", Members, Required, "initial members; the same on every node"),
    key("cluster.join", Boolean, Value("false"), "join a running cluster instead of forming one"),
    maintenance::REPLICATION_INTERVAL,
    maintenance::REPLICATION_COPIES,
    maintenance::REPLICATION_MIN_COPIES,
    maintenance::REPLICATION_GROW,
    maintenance::REPLICATION_STREAMS,
    maintenance::REPLICATION_SERVER_BANDWIDTH,
    maintenance::REPLICATION_BANDWIDTH,
    maintenance::PLACEMENT_BY,
    maintenance::PLACEMENT_HIGH_WATER,
    key("garbage.linger", Duration, Value("15m"), "time a deleted copy stays on disk for running reads (initial)"),
    key("garbage.grace", Duration, Value("1h"), "age at which an unreferenced blob is an orphan (initial)"),
    maintenance::GARBAGE_QUARANTINE,
    key("garbage.inventory", Duration, Value("30m"), "interval between file server inventories"),
    maintenance::DETECTION_HEARTBEAT,
    maintenance::DETECTION_DEAD_AFTER,
    maintenance::DETECTION_LONE_AFTER,
    maintenance::DETECTION_OUT_AFTER,
    key(
        "http.write_routing",
        Choice(&["redirect", "forward"]),
        Value("redirect"),
        "whether a follower redirects uploads with `Expect: 100-continue` to the leader",
    ),
    edge::PUBLIC_URL,
    key(
        "connections.max",
        Integer,
        Absent("1/8 of the open file limit, 64 to 16384"),
        "connection limit; one user gets half, unauthenticated clients half (1/4 of that per address)",
    ),
    CONNECTIONS_HEAD,
    CONNECTIONS_IDLE,
    CONNECTIONS_SLOWEST,
    CONNECTIONS_STALL,
    key("connections.pause", Duration, Value("10m"), "longest pause in a user's file transfer"),
    key("connections.unfinished", Size, Value("64MiB"), "memory for incomplete requests, excluding file data"),
    key(
        "logins.account_failures",
        Integer,
        Value("10"),
        "failed logins per account before exponential backoff; an address with a login in the last 30 days counts \
         separately",
    ),
    key(
        "logins.address_failures",
        Integer,
        Value("50"),
        "the same per address (IPv6: /64); also wrong secrets per imported key and address",
    ),
    key("logins.longest_wait", Duration, Value("15m"), "longest backoff; failures expire after it"),
    key("logins.address_signups", Integer, Value("20"), "open signups per address (IPv6: /64), node and hour"),
    shedding::READS,
    shedding::WRITES,
    shedding::UPLOADS,
    shedding::DOWNLOADS,
    shedding::LISTINGS,
    shedding::LOGINS,
    key("limits.max_file_bytes", Size, Value("5TiB"), "maximum file size"),
    key("storage.cache", Size, Value("160MiB"), "block cache for the index and the log; raise it for a large index"),
    key("storage.file_cache", Size, Value("32MiB"), "cache for files of up to 64 KiB; 0 disables it"),
    key(
        "storage.reserve",
        Size,
        Absent("5% of the disk, `1GiB` to `16GiB`"),
        "disk reserve; when most nodes are below it, only deletions are accepted",
    ),
    s3::LISTEN,
    s3::DOMAIN,
    s3::CORS_ORIGINS,
    s3::RETENTION,
    s3::MAX_RETENTION_DAYS,
    s3::SIGNATURE_V2,
    s3::WEBHOOKS,
    oidc::ISSUER,
    oidc::CLIENT_ID,
    oidc::CLIENT_SECRET_FILE,
    oidc::PUBLIC_URL,
    oidc::USERNAME_CLAIM,
    oidc::ADMIN_CLAIM,
    oidc::ADMIN_VALUE,
    oidc::GROUPS_CLAIM,
    oidc::GROUP_MAP,
    oidc::SIGNUP,
    oidc::SCOPES,
    oidc::USERINFO,
    oidc::ACCEPTED_CLIENTS,
    oidc::CA_FILE,
    oidc::PROXY,
    TLS_CERTIFICATE,
    TLS_KEY,
    METRICS_LISTEN,
    METRICS_TOKEN_FILE,
    LOG_FORMAT,
    LOG_LEVEL,
    key("raft.heartbeat", Duration, Value("100ms"), "leader heartbeat interval"),
    key(
        "raft.election_min",
        Duration,
        Value("300ms"),
        "minimum election timeout; at least 3 times the disk sync latency",
    ),
    key("raft.election_max", Duration, Value("500ms"), "maximum election timeout"),
    key("raft.snapshot_after", Integer, Value("50000"), "log entries between snapshots"),
    key("raft.snapshot_after_bytes", Size, Value("256MiB"), "log bytes between snapshots, if reached first"),
    key("raft.keep_log", Size, Value("1GiB"), "log retained after a snapshot for lagging nodes, disk space permitting"),
    key("raft.keep_log_for", Duration, Value("15m"), "maximum time that log is retained"),
    ConfigKey {
        hidden: true,
        ..key("raft.snapshot_piece", Size, Value("1MiB"), "for tests: snapshot bytes per request")
    },
    ConfigKey {
        hidden: true,
        ..key("raft.sync_delay", Duration, Value("0s"), "for tests: delay added to every log sync")
    },
    TEST_INJECTED_BUG,
    TEST_LIFECYCLE_DAY,
];

const FILE_SERVER: &[ConfigKey] = &[
    key("server.data_dir", Path, Required, "folder for file data, unless `server.data_dirs` is set"),
    key("server.data_dirs", ConfigValueType::Texts, Absent("none"), "one folder per disk, up to 64; reread on SIGHUP"),
    key("server.allow_shared_file_system", Boolean, Value("false"), "for trials: disks may share a file system"),
    key("server.listen", Address, Required, "listen address for cluster members"),
    key("server.advertise", Url, Absent("`https://` and `server.listen`"), "URL at which members reach this server"),
    key("server.zone", Text, Value(""), "rack or data centre, used for placement"),
    maintenance::SERVER_MACHINE,
    key("server.capacity", Size, Absent("the disk size"), "maximum bytes stored per disk"),
    key("store.pack_below", Size, Value("128KiB"), "blobs up to this size share pack files; 0 disables packing"),
    key("cluster.directory", Urls, Required, "each directory node's `node.peer_advertise`"),
    key(
        "cluster.join_token_file",
        Path,
        Absent("none: already joined"),
        "file with a single-use token from `ringmaster join-token`",
    ),
    key(
        "scrub.interval",
        Duration,
        Value("7d"),
        "period in which all stored data is verified; `0s` disables scrubbing",
    ),
    key("scrub.max_rate", Size, Value("32MiB"), "maximum bytes/s read for scrubbing"),
    key(
        "connections.max",
        Integer,
        Absent("1/4 of the open file limit, 64 to 8192"),
        "connection limit; unauthenticated clients get half",
    ),
    CONNECTIONS_HEAD,
    CONNECTIONS_IDLE,
    CONNECTIONS_SLOWEST,
    CONNECTIONS_STALL,
    key(
        "connections.pause",
        Duration,
        Value("15m"),
        "longest pause in a blob transfer; must exceed the directory nodes' value",
    ),
    METRICS_LISTEN,
    METRICS_TOKEN_FILE,
    LOG_FORMAT,
    LOG_LEVEL,
    TEST_INJECTED_BUG,
    TEST_LIFECYCLE_DAY,
];

/// The configuration reference, as Markdown tables. `docs/operate/configuration.md` holds exactly this text.
pub fn reference() -> String {
    let mut text = String::new();
    for role in [ProcessRole::Directory, ProcessRole::FileServer] {
        let mut shared = Vec::new();
        let noun = role.noun();
        let title = format!("{}{}", noun[..1].to_uppercase(), &noun[1..]);
        let _ = write!(
            text,
            "## {title} (`ringmaster {}`)\n\n| key | type | default | description |\n|---|---|---|---|\n",
            role.command()
        );
        for key in role.keys().iter().filter(|key| !key.hidden) {
            let default = match key.default {
                Required => "**required**".to_owned(),
                Absent(means) => means.to_owned(),
                Value("") => "`\"\"`".to_owned(),
                Value(value) => format!("`{value}`"),
            };
            let row = format!("| `{}` | {} | {default} | {} |\n", key.name, key.takes.type_name(), key.about);
            if text.contains(&row) {
                shared.push(format!("`{}`", key.name));
            } else {
                text.push_str(&row);
            }
        }
        if !shared.is_empty() {
            let _ = writeln!(text, "\nAs for a directory node: {}.", shared.join(", "));
        }
        text.push('\n');
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}
