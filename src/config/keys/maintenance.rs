//! The keys for the monitoring of file servers, and for the placement, repair and deletion of copies.

use super::DefaultValue::{Absent, Value};
use super::Takes::{Choice, Duration, Integer, Size, Text};
use super::{Key, key};

pub(super) const REPLICATION_INTERVAL: Key =
    key("replication.interval", Duration, Value("30s"), "how often the leader looks for missing copies");
pub(super) const REPLICATION_COPIES: Key = key(
    "replication.copies",
    Integer,
    Value("2"),
    "copies of each file, 1 to 5; read once, when the cluster is formed",
);
pub(super) const REPLICATION_MIN_COPIES: Key = key(
    "replication.min_copies",
    Integer,
    Value("1"),
    "machines that must hold a copy before a write is acknowledged, 1 to 5, in effect at most `copies`; read once, when the cluster is formed",
);
pub(super) const REPLICATION_GROW: Key = key(
    "replication.grow",
    super::Takes::Boolean,
    Value("false"),
    "raise `copies` to 2 with the second machine and `min_copies` with the third, unless an admin has set them; read once, when the cluster is formed",
);
pub(super) const GARBAGE_QUARANTINE: Key = key(
    "garbage.quarantine",
    Duration,
    Value("7days"),
    "how long a copy that no file names is kept after it was found; read once, when the cluster is formed",
);
pub(super) const SERVER_MACHINE: Key = key(
    "server.machine",
    Text,
    Value(""),
    "the machine that it runs on, shared by the file servers of all its disks; if empty, the host of `server.advertise`",
);
pub(super) const REPLICATION_STREAMS: Key = key(
    "replication.streams",
    Integer,
    Value("2"),
    "copyings of more than 4 MiB that one file server takes part in at once, for repairs and moves; they have three quarters of its bandwidth, small ones the rest and what is free",
);
pub(super) const REPLICATION_SERVER_BANDWIDTH: Key = key(
    "replication.server_bandwidth",
    Size,
    Absent("24MiB while users use the server, else what its disk gives"),
    "bytes per second that repairs and moves may read and write at one file server; four times as many for files that have one copy left",
);
pub(super) const REPLICATION_BANDWIDTH: Key = key(
    "replication.bandwidth",
    Size,
    Value("1GiB"),
    "bytes per second that repairs and moves may take of the network, all file servers together",
);
pub(super) const PLACEMENT_BY: Key = key(
    "placement.by",
    Choice(&["files", "room"]),
    Value("files"),
    "what file servers have equal parts of: `files`, or `room`, so that a disk of twice the size gets twice as many; the same at all nodes",
);
pub(super) const PLACEMENT_HIGH_WATER: Key = key(
    "placement.high_water",
    Integer,
    Value("98"),
    "percent of a file server's capacity above which it is full and gets no new copies, until it is 2 below; 10 to 98, the same at all nodes",
);
pub(super) const DETECTION_HEARTBEAT: Key = key(
    "detection.heartbeat",
    Duration,
    Value("1s"),
    "how often file servers report; they learn it when they register",
);
pub(super) const DETECTION_DEAD_AFTER: Key = key(
    "detection.dead_after",
    Duration,
    Value("5s"),
    "how long a file server may be silent before the leader asks the other nodes about it",
);
pub(super) const DETECTION_LONE_AFTER: Key = key(
    "detection.lone_after",
    Duration,
    Value("1m"),
    "how long a file server that is down is waited for before those of its files get new copies that have one copy left; `ring restart` says of one how long",
);
pub(super) const DETECTION_OUT_AFTER: Key =
    key("detection.out_after", Duration, Value("10m"), "the same of its files that have more copies left");
