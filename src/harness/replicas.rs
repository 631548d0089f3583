//! Checks on the disks that every file has its copies. Only the list of files and their servers comes from the cluster.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use serde_json::Value;

use crate::{Cluster, User, until};

/// One file as the directory lists it.
#[derive(Clone, Debug)]
pub struct FileReplicas {
    pub path: String,
    pub sha256: String,
    /// The servers with a valid copy.
    pub counted: Vec<u64>,
    /// All servers in the file's record.
    pub recorded: Vec<u64>,
}

impl Cluster {
    /// The response to a request that must succeed. Retries while there is no leader, which can happen on a busy
    /// machine.
    async fn get_despite_election(&self, user: &User, node: usize, call: &str) -> Value {
        let deadline = std::time::Instant::now() + super::DEADLINE;
        loop {
            let (status, response) = self.get_as(user, node, call).await;
            if response["code"] != "no_leader" || std::time::Instant::now() > deadline {
                assert_eq!(status, 200, "{response}");
                return response;
            }
            tokio::time::sleep(std::time::Duration::from_millis(25)).await;
        }
    }

    /// Every file of a user, with its copies as a running node reports them.
    pub async fn listed(&self, user: &User) -> Vec<FileReplicas> {
        let at = (0..self.nodes.len()).find(|at| self.nodes[*at].is_started()).expect("a node runs");
        let (mut listed, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.get_despite_election(user, at, &format!("/all?limit=1000{cursor}")).await;
            let files = page["files"].as_array().expect("files").iter().filter(|file| file["kind"] == "file");
            let stats = files.map(async |file| {
                from_stat(&self.get_despite_election(user, at, &format!("/stat?file_id={}", file["file_id"])).await)
            });
            listed.extend(stream::iter(stats).buffered(16).collect::<Vec<_>>().await);
            match page["next_cursor"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => return listed,
            }
        }
    }

    /// Turns off versions and the trash, so that the disks keep only the current contents of files.
    pub async fn disable_retention(&self) {
        let policy = serde_json::json!({"versions_keep": 0, "trash_ms": 0});
        let (status, response) = self.post(&self.admin, 0, "/admin/policy", &policy).await;
        assert_eq!(status, 200, "{response}");
    }

    /// The total size of a user's files, counting one copy of each.
    pub async fn total_bytes(&self, user: &User) -> u64 {
        let at = (0..self.nodes.len()).find(|at| self.nodes[*at].is_started()).expect("a node runs");
        let (mut total, mut cursor) = (0, String::new());
        loop {
            let (status, page) = self.get_as(user, at, &format!("/all?limit=1000{cursor}")).await;
            assert_eq!(status, 200, "{page}");
            total +=
                page["files"].as_array().expect("files").iter().filter_map(|file| file["size"].as_u64()).sum::<u64>();
            match page["next_cursor"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => return total,
            }
        }
    }

    /// Waits until each of the user's files has `copies` valid copies on running servers, and their bytes are on those
    /// servers' disks.
    pub async fn wait_fully_replicated(&self, user: &User, copies: usize) {
        let mut last = String::new();
        until(&format!("every file has {copies} copies"), async || {
            match self.replication_problem(user, copies).await {
                None => true,
                Some(problem) => {
                    if problem != last {
                        eprintln!("not whole yet: {problem}");
                        last = problem;
                    }
                    false
                }
            }
        })
        .await;
    }

