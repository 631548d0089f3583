//! Two releases in one cluster. The newer is built from this source with the feature `next-schema`, which adds a table,
//! a command and a field. `scripts/test` and `scripts/failover-test` build it and name it in `RINGMASTER_TEST_NEXT`.

use std::path::PathBuf;

use serde_json::json;

use crate::members;
use crate::signals::stop;
use crate::work::Workload;
use ringmaster_harness::{Cluster, this_release, until};
use ringmaster_testkit::skip::skip;

const CLIENTS: usize = 8;
/// The schemas of this release and of the next one.
const CURRENT: u64 = ringmaster::domain::Schema::NEWEST.0;
const NEXT: u64 = CURRENT + 1;

/// The binary of the next release. Skips the test and returns `None` if there is none.
fn next_release() -> Option<PathBuf> {
    let path = std::env::var_os("RINGMASTER_TEST_NEXT").filter(|path| !path.is_empty()).map(PathBuf::from);
    if path.is_none() {
        skip("a second release", "RINGMASTER_TEST_NEXT names none: scripts/test builds one and does");
    }
    path
}

/// Stops a node gracefully, restarts it with `binary` and waits until it is ready.
async fn change_release(cluster: &mut Cluster, node: usize, binary: &PathBuf) {
    stop(&mut cluster.nodes[node]).await;
    cluster.nodes[node].binary.clone_from(binary);
    cluster.nodes[node].start();
    cluster.wait_ready_after("a change of its release").await;
}

async fn schema(cluster: &Cluster, node: usize) -> Option<u64> {
    cluster.get(node, "/cluster").await.1["schema"].as_u64()
}

/// Uses the next schema's new command and its new field of an existing command.
async fn use_the_next_schema(cluster: &Cluster, node: usize) -> [(u16, String); 2] {
    let mut responses = Vec::new();
    for (call, path) in [("/label", "/"), ("/label/mkdir", "/labelled")] {
        let (status, reply) = cluster.post(&cluster.admin, node, call, &json!({"path": path, "label": "ours"})).await;
        responses.push((status, reply.to_string()));
    }
    responses.try_into().expect("two")
}

/// Starts a node and asserts that it exits with an error that contains `reason`.
async fn refuses_to_start(cluster: &mut Cluster, node: usize, binary: PathBuf, reason: &str) {
    let node = &mut cluster.nodes[node];
    node.binary = binary;
    node.start();
    let code = node.wait_exit().await;
    assert!(code.is_some_and(|code| code != 0), "{code:?}");
    assert!(node.log_tail().contains(reason), "{reason}:\n{}", node.log_tail());
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_is_reversible_until_the_last_node() {
    let Some(next) = next_release() else { return };
    let mut cluster = Cluster::start(3, 3).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;

    // The leader first: the order does not matter.
    let first = cluster.leader().await;
    let (second, third) = ((first + 1) % 3, (first + 2) % 3);
    change_release(&mut cluster, first, &next).await;
    change_release(&mut cluster, second, &next).await;
    work.wait_for_progress().await;
    for (status, reply) in use_the_next_schema(&cluster, first).await {
        assert_eq!(status, 400, "{reply}");
        assert!(reply.contains(&format!("schema {NEXT}")) && reply.contains("upgrade all directory nodes"), "{reply}");
    }

    // A downgrade works, because no node has committed to the next schema or written any of it.
    for node in [first, second] {
        change_release(&mut cluster, node, &this_release()).await;
    }
    work.wait_for_progress().await;
    assert_eq!(schema(&cluster, third).await, Some(CURRENT));

    // Upgrading all nodes, in another order, raises the schema automatically.
    for node in [third, first, second] {
        assert_eq!(schema(&cluster, third).await, Some(CURRENT));
        change_release(&mut cluster, node, &next).await;
        work.wait_for_progress().await;
    }
    for node in 0..3 {
        until("the schema rises on all nodes", async || schema(&cluster, node).await == Some(NEXT)).await;
    }
    // The cluster is less than a day old and no check was requested, so only the raise can trigger one.
    until("a full check follows the raise", async || cluster.get(first, "/admin/check").await.1["agree"] == true).await;
    for (status, reply) in use_the_next_schema(&cluster, second).await {
        assert!([201, 204].contains(&status), "{status} {reply}");
    }
    for node in 0..3 {
        for path in ["/", "/labelled"] {
            let (status, reply) = cluster.get(node, &format!("/label?path={path}")).await;
            assert_eq!((status, &reply["label"]), (200, &json!("ours")), "{reply}");
        }
    }
    work.wait_for_progress().await;
    let report = work.finish(&cluster).await;
    report.print("an upgrade, half of it taken back, and another one");
    report.expect_clean();
    report.expect_no_failed_request();
}

#[tokio::test(flavor = "multi_thread")]
async fn old_release_is_refused_after_the_schema_is_raised() {
    let Some(next) = next_release() else { return };
    let mut cluster = Cluster::start(3, 1).await;
    for node in 0..3 {
        change_release(&mut cluster, node, &next).await;
    }
    for node in 0..3 {
        until("the schema rises on all nodes", async || schema(&cluster, node).await == Some(NEXT)).await;
    }

    // A member that has committed to the new schema restarts with the old release.
    stop(&mut cluster.nodes[0]).await;
    refuses_to_start(&mut cluster, 0, this_release(), &format!("must support schema {NEXT} for its cluster")).await;
    // Without the field in node.json, the state and the log still reveal the schema.
    let identity = cluster.nodes[0].data.join("node.json");
    let text = std::fs::read_to_string(&identity).expect("node.json");
    std::fs::write(
        &identity,
        text.replace(&format!("\"promised_schema\": {NEXT}"), &format!("\"promised_schema\": {CURRENT}")),
    )
    .expect("it is written");
    refuses_to_start(
        &mut cluster,
        0,
        this_release(),
        &format!("uses schema {NEXT}, but this release supports schema {CURRENT}"),
    )
    .await;
    cluster.nodes[0].binary.clone_from(&next);
    cluster.nodes[0].start();
    cluster.wait_ready_after("its return to the next release").await;

    // A new node with the old release cannot join.
    members::spare(&mut cluster, 4);
    cluster.nodes[3].binary = this_release();
    cluster.nodes[3].start();
    let (code, reply) = members::add(&cluster, 4).await;
    assert!(
        code != 0 && reply.contains(&format!("supports only schema {CURRENT}, but the cluster uses schema {NEXT}")),
        "{code} {reply}"
    );
    cluster.nodes[3].kill();
    cluster.nodes[3].binary = next;
    cluster.nodes[3].start();
    let (code, reply) = members::add(&cluster, 4).await;
    assert_eq!(code, 0, "{reply}");
    until("the new node is at the cluster's schema", async || schema(&cluster, 3).await == Some(NEXT)).await;
}
