//! A recovered cluster and the one that it replaced never share a file server.

use super::{kill_nodes, recover, run, three_nodes, wait_for_generation, wait_readable, write};
use ringmaster_harness::{Cluster, Process};
use ringmaster_trust::MemberIdentity;
use ringmaster_types::NodeId;

async fn assert_stops(cluster: &mut Cluster, at: usize) {
    let node = &mut cluster.nodes[at];
    assert_eq!(node.wait_exit().await, Some(1), "{}", node.log_tail());
    let log = node.log_tail();
    assert!(
        log.lines()
            .rfind(|line| line.starts_with("error:"))
            .is_some_and(|line| line.contains("recovered without this node")),
        "{log}"
    );
}

/// The status with which a file server responds to a directory node that names `generation`.
async fn status_for(cluster: &Cluster, server: usize, generation: &str) -> u16 {
    let client = cluster.to_server(MemberIdentity::Directory(NodeId(2)), server);
    let request = client.post(format!("{}/blobs/delete", cluster.servers[server].url));
    request.header("ringmaster-generation", generation).send().await.expect("a response").status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_quorum_stops_at_a_file_server_and_deletes_nothing() {
    let mut cluster = three_nodes().await;
    assert_eq!(cluster.servers[0].identity()["format"], 3, "an upgrade can be rolled back before the first recovery");
    // The old quorum wants to erase the bytes of a file that the survivor still has.
    cluster.servers.iter_mut().for_each(Process::kill);
    cluster.nodes[0].kill();
    cluster.leader().await;
    run(&cluster, "ringmaster rm --permanently /file").succeeded();
    kill_nodes(&mut cluster);
    let generation = recover(&cluster, 0)["generation"].clone();
    cluster.nodes[0].start();
    cluster.servers.iter_mut().for_each(Process::start);
    wait_for_generation(&cluster, &generation).await;
    wait_readable(&cluster, 0, "/file").await;

    // Only the file servers' disks remember the recovery.
    cluster.kill_all();
    cluster.servers.iter_mut().for_each(Process::start);
    cluster.nodes[1..].iter_mut().for_each(Process::start);
    for at in [1, 2] {
        assert_stops(&mut cluster, at).await;
    }
    cluster.nodes[0].start();
    cluster.wait_ready().await;
    write(&cluster, 0, "/later").await;
    wait_readable(&cluster, 0, "/file").await;
    // The request has no capability, so 401 means that it has passed the check of its generation.
    let rival = format!("1-{}", "0".repeat(32));
    for (generation, status) in [("0", 403), (rival.as_str(), 403), (generation.as_str().expect("text"), 401)] {
        assert_eq!(status_for(&cluster, 0, generation).await, status, "{generation}");
    }
    assert_eq!(cluster.servers[0].identity()["format"], 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_quorum_stops_at_the_survivor_and_stays_stopped() {
    let mut cluster = three_nodes().await;
    cluster.kill_all();
    recover(&cluster, 0);
    // The old quorum starts first, so only its periodic probes can reveal the recovery.
    cluster.nodes[1..].iter_mut().for_each(Process::start);
    cluster.wait_ready().await;
    cluster.nodes[0].start();
    for at in [1, 2] {
        assert_stops(&mut cluster, at).await;
    }
    cluster.wait_ready().await;
    cluster.nodes[0].kill();
    cluster.nodes[1].start();
    assert_stops(&mut cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_survivors_never_both_use_a_file_server() {
    let mut cluster = three_nodes().await;
    kill_nodes(&mut cluster);
    let [first, rival] = [0, 1].map(|at| recover(&cluster, at)["generation"].clone());
    assert!(first != rival && [&first, &rival].iter().all(|it| it.as_str().is_some_and(|it| it.starts_with("1-"))));
    cluster.nodes[0].start();
    wait_for_generation(&cluster, &first).await;
    cluster.nodes[1].start();
    assert_stops(&mut cluster, 1).await;
    let id = write(&cluster, 0, "/first").await;
    wait_for_generation(&cluster, &first).await;
    run(&cluster, "ringmaster cluster recover directory-3 --yes").refused("has a leader");

    // The third node knows of no recovery, and learns the generation from the file servers.
    cluster.nodes[0].kill();
    let report = recover(&cluster, 2);
    assert!(report["generation"].as_str().is_some_and(|it| it.starts_with("2-")), "{report}");
    assert!(report["warnings"][0].as_str().is_some_and(|it| it.contains("will be lost")), "{report}");
    cluster.nodes[2].start();
    wait_for_generation(&cluster, &report["generation"]).await;
    cluster.nodes[0].start();
    assert_stops(&mut cluster, 0).await;
    wait_readable(&cluster, 2, "/file").await;
    assert!(write(&cluster, 2, "/third").await > id, "no id is used in two generations");
}
