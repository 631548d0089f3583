//! Which of a node's files a recovery trusts, and when it may run again.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::{contents, kill_nodes, recover, run, setup, wait_for_generation, wait_readable, write};
use ringmaster_harness::{Cluster, files_below, until};

/// A stopped node that has `/file` and a snapshot, and a log that is purged or complete.
async fn with_a_snapshot(purges: bool) -> Cluster {
    let setup = setup(1, 1).with("RINGMASTER__RAFT__SNAPSHOT_AFTER", 20);
    let mut cluster = Cluster::set_up(if purges { setup.with("RINGMASTER__RAFT__KEEP_LOG", 0) } else { setup }).await;
    write(&cluster, 0, "/file").await;
    let mut folders = 0;
    until("there is a snapshot", async || {
        folders += 1;
        cluster.post_with_retry(&cluster.admin, 0, "/mkdir", &json!({"path": format!("/folder-{folders}")})).await;
        let name = if purges { "ringmaster_raft_purged_index" } else { "ringmaster_raft_snapshot_index" };
        cluster.metric(0, name).await > 0
    })
    .await;
    kill_nodes(&mut cluster);
    cluster
}

/// Creates the marker that a node writes when a quorum contradicts its state.
fn contradict(data: &Path) {
    let current = fs::read_to_string(data.join("state/current")).expect("a state");
    fs::write(data.join("state").join(current.trim()).join("DISAGREES"), "outvoted").expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshot_of_a_contradicted_state_is_not_used() {
    let cluster = with_a_snapshot(true).await;
    let data = &cluster.nodes[0].data;
    contradict(data);
    let before = contents(data);
    run(&cluster, "ringmaster cluster recover directory-1 --yes").refused("this state disagreed with the other nodes");
    assert!(contents(data) == before, "the refusal has changed the folder");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_complete_log_is_replayed_without_the_snapshot() {
    let mut cluster = with_a_snapshot(false).await;
    let data = cluster.nodes[0].data.clone();
    contradict(&data);
    // A snapshot shares its table files with the state, and so their damage.
    let mut tables = files_below(&data.join("snapshots"));
    tables.retain(|file| file.extension().is_some_and(|extension| extension == "sst"));
    assert!(!tables.is_empty());
    for table in tables {
        let length = fs::read(&table).expect("read").len();
        fs::write(table, vec![0xff; length]).expect("written");
    }
    assert!(recover(&cluster, 0)["warnings"][0].as_str().is_some_and(|it| it.contains("rebuilt")));
    cluster.nodes[0].start();
    wait_readable(&cluster, 0, "/file").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_index_restore_continues_and_an_accepted_one_can_be_recovered_again() {
    let mut cluster = Cluster::set_up(setup(1, 1)).await;
    write(&cluster, 0, "/file").await;
    run(&cluster, "ringmaster backup index --index-only").succeeded();
    kill_nodes(&mut cluster);
    // Simulates a restore that was killed while it wrote `node.json`.
    run(&cluster, "mv directory-1 aside; mkdir -p directory-1/recovery.tmp; echo { >directory-1/node.new").succeeded();
    run(&cluster, "ringmaster directory --config directory-1.toml").refused("was interrupted");
    run(&cluster, "ringmaster restore index --index-only --config directory-1.toml").succeeded();
    run(&cluster, "ringmaster cluster recover directory-1 --yes").refused("recovered already");
    cluster.nodes[0].start();
    wait_readable(&cluster, 0, "/file").await;
    run(&cluster, "ringmaster safe-mode off --yes").succeeded();

    // A file server asks for another recovery if the node's disk is rolled back later.
    kill_nodes(&mut cluster);
    let generation = recover(&cluster, 0)["generation"].clone();
    assert!(generation.as_str().is_some_and(|it| it.starts_with("2-")), "{generation}");
    cluster.nodes[0].start();
    wait_for_generation(&cluster, &generation).await;
    wait_readable(&cluster, 0, "/file").await;
}
