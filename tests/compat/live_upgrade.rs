//! Upgrades a running cluster of each frozen release to the current build, one process at a time and under load. Also
//! checks that those releases refuse a backup that they cannot read.
//!
//! This builds the old releases from git, so only `scripts/test --all` runs it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ringmaster::client::{Directory, ReadOptions, Source, UpdateOptions, WriteOptions, etag};
use ringmaster::protocol::api::FileName;
use ringmaster_harness::{Cluster, Process, Setup, noise, this_release, until};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::release::{Release, output, repository, ringmaster, terminate};

const CLIENTS: u64 = 3;
/// The smallest extent that the policy allows.
const EXTENT_BYTES: usize = 4 << 20;
/// The file sizes that each client cycles through: packed blobs, blob files, and one file of two extents.
const SIZES: [usize; 8] = [100, 200_000, 0, 5_000, EXTENT_BYTES + 1, 70_000, 1, 300_000];
/// Values of `raft.election_min` and `raft.election_max`.
const DEFAULT_ELECTION_TIMEOUT: [&str; 2] = ["300ms", "500ms"];
const ENDLESS_ELECTION_TIMEOUT: [&str; 2] = ["50m", "60m"];

/// The last acknowledged content of each path, as the arguments of [`noise`].
type Acknowledged = BTreeMap<String, (u64, usize)>;

/// Clients that create, update and read files with the retry policy of the command line.
struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<Client>,
}

struct Client {
    rounds: Arc<AtomicU64>,
    task: JoinHandle<Acknowledged>,
}

impl Load {
    fn start(cluster: &Cluster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let start_client = |id| {
            let rounds = Arc::new(AtomicU64::new(0));
            let task = tokio::spawn(run_client(id, cluster.client(), Arc::clone(&stop), Arc::clone(&rounds)));
            Client { rounds, task }
        };
        let clients = (0..CLIENTS).map(start_client).collect();
        Self { stop, clients }
    }

    /// Waits until the clients together have written a file of every size.
    async fn make_progress(&self, after: &str) {
        let more = (SIZES.len() as u64).div_ceil(CLIENTS);
        let goals: Vec<u64> = self.clients.iter().map(|client| client.rounds.load(Ordering::Relaxed) + more).collect();
        until(&format!("the clients make progress after {after}"), async || {
            assert!(!self.clients.iter().any(|client| client.task.is_finished()), "a request failed after {after}");
            self.clients.iter().zip(&goals).all(|(client, goal)| client.rounds.load(Ordering::Relaxed) >= *goal)
        })
        .await;
    }

    async fn finish(self) -> Acknowledged {
        self.stop.store(true, Ordering::Relaxed);
        let mut acknowledged = Acknowledged::new();
        for client in self.clients {
            acknowledged.extend(client.task.await.expect("no request failed"));
        }
        acknowledged
    }
}

/// Panics on the first failed request or wrong result.
async fn run_client(id: u64, directory: Directory, stop: Arc<AtomicBool>, rounds: Arc<AtomicU64>) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    let counter = format!("/client-{id}/counter");
    let created = directory.write(&name(&counter), Source::bytes(Vec::new()), WriteOptions::default()).await;
    let file_id = created.expect("the file is created").file_id;
    while !stop.load(Ordering::Relaxed) {
        let round = rounds.load(Ordering::Relaxed);
        let (path, seed) = (format!("/client-{id}/{round}"), id << 32 | round);
        let size = SIZES[(round + id * CLIENTS) as usize % SIZES.len()];
        let written = directory.write(&name(&path), Source::bytes(noise(seed, size)), WriteOptions::default()).await;
        written.unwrap_or_else(|error| panic!("writing {path}: {error}"));
        assert_content(&directory, &path, (seed, size)).await;
        acknowledged.insert(path, (seed, size));

        // The condition fails if an earlier update was lost or applied twice.
        let options = UpdateOptions { if_match: Some(etag(file_id, round + 1)), ..UpdateOptions::default() };
        let updated = directory.update(&name(&counter), Source::bytes(noise(seed, 64)), options).await;
        updated.unwrap_or_else(|error| panic!("updating {counter}: {error}"));
        acknowledged.insert(counter.clone(), (seed, 64));
        rounds.fetch_add(1, Ordering::Relaxed);
    }
    acknowledged
}

fn name(path: &str) -> FileName {
    FileName { file_id: None, path: Some(path.to_owned()), owner: None }
}

async fn assert_content(directory: &Directory, path: &str, (seed, size): (u64, usize)) {
    let mut bytes = Vec::new();
    let read = directory.read(&name(path), &ReadOptions::default(), &mut bytes).await;
    read.unwrap_or_else(|error| panic!("reading {path}: {error}"));
    assert!(bytes == noise(seed, size), "{path} differs from what was acknowledged");
}

async fn restart_with(process: &mut Process, binary: &Path) {
    terminate(process.pid());
    assert_eq!(process.wait_exit().await, Some(0), "{}", process.log_tail());
    process.binary = binary.to_owned();
    process.start();
}

