//! Recovery from a lost quorum, a lost index or the loss of everything.

mod bad_input;
mod generations;
mod index_restore;
mod learner;
mod runbook;
mod sources;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use ringmaster_harness::{Cluster, Process, Setup, files_below, this_release, until};

struct CommandOutput {
    code: Option<i32>,
    out: String,
    err: String,
}

impl CommandOutput {
    #[track_caller]
    fn succeeded(self) -> String {
        assert_eq!(self.code, Some(0), "{}{}", self.out, self.err);
        self.out
    }

    #[track_caller]
    fn refused(self, reason: &str) {
        assert!(self.code == Some(1) && self.err.contains(reason), "{:?}: {}{}", self.code, self.out, self.err);
    }
}

/// A shell in the cluster's folder, logged in as its admin at the nodes that run.
fn shell(cluster: &Cluster, script: &str) -> Command {
    let binary = this_release();
    let path =
        format!("{}:{}", binary.parent().expect("a folder").display(), std::env::var("PATH").expect("it is set"));
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(cluster.dir.path()).stdin(Stdio::null());
    command.env("PATH", path).env("HOME", cluster.dir.path()).env("RINGMASTER_TOKEN", &cluster.admin.token);
    let urls: Vec<&str> = cluster.nodes.iter().filter(|node| node.is_started()).map(|node| node.url.as_str()).collect();
    if !urls.is_empty() {
        command.env("RINGMASTER_URL", urls.join(","));
    }
    command
}

fn finish(command: &mut Command) -> CommandOutput {
    let output = command.output().expect("the shell runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    CommandOutput { code: output.status.code(), out: text(&output.stdout), err: text(&output.stderr) }
}

fn run(cluster: &Cluster, script: &str) -> CommandOutput {
    finish(&mut shell(cluster, script))
}

/// Recovers the node at position `at`, and returns the report.
fn recover(cluster: &Cluster, at: usize) -> Value {
    let out = run(cluster, &format!("ringmaster --json cluster recover directory-{} --yes", at + 1)).succeeded();
    serde_json::from_str(&out).expect("JSON")
}

/// Every read reaches a file server, and garbage is deleted at once.
fn setup(nodes: usize, servers: usize) -> Setup {
    Setup::new(nodes, servers).without_file_cache().with("RINGMASTER__GARBAGE__LINGER", "1s")
}

/// Stores a file whose content is its path, and returns its id.
async fn write(cluster: &Cluster, at: usize, path: &str) -> u64 {
    let (status, stored) =
        cluster.put_with_retry(&cluster.admin, at, &format!("/write?path={path}"), path.as_bytes()).await;
    assert_eq!(status, 201, "{stored}");
    stored["file_id"].as_u64().expect("an id")
}

async fn wait_readable(cluster: &Cluster, at: usize, path: &str) {
    let is_right = async || cluster.read(&cluster.admin, at, path).await.is_ok_and(|bytes| bytes == path.as_bytes());
    until(&format!("{path} is read at node {}", at + 1), is_right).await;
}

/// A cluster of three nodes, each of which has applied the write of `/file`.
async fn three_nodes() -> Cluster {
    let cluster = Cluster::set_up(setup(3, 2)).await;
    write(&cluster, 0, "/file").await;
    for at in 0..3 {
        wait_readable(&cluster, at, "/file").await;
    }
    cluster
}

fn kill_nodes(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(Process::kill);
}

async fn wait_for_generation(cluster: &Cluster, generation: &Value) {
    let adopted = async || cluster.servers.iter().all(|server| server.identity()["generation"] == *generation);
    until("the file servers have adopted the generation", adopted).await;
}

/// Every file below a folder, with its bytes.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let relative = |path: &Path| path.strip_prefix(dir).expect("it is below").to_owned();
    files_below(dir).iter().map(|path| (relative(path), fs::read(path).expect("it is read"))).collect()
}
