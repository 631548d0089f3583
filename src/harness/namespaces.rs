//! Network namespaces that can be partitioned and reconnected at any time, in one or both directions.
//!
//! ```text
//!               host (this namespace)
//!                |
//!              router            forwards, except across a partition
//!             /  |  \
//!     machine 0  1  2 …          one namespace each
//! ```
//!
//! In the diagram, the mainland is the host and each island is a namespace. A partition is a router rule that silently
//! drops the packets from one address to another, as a broken switch would. The router has its own namespace, so these
//! rules do not affect the host. This needs root and `ip`; without them, `create` reports a skip and returns `None`.
//!
//! A one-way partition drops packets, not messages. TCP acknowledgements are lost too, so in the other direction
//! existing connections work only for a while, and new connections fail.

use std::fs::File;
use std::process::{Command, Stdio};

use crate::{Cluster, METRICS_TOKEN, write_secret};
use ringmaster_testkit::skip::skip;

const MAX_NAMESPACES: usize = 8;

/// The host or one of the namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkLocation {
    Host,
    Namespace(usize),
}

/// A router and the namespaces that it connects. They are removed on drop.
pub struct NamespaceNetwork {
    name: String,
    net: u8,
    count: usize,
    /// Reserves the subnet for this test.
    _lock: File,
}

fn ip(arguments: &str) -> Result<(), String> {
    ip_with(&arguments.split(' ').collect::<Vec<_>>())
}

fn ip_with(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new("ip").args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("ip: {error} (package iproute2)"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(format!("ip {}: {}", arguments.join(" "), stderr.trim())) }
}

impl NamespaceNetwork {
    /// Creates namespaces that can reach each other and the host. If that is not permitted, reports a skip and returns
    /// `None`.
    pub fn create(count: usize) -> Option<Self> {
        assert!(count <= MAX_NAMESPACES, "a net has four addresses for each");
        let locks = std::env::temp_dir().join("ringmaster-test-nets");
        std::fs::create_dir_all(&locks).expect("a directory for the locks of nets");
        for net in 1..250 {
            let lock = File::create(locks.join(net.to_string())).expect("a lock file");
            if lock.try_lock().is_ok() {
                let this = Self { name: format!("rm{net}"), net, count, _lock: lock };
                this.tear_down(MAX_NAMESPACES); // Left over from a killed test.
                return match this.connect() {
                    Ok(()) => Some(this),
                    Err(why) => {
                        skip("a network of its own (root, ip)", &why);
                        None
                    }
                };
            }
        }
        panic!("every net is in use: wait until other tests are done, then try again");
    }

