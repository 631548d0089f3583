//! A recovery that is refused or interrupted leaves the data as it was.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};

use super::{contents, kill_nodes, recover, run, setup, shell, three_nodes, wait_readable, write};
use ringmaster_harness::{Cluster, Setup};

#[tokio::test(flavor = "multi_thread")]
async fn recover_refuses_the_wrong_folder_a_running_node_and_a_second_run() {
    let mut cluster = three_nodes().await;
    let attempt = |cluster: &Cluster, dir: &str| run(cluster, &format!("ringmaster cluster recover {dir} --yes"));
    attempt(&cluster, "directory-1").refused("in use by another process");
    attempt(&cluster, "fileserver-1").refused("of a file server");
    let empty = cluster.dir.path().join("empty");
    fs::create_dir(&empty).expect("it is made");
    for dir in ["empty", "empty/absent"] {
        attempt(&cluster, dir).refused("contains no directory node");
    }
    assert_eq!(fs::read_dir(&empty).expect("it is there").count(), 0);

    cluster.nodes[0].kill();
    cluster.leader().await;
    let data = cluster.nodes[0].data.clone();
    let before = contents(&data);
    attempt(&cluster, "directory-1").refused("has a leader");
    kill_nodes(&mut cluster);
    let preview = run(&cluster, "ringmaster cluster recover directory-1").succeeded();
    assert!(preview.contains("last log entry: term") && preview.contains("may be lost"), "{preview}");
    assert!(contents(&data) == before, "a refusal or the preview has changed the folder");

    let report = recover(&cluster, 0);
    let mut kept = contents(&cluster.dir.path().join(report["kept"].as_str().expect("a path")));
    kept.insert("LOCK".into(), Vec::new());
    assert!(kept == before, "the replaced files are kept as they were");
    let recovered = contents(&data);
    attempt(&cluster, "directory-1").refused("recovered already");
    assert!(contents(&data) == recovered, "the second run has changed the folder");
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_can_be_killed_at_any_point() {
    let mut cluster = three_nodes().await;
    kill_nodes(&mut cluster);
    let data = cluster.nodes[0].data.clone();
    let identity = || serde_json::from_slice::<Value>(&fs::read(data.join("node.json")).expect("read")).expect("JSON");
    let stores = || ["raft", "state"].map(|name| contents(&data.join(name)));
    let before = stores();
    let mut delay = Duration::from_millis(10);
    while identity()["lineage"].is_null() {
        assert!(stores() == before, "the stores have changed before the commit point");
        assert!(delay < Duration::from_secs(60), "the recovery never commits");
        let mut command = shell(&cluster, "exec ringmaster cluster recover directory-1 --yes");
        let mut child = command.stdout(Stdio::null()).spawn().expect("it starts");
        tokio::time::sleep(delay).await;
        child.kill().and_then(|()| child.wait()).expect("it ends");
        delay = delay.mul_f32(1.5);
    }
    if identity()["lineage"]["unfinished"] == true {
        recover(&cluster, 0);
    }

    // The renames after the commit point are too quick for a timer, so each of their prefixes is set up by hand.
    let recovered = (identity(), stores());
    let kept = data.join(format!("before-generation-{}", recovered.0["lineage"]["generation"].as_str().expect("text")));
    let staging = data.join("recovery.tmp");
    let mut renames = vec![(staging.join("replaced.json"), kept.join("node.json"))];
    for name in ["raft", "state", "snapshots"] {
        renames.extend([(data.join(name), kept.join(name)), (staging.join(name), data.join(name))]);
    }
    for done in 0..=renames.len() {
        fs::create_dir_all(&staging).expect("it is made");
        renames[done..].iter().rev().for_each(|(from, to)| fs::rename(to, from).expect("the rename is undone"));
        let mut unfinished = recovered.0.clone();
        unfinished["lineage"]["unfinished"] = json!(true);
        fs::write(data.join("node.json"), unfinished.to_string()).expect("it is written");
        run(&cluster, "ringmaster directory --config directory-1.toml").refused("was interrupted");
        recover(&cluster, 0);
        assert!((identity(), stores()) == recovered, "after {done} renames");
        assert!(["raft", "state"].map(|name| contents(&kept.join(name))) == before, "after {done} renames");
    }
    cluster.nodes[0].start();
    wait_readable(&cluster, 0, "/file").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_works_around_a_lost_state_and_on_request_a_lost_log() {
    let mut cluster = three_nodes().await;
    kill_nodes(&mut cluster);
    run(&cluster, "mv directory-1/state lost-state; mv directory-2/raft lost-raft").succeeded();
    assert!(recover(&cluster, 0)["warnings"][0].as_str().is_some_and(|it| it.contains("rebuilt")));
    cluster.nodes[0].start();
    wait_readable(&cluster, 0, "/file").await;
    cluster.nodes[0].kill();

    run(&cluster, "ringmaster cluster recover directory-2 --yes").refused("--without-log");
    run(&cluster, "ringmaster cluster recover directory-2 --yes --without-log").succeeded();
    cluster.nodes[1].start();
    wait_readable(&cluster, 1, "/file").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_only_restore_refuses_another_cluster_and_a_used_folder() {
    let other = Cluster::set_up(Setup::new(1, 1)).await;
    run(&other, "ringmaster backup index --index-only").succeeded();
    let foreign = other.dir.path().join("index").display().to_string();
    let mut cluster = Cluster::set_up(setup(1, 1)).await;
    write(&cluster, 0, "/file").await;
    run(&cluster, "ringmaster backup index --index-only").succeeded();
    run(&cluster, "ringmaster backup index").refused("holds index-only backups");
    run(&cluster, "ringmaster restore index --config directory-1.toml").refused("without file data");
    run(&cluster, "ringmaster serve drive --restore index").refused("without file data");
    assert!(!cluster.dir.path().join("drive").exists());

    kill_nodes(&mut cluster);
    let restore =
        |from: &str| run(&cluster, &format!("ringmaster restore {from} --index-only --config directory-1.toml"));
    let before = (contents(&cluster.nodes[0].data), cluster.servers[0].identity());
    restore("index").refused("still holds an index");
    restore(&foreign).refused("from another cluster");
    assert!((contents(&cluster.nodes[0].data), cluster.servers[0].identity()) == before);
    run(&cluster, "mv directory-1 aside").succeeded();
    restore(&foreign).refused("from another cluster");
    let secret = other.dir.path().join("cluster.secret");
    restore(&format!("{foreign} --old-secret-file {}", secret.display())).refused("from another cluster");
    // With the same name and secret, only the other cluster's file server shows that the backup is not ours.
    run(&cluster, &format!("cp {} cluster.secret", secret.display())).succeeded();
    restore(&foreign).refused("has a leader");
    assert!(!cluster.nodes[0].data.exists() && other.servers[0].identity()["generation"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_from_before_a_change_of_the_secret_needs_the_earlier_secret() {
    let mut cluster = Cluster::set_up(setup(1, 1)).await;
    write(&cluster, 0, "/file").await;
    run(&cluster, "ringmaster backup full; cp cluster.secret old.secret; ringmaster key-rotate").succeeded();
    kill_nodes(&mut cluster);
    let restore = "ringmaster restore full --index-only --config directory-1.toml";
    run(&cluster, &format!("mv directory-1 aside; {restore}")).refused("--old-secret-file");
    run(&cluster, &format!("{restore} --old-secret-file old.secret")).succeeded();
    cluster.nodes[0].start();
    wait_readable(&cluster, 0, "/file").await;
}
