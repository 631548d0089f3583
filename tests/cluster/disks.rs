//! Several disks in one process. A folder stands for a disk, and renaming it for unmounting it.

mod mistakes;
mod serve;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ringmaster::clock::SharedClock;
use ringmaster::domain::{NodeId, ServerUuid};
use ringmaster::protocol::signature::SigningKey;
use ringmaster::trust::{Credentials, Expected, Identity};
use serde_json::{Value, json};

use crate::joining::new_server;
use ringmaster_harness::{Cluster, Setup, noise, until};

/// Packed copies, and copies in files of their own.
const SIZES: [usize; 2] = [1_000, 200_000];
const FILES: u64 = 12;

/// One machine, and one copy of each file, so that every read shows that a particular disk serves.
fn prepare() -> Cluster {
    let setup = Setup::new(1, 1).without_file_cache().with("RINGMASTER__REPLICATION__COPIES", "1");
    Cluster::prepare(&setup)
}

async fn open(cluster: &mut Cluster, disks: usize) {
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(disks).await;
}

/// A cluster whose file server has these disks, with files on each.
async fn with_disks(names: &[&str]) -> Cluster {
    let mut cluster = prepare();
    set_disks(&cluster, names);
    open(&mut cluster, names.len()).await;
    write_files(&cluster, 0).await;
    cluster
}

fn set_disks(cluster: &Cluster, names: &[&str]) {
    configure(cluster, &format!("data_dirs = {names:?}\nallow_shared_file_system = true"));
}

/// Replaces the keys that name the disks.
fn configure(cluster: &Cluster, keys: &str) {
    let file = &cluster.servers[0].config;
    let text = fs::read_to_string(file).unwrap();
    let other_lines = text.lines().filter(|line| !line.starts_with("data_dir") && !line.starts_with("allow_shared"));
    let text = other_lines.collect::<Vec<_>>().join("\n").replace("[server]", &format!("[server]\n{keys}"));
    fs::write(file, text).unwrap();
}

fn signal(pid: u32, name: &str) {
    assert!(Command::new("kill").args([name, &pid.to_string()]).status().unwrap().success());
}

fn reload(cluster: &Cluster) {
    signal(cluster.servers[0].pid(), "-HUP");
}

fn path(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.dir.path().join(name)
}

fn rename(cluster: &Cluster, from: &str, to: &str) {
    fs::rename(path(cluster, from), path(cluster, to)).unwrap();
}

fn identity(disk: &Path) -> Value {
    serde_json::from_slice(&fs::read(disk.join("server.json")).unwrap()).unwrap()
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).unwrap().next().is_none()
}

async fn wait_for_log(cluster: &Cluster, text: &str) {
    until(&format!("the log says {text:?}"), async || cluster.servers[0].log_text().contains(text)).await;
}

async fn ring(cluster: &Cluster) -> Vec<Value> {
    cluster.get(0, "/ring").await.1["servers"].as_array().cloned().unwrap_or_default()
}

async fn in_ring(cluster: &Cluster, server_id: &Value) -> Value {
    ring(cluster).await.into_iter().find(|server| server["server_id"] == *server_id).unwrap_or_default()
}

fn content(number: u64) -> Vec<u8> {
    noise(number, SIZES[(number / 3 % 2) as usize])
}

async fn write_files(cluster: &Cluster, first: u64) {
    for number in first..first + FILES {
        let call = format!("/write?path=/{number}");
        let (status, stat) = cluster.put_with_retry(&cluster.admin, 0, &call, &content(number)).await;
        assert_eq!(status, 201, "{stat}");
    }
}

async fn read_files(cluster: &Cluster, count: u64) {
    for number in 0..count {
        until(&format!("file {number} is read"), async || {
            cluster.read(&cluster.admin, 0, &format!("/{number}")).await == Ok(content(number))
        })
        .await;
    }
}

async fn readiness(cluster: &Cluster) -> u16 {
    let response = cluster.http.get(format!("{}/readyz", cluster.servers[0].metrics())).send().await;
    response.map_or(0, |response| response.status().as_u16())
}