    fn connect(&self) -> Result<(), String> {
        let (name, net) = (&self.name, self.net);
        let router = format!("{name}r");
        let forward = ["netns", "exec", &router, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward"];
        ip(&format!("netns add {router}"))?;
        ip_with(&forward)?;
        let mut steps = vec![
            format!("-n {router} link set lo up"),
            format!("link add {name}m type veth peer name main0 netns {router}"),
            format!("addr add 10.213.{net}.1/30 dev {name}m"),
            format!("link set {name}m up"),
            format!("-n {router} addr add 10.213.{net}.2/30 dev main0"),
            format!("-n {router} link set main0 up"),
        ];
        for index in 0..self.count {
            let (space, veth) = (self.namespace(index), format!("isle{index}"));
            let (own_address, gateway) =
                (self.address(NetworkLocation::Namespace(index)), format!("10.213.{net}.{}", 4 * (index + 1) + 2));
            steps.extend([
                format!("netns add {space}"),
                format!("-n {space} link set lo up"),
                format!("-n {router} link add {veth} type veth peer name eth0 netns {space}"),
                format!("-n {router} addr add {gateway}/30 dev {veth}"),
                format!("-n {router} link set {veth} up"),
                format!("-n {space} addr add {own_address}/30 dev eth0"),
                format!("-n {space} link set eth0 up"),
                format!("-n {space} route add default via {gateway}"),
                format!("route add 10.213.{net}.{}/30 via 10.213.{net}.2", 4 * (index + 1)),
            ]);
        }
        steps.iter().try_for_each(|step| ip(step))
    }

    pub fn namespace(&self, index: usize) -> String {
        format!("{}i{index}", self.name)
    }

    pub fn address(&self, location: NetworkLocation) -> String {
        let last = match location {
            NetworkLocation::Host => 1,
            NetworkLocation::Namespace(index) => 4 * (index + 1) + 1,
        };
        format!("10.213.{}.{last}", self.net)
    }

    /// Drops all packets from `from` to `to`.
    pub fn block(&self, from: NetworkLocation, to: NetworkLocation) {
        let rule = self.rule(from, to);
        // Delete any existing rule, so that repeated calls add no duplicate.
        drop(ip(&format!("-n {}r rule del {rule}", self.name)));
        ip(&format!("-n {}r rule add {rule}", self.name)).expect("nothing arrives any more");
    }

    fn rule(&self, from: NetworkLocation, to: NetworkLocation) -> String {
        format!("from {} to {} pref 100 blackhole", self.address(from), self.address(to))
    }

    /// Blocks both directions.
    pub fn cut(&self, one: NetworkLocation, other: NetworkLocation) {
        self.block(one, other);
        self.block(other, one);
    }

    /// Disconnects every namespace in `some` from every namespace in `others`.
    pub fn partition(&self, some: &[usize], others: &[usize]) {
        for one in some {
            for other in others {
                self.cut(NetworkLocation::Namespace(*one), NetworkLocation::Namespace(*other));
            }
        }
    }

    /// Removes all partitions.
    pub fn heal(&self) {
        while ip(&format!("-n {}r rule del pref 100", self.name)).is_ok() {}
    }

    /// Moves the processes named in `assignments` into their namespaces; the others stay on the host. Rewrites the
    /// loopback addresses in the configurations, which is unambiguous because each port belongs to one process.
    pub fn assign(&self, cluster: &mut Cluster, assignments: &[(&str, usize)]) {
        let mut moves = Vec::new();
        let token = cluster.dir.path().join("metrics.token");
        write_secret(&token, METRICS_TOKEN);
        for process in cluster.nodes.iter_mut().chain(&mut cluster.servers) {
            let index = assignments.iter().find(|(name, _)| process.name == *name).map(|(_, index)| *index);
            process.namespace = index.map(|index| self.namespace(index));
            let address = self.address(index.map_or(NetworkLocation::Host, NetworkLocation::Namespace));
            for port in &process.ports {
                moves.push((port.address(), port.address().replace("127.0.0.1", &address)));
            }
            process.url = process.url.replace("127.0.0.1", &address);
            if process.serves_users() {
                process.set_environment("RINGMASTER__INSECURE", "true".to_owned());
            }
            // Beyond loopback, reading metrics requires a token.
            process.set_environment("RINGMASTER__METRICS__TOKEN_FILE", token.display().to_string());
        }
        for process in cluster.nodes.iter().chain(&cluster.servers) {
            let text = std::fs::read_to_string(&process.config).expect("its configuration");
            let text = moves.iter().fold(text, |text, (old, new)| text.replace(old, new));
            std::fs::write(&process.config, text).expect("its configuration is written");
        }
    }
}

impl NamespaceNetwork {
    fn tear_down(&self, count: usize) {
        // Deleting one end of a veth pair also deletes its other end and its routes.
        drop(ip(&format!("link del {}m", self.name)));
        drop(ip(&format!("netns del {}r", self.name)));
        for index in 0..count {
            drop(ip(&format!("netns del {}", self.namespace(index))));
        }
    }
}

impl Drop for NamespaceNetwork {
    fn drop(&mut self) {
        self.tear_down(self.count);
    }
}
