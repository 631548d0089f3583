//! A cluster with each directory node in its own network namespace, and assertions for partitions.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::agreement::expect_same_state;
use crate::members::spare_with;
use crate::work::{Workload, WorkloadReport};
use ringmaster_harness::namespaces::{NamespaceNetwork, NetworkLocation};
use ringmaster_harness::{Cluster, Setup, until};

/// Longer than a node ever holds a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(11);

/// The sync delay in clusters with spare nodes. It leaves enough time for elections.
const SYNC_DELAY: (&str, &str) = ("RINGMASTER__RAFT__SYNC_DELAY", "50ms");

/// File servers and clients run in the host namespace, and reach every node unless that link is cut too.
pub(crate) struct PartitionedCluster {
    pub(crate) cluster: Cluster,
    pub(crate) islands: NamespaceNetwork,
}

impl PartitionedCluster {
    /// Starts `nodes` members and prepares `spares` more without starting them. With spares all syncs are delayed, so
    /// that a membership change lasts long enough to inject a fault.
    pub(crate) async fn start(nodes: usize, spares: usize) -> Option<Self> {
        Self::start_with(Setup::new(nodes, 2), spares).await
    }

    /// Like `start`, with the given size and settings.
    pub(crate) async fn start_with(setup: Setup, spares: usize) -> Option<Self> {
        let nodes = setup.nodes;
        let islands = NamespaceNetwork::create(nodes + spares)?;
        let setup = if spares > 0 { setup.with(SYNC_DELAY.0, SYNC_DELAY.1) } else { setup };
        let mut cluster = Cluster::prepare(&setup);
        for id in nodes + 1..=nodes + spares {
            spare_with(&mut cluster, id, vec![(SYNC_DELAY.0, SYNC_DELAY.1.to_owned())]);
        }
        let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let places: Vec<(&str, usize)> = names.iter().enumerate().map(|(at, name)| (name.as_str(), at)).collect();
        islands.assign(&mut cluster, &places);
        for node in &mut cluster.nodes[..nodes] {
            node.start();
        }
        for server in &mut cluster.servers {
            server.start();
        }
        cluster.wait_ready().await;
        cluster.admin = cluster.user("admin").await;
        cluster.wait_for_servers(setup.servers).await;
        Some(Self { cluster, islands })
    }

    /// The indexes of the running nodes that are not in `selected`.
    pub(crate) fn running_except(&self, selected: &[usize]) -> Vec<usize> {
        let nodes = self.cluster.nodes.iter().enumerate();
        nodes.filter(|(at, node)| node.is_started() && !selected.contains(at)).map(|(at, _)| at).collect()
    }

    /// Waits until all nodes of `side` agree on a leader, and returns its index.
    pub(crate) async fn leader_of(&self, side: &[usize]) -> usize {
        let mut leader = 0;
        until("the nodes of one side agree on a leader", async || {
            let mut seen = Vec::new();
            for node in side {
                seen.push(self.cluster.get(*node, "/cluster").await.1["leader_id"].as_u64());
            }
            leader = seen[0].map_or(0, |id| id as usize - 1);
            seen[0].is_some() && seen.iter().all(|id| *id == seen[0])
        })
        .await;
        leader
    }

    /// Cuts the `selected` nodes off from the other nodes, but not from clients and file servers.
    pub(crate) fn isolate(&self, selected: &[usize]) {
        let all: Vec<usize> = (0..self.cluster.nodes.len()).filter(|at| !selected.contains(at)).collect();
        self.islands.partition(selected, &all);
    }

    /// Drops the packets from node `from` to the other nodes.
    pub(crate) fn drop_outgoing(&self, from: usize) {
        for to in (0..self.cluster.nodes.len()).filter(|to| *to != from) {
            self.islands.block(NetworkLocation::Namespace(from), NetworkLocation::Namespace(to));
        }
    }

    /// Drops the packets from the other nodes to node `to`.
    pub(crate) fn drop_incoming(&self, to: usize) {
        for from in (0..self.cluster.nodes.len()).filter(|from| *from != to) {
            self.islands.block(NetworkLocation::Namespace(from), NetworkLocation::Namespace(to));
        }
    }

    pub(crate) async fn is_ready(&self, node: usize) -> bool {
        let url = format!("{}/readyz", self.cluster.url(node));
        let result = self.cluster.http.get(url).timeout(Duration::from_secs(1)).send().await;
        result.is_ok_and(|response| response.status().is_success())
    }

    /// Waits until `/readyz` of each of these nodes matches `ready`.
    pub(crate) async fn wait_ready(&self, nodes: &[usize], ready: bool) {
        for node in nodes {
            until(&format!("node {} is {}ready", node + 1, if ready { "" } else { "not " }), async || {
                self.is_ready(*node).await == ready
            })
            .await;
        }
    }

    /// Sends a request without retries. Returns the status, which is 0 without a response, and the latency.
    async fn request_once(&self, node: usize, call: &str, body: Option<Value>) -> (u16, Duration) {
        let url = format!("{}{call}", self.cluster.url(node));
        let request = match body {
            Some(body) => self.cluster.http.post(url).json(&body),
            None => self.cluster.http.get(url),
        };
        let begun = Instant::now();
        let response = request.bearer_auth(&self.cluster.admin.token).timeout(RESPONSE_TIMEOUT).send().await;
        (response.map_or(0, |response| response.status().as_u16()), begun.elapsed())
    }

    /// Creates a directory, trying the nodes of `side` until one succeeds.
    pub(crate) async fn mkdir_with_retries(&self, side: &[usize], path: &str) {
        until(&format!("{path} is made"), async || {
            for node in side {
                if matches!(self.request_once(*node, "/mkdir", Some(json!({"path": path}))).await.0, 201 | 409) {
                    return true;
                }
            }
            false
        })
        .await;
    }

    /// Commits a change in the majority, then asserts that the minority rejects reads and writes with 503 or 504.
    /// Returns the longest latency.
    pub(crate) async fn assert_minority_unavailable(
        &self,
        minority: &[usize],
        majority: &[usize],
        label: &str,
    ) -> Duration {
        let witness = format!("/witness-{label}");
        self.mkdir_with_retries(majority, &witness).await;
        let mut slowest = Duration::ZERO;
        for round in 0..2 {
            for node in minority {
                let (status, took) = self.request_once(*node, &format!("/stat?path={witness}"), None).await;
                assert!(matches!(status, 503 | 504), "node {} answers a read with {status}", node + 1);
                slowest = slowest.max(took);
                let path = format!("/{label}-{round}-{node}");
                let (status, took) = self.request_once(*node, "/mkdir", Some(json!({"path": path}))).await;
                assert!(matches!(status, 503 | 504), "node {} answers a change with {status}", node + 1);
                slowest = slowest.max(took);
            }
        }
        slowest
    }

    /// Waits for progress and stops the clients. Asserts that their history is valid and that the nodes' states match.
    pub(crate) async fn finish_and_check(mut self, work: Workload, label: &str) -> WorkloadReport {
        work.wait_for_progress().await;
        let report = work.finish(&self.cluster).await;
        report.print(label);
        report.expect_clean();
        report.expect_no_failed_request();
        expect_same_state(&mut self.cluster).await;
        report
    }
}
