//! Validates the ranges and the mutual consistency of ports, URLs, members and durations.

mod edge;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tracing_subscriber::EnvFilter;

use super::{ConfigError, ConnectionsSection, DirectoryConfig, FileServerConfig, LogSection, ServerSection};

const MIN_SNAPSHOT_AFTER_BYTES: u64 = 1 << 20;
/// The longest duration that makes sense for anything here; longer ones are mistakes such as "30d" for "30s".
const MAX_DURATION: Duration = Duration::from_secs(30 * 24 * 3600);
/// With a smaller cache, each read would evict the blocks that the next one needs.
const MIN_CACHE_BYTES: u64 = 8 << 20;
/// `cluster.name` is shown in tables and used as a metric label.
const MAX_NAME_BYTES: usize = 64;
/// The length of a DNS name, because Kubernetes node names serve as zones.
const MAX_ZONE_BYTES: usize = 253;
/// Small blobs that are packed into shared files are buffered in memory, so their size is limited.
const MAX_PACKED_BYTES: u64 = 1 << 20;
const MIN_CAPACITY: u64 = 1 << 20;
/// The scrubber's own minimum rate, in bytes per second.
const MIN_SCRUB_RATE: u64 = 1 << 20;

/// Each disk has its own threads, memory and share of the connections.
const MAX_DISKS: usize = 64;

/// Connections are divided between unauthenticated clients, users and cluster members. With a lower limit, each group
/// would get only a few.
const MIN_CONNECTIONS: u64 = 16;

/// Enough for a few complete JSON bodies.
const MIN_UNFINISHED_BYTES: u64 = 4 << 20;

#[derive(Default)]
struct ConfigProblems(Vec<String>);

impl ConfigProblems {
    fn require(&mut self, condition: bool, message: impl FnOnce() -> String) {
        if !condition {
            self.0.push(message());
        }
    }

    fn finish(self) -> Result<(), ConfigError> {
        if self.0.is_empty() { Ok(()) } else { Err(ConfigError(self.0)) }
    }

    /// Checks only the paths. Links and file systems are examined when a disk is opened, because that can hang.
    fn disks(&mut self, server: &ServerSection) {
        let (has_one, count) = (!server.data_dir.as_os_str().is_empty(), server.data_dirs.len());
        self.require(!has_one || count == 0, || {
            "`server.data_dir` and `server.data_dirs` are both set: move the first into the list".into()
        });
        self.require(has_one || (1..=MAX_DISKS).contains(&count), || {
            format!("`server.data_dirs` has {count} entries: list 1 to {MAX_DISKS} folders, one for each disk")
        });
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let paths: Vec<PathBuf> = server.data_dirs.iter().take(MAX_DISKS).map(absolute).collect();
        for (at, path) in paths.iter().enumerate() {
            // A path that starts with another one may still lead outside of it, if the rest contains `..`.
            let is_inside = |inner: &PathBuf, outer: &PathBuf| {
                inner.strip_prefix(outer).is_ok_and(|rest| rest.iter().all(|part| part != ".."))
            };
            match paths[..at].iter().find(|other| is_inside(path, other) || is_inside(other, path)) {
                Some(other) if other == path => {
                    self.0.push(format!("`server.data_dirs` lists {} twice: list each disk only once", path.display()));
                }
                Some(other) => self.0.push(format!(
                    "`server.data_dirs` lists {} and {}, which are nested: list one folder for each disk, none inside \
                     another",
                    other.display(),
                    path.display()
                )),
                None => {}
            }
        }
    }

    fn listen(&mut self, key: &str, address: SocketAddr) {
        self.require(address.port() != 0, || {
            format!("`{key}` is {address}: port 0 selects a different port at each start; set a fixed port")
        });
    }

    fn advertise(&mut self, key: &str, url: &str, is_unspecified: bool) {
        self.require(!is_unspecified, || {
            format!(
                "`{key}` is {url}, which other machines cannot connect to: set `{key}` to this machine's name or \
                 address"
            )
        });
    }

    fn name(&mut self, key: &str, name: &str, max_bytes: usize) {
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        self.require(name.len() <= max_bytes && name.chars().all(plain), || {
            format!("`{key}` is \"{name}\": use up to {max_bytes} letters, digits, dashes, underscores and dots")
        });
    }

