//! Health reports come from the recorded copies, on every node and in every interface.

use serde_json::json;

use crate::backup::{back_up, cli, fast_setup, restore};
use ringmaster_harness::{Cluster, Setup, until};

const FILES: u64 = 12;

async fn write_files(cluster: &Cluster) {
    for number in 0..FILES {
        let call = format!("/write?path=/{number}");
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &call, format!("{number:10}").as_bytes()).await.0, 201);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_on_dead_servers_are_unavailable_until_the_servers_return() {
    let mut cluster = Cluster::set_up(Setup::new(3, 2)).await;
    write_files(&cluster).await;
    cluster.servers.iter_mut().for_each(|server| server.kill());
    for node in 0..3 {
        until("the node knows the failure", async || cluster.get(node, "/replication").await.1["servers_down"] == 2)
            .await;
        assert_eq!(cluster.metric(node, r#"ringmaster_repairs_pending{copies="0"}"#).await, FILES);
        assert_eq!(cluster.metric(node, "ringmaster_unreadable_bytes").await, FILES * 10);
        assert_eq!(cluster.get(node, "/health").await.1["level"], "unavailable");
    }
    let status = cli(&cluster, &["status"]).await;
    assert_eq!((status.code, &status.out["data"]["unreadable_files"]), (Some(3), &json!(FILES)));
    assert!(status.out["actions"].to_string().contains("ringmaster lost list"), "{}", status.out);
    assert!(cli(&cluster, &["doctor"]).await.out.to_string().contains("unreadable: 12 files"));

    cluster.servers[0].start();
    until("each file has one copy", async || cluster.get(0, "/health").await.1["data"]["last_copy_files"] == FILES)
        .await;
    cluster.servers[1].start();
    until("the cluster is healthy", async || cli(&cluster, &["status"]).await.code == Some(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_files_get_the_copies_that_the_restored_policy_requires() {
    let old = Cluster::set_up(fast_setup(1, 2)).await;
    write_files(&old).await;
    let backup = old.dir.path().join("backup");
    back_up(&old, &backup).await;

    let mut new = Cluster::prepare(&fast_setup(1, 2).with("RINGMASTER__REPLICATION__COPIES", 1));
    new.start_all();
    new.wait_ready().await;
    let restored = restore(&backup, &new).await;
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    new.admin = new.log_in("admin").await;
    until("the cluster is healthy", async || new.get(0, "/health").await.1["level"] == "healthy").await;
    assert_eq!(new.replication_problem(&new.admin, 2).await, None);
}