async fn restart_file_server(cluster: &mut Cluster, index: usize, binary: &Path) {
    restart_with(&mut cluster.servers[index], binary).await;
    until("the file server has registered again", async || {
        let metrics = cluster.try_metrics(&cluster.servers[index]).await.unwrap_or_default();
        let registrations =
            metrics.lines().find_map(|line| line.strip_prefix("ringmaster_fileserver_registrations_total "));
        registrations.is_some_and(|count| count != "0")
    })
    .await;
    cluster.wait_for_servers(cluster.servers.len()).await;
}

async fn transfer_leadership(cluster: &Cluster, index: usize) {
    until(&format!("node {} leads", index + 1), async || {
        cluster.post(&cluster.admin, index, "/admin/transfer", &json!({"node_id": index + 1})).await;
        cluster.leader().await == index
    })
    .await;
}

/// The current term, if the node at `index` is the leader.
async fn term_led_by(cluster: &Cluster, index: usize) -> Option<u64> {
    let status = cluster.get(index, "/cluster").await.1;
    (status["leader_id"] == index + 1).then(|| status["term"].as_u64().expect("a term"))
}

async fn restart_with_election_timeout(cluster: &mut Cluster, index: usize, [min, max]: [&str; 2]) {
    let node = &mut cluster.nodes[index];
    node.set_environment("RINGMASTER__RAFT__ELECTION_MIN", min.to_owned());
    node.set_environment("RINGMASTER__RAFT__ELECTION_MAX", max.to_owned());
    let binary = node.binary.clone();
    restart_with(node, &binary).await;
    cluster.wait_ready_after("a change of its election timeout").await;
}

/// Asserts that a transfer alone makes `to` the direct successor of `from`: its election timeout cannot expire in this
/// test, and no other term lies between theirs. The attempt is repeated if a busy machine causes an unrelated election.
async fn assert_planned_change(cluster: &mut Cluster, load: &Load, from: usize, to: usize) {
    transfer_leadership(cluster, from).await;
    restart_with_election_timeout(cluster, to, ENDLESS_ELECTION_TIMEOUT).await;
    until(&format!("node {} takes over from node {} in the next term", to + 1, from + 1), async || {
        transfer_leadership(cluster, from).await;
        let Some(term) = term_led_by(cluster, from).await else { return false };
        cluster.post(&cluster.admin, from, "/admin/transfer", &json!({"node_id": to + 1})).await;
        cluster.leader().await == to && term_led_by(cluster, to).await == Some(term + 1)
    })
    .await;
    load.make_progress("a leadership transfer between releases").await;
    restart_with_election_timeout(cluster, to, DEFAULT_ELECTION_TIMEOUT).await;
}

/// Makes the node at `index` the leader and kills it with SIGKILL. Restarts it once the clients have made progress
/// without it, and returns its successor.
async fn fail_over(cluster: &mut Cluster, load: &Load, index: usize) -> usize {
    let (mut term, mut successor) = (None, index);
    until(&format!("node {} leads before it is killed", index + 1), async || {
        transfer_leadership(cluster, index).await;
        term = term_led_by(cluster, index).await;
        term.is_some()
    })
    .await;
    cluster.nodes[index].kill();
    until("another node leads in a later term", async || {
        successor = cluster.leader().await;
        term_led_by(cluster, successor).await > term
    })
    .await;
    load.make_progress("the leader was killed").await;
    cluster.nodes[index].start();
    cluster.wait_ready_after("it was killed").await;
    successor
}

/// Moves the leadership between releases. `minority` is the only node of its release, and `other` is one of the other
/// two.
async fn change_leaders_between_releases(cluster: &mut Cluster, load: &Load, minority: usize, other: usize) {
    assert_ne!(cluster.nodes[minority].binary, cluster.nodes[other].binary);
    assert_planned_change(cluster, load, other, minority).await;
    let successor = fail_over(cluster, load, minority).await;
    assert_ne!(cluster.nodes[minority].binary, cluster.nodes[successor].binary);
    // One node of each release survives, so the winner needs a pre-vote and a vote from the other release.
    fail_over(cluster, load, other).await;
}

/// Calls of a mount at the first node: a query, the feed, a change and a patch.
async fn mount_calls(cluster: &Cluster) -> [(u16, Value); 4] {
    [
        cluster.get(0, "/fs/inode?path=/").await,
        cluster.get(0, "/changes?path=/").await,
        cluster.post_with_retry(&cluster.admin, 0, "/fs/lease", &json!({})).await,
        cluster.post_with_retry(&cluster.admin, 0, "/patch?path=/patched&append=true", &json!("x")).await,
    ]
}