    fn log(&mut self, log: &LogSection) {
        if let Err(error) = EnvFilter::builder().parse(&log.level) {
            let level = &log.level;
            self.0.push(format!(
                "`log.level` is \"{level}\" ({error}): use error, warn, info, debug or trace, or a filter such as info,ringmaster=debug"
            ));
        }
    }

    fn connections(&mut self, connections: &ConnectionsSection) {
        let seconds = Duration::from_secs;
        self.require(connections.max.is_none_or(|max| max >= MIN_CONNECTIONS), || {
            format!(
                "`connections.max` is {}: use {MIN_CONNECTIONS} or more, or leave it out",
                connections.max.unwrap_or_default()
            )
        });
        self.at_least("connections.head", connections.head, seconds(1));
        self.at_least("connections.idle", connections.idle, seconds(1));
        self.at_least("connections.stall", connections.stall, seconds(1));
        self.at_least("connections.pause", connections.pause, seconds(1));
        self.require(connections.slowest > 0, || {
            "`connections.slowest` is 0, which disables the minimum transfer rate: use 1 or more; the default is \
             \"1KiB\""
                .into()
        });
    }

    fn at_least(&mut self, key: &str, value: Duration, min: Duration) {
        self.require(value >= min && value <= MAX_DURATION, || {
            format!(
                "`{key}` is {}: use between {} and {}",
                humantime_serde::re::humantime::format_duration(value),
                humantime_serde::re::humantime::format_duration(min),
                humantime_serde::re::humantime::format_duration(MAX_DURATION),
            )
        });
    }
}

