//! Machines with several disks in one process: the machine loses power, or one disk hangs or fails a sync.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::disks::LoopDisks;
use crate::signals::freeze;
use crate::work::Workload;
use ringmaster_harness::{Cluster, Process, Setup, noise, until};
use ringmaster_testkit::skip::skip;

const VERIFIED: &str = "crash verification finished";

/// Starts a cluster whose file servers have two of `folders` each.
async fn start(setup: &Setup, folders: impl FnOnce(&Path) -> Vec<PathBuf>) -> (Cluster, Vec<PathBuf>) {
    let mut cluster = Cluster::prepare(setup);
    let folders = folders(cluster.dir.path());
    for (server, own) in cluster.servers.iter().zip(folders.chunks(2)) {
        let single = format!("data_dir = \"{}\"", server.name);
        // Equal capacities give every disk an equal share of the files.
        let several = format!("data_dirs = {}\nallow_shared_file_system = true\ncapacity = \"900MiB\"", json!(own));
        fs::write(&server.config, fs::read_to_string(&server.config).unwrap().replace(&single, &several)).unwrap();
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(folders.len()).await;
    (cluster, folders)
}

fn four_folders(dir: &Path) -> Vec<PathBuf> {
    ["a1", "a2", "b1", "bücher"].map(|name| dir.join(name)).into()
}

fn identity(folder: &Path) -> Value {
    serde_json::from_slice(&fs::read(folder.join("server.json")).unwrap()).unwrap()
}

/// The disk's entry in `/ring`.
async fn row(cluster: &Cluster, folder: &Path) -> Value {
    let ring = cluster.get(0, "/ring").await.1;
    let is_match = |row: &&Value| ring["paths"][row["server_id"].to_string()] == json!(folder);
    ring["servers"].as_array().unwrap().iter().find(is_match).cloned().unwrap_or_default()
}

/// The state and the epoch of each disk.
async fn disk_states(cluster: &Cluster, folders: &[PathBuf]) -> Vec<[Value; 2]> {
    let disk_state = async |folder: &PathBuf| {
        until("its path is known", async || !row(cluster, folder).await.is_null()).await;
        let row = row(cluster, folder).await;
        [row["state"].clone(), row["epoch"].clone()]
    };
    join_all(folders.iter().map(disk_state)).await
}

fn content(number: u64) -> Vec<u8> {
    noise(number, if number.is_multiple_of(4) { 300_000 } else { 2_000 })
}

/// Writes small and large files concurrently.
async fn write(cluster: &Cluster, numbers: std::ops::Range<u64>) {
    let write = async |number: u64| {
        let bytes = content(number);
        let (status, reply) =
            cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path=/{number}"), &bytes).await;
        assert!(matches!(status, 200 | 201), "{reply}");
    };
    join_all(numbers.map(write)).await;
}

async fn every_file_is_on_two_machines(cluster: &Cluster) -> bool {
    let ring = cluster.get(0, "/ring").await.1;
    let holds = |machine: &Value, id: u64| machine["servers"].as_array().unwrap().contains(&json!(id));
    let machine_of = |id: &u64| ring["machines"].as_array().unwrap().iter().position(|machine| holds(machine, *id));
    let listed = cluster.listed(&cluster.admin).await;
    listed.iter().all(|file| file.counted.iter().map(machine_of).collect::<BTreeSet<_>>().len() == 2)
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_return_to_two_machines_after_one_was_down_and_admins_see_the_paths() {
    let (mut cluster, folders) = start(&Setup::new(1, 2).with_short_grace_periods(), four_folders).await;
    write(&cluster, 0..16).await;
    assert!(every_file_is_on_two_machines(&cluster).await);
    disk_states(&cluster, &folders).await;
    assert_eq!(cluster.get_as(&cluster.user("ann").await, 0, "/ring").await.1["paths"], json!({}));

    cluster.servers[1].kill();
    until("both disks are down, and the other machine has two copies of every file", async || {
        let listed = cluster.listed(&cluster.admin).await;
        disk_states(&cluster, &folders[2..]).await.iter().all(|[state, _]| *state == "down")
            && listed.iter().all(|file| file.counted.len() == 2)
    })
    .await;
    let health = async |cluster: &Cluster| cluster.get(0, "/health").await.1;
    assert_eq!(health(&cluster).await["tolerated_machine_failures"], 0);

    cluster.servers[1].start();
    until("the cluster survives the loss of a machine again", async || {
        let health = health(&cluster).await;
        health["level"] == "healthy" && health["tolerated_machine_failures"] == 1
    })
    .await;
    assert!(every_file_is_on_two_machines(&cluster).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_with_several_disks_lose_power_and_nothing_acknowledged() {
    let Some(mut disks) = LoopDisks::create(4, 1024) else { return };
    let (mut cluster, folders) = start(&Setup::new(1, 2), |_| (0..4).map(|disk| disks.data(disk)).collect()).await;
    let work = Workload::start(&cluster, 4).await;
    for machines in [0..1, 0..2] {
        work.wait_for_progress().await;
        work.mark();
        let hit: Vec<usize> = (2 * machines.start..2 * machines.end).collect();
        // A machine without power sends nothing. A server that outlived its disks would report their errors to clients.
        cluster.servers[machines.clone()].iter().for_each(freeze);
        disks.cut_power(&hit);
        cluster.servers[machines.clone()].iter_mut().for_each(Process::kill);
        for disk in &hit {
            disks.remount(*disk);
            let mut record = identity(&folders[*disk]);
            record["boot"] = json!("another");
            fs::write(folders[*disk].join("server.json"), record.to_string()).unwrap();
        }
        cluster.servers[machines].iter_mut().for_each(Process::start);
        until("every disk has verified its copies", async || {
            let mut records = hit.iter().map(|disk| identity(&folders[*disk]));
            records.all(|record| record["boot"] != "another" && record["doubt"].is_null())
        })
        .await;
        cluster.wait_for_servers(4).await;
    }
    work.wait_for_progress().await;
    let report = work.finish(&cluster).await;
    assert_eq!(report.violations, Vec::<String>::new(), "what was acknowledged is gone");
    report.expect_clean();
    drop(cluster); // Stop it before releasing its disks.
}

/// The servers outlive their disks, so they report every copy that is read as damaged.
#[tokio::test(flavor = "multi_thread")]
async fn files_return_after_all_their_disks_failed_under_running_servers() {
    let Some(mut disks) = LoopDisks::create(4, 1024) else { return };
    let setup = Setup::new(1, 2).with("RINGMASTER__REPLICATION__INTERVAL", "2s");
    let (mut cluster, _) = start(&setup, |_| (0..4).map(|disk| disks.data(disk)).collect()).await;
    write(&cluster, 0..16).await;
    let read_all = async |cluster: &Cluster| {
        join_all((0..16).map(async |number| cluster.read(&cluster.admin, 0, &format!("/{number}")).await)).await
    };
    disks.cut_power(&[0, 1, 2, 3]);
    assert!(read_all(&cluster).await.iter().any(Result::is_err));

    cluster.servers.iter_mut().for_each(Process::kill);
    (0..4).for_each(|disk| disks.remount(disk));
    cluster.servers.iter_mut().for_each(Process::start);
    let expected: Vec<_> = (0..16).map(|number| Ok(content(number))).collect();
    until("every file is readable", async || read_all(&cluster).await == expected).await;
    until("every file is on both machines", async || every_file_is_on_two_machines(&cluster).await).await;
    drop(cluster); // Stop it before releasing its disks.
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_disk_is_avoided_and_its_sibling_keeps_serving() {
    let Some(disks) = LoopDisks::create(1, 1024) else { return };
    let with_real_disk = |dir: &Path| [vec![disks.data(0)], four_folders(dir).split_off(1)].concat();
    let (cluster, folders) = start(&Setup::new(1, 2), with_real_disk).await;
    write(&cluster, 0..8).await;
    let before = disk_states(&cluster, &folders[1..]).await;

    let frozen = disks.freeze(0);
    write(&cluster, 8..72).await;
    until("the hung disk is noticed", async || {
        let row = row(&cluster, &folders[0]).await;
        row["state"] != "up" || row["cannot_write"].is_string()
    })
    .await;
    write(&cluster, 72..88).await;
    until("every file is on both machines", async || every_file_is_on_two_machines(&cluster).await).await;
    assert_eq!(disk_states(&cluster, &folders[1..]).await, before);

    drop(frozen);
    until("the disk is used again", async || {
        let row = row(&cluster, &folders[0]).await;
        row["state"] == "up" && row["cannot_write"].is_null()
    })
    .await;
    drop(cluster); // Stop it before releasing its disk.
}

/// Fails every sync of a data directory's first pack segment, until it is dropped.
struct FailingSyncs(Child);

impl FailingSyncs {
    fn is_available() -> bool {
        let traced = Command::new("strace").args(["-e", "trace=none", "true"]).status().is_ok_and(|end| end.success());
        // Only root may attach to a process that is not its child.
        let is_available = traced && rustix::process::geteuid().is_root();
        if !is_available {
            skip("strace, and root to attach it", "one of them is missing");
        }
        is_available
    }

    fn attach(server: &Process, folder: &Path) -> Self {
        let mut segments =
            fs::read_dir(folder.join("packs")).unwrap().map(|salt| salt.unwrap().path().join("00000001"));
        let segment = segments.find(|path| path.exists()).expect("the disk has small copies");
        let mut strace = Command::new("strace");
        strace.args(["--follow-forks", "--output=/dev/null", "--trace=fdatasync", "--inject=fdatasync:error=EIO"]);
        strace.arg(format!("--trace-path={}", segment.display())).arg(format!("--attach={}", server.pid()));
        Self(strace.stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for FailingSyncs {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

async fn write_until_a_sync_fails(cluster: &Cluster) {
    let mut next = 100;
    until("a sync fails", async || {
        write(cluster, next..next + 4).await;
        next += 4;
        cluster.servers[0].log_text().contains("the disk failed to persist written data")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_fences_one_disk_until_it_is_verified() {
    if !FailingSyncs::is_available() {
        return;
    }
    let (cluster, folders) = start(&Setup::new(1, 2), four_folders).await;
    write(&cluster, 0..32).await;
    let before = disk_states(&cluster, &folders).await;
    let failing = FailingSyncs::attach(&cluster.servers[0], &folders[0]);
    write_until_a_sync_fails(&cluster).await;
    drop(failing);

    until("the disk is verified", async || cluster.servers[0].log_text().contains(VERIFIED)).await;
    until("every file is on both machines", async || every_file_is_on_two_machines(&cluster).await).await;
    let after = disk_states(&cluster, &folders).await;
    assert_ne!(after[0][1], before[0][1], "its copies were in doubt");
    assert_eq!(after[1..], before[1..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_one_disk_exits_after_a_failed_sync_and_verifies_at_its_next_start() {
    if !FailingSyncs::is_available() {
        return;
    }
    let mut cluster = Cluster::start(1, 3).await;
    write(&cluster, 0..32).await;
    let failing = FailingSyncs::attach(&cluster.servers[0], &cluster.servers[0].data);
    write_until_a_sync_fails(&cluster).await;
    drop(failing);
    assert_eq!(cluster.servers[0].wait_exit().await, Some(1));
    cluster.servers[0].start();
    until("the disk is verified", async || cluster.servers[0].log_text().contains(VERIFIED)).await;
}
