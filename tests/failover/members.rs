//! Spare directory nodes, and the commands that add and remove members.

use std::process::{Command, Stdio};

use tokio::task::JoinHandle;

use ringmaster_harness::{Cluster, Port, Process, RESERVE, until};

/// The URL at which other directory nodes reach this node.
fn peer_url(node: &Process) -> String {
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned()).expect("host and port");
    format!("https://{}", node.ports[1].address()).replace("127.0.0.1", host(&node.url).trim_start_matches("http://"))
}

/// Configures a node that can be added later, at index `id - 1`.
pub(crate) fn spare(cluster: &mut Cluster, id: usize) {
    spare_with(cluster, id, Vec::new());
}

/// Like [`spare`], with additional environment variables.
pub(crate) fn spare_with(cluster: &mut Cluster, id: usize, environment: Vec<(&'static str, String)>) {
    assert_eq!(cluster.nodes.len(), id - 1);
    let [http, peer, metrics] = [(); 3].map(|()| Port::take());
    let known: String = cluster.nodes[..3]
        .iter()
        .enumerate()
        .map(|(at, node)| {
            let peer = peer_url(node);
            format!("[[cluster.members]]\nid = {}\nurl = \"{}\"\npeer = \"{peer}\"\n", at + 1, node.url)
        })
        .collect();
    let text = format!(
        "[node]\nid = {id}\ndata_dir = \"directory-{id}\"\nlisten = \"{}\"\nadvertise = \"{}\"\npeer_listen = \"{}\"\n\
         peer_advertise = \"{}\"\n[storage]\nreserve = \"{RESERVE}\"\n[metrics]\nlisten = \"{}\"\n[cluster]\nname = \"test\"\njoin = true\nsecret_file = \"cluster.secret\"\n{known}",
        http.address(),
        http.url(),
        peer.address(),
        peer.member_url(),
        metrics.address(),
    );
    let url = http.url();
    let node = Process::new(
        cluster.dir.path(),
        "directory",
        format!("directory-{id}"),
        url,
        &text,
        vec![http, peer, metrics],
        environment,
    );
    cluster.nodes.push(node);
}

/// A CLI command that runs as the admin against all running nodes.
fn ringmaster(cluster: &Cluster, arguments: &[&str]) -> Command {
    let urls: Vec<&str> = cluster.nodes.iter().filter(|node| node.is_started()).map(|node| node.url.as_str()).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command.args(["--url", &urls.join(",")]).args(arguments).env("RINGMASTER_TOKEN", &cluster.admin.token);
    command
}

/// Runs the CLI in the background. The task returns the exit code and the output.
pub(crate) fn spawn_cli(cluster: &Cluster, arguments: &[&str]) -> JoinHandle<(i32, String)> {
    let mut command = ringmaster(cluster, arguments);
    tokio::task::spawn_blocking(move || {
        let output = command.stdin(Stdio::null()).output().expect("the binary runs");
        let text = [output.stdout, output.stderr].concat();
        (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
    })
}

pub(crate) async fn run_cli(cluster: &Cluster, arguments: &[&str]) -> (i32, String) {
    spawn_cli(cluster, arguments).await.expect("no panic")
}

pub(crate) async fn add(cluster: &Cluster, id: usize) -> (i32, String) {
    spawn_add(cluster, id).await.await.expect("no panic")
}

/// Starts `cluster add` once the new node listens.
pub(crate) async fn spawn_add(cluster: &Cluster, id: usize) -> JoinHandle<(i32, String)> {
    let node = &cluster.nodes[id - 1];
    until("the new node listens", async || {
        let response = cluster.http.get(format!("{}/healthz", node.url)).send().await;
        response.is_ok_and(|response| response.status().is_success())
    })
    .await;
    let (id, peer) = (id.to_string(), peer_url(node));
    spawn_cli(cluster, &["cluster", "add", &id, "--url", &node.url, "--peer", &peer])
}

pub(crate) async fn remove(cluster: &Cluster, id: usize) -> (i32, String) {
    run_cli(cluster, &["cluster", "remove", &id.to_string()]).await
}

/// Asserts that the node exits and logs its removal, and does so again after a restart.
pub(crate) async fn expect_removed(cluster: &mut Cluster, id: usize) {
    for _ in 0..2 {
        let node = &mut cluster.nodes[id - 1];
        let code = node.wait_exit().await;
        assert!(code.is_some_and(|code| code != 0), "{code:?}");
        assert!(node.log_tail().contains("this node was removed from the cluster"), "{}", node.log_tail());
        node.start();
    }
    cluster.nodes[id - 1].kill();
}