pub(super) fn directory(config: &DirectoryConfig) -> Result<(), ConfigError> {
    let mut problems = ConfigProblems::default();
    let node = &config.node;
    problems.require(node.id > 0, || "`node.id` is 0: number the nodes from 1".into());
    problems.listen("node.listen", node.listen);
    problems.listen("node.peer_listen", node.peer_listen);
    problems.require(node.listen != node.peer_listen, || {
        format!("`node.listen` and `node.peer_listen` are both {}: give each its own port", node.listen)
    });
    let taken = [("node.listen", node.listen), ("node.peer_listen", node.peer_listen)];
    edge::metrics(config.metrics_listen(), config.metrics_token_file(), &taken, &mut problems);
    edge::users(config, &mut problems);
    let taken = [taken[0], taken[1], ("metrics.listen", config.metrics_listen())];
    edge::s3(&config.s3, &taken, &mut problems);
    edge::oidc(&config.oidc, &mut problems);
    problems.advertise("node.advertise", node.advertise().as_str(), node.advertise().is_unspecified());
    problems.advertise("node.peer_advertise", node.peer_advertise().as_str(), node.peer_advertise().is_unspecified());
    problems.name("cluster.name", &config.cluster.name, MAX_NAME_BYTES);
    problems.require(!config.cluster.name.is_empty(), || "`cluster.name` is empty: give the cluster a name".into());
    members(config, &mut problems);

    problems.require((1..=5).contains(&config.replication.copies), || {
        format!("`replication.copies` is {}: use 1 to 5", config.replication.copies)
    });
    problems.require((1..=5).contains(&config.replication.min_copies), || {
        format!("`replication.min_copies` is {}: use 1 to 5", config.replication.min_copies)
    });
    problems.require((10..=98).contains(&config.placement.high_water), || {
        format!("`placement.high_water` is {}: use 10 to 98, in percent", config.placement.high_water)
    });
    let ms = Duration::from_millis;
    problems.at_least("replication.interval", config.replication.interval, ms(10));
    problems.require((1..=64).contains(&config.replication.streams), || {
        format!("`replication.streams` is {}: use 1 to 64", config.replication.streams)
    });
    for (key, value) in [
        ("replication.server_bandwidth", config.replication.server_bandwidth),
        ("replication.bandwidth", Some(config.replication.bandwidth)),
    ] {
        let Some(value) = value else { continue };
        problems.require(value >= 64 * 1024, || format!("`{key}` is {value} bytes per second: use 64KiB or more"));
    }
    problems.at_least("garbage.linger", config.garbage.linger, ms(0));
    problems.at_least("garbage.grace", config.garbage.grace, ms(0));
    problems.at_least("garbage.quarantine", config.garbage.quarantine, ms(0));
    problems.at_least("detection.heartbeat", config.detection.heartbeat, ms(10));
    problems.at_least("detection.lone_after", config.detection.lone_after, ms(0));
    problems.at_least("detection.out_after", config.detection.out_after, ms(0));
    let (heartbeat, dead_after) = (config.detection.heartbeat, config.detection.dead_after);
    problems.require(dead_after > heartbeat && dead_after <= MAX_DURATION, || {
        format!(
            "`detection.dead_after` is {}, which is not more than `detection.heartbeat`, {}: every file server would \
             be considered down between two heartbeats; use several times the heartbeat interval",
            humantime_serde::re::humantime::format_duration(dead_after),
            humantime_serde::re::humantime::format_duration(heartbeat),
        )
    });
    problems.require(config.limits.max_file_bytes > 0, || {
        "`limits.max_file_bytes` is 0: no file could be stored; the default is \"5TiB\"".into()
    });
    problems.require(config.storage.cache >= MIN_CACHE_BYTES, || {
        format!("`storage.cache` is {} bytes: use 8MiB or more; the default is \"160MiB\"", config.storage.cache)
    });
    problems.connections(&config.connections);
    problems.require(config.connections.unfinished >= MIN_UNFINISHED_BYTES, || {
        format!("`connections.unfinished` is {} bytes: use 4MiB or more", config.connections.unfinished)
    });
    for (key, value) in [
        ("logins.account_failures", config.logins.account_failures),
        ("logins.address_failures", config.logins.address_failures),
    ] {
        problems.require(value > 0, || format!("`{key}` is 0, which allows no failed login: use 1 or more"));
    }
    problems.require(config.logins.address_signups > 0, || {
        "`logins.address_signups` is 0: use 1 or more; to disable signups, set the policy's signup_mode to closed"
            .into()
    });
    let shedding = &config.shedding;
    for (key, value) in [
        ("shedding.reads", shedding.reads),
        ("shedding.writes", shedding.writes),
        ("shedding.uploads", shedding.uploads),
        ("shedding.downloads", shedding.downloads),
        ("shedding.listings", shedding.listings),
        ("shedding.logins", shedding.logins),
    ] {
        problems
            .require(value > 0, || format!("`{key}` is 0, which rejects every request of this class: use 1 or more"));
    }
    problems.at_least("logins.longest_wait", config.logins.longest_wait, ms(1000));
    problems.log(&config.log);

    let raft = &config.raft;
    problems.at_least("raft.heartbeat", raft.heartbeat, ms(5));
    // openraft gets half of each election timeout, in whole milliseconds, and requires these strict inequalities.
    let (min_half, max_half) = (raft.election_min.as_millis() / 2, raft.election_max.as_millis() / 2);
    problems.require(min_half > raft.heartbeat.as_millis(), || {
        "`raft.election_min` is not more than twice `raft.heartbeat`: one late heartbeat would start an election; use \
         at least three times the heartbeat interval"
            .into()
    });
    problems.require(max_half > min_half && raft.election_max <= MAX_DURATION, || {
        "`raft.election_max` is too close to `raft.election_min` or below it: equal election timeouts cause split \
         votes; increase `raft.election_max`"
            .into()
    });
    problems
        .require(raft.snapshot_after > 0, || "`raft.snapshot_after` is 0: use 1 or more; the default is 50000".into());
    problems.require(raft.snapshot_after_bytes >= MIN_SNAPSHOT_AFTER_BYTES, || {
        "`raft.snapshot_after_bytes` is less than 1MiB: snapshots would be too frequent; the default is \"256MiB\""
            .into()
    });
    problems.require((1..=8 << 20).contains(&raft.snapshot_piece), || {
        "`raft.snapshot_piece` is not between 1B and 8MiB: the default is \"1MiB\"".into()
    });
    problems.require(raft.sync_delay <= Duration::from_secs(1), || "`raft.sync_delay` is more than a second".into());
    problems.finish()
}