    /// Describes the first file that does not have exactly `copies` copies, if any.
    pub async fn replication_problem(&self, user: &User, copies: usize) -> Option<String> {
        let positions = self.positions().await;
        let listed = self.listed(user).await;
        let bad = |file: &&FileReplicas| file.counted.len() != copies || file.recorded != file.counted;
        if let Some(file) = listed.iter().find(bad) {
            let lacking = listed.iter().filter(bad).count();
            return Some(format!("{lacking} of {} files, the first is {file:?}", listed.len()));
        }
        let mut on_disks: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (at, _, digest) in self.blobs_on_disks() {
            on_disks.entry(digest).or_default().push(at);
        }
        for file in listed {
            let holders = on_disks.get(&file.sha256).cloned().unwrap_or_default();
            for server in &file.counted {
                let Some(at) = positions.get(server) else { return Some(format!("{file:?}: no server {server}")) };
                if !self.servers[*at].is_started() {
                    return Some(format!("{file:?}: server {server} does not run"));
                }
                if !holders.contains(at) {
                    return Some(format!("{file:?}: not on the disk of server {server}, but on {holders:?}"));
                }
            }
        }
        None
    }

    /// Waits until the disks of the running servers hold only the recorded copies of the user's files.
    pub async fn wait_no_orphans(&self, user: &User) {
        let mut last = 0;
        until("nothing is on the disks but what files name", async || {
            let files = self.listed(user).await;
            let positions = self.positions().await;
            let mut wanted: BTreeMap<(usize, String), usize> = BTreeMap::new();
            for file in &files {
                for server in &file.recorded {
                    if let Some(at) = positions.get(server) {
                        *wanted.entry((*at, file.sha256.clone())).or_default() += 1;
                    }
                }
            }
            let mut orphans = 0;
            for (at, _, digest) in self.blobs_on_disks() {
                match wanted.get_mut(&(at, digest)) {
                    Some(count) if *count > 0 => *count -= 1,
                    _ if self.servers[at].is_started() => orphans += 1,
                    _ => {}
                }
            }
            if orphans != last {
                eprintln!("{orphans} orphans on the disks");
                last = orphans;
            }
            // Orphans from before a restart wait for an admin. Accepting no cause leaves a safe mode on.
            let at = self.leader().await;
            if self.get_despite_election(user, at, "/safe-mode").await["unconfirmed_orphans"] != 0 {
                self.post(&self.admin, at, "/admin/safe-mode", &serde_json::json!({"on": false, "accept": []})).await;
            }
            orphans == 0
        })
        .await;
    }

    /// server_id → position among `servers`, by their urls.
    pub async fn positions(&self) -> BTreeMap<u64, usize> {
        let at = (0..self.nodes.len()).find(|at| self.nodes[*at].is_started()).expect("a node runs");
        let ring = self.get_despite_election(&self.admin, at, "/ring").await;
        let servers = ring["servers"].as_array().cloned().unwrap_or_default();
        let position = |server: &Value| {
            let url = server["url"].as_str()?;
            Some((server["server_id"].as_u64()?, self.servers.iter().position(|process| process.url == url)?))
        };
        servers.iter().filter_map(position).collect()
    }

    /// The `/ring` row of the server at a position.
    pub async fn ring_row(&self, position: usize) -> Value {
        let at = (0..self.nodes.len()).find(|at| self.nodes[*at].is_started()).expect("a node runs");
        let ring = self.get(at, "/ring").await.1;
        let servers = ring["servers"].as_array().cloned().unwrap_or_default();
        servers.into_iter().find(|server| server["url"] == self.servers[position].url.as_str()).unwrap_or(Value::Null)
    }

    pub async fn wait_state(&self, position: usize, state: &str) {
        until(&format!("{} is {state}", self.servers[position].name), async || {
            self.ring_row(position).await["state"] == state
        })
        .await;
    }
}

fn from_stat(stat: &Value) -> FileReplicas {
    let replicas = stat["replicas"].as_array().cloned().unwrap_or_default();
    let id = |replica: &Value| replica["server_id"].as_u64().expect("an id");
    FileReplicas {
        path: stat["path"].as_str().expect("a path").to_owned(),
        sha256: stat["sha256"].as_str().expect("a digest").to_owned(),
        counted: replicas.iter().filter(|replica| replica["counts"] == true).map(id).collect(),
        recorded: replicas.iter().map(id).collect(),
    }
}
