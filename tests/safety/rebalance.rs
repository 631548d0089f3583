//! `ring rebalance` with one copy of each file.

use std::process::Command;

use serde_json::json;

use ringmaster_harness::{Cluster, Setup, noise, this_release, until};

const FILES: u64 = 20;

#[tokio::test(flavor = "multi_thread")]
async fn rebalancing_sole_copies_works_and_warns_of_the_risk() {
    let setup = Setup::new(1, 2).without_file_cache().with("RINGMASTER__REPLICATION__INTERVAL", "500ms");
    let mut cluster = Cluster::prepare(&setup);
    cluster.nodes[0].start();
    cluster.servers[0].start();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(1).await;
    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/policy", &json!({"copies": 1})).await.0, 200);
    for seed in 0..FILES {
        let call = format!("/write?path=/{seed}");
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &call, &noise(seed, 1000)).await.0, 201);
    }
    cluster.servers[1].start();
    cluster.wait_for_servers(2).await;
    assert_eq!(cluster.ring_row(1).await["primaries"], 0);

    // A rebalancing scan skips a server whose first heartbeat has not arrived, so the command may be needed again.
    until("half of the files have moved", async || {
        let mut command = Command::new(this_release());
        command.args(["--url", cluster.url(0), "ring", "rebalance"]).env("RINGMASTER_TOKEN", &cluster.admin.token);
        let output = command.env("HOME", cluster.dir.path()).output().expect("it runs");
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && printed.contains("rebalance started") && printed.contains("copies=2"),
            "{printed}"
        );
        until("the walk ends", async || {
            let (_, status) = cluster.get(0, "/replication").await;
            status["sweeps"].as_array().is_some_and(|sweeps| sweeps.iter().all(|sweep| sweep["state"] == "resting"))
        })
        .await;
        cluster.ring_row(1).await["primaries"] == FILES / 2
    })
    .await;
    for seed in 0..FILES {
        assert_eq!(cluster.read(&cluster.admin, 0, &format!("/{seed}")).await, Ok(noise(seed, 1000)));
    }
}
