//! Power cuts in a setup that tears the Raft log: three nodes on one ext4 with its default journal interval, behind a
//! loop device with direct I/O, and many clients with large entries. Needs root.

#[allow(dead_code, clippy::duplicate_mod, reason = "shared with the failover tests, which use all of it")]
#[path = "../../failover/disks.rs"]
mod disks;

use std::cell::RefCell;
use std::process::Command;
use std::sync::Arc;

use futures_util::future::join_all;
use serde_json::json;

use self::disks::LoopDisks;
use ringmaster_harness::{Cluster, Setup, files_below, until};

const CLIENTS: usize = 48;

/// About one cut in twenty tears a log. `RINGMASTER_TEST_POWER_CUTS=500` is the long run.
fn cuts() -> usize {
    std::env::var("RINGMASTER_TEST_POWER_CUTS").map_or(3, |cuts| cuts.parse().expect("a number of cuts"))
}

fn tune(disks: &LoopDisks) {
    let script = r#"mount -o remount,commit=5 "$1" && losetup --direct-io=on "$(findmnt -no SOURCE "$1")""#;
    let output = Command::new("sh").args(["-c", script, "sh"]).arg(disks.data(0).parent().unwrap()).output().unwrap();
    if !output.status.success() {
        println!("no direct I/O, so logs tear less often: {}", String::from_utf8_lossy(&output.stderr));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_starts_after_a_power_cut_under_load() {
    let Some(mut disks) = LoopDisks::create(1, 8_192).map(Arc::new) else { return };
    let mut cluster = Cluster::prepare(&Setup::new(3, 0));
    for node in &cluster.nodes {
        let data = disks.data(0).join(&node.name);
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(data, &node.data).unwrap();
    }
    cluster.open().await;
    let parent = format!("/{}", "d".repeat(220)).repeat(5);
    for cut in 0..cuts() {
        tune(&disks);
        let acknowledged = RefCell::new(Vec::new());
        let client = async |client: usize| {
            for number in 0..u32::MAX {
                let path = format!("{parent}/{cut}-{client}-{number}");
                if cluster.post(&cluster.admin, client % 3, "/mkdir", &json!({"path": path})).await.0 == 201 {
                    acknowledged.borrow_mut().push(path);
                }
            }
        };
        let power = async {
            until("the clients make progress", async || acknowledged.borrow().len() > 100 + cut % 7 * 20).await;
            // On a thread of its own, so that the clients keep the logs busy meanwhile.
            let disks = Arc::clone(&disks);
            tokio::task::spawn_blocking(move || disks.cut_power(&[0])).await.unwrap();
        };
        tokio::select! {
            _ = join_all((0..CLIENTS).map(client)) => {}
            () = power => {}
        }
        cluster.kill_all();
        Arc::get_mut(&mut disks).unwrap().remount(0);
        cluster.start_all();
        cluster.wait_ready_after(&format!("power cut {}", cut + 1)).await;
        for (number, path) in acknowledged.into_inner().iter().rev().take(2 * CLIENTS).enumerate() {
            until("an acknowledged folder is readable", async || {
                let (status, response) = cluster.get(number % 3, &format!("/stat?path={path}")).await;
                assert!(
                    matches!(status, 0 | 200 | 503),
                    "an acknowledged folder is gone after cut {}: {response}",
                    cut + 1
                );
                status == 200
            })
            .await;
        }
        let torn = files_below(&disks.data(0)).iter().filter(|file| file.to_string_lossy().contains("torn-")).count();
        println!("power cut {}: {torn} torn tails so far", cut + 1);
    }
    assert!(cluster.nodes.iter().all(|node| !node.log_text().contains(" disagree")));
    drop(cluster); // Stop it before releasing its disk.
}