fn members(config: &DirectoryConfig, problems: &mut ConfigProblems) {
    let (node, cluster) = (&config.node, &config.cluster);
    problems.require(!cluster.members.is_empty(), || {
        "`cluster.members` is empty: add one [[cluster.members]] block with id, url and peer for each initial member"
            .into()
    });
    let (mut ids, mut urls) = (BTreeSet::new(), BTreeSet::new());
    for member in &cluster.members {
        problems.require(member.id > 0, || "`cluster.members` has the id 0: number the nodes from 1".into());
        problems.require(ids.insert(member.id), || {
            format!("`cluster.members` lists id {} twice: give each member its own id", member.id)
        });
        let (url, peer) = (&member.url, &member.peer);
        for (url, unspecified) in [(url.as_str(), url.is_unspecified()), (peer.as_str(), peer.is_unspecified())] {
            let place = url.split_once("://").map_or(url, |(_, place)| place);
            problems.require(urls.insert(place), || {
                format!("`cluster.members` uses {place} twice: every url and peer address must be unique")
            });
            problems.advertise("cluster.members", url, unspecified);
        }
    }
    let listed = cluster.members.iter().find(|member| member.id == node.id);
    match listed {
        None => problems.require(cluster.join || cluster.members.is_empty(), || {
            let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
            format!(
                "`node.id` is {}, but `cluster.members` lists {}: add this node to the list, or set `join = true` \
                 under [cluster] to join a running cluster",
                node.id,
                ids.join(", ")
            )
        }),
        Some(_) if cluster.join => problems.0.push(format!(
            "`cluster.join` is true, but node {} is listed in `cluster.members`: list only the members that are \
             already in the cluster",
            node.id
        )),
        Some(member) => {
            for (what, key, listed, own) in [
                ("url", "node.advertise", member.url.as_str(), node.advertise().to_string()),
                ("peer", "node.peer_advertise", member.peer.as_str(), node.peer_advertise().to_string()),
            ] {
                problems.require(listed == own, || {
                    format!(
                        "`cluster.members` gives node {} the {what} {listed}, but `{key}` is {own}: make them the same",
                        node.id
                    )
                });
            }
        }
    }
}

pub(super) fn file_server(config: &FileServerConfig) -> Result<(), ConfigError> {
    let mut problems = ConfigProblems::default();
    let server = &config.server;
    problems.disks(server);
    problems.listen("server.listen", server.listen);
    let taken = [("server.listen", server.listen)];
    edge::metrics(config.metrics_listen(), config.metrics_token_file(), &taken, &mut problems);
    problems.advertise("server.advertise", server.advertise().as_str(), server.advertise().is_unspecified());
    problems.name("server.zone", &server.zone, MAX_ZONE_BYTES);
    problems.require(ringmaster_domain::placement::is_machine_name(&server.machine), || {
        format!("`server.machine` is \"{}\": {}", server.machine, ringmaster_domain::placement::MACHINE_NAME_RULE)
    });
    if let Some(capacity) = server.capacity {
        problems.require(capacity >= MIN_CAPACITY, || {
            format!("`server.capacity` is {capacity} bytes: use at least \"1MiB\", or omit it to use the whole disk")
        });
    }
    problems.require(config.store.pack_below <= MAX_PACKED_BYTES, || {
        format!(
            "`store.pack_below` is {} bytes: use at most \"1MiB\", because packed blobs are buffered in memory",
            config.store.pack_below
        )
    });
    problems.require(config.scrub.max_rate >= MIN_SCRUB_RATE, || {
        format!(
            "`scrub.max_rate` is {} bytes: use at least \"1MiB\"; to disable scrubbing, set `scrub.interval = \"0s\"`",
            config.scrub.max_rate
        )
    });
    if !config.scrub.interval.is_zero() {
        problems.at_least("scrub.interval", config.scrub.interval, Duration::from_secs(1));
    }
    problems.require(!config.cluster.directory.is_empty(), || {
        "`cluster.directory` is empty: list the peer URLs of the directory nodes".into()
    });
    let mut seen = BTreeSet::new();
    for url in &config.cluster.directory {
        problems.require(seen.insert(url), || format!("`cluster.directory` lists {url} twice"));
        problems.require(*url != server.advertise(), || {
            format!("`cluster.directory` lists {url}, which is this file server itself: list the directory nodes")
        });
        problems.advertise("cluster.directory", url.as_str(), url.is_unspecified());
    }
    problems.connections(&config.connections);
    problems.log(&config.log);
    problems.finish()
}
