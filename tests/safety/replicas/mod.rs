//! A directory node's storage: damaged files, power cuts, and replicas that disagree.

mod corruption;
mod disagreement;
mod power;
mod sweep;

use std::path::{Path, PathBuf};

use serde_json::json;

use ringmaster_harness::{Cluster, Setup, noise, until};

/// A cluster that erases orphans within seconds.
fn with_quick_garbage(setup: Setup) -> Setup {
    setup
        .with("RINGMASTER__GARBAGE__GRACE", "2s")
        .with("RINGMASTER__GARBAGE__LINGER", "1s")
        .with("RINGMASTER__GARBAGE__INVENTORY", "2s")
        .with("RINGMASTER__REPLICATION__INTERVAL", "1s")
        .without_file_cache()
}

/// The acknowledged files of a test: `/0`, `/1` and so on.
#[derive(Default)]
struct AcknowledgedFiles {
    count: u64,
}

impl AcknowledgedFiles {
    fn bytes(number: u64) -> Vec<u8> {
        noise(number, 2_000)
    }

    async fn add(&mut self, cluster: &Cluster, node: usize) {
        let call = format!("/write?path=/{}", self.count);
        let (status, response) = cluster.put_with_retry(&cluster.admin, node, &call, &Self::bytes(self.count)).await;
        assert_eq!(status, 201, "{response}");
        self.count += 1;
    }

    /// Reads every file at `node`. The node may be unavailable for a while, but must never give a wrong response.
    async fn expect_at(&self, cluster: &Cluster, node: usize, context: &str) {
        for number in 0..self.count {
            until(&format!("{context}: file {number} is readable"), async || {
                match cluster.read(&cluster.admin, node, &format!("/{number}")).await {
                    Ok(bytes) => assert!(bytes == Self::bytes(number), "{context}: file {number} has wrong bytes"),
                    Err(0 | 503) => return false,
                    Err(status) => panic!("{context}: reading file {number} gives {status}"),
                }
                true
            })
            .await;
        }
    }

    fn expect_two_copies(&self, cluster: &Cluster) {
        let on_disks = cluster.blobs_on_disks();
        for number in 0..self.count {
            let digest = ringmaster_harness::sha256(&Self::bytes(number));
            assert!(on_disks.iter().filter(|(_, _, found)| *found == digest).count() >= 2, "file {number} lost a copy");
        }
    }
}

async fn make_leader(cluster: &Cluster, node: usize) {
    until(&format!("node {} leads", node + 1), async || {
        cluster.post(&cluster.admin, node, "/admin/transfer", &json!({"node_id": node + 1})).await;
        cluster.get(node, "/cluster").await.1["leader_id"] == node + 1
    })
    .await;
}

/// The folder of the current generation of a node's state.
fn generation(data: &Path) -> PathBuf {
    data.join("state").join(std::fs::read_to_string(data.join("state/current")).expect("a state").trim())
}
