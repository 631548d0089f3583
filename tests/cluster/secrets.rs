//! Online rotation of the cluster secret: automatic, manual, and after a compromise.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use reqwest::RequestBuilder;
use ringmaster::protocol::key_ring::KeyRing;
use ringmaster::protocol::secret::ClusterSecret;
use ringmaster::trust::Identity;
use rusty_s3::actions::{GetObject, PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::{Value, json};

use crate::admin::out;
use crate::backup::{back_up, empty_cluster, run, text as path};
use crate::joining::{new_server, uuid};
use crate::s3::AccessKey;
use ringmaster_harness::{Cluster, DEADLINE, Setup, join_token, until, write_secret};

/// Starts a cluster in which each node has its own secret file, as on separate machines.
async fn cluster(setup: Setup) -> Cluster {
    let mut cluster = Cluster::prepare(&setup);
    for at in 0..setup.nodes {
        write_secret(&file(&cluster, at), &cluster.secret);
        let name = file(&cluster, at).to_str().expect("text").to_owned();
        cluster.nodes[at].set_environment("RINGMASTER__CLUSTER__SECRET_FILE", name);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(setup.servers).await;
    cluster
}

fn file(cluster: &Cluster, at: usize) -> PathBuf {
    cluster.dir.path().join(format!("{}.secret", at + 1))
}

fn text(cluster: &Cluster, at: usize) -> String {
    fs::read_to_string(file(cluster, at)).expect("there")
}

fn secret(text: &str) -> ClusterSecret {
    ClusterSecret::parse(text).expect("a secret")
}

/// Background REST and S3 clients, all of whose requests must eventually succeed.
#[derive(Clone)]
struct Workload {
    http: reqwest::Client,
    urls: Vec<String>,
    s3: Vec<String>,
    token: String,
    key: (String, String),
    stop: Arc<AtomicBool>,
}

impl Workload {
    fn new(cluster: &Cluster, key: &AccessKey) -> Self {
        let count = cluster.nodes.len();
        Self {
            http: cluster.http.clone(),
            urls: (0..count).map(|node| cluster.url(node).to_owned()).collect(),
            s3: (0..count).map(|node| cluster.s3_url(node)).collect(),
            token: cluster.admin.token.clone(),
            key: (key.0.clone(), key.1.clone()),
            stop: Arc::default(),
        }
    }

    /// Sends a request, and retries at the next node after a connection failure, 503 or 504.
    async fn send_with_retries(&self, node: usize, request: impl Fn(usize) -> RequestBuilder) -> String {
        let begun = Instant::now();
        let mut at = node % self.urls.len();
        loop {
            if let Ok(response) = request(at).timeout(Duration::from_secs(30)).send().await {
                let status = response.status().as_u16();
                match response.text().await {
                    Ok(text) if matches!(status, 200 | 201) => return text,
                    text => assert!(matches!(status, 200 | 503 | 504), "{status} {text:?}"),
                }
            }
            assert!(begun.elapsed() < DEADLINE, "a request has an outcome");
            tokio::time::sleep(Duration::from_millis(25)).await;
            at = (at + 1) % self.urls.len();
        }
    }

    /// Writes and locks files over REST. Each request is repeated at another node and must give the same result,
    /// including the lock token, which derives from the idempotency key.
    async fn run_rest(self) -> usize {
        let mut turn = 0;
        while !self.stop.load(Ordering::Relaxed) {
            let with_key = |request: RequestBuilder, of: &str| {
                request.bearer_auth(&self.token).header("Idempotency-Key", format!("{of}-{turn}"))
            };
            let write = |node: usize| {
                let url = format!("{}/write?path=/written/{turn}", self.urls[node]);
                with_key(self.http.put(url), "write").body(turn.to_string())
            };
            let lock = |node: usize| {
                let path = format!("/written/{turn}");
                with_key(self.http.post(format!("{}/lock", self.urls[node])), "lock").json(&json!({"path": path}))
            };
            let id = |text: String| serde_json::from_str::<Value>(&text).expect("JSON")["file_id"].clone();
            let first = id(self.send_with_retries(turn, write).await);
            let locked = self.send_with_retries(turn, lock).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert_eq!(id(self.send_with_retries(turn + 1, write).await), first);
            assert_eq!(self.send_with_retries(turn + 2, lock).await, locked);
            turn += 1;
        }
        turn
    }

    /// Writes and reads objects over S3 with an access key.
    async fn run_s3(self) -> usize {
        let mut turn = 0;
        while !self.stop.load(Ordering::Relaxed) {
            let body = format!("object {turn}");
            self.object(turn, Some(&body)).await;
            assert_eq!(self.object(turn, None).await, body);
            turn += 1;
        }
        turn
    }

    /// Puts an object, or reads it.
    async fn object(&self, turn: usize, body: Option<&str>) -> String {
        let (credentials, name) = (Credentials::new(&self.key.0, &self.key.1), turn.to_string());
        let request = |node: usize| {
            let bucket = Bucket::new(self.s3[node].parse().expect("a url"), UrlStyle::Path, "bucket", "us-east-1");
            let (bucket, signed_for) = (bucket.expect("a bucket"), Duration::from_mins(5));
            match body {
                Some(body) => {
                    let url = PutObject::new(&bucket, Some(&credentials), &name).sign(signed_for);
                    self.http.put(url).body(body.to_owned())
                }
                None => self.http.get(GetObject::new(&bucket, Some(&credentials), &name).sign(signed_for)),
            }
        };
        self.send_with_retries(turn, request).await
    }
}

/// The number of keys currently in a node's secret file.
fn key_count(cluster: &Cluster, at: usize) -> usize {
    text(cluster, at).lines().count()
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_under_load_survives_a_leader_kill() {
    let mut cluster = cluster(Setup::new(3, 3)).await;
    let old = cluster.secret.clone();
    assert_eq!(cluster.post(&cluster.admin, 0, "/mkdir", &json!({"path": "/bucket"})).await.0, 201);
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/held", "held", &[]).await.0, 201);
    let (status, lock) =
        cluster.post_with_retry(&cluster.admin, 1, "/lock", &json!({"path": "/held", "ttl_ms": 600_000})).await;
    assert_eq!(status, 200, "{lock}");
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let (operator, member) = (cluster.member(Identity::Operator), cluster.to_server(Identity::LockService, 0));
    operator.get(format!("{}/restore", cluster.member_url(0))).send().await.expect("it is believed");

    let work = Workload::new(&cluster, &key);
    let working = [tokio::spawn(work.clone().run_rest()), tokio::spawn(work.clone().run_s3())];
    let mut rotating = Command::new(env!("CARGO_BIN_EXE_ringmaster"))
        .args(["--timeout", "60s", "key-rotate"])
        .env("RINGMASTER_URL", work.urls.join(","))
        .env("RINGMASTER_TOKEN", &work.token)
        .spawn()
        .expect("the binary runs");
    until("it is under way", async || (0..3).any(|at| key_count(&cluster, at) > 1)).await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    cluster.servers[1].kill();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(rotating.try_wait().expect("its status is known").is_none(), "it waits for all");
    cluster.nodes[leader].start();
    cluster.servers[1].start();
    let ended = tokio::task::spawn_blocking(move || rotating.wait()).await.expect("waited for");
    assert!(ended.expect("its status is known").success());
    work.stop.store(true, Ordering::Relaxed);
    for working in working {
        let turns = working.await.expect("no request has failed");
        assert!(turns > 5, "{turns}");
    }

    // Every node has the same single new key.
    let new = text(&cluster, 0);
    assert!(new.trim() != old && key_count(&cluster, 0) == 1);
    for at in 0..3 {
        assert_eq!(text(&cluster, at), new);
        assert_eq!(fs::metadata(file(&cluster, at)).expect("there").mode() & 0o777, 0o600);
        until("nothing is left to be done", async || {
            let (status, reply) = cluster.get(at, "/cluster").await;
            status == 200 && reply["secret_change"].is_null()
        })
        .await;
    }
    let renewed = json!({"path": "/held", "lock_token": lock["lock_token"]});
    let (status, reply) = cluster.post_with_retry(&cluster.admin, 2, "/renew", &renewed).await;
    assert_eq!(status, 200, "the lock holds: {reply}");
    let reported = cluster.get(0, "/admin/audit").await.1.to_string();
    assert!(reported.contains("secret.rotate"), "{reported}");

    // The old secret is rejected on both existing and new connections.
    for at in 0..3 {
        let send_with_retries = operator.get(format!("{}/restore", cluster.member_url(at))).send().await;
        assert!(
            send_with_retries.is_err() || send_with_retries.is_ok_and(|response| response.status().as_u16() == 401),
            "node {at}"
        );
        let node = cluster.member(Identity::Directory(ringmaster::domain::NodeId(1)));
        node.get(format!("{}/restore", cluster.member_url(at))).send().await.expect_err("as a node of the old secret");
    }
    member.get(format!("{}/blobs", cluster.servers[0].url)).send().await.expect_err("nor at a file server");
    let mut late = new_server(&cluster, "late", join_token(&secret(&old), None).as_str());
    late.start();
    until("an old join token lets nobody in", async || late.log_text().contains("another cluster secret")).await;
    late.kill();

    // Everything survives a full restart with the old join tokens still in place.
    cluster.secret = new.trim().to_owned();
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_servers(3).await;
    assert_eq!(cluster.read(&cluster.admin, 1, "/held").await, Ok(b"held".to_vec()));
    assert_eq!(Workload::new(&cluster, &key).object(0, None).await, "object 0");
    let token = join_token(&secret(&cluster.secret), None);
    let mut fourth = new_server(&cluster, "fourth", token.as_str());
    fourth.start();
    cluster.servers.push(fourth);
    cluster.wait_for_servers(4).await;
}

/// For read-only secret files: append the new key, move it to the top, then remove the old key.
#[tokio::test(flavor = "multi_thread")]
async fn manual_rotation_takes_three_edits_per_file() {
    // Each read must show that the file servers accept the current keys.
    let cluster = cluster(Setup::new(3, 2).without_file_cache()).await;
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/f", "bytes", &[]).await.0, 201);
    assert_eq!(cluster.post(&cluster.admin, 0, "/mkdir", &json!({"path": "/bucket"})).await.0, 201);
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let (old, new) = (cluster.secret.clone(), "5a".repeat(32));
    let operator = cluster.member(Identity::Operator);
    let request = async |at: usize| {
        let send_with_retries = operator.get(format!("{}/restore", cluster.member_url(at))).send().await;
        send_with_retries.expect("on the connection that is there").status().as_u16()
    };
    write_secret(&file(&cluster, 0), &format!("{old}\n{new}\n"));
    until("status says that somebody is at it, and who has other keys", async || {
        let reply = out(&cluster, &["--url", cluster.url(0), "cluster", "status"], 0);
        reply.contains("manually") && reply.contains("has different keys")
    })
    .await;
    for text in [format!("{old}\n{new}\n"), format!("{new}\n{old}\n"), format!("{new}\n")] {
        for at in 0..3 {
            write_secret(&file(&cluster, at), &text);
        }
        let names: Vec<String> = KeyRing::parse(&text).expect("a ring").ids().iter().map(ToString::to_string).collect();
        for at in 0..3 {
            until("all go by it", async || {
                let change = cluster.get(at, "/cluster").await.1["secret_change"].clone();
                match names.len() {
                    1 => change.is_null(),
                    _ => change["keys"] == json!(names) && change["waits_for"] == json!([]),
                }
            })
            .await;
            assert_eq!(request(at).await, if names.len() > 1 { 200 } else { 401 }, "by the old secret");
        }
        assert_eq!(cluster.read(&cluster.admin, 1, "/f").await, Ok(b"bytes".to_vec()));
    }
    Workload::new(&cluster, &key).object(1, Some("by the key from before")).await;
    cluster.wait_for_servers(2).await;

    // An invalid secret file is ignored.
    write_secret(&file(&cluster, 0), "not a secret");
    until("the log says so", async || cluster.nodes[0].log_text().contains("previous keys remain in use")).await;
    assert_eq!(cluster.read(&cluster.admin, 0, "/f").await, Ok(b"bytes".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_after_a_theft_revokes_all_derived_credentials() {
    let mut cluster = cluster(Setup::new(3, 2)).await;
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/f", "bytes", &[]).await.0, 201);
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let (status, invite) = cluster.post(&cluster.admin, 0, "/admin/invites", &json!({})).await;
    assert_eq!(status, 201, "{invite}");
    let (status, reset) = cluster.post(&cluster.admin, 0, "/admin/users", &json!({"username": "eve"})).await;
    assert_eq!(status, 201, "{reset}");
    let thief = cluster.member(Identity::Operator);
    let stolen = cluster.admin.clone();
    // The third node is compromised.
    out(&cluster, &["cluster", "remove", "3"], 0);
    cluster.nodes[2].kill();
    cluster.nodes.truncate(2);
    // A running file server may learn of the new CA through a connection that is still open.
    cluster.servers[0].kill();

    let own = file(&cluster, 0).to_str().expect("text").to_owned();
    let reply = out(&cluster, &["key-rotate", "--stolen", "--secret-file", &own], 0);
    assert!(reply.contains("Copy this file"), "{reply}");
    fs::copy(&own, file(&cluster, 1)).expect("brought");
    cluster.secret = text(&cluster, 0).lines().next().expect("a key").to_owned();
    for at in 0..2 {
        until("the session has ended", async || cluster.get_as(&stolen, at, "/account").await.0 == 401).await;
        thief.get(format!("{}/restore", cluster.member_url(at))).send().await.expect_err("the thief is nobody");
        let request = cluster.http.get(format!("{}/account", cluster.url(at))).basic_auth(&key.0, Some(&key.1));
        assert_eq!(request.send().await.expect("an answer").status().as_u16(), 401, "the access key has ended");
    }
    let guest = json!({"username": "guest", "password": ringmaster_harness::PASSWORD, "invite": invite["invite"]});
    assert_eq!(cluster.post(&stolen, 0, "/signup", &guest).await.0, 403, "the invitation has ended");
    let code = json!({"username": "eve", "password": reset["code"], "new_password": "a good new password"});
    assert_eq!(cluster.post(&stolen, 0, "/login", &code).await.0, 401, "the one-time code has ended");

    // File servers trust the old CA until they get tokens from the new one.
    let token = join_token(&secret(&cluster.secret), None);
    write_secret(&cluster.dir.path().join("fileserver-1.token"), token.as_str());
    cluster.servers[0].start();
    let code = cluster.servers[0].wait_exit().await;
    assert!(code.is_some_and(|code| code != 0) && cluster.servers[0].log_text().contains("--replace"));
    cluster.servers[1].kill();
    for at in [0, 1] {
        let own = uuid(&cluster.servers[at]);
        let token = join_token(&secret(&cluster.secret), Some(own));
        write_secret(&cluster.dir.path().join(format!("fileserver-{}.token", at + 1)), token.as_str());
        cluster.servers[at].start();
    }
    let admin = cluster.log_in("admin").await;
    cluster.admin = admin;
    cluster.wait_for_servers(2).await;
    assert_eq!(cluster.read(&cluster.admin, 1, "/f").await, Ok(b"bytes".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_access_keys_work_if_the_old_secret_is_supplied() {
    let old = Cluster::start(1, 1).await;
    assert_eq!(old.post(&old.admin, 0, "/mkdir", &json!({"path": "/bucket"})).await.0, 201);
    let key = AccessKey::create(&old, &old.admin).await;
    let dir = old.dir.path().join("backup");
    back_up(&old, &dir).await;
    let secret_file = old.dir.path().join("cluster.secret");
    for given in [false, true] {
        let mut new = empty_cluster(1, 1).await;
        let mut args = vec!["restore", path(&dir), "--config", path(&new.nodes[0].config)];
        if given {
            args.extend(["--old-secret-file", path(&secret_file)]);
        }
        let restored = run("http://127.0.0.1:1", "none", &args).await;
        assert_eq!(restored.code, Some(0), "{}", restored.err);
        let left = restored.out["left_out_keys"].as_array().map(Vec::len);
        assert_eq!((restored.out["keys"].as_u64(), left), if given { (Some(1), Some(0)) } else { (Some(0), Some(1)) });
        let request = new.http.get(format!("{}/list?path=/", new.url(0))).basic_auth(&key.0, Some(&key.1));
        let status = request.send().await.expect("an answer").status().as_u16();
        assert_eq!(status, if given { 200 } else { 401 });
        new.kill_all();
    }
}