/// The file that records the earlier use of a disk.
fn marker(cluster: &Cluster, name: &str) -> PathBuf {
    let files = fs::read_dir(cluster.dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let mut markers = files.filter(|file| file.extension().is_some_and(|extension| extension == "used"));
    markers.find(|file| fs::read_to_string(file).unwrap().contains(&format!("/{name}\""))).expect("a marker")
}

#[tokio::test(flavor = "multi_thread")]
async fn one_token_admits_all_disks_and_they_survive_kill_9() {
    let mut cluster = with_disks(&["a", "b", "c"]).await;
    let servers = ring(&cluster).await;
    assert!(
        servers.iter().all(|server| server["url"] == cluster.servers[0].url && server["primaries"] != 0),
        "{servers:?}"
    );
    assert!(!cluster.servers[0].log_text().contains("ERROR"));

    let metrics = cluster.metrics(&cluster.servers[0]).await;
    assert_eq!(metrics.matches("# TYPE ringmaster_fileserver_blobs ").count(), 1, "{metrics}");
    assert_eq!(metrics.matches("\nringmaster_fileserver_blobs{disk=").count(), 3, "{metrics}");

    let mut other = new_server(&cluster, "other", &fs::read_to_string(path(&cluster, "fileserver-1.token")).unwrap());
    other.start();
    assert_eq!(other.wait_exit().await, Some(1));
    assert!(other.log_text().contains("already used"), "another process cannot use the token: {}", other.log_text());

    cluster.servers[0].kill();
    fs::remove_file(path(&cluster, "fileserver-1.token")).unwrap();
    cluster.servers[0].start();
    // A kill leaves the same state as a failed sync on a disk that then refuses writes.
    until("all disks are verified", async || {
        cluster.servers[0].log_text().matches("crash verification finished").count() >= 3
    })
    .await;
    read_files(&cluster, FILES).await;
    write_files(&cluster, FILES).await;
    assert_eq!(ring(&cluster).await.len(), 3);
    until("all disks are ready", async || readiness(&cluster).await == 200).await;

    signal(cluster.servers[0].pid(), "-TERM");
    assert_eq!(cluster.servers[0].wait_exit().await, Some(0));
    assert!(["a", "b", "c"].iter().all(|name| identity(&path(&cluster, name))["closed"] == true));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_token_admits_at_most_64_disks() {
    let mut cluster = prepare();
    open(&mut cluster, 1).await;
    let token = fs::read_to_string(path(&cluster, "fileserver-1.token")).unwrap();
    let sponsor = cluster.as_server(0);
    for disk in 2..=65_u8 {
        let request = json!({"uuid": ServerUuid(disk.into()), "key": SigningKey::from_seed(&[disk; 32]).public(), "token": token.trim()});
        let response = sponsor.post(format!("{}/join", cluster.member_url(0))).json(&request).send().await.unwrap();
        assert_eq!(response.status().as_u16(), if disk <= 64 { 200 } else { 403 }, "disk {disk}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_is_added_drained_and_replaced_without_a_restart() {
    let cluster = with_disks(&["a", "b"]).await;
    set_disks(&cluster, &["a", "b", "c"]);
    reload(&cluster);
    cluster.wait_for_servers(3).await;
    write_files(&cluster, FILES).await;

    let old = identity(&path(&cluster, "a"))["server_id"].clone();
    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/drain", &json!({"server_id": old})).await.0, 200);
    until("the disk is drained", async || in_ring(&cluster, &old).await["drained"] == true).await;
    cluster.client().remove_server(old.as_u64().unwrap()).await.unwrap();
    set_disks(&cluster, &["b", "c"]);
    reload(&cluster);
    wait_for_log(&cluster, "a disk is closed").await;
    read_files(&cluster, 2 * FILES).await;

    rename(&cluster, "a", "old");
    fs::create_dir(path(&cluster, "a")).unwrap();
    set_disks(&cluster, &["a", "b", "c"]);
    reload(&cluster);
    wait_for_log(&cluster, "has been used before").await;
    fs::remove_file(path(&cluster, "fileserver-1.token")).unwrap();
    fs::remove_file(marker(&cluster, "a")).unwrap();
    wait_for_log(&cluster, "create a join token").await;
    cluster.renew_token(0);
    reload(&cluster);
    cluster.wait_for_servers(3).await;
    assert_eq!(in_ring(&cluster, &old).await, Value::Null);
    write_files(&cluster, 2 * FILES).await;
    read_files(&cluster, 3 * FILES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_dir_becomes_one_of_several_disks_and_serves_callers_that_name_none() {
    let mut cluster = prepare();
    open(&mut cluster, 1).await;
    write_files(&cluster, 0).await;
    cluster.servers[0].kill();
    set_disks(&cluster, &["new", "fileserver-1"]);
    cluster.servers[0].start();
    cluster.wait_for_servers(2).await;
    read_files(&cluster, FILES).await;

    let first = cluster.servers[0].identity();
    let uuid = ServerUuid::parse(first["uuid"].as_str().unwrap()).unwrap();
    let node = Credentials::issued(&cluster.authority(), Identity::Directory(NodeId(1)), &SharedClock::system());
    let mut earlier_release = node.unwrap().client(Expected::Member(Identity::FileServer(uuid))).unwrap();
    earlier_release.alpn_protocols.clear();
    let client = ringmaster::trust::http().tls_backend_preconfigured(earlier_release).build().unwrap();
    let health = client.get(format!("{}/healthz", cluster.servers[0].url)).send().await.unwrap();
    assert_eq!(health.json::<Value>().await.unwrap()["server_id"], first["server_id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_hangs_at_the_start_delays_no_other() {
    let mut cluster = with_disks(&["a", "b"]).await;
    cluster.servers[0].kill();
    // Opening a pipe that has no writer blocks.
    fs::create_dir(path(&cluster, "hung")).unwrap();
    assert!(Command::new("mkfifo").arg(path(&cluster, "hung/server.json")).status().unwrap().success());
    set_disks(&cluster, &["hung", "a", "b"]);
    cluster.servers[0].start();
    read_files(&cluster, FILES).await;
    let metrics = cluster.metrics(&cluster.servers[0]).await;
    assert!(metrics.contains("/hung\"} 0") && metrics.contains("/a\"} 1"), "{metrics}");
    assert_eq!(readiness(&cluster).await, 503);
}
