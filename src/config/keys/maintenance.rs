//! The keys for the monitoring of file servers, and for the placement, repair and deletion of copies.

use super::ConfigDefault::{Absent, Value};
use super::ConfigValueType::{Choice, Duration, Integer, Size, Text};
use super::{ConfigKey, key};

pub(super) const REPLICATION_INTERVAL: ConfigKey =
    key("replication.interval", Duration, Value("30s"), "interval between checks for missing copies");
pub(super) const REPLICATION_COPIES: ConfigKey =
    key("replication.copies", Integer, Value("2"), "copies of each file, 1 to 5 (initial)");
pub(super) const REPLICATION_MIN_COPIES: ConfigKey = key(
    "replication.min_copies",
    Integer,
    Value("1"),
    "machines with a copy before a write is acknowledged, 1 to 5, capped at `copies` (initial)",
);
pub(super) const REPLICATION_GROW: ConfigKey = key(
    "replication.grow",
    super::ConfigValueType::Boolean,
    Value("false"),
    "raise `copies` to 2 at two machines and `min_copies` at three, unless set by an admin (initial)",
);
pub(super) const GARBAGE_QUARANTINE: ConfigKey =
    key("garbage.quarantine", Duration, Value("7days"), "time an orphan is kept after it is found (initial)");
pub(super) const SERVER_MACHINE: ConfigKey = key(
    "server.machine",
    Text,
    Value(""),
    "machine name, shared by its file servers; if empty, the host of `server.advertise`",
);
pub(super) const REPLICATION_STREAMS: ConfigKey = key(
    "replication.streams",
    Integer,
    Value("2"),
    "concurrent repair and rebalancing transfers over 4 MiB per file server; they get 3/4 of its bandwidth",
);
pub(super) const REPLICATION_SERVER_BANDWIDTH: ConfigKey = key(
    "replication.server_bandwidth",
    Size,
    Absent("24MiB under client load, else unlimited"),
    "repair and rebalancing bytes/s per file server; if set, 4 times that for last copies, and the load of clients is ignored",
);
pub(super) const REPLICATION_BANDWIDTH: ConfigKey =
    key("replication.bandwidth", Size, Value("1GiB"), "the same for the whole cluster");
pub(super) const PLACEMENT_BY: ConfigKey = key(
    "placement.by",
    Choice(&["files", "room"]),
    Value("files"),
    "equal file counts, or by stored plus free bytes (`room`; always once a server has several disks); the same on every node",
);
pub(super) const PLACEMENT_HIGH_WATER: ConfigKey = key(
    "placement.high_water",
    Integer,
    Value("98"),
    "percent of capacity at which a file server is full, until 2 below; 10 to 98, the same on every node",
);
pub(super) const DETECTION_HEARTBEAT: ConfigKey =
    key("detection.heartbeat", Duration, Value("1s"), "file server heartbeat interval");
pub(super) const DETECTION_DEAD_AFTER: ConfigKey = key(
    "detection.dead_after",
    Duration,
    Value("5s"),
    "silence before the leader asks other nodes whether a file server is down",
);
pub(super) const DETECTION_LONE_AFTER: ConfigKey = key(
    "detection.lone_after",
    Duration,
    Value("1m"),
    "downtime before files with one copy left are repaired; `ring restart` overrides it",
);
pub(super) const DETECTION_OUT_AFTER: ConfigKey =
    key("detection.out_after", Duration, Value("10m"), "downtime before other files are repaired");