/// A cluster of `release` that has not been started, and its binary.
fn prepare(release: &Release, setup: &Setup) -> (Cluster, PathBuf) {
    let built = output(Command::new(repository().join("scripts/lib/build-release")).arg(&release.commit));
    let binary = PathBuf::from(built.trim_end());
    let mut cluster = Cluster::prepare(setup);
    for process in cluster.nodes.iter_mut().chain(&mut cluster.servers) {
        process.binary.clone_from(&binary);
    }
    (cluster, binary)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_release_refuses_a_backup_of_a_newer_schema_and_restores_nothing() {
    let current = Cluster::start(1, 2).await;
    let newest = ringmaster::domain::Schema::NEWEST.0;
    until("the schema has risen", async || current.get(0, "/cluster").await.1["schema"] == newest).await;
    assert_eq!(current.put_with_retry(&current.admin, 0, "/write?path=/file", b"content").await.0, 201);
    let home = TempDir::new().expect("a temporary folder");
    let mut back_up = ringmaster(home.path());
    output(back_up.args(["--url", current.url(0), "backup", "backup"]).env("RINGMASTER_TOKEN", &current.admin.token));

    for release in Release::all() {
        let (mut old, binary) = prepare(&release, &Setup::new(1, 2));
        old.start_all();
        old.wait_ready().await;
        let mut restore = Command::new(binary);
        restore.env_clear().env("HOME", home.path()).current_dir(home.path());
        let ended =
            restore.args(["restore", "backup", "--config"]).arg(&old.nodes[0].config).output().expect("it runs");
        let error = String::from_utf8_lossy(&ended.stderr);
        assert!(!ended.status.success(), "{error}");
        let remedy = format!("use release {}", env!("CARGO_PKG_VERSION"));
        assert!(error.contains(&format!("schema {newest}")) && error.contains(&remedy), "{error}");

        // A cluster whose restore has begun refuses signups, and one that has the backup's users knows this name.
        old.admin = old.user("admin").await;
        assert_eq!(old.read(&old.admin, 0, "/file").await, Err(404));
        assert!(old.blobs_on_disks().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_loses_no_write_and_fails_no_request() {
    for release in Release::all() {
        let (mut cluster, old_binary) = prepare(&release, &Setup::new(3, 3).on_one_machine());
        cluster.open().await;
        let policy = json!({"extent_bytes": EXTENT_BYTES});
        assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/policy", &policy).await.0, 200);
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/write?path=/patched", b"old ").await.0, 201);
        let old_schema = cluster.get(0, "/cluster").await.1["schema"].as_u64().expect("a schema");
        let mut patched = b"old ".to_vec();
        let load = Load::start(&cluster);
        load.make_progress("the start").await;

        // An upgrade can be rolled back until the last node has it: the old release opens what the new one has written.
        for binary in [this_release(), old_binary] {
            restart_file_server(&mut cluster, 0, &binary).await;
            restart_with(&mut cluster.nodes[0], &binary).await;
            cluster.wait_ready_after("its change of release").await;
            transfer_leadership(&cluster, 0).await;
            load.make_progress("an upgrade or its rollback").await;
        }

        // Alternating the roles makes old and new directory nodes work with both old and new file servers.
        for index in 0..3 {
            restart_file_server(&mut cluster, index, &this_release()).await;
            load.make_progress(&format!("the upgrade of file server {}", index + 1)).await;

            // Each node leads before and after its upgrade, so each release replicates to the other.
            transfer_leadership(&cluster, index).await;
            load.make_progress("an old node became the leader").await;
            restart_with(&mut cluster.nodes[index], &this_release()).await;
            cluster.wait_ready_after("its upgrade").await;
            transfer_leadership(&cluster, index).await;
            load.make_progress(&format!("the upgrade of node {}", index + 1)).await;
            if index < 2 {
                // First node 1 is the only new node, then node 3 is the only old one. That covers both directions.
                change_leaders_between_releases(&mut cluster, &load, [0, 2][index], 1).await;
                assert_eq!(cluster.get(0, "/cluster").await.1["schema"], old_schema);
            }
            if old_schema >= 2 {
                assert_eq!(mount_calls(&cluster).await.map(|(status, _)| status), [200; 4]);
                patched.extend(br#""x""#);
            } else if index == 0 {
                for (status, problem) in mount_calls(&cluster).await {
                    assert!(status == 400 && problem.to_string().contains("upgrade"), "{status}: {problem}");
                }
            }
        }

        let directory = cluster.client();
        for (path, content) in load.finish().await {
            assert_content(&directory, &path, content).await;
        }
        until("every file is fully replicated", async || cluster.get(0, "/replication").await.1["pending"] == 0).await;

        // Both releases have applied the same entries, and must have stored the same rows.
        let newest = ringmaster::domain::Schema::NEWEST.0;
        until("the schema has risen", async || cluster.get(0, "/cluster").await.1["schema"] == newest).await;
        until("a full check follows the raise", async || cluster.get(0, "/admin/check").await.1["agree"] == true).await;
        let mut check = Command::new(this_release());
        check.args(["--url", cluster.url(0), "cluster", "check"]).env("RINGMASTER_TOKEN", &cluster.admin.token);
        assert!(output(&mut check).contains("all nodes agree"));
        assert_eq!(cluster.get(0, "/safe-mode").await.1["on"], false);
        assert_eq!(mount_calls(&cluster).await.map(|(status, _)| status), [200; 4]);
        patched.extend(br#""x""#);
        assert_eq!(cluster.read(&cluster.admin, 0, "/patched").await.expect("it is readable"), &patched[..]);
    }
}
