//! Backup and restore of running clusters with the CLI.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use serde_json::{Value, json};

use ringmaster::trust::Identity;

use ringmaster_harness::{Cluster, PASSWORD, Setup, User, files_below, noise, sha256, until};

/// The exit code, JSON output and standard error of a command.
pub(crate) struct CliResult {
    pub(crate) code: Option<i32>,
    pub(crate) out: Value,
    pub(crate) err: String,
}

/// Runs `ringmaster` with these arguments against a cluster.
pub(crate) async fn cli(cluster: &Cluster, args: &[&str]) -> CliResult {
    let urls: Vec<&str> = cluster.nodes.iter().map(|node| node.url.as_str()).collect();
    run(&urls.join(","), &cluster.admin.token, args).await
}

pub(crate) async fn run(urls: &str, token: &str, args: &[&str]) -> CliResult {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command
        .arg("--json")
        .args(args)
        .env("RINGMASTER_URL", urls)
        .env("RINGMASTER_TOKEN", token)
        .env("XDG_CONFIG_HOME", env!("CARGO_TARGET_TMPDIR"));
    let output: Output =
        tokio::task::spawn_blocking(move || command.output()).await.expect("it runs").expect("it starts");
    CliResult {
        code: output.status.code(),
        out: serde_json::from_slice(&output.stdout).unwrap_or(Value::Null),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

pub(crate) async fn back_up(cluster: &Cluster, dir: &Path) -> Value {
    let done = cli(cluster, &["backup", text(dir)]).await;
    assert_eq!(done.code, Some(0), "{}", done.err);
    done.out
}

pub(crate) async fn verify(dir: &Path) -> CliResult {
    run("http://127.0.0.1:1", "none", &["verify", text(dir)]).await
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

pub(crate) fn fast_setup(nodes: usize, servers: usize) -> Setup {
    Setup::new(nodes, servers).with("RINGMASTER__REPLICATION__INTERVAL", "1s").with("RINGMASTER__GARBAGE__LINGER", "1s")
}

/// Starts a cluster without accounts.
pub(crate) async fn empty_cluster(nodes: usize, servers: usize) -> Cluster {
    let mut cluster = Cluster::prepare(&fast_setup(nodes, servers));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

pub(crate) async fn restore(dir: &Path, into: &Cluster) -> CliResult {
    let config = into.nodes[0].config.clone();
    run("http://127.0.0.1:1", "none", &["restore", text(dir), "--config", text(&config)]).await
}

pub(crate) async fn login(cluster: &Cluster, name: &str) -> User {
    cluster.log_in(name).await
}

/// Lists all files that a user can access, following the pagination.
async fn list_all(cluster: &Cluster, user: &User) -> Vec<Value> {
    let (mut found, mut call) = (Vec::new(), "/all?limit=100".to_owned());
    loop {
        let (status, page) = cluster.get_as(user, 0, &call).await;
        assert_eq!(status, 200, "{page}");
        found.extend(page["files"].as_array().cloned().unwrap_or_default());
        match page["next_cursor"].as_str() {
            Some(cursor) => call = format!("/all?limit=100&cursor={cursor}"),
            None => return found,
        }
    }
}

/// Reads every file of a user and checks its SHA-256. Returns the number of files.
pub(crate) async fn read_all(cluster: &Cluster, user: &User) -> usize {
    let mut files = 0;
    for stat in list_all(cluster, user).await.iter().filter(|stat| stat["kind"] == "file") {
        let call = format!("{}/read?file_id={}", cluster.url(0), stat["file_id"]);
        let response = cluster.http.get(call).bearer_auth(&user.token).send().await.expect("an answer");
        assert_eq!(response.status().as_u16(), 200, "{stat}");
        let bytes = response.bytes().await.expect("the bytes");
        assert_eq!(stat["sha256"].as_str(), Some(sha256(&bytes).as_str()), "{stat}");
        files += 1;
    }
    files
}

pub(crate) async fn write(cluster: &Cluster, path: &str, bytes: Vec<u8>) -> Value {
    let (status, stat) = cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path={path}"), &bytes).await;
    assert_eq!(status, 201, "{stat}");
    stat
}

fn size_of(at: u64) -> usize {
    match at {
        0 => 0,
        39 => 3 << 20,
        100.. => 5_000,
        _ => (at * 7_001) as usize,
    }
}

struct AcknowledgedChange {
    path: String,
    /// The SHA-256 of the new content, or `None` for a deletion.
    digest: Option<String>,
    sent_at: Instant,
    acknowledged: Instant,
}

/// Writes, updates and deletes this writer's files until `stop`. Returns the acknowledged changes in order.
async fn load(cluster: Arc<Cluster>, writer: u64, stop: Arc<AtomicBool>) -> Vec<AcknowledgedChange> {
    let mut changes = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let path = format!("/load/{writer}-{}", number % 7);
        let bytes = noise(writer * 100_000 + number, 20_000);
        let (admin, node, sent_at) = (&cluster.admin, (number % 3) as usize, Instant::now());
        let (status, response) = match number % 3 {
            0 => cluster.put_with_retry(admin, node, &format!("/write?path={path}"), &bytes).await,
            1 => cluster.put_with_retry(admin, node, &format!("/update?path={path}"), &bytes).await,
            _ => cluster.post_with_retry(admin, node, "/delete", &json!({"path": path})).await,
        };
        if status < 300 {
            let digest = (number % 3 < 2).then(|| sha256(&bytes));
            changes.push(AcknowledgedChange { path, digest, sent_at, acknowledged: Instant::now() });
        } else {
            // The file was missing, or already existed.
            assert!(matches!(status, 404 | 409), "{status} {response}");
        }
    }
    changes
}

/// Asserts that each restored file reflects either the last change acknowledged before the backup began, or a later
/// change sent before it ended.
fn assert_point_in_time(changes: &[AcknowledgedChange], restored: &[Value], (began, ended): (Instant, Instant)) {
    let mut possible: BTreeMap<&str, Vec<Option<&str>>> = BTreeMap::new();
    for change in changes.iter().filter(|change| change.sent_at < ended) {
        let states = possible.entry(&change.path).or_insert_with(|| vec![None]);
        if change.acknowledged < began {
            states.clear();
        }
        states.push(change.digest.as_deref());
    }
    for (path, states) in &possible {
        let found = restored.iter().find(|stat| stat["path"] == *path).and_then(|stat| stat["sha256"].as_str());
        assert!(states.contains(&found), "{path} has {found:?}, and was {states:?} during the backup");
    }
    let unknown = |stat: &&Value| {
        let path = stat["path"].as_str().expect("a path");
        path.starts_with("/load/") && !possible.contains_key(path)
    };
    assert_eq!(restored.iter().find(unknown), None);
}

/// Asserts that every file has its original content and metadata.
async fn expect_stable(cluster: &Cluster, admin: &User, written: &[(Value, u64)]) {
    for (stat, at) in written {
        let path = stat["path"].as_str().expect("a path");
        let bytes = noise(*at, size_of(*at));
        assert_eq!(cluster.read(admin, *at as usize % cluster.nodes.len(), path).await, Ok(bytes), "{path}");
        let now = cluster.get_as(admin, 0, &format!("/stat?path={path}")).await.1;
        for field in ["file_id", "version", "owner_id", "created_at", "modified_at", "content_type"] {
            assert_eq!(now[field], stat[field], "{field} of {path}");
        }
        assert_eq!(now["replicas"].as_array().map(Vec::len), Some(2), "{now}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_load_is_restored_byte_for_byte() {
    let old = Arc::new(Cluster::set_up(fast_setup(3, 3)).await);
    let bob = old.user("bob").await;
    let mut written = Vec::new();
    for at in 0..40 {
        let path = format!("/stable/{at}");
        written.push((write(&old, &path, noise(at, size_of(at))).await, at));
    }
    let share = json!({"path": "/stable/7", "username": "bob", "permission": "write"});
    assert_eq!(old.post_with_retry(&old.admin, 1, "/share", &share).await.0, 200);
    let (status, lock) =
        old.post_with_retry(&old.admin, 0, "/lock", &json!({"path": "/stable/8", "ttl_ms": 3_600_000})).await;
    assert_eq!(status, 200, "{lock}");
    write(&old, "/gone", noise(1, 10)).await;
    assert_eq!(old.put_with_retry(&old.admin, 0, "/update?path=/gone", b"again").await.0, 200);
    assert_eq!(old.post_with_retry(&old.admin, 1, "/delete", &json!({"path": "/gone"})).await.0, 204);

    let dir = old.dir.path().join("backup");
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (1..=4).map(|writer| tokio::spawn(load(old.clone(), writer, stop.clone()))).collect();
    until("the load is under way", async || list_all(&old, &old.admin).await.len() > 45).await;
    // Guarantees an old version and a trashed file, regardless of the load's progress.
    write(&old, "/gone", b"first".to_vec()).await;
    assert_eq!(old.put_with_retry(&old.admin, 0, "/update?path=/gone", b"second").await.0, 200);
    assert_eq!(old.post_with_retry(&old.admin, 0, "/delete", &json!({"path": "/gone"})).await.0, 204);
    let began = Instant::now();
    let first = back_up(&old, &dir).await;
    let ended = Instant::now();
    assert!(first["extents"].as_u64() >= Some(40) && first["fetched"] == first["extents"], "{first}");
    stop.store(true, Ordering::Relaxed);
    let mut changes = Vec::new();
    for writer in writers {
        changes.extend(writer.await.expect("a writer ends"));
    }
    let during = changes.iter().filter(|change| change.sent_at > began && change.acknowledged < ended).count();
    println!("{during} of {} changes were made during the backup: {first}", changes.len());
    assert!(during >= 4, "{during} changes were made during the backup: it stands in the way of the service");

    // Blobs already in the backup are not fetched again.
    back_up(&old, &dir).await;
    for at in 100..103 {
        written.push((write(&old, &format!("/stable/{at}"), noise(at, 5_000)).await, at));
    }
    let third = back_up(&old, &dir).await;
    assert_eq!(third["fetched"], 3, "{third}");
    let verified = verify(&dir).await;
    assert_eq!(verified.code, Some(0), "{}", verified.err);
    assert_eq!(verified.out["backups"].as_array().map(Vec::len), Some(3), "{}", verified.out);

    // The first backup, taken under load, is restored into one cluster, and the last into another.
    let mut under_load = empty_cluster(1, 2).await;
    let entry = first["applied_index"].to_string();
    let config = under_load.nodes[0].config.clone();
    let arguments = ["restore", text(&dir), "--config", text(&config), "--index", &entry];
    let restored = run("http://127.0.0.1:1", "none", &arguments).await;
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    let admin = login(&under_load, "admin").await;
    assert_eq!(restored.out["contents"], first["extents"], "{}", restored.out);
    assert!(read_all(&under_load, &admin).await >= 40);
    expect_stable(&under_load, &admin, &written[..40]).await;
    let files = list_all(&under_load, &admin).await.into_iter().filter(|stat| stat["kind"] == "file");
    assert_point_in_time(&changes, &files.collect::<Vec<_>>(), (began, ended));
    under_load.nodes[0].kill();
    let sound = verify(&under_load.nodes[0].data).await;
    assert_eq!(sound.code, Some(0), "{} {}", sound.out, sound.err);

    // A killed restore resumes when it is run again.
    let new = empty_cluster(3, 3).await;
    let mut child = Command::new(env!("CARGO_BIN_EXE_ringmaster"))
        .args(["restore", text(&dir), "--parallel", "1", "--config", text(&new.nodes[0].config)])
        .spawn()
        .expect("it starts");
    let operator = new.member(Identity::Operator);
    until("the restore is under way", async || {
        let response = operator.get(format!("{}/restore", new.member_url(1))).send().await;
        let status: Value = response.expect("an answer").json().await.expect("JSON");
        status["state"] == "restoring"
    })
    .await;
    child.kill().expect("it is killed");
    child.wait().expect("it ends");
    let restored = restore(&dir, &new).await;
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    let again = restore(&dir, &new).await;
    assert_eq!(again.code, Some(0), "{}", again.err);
    let admin = login(&new, "admin").await;
    assert_eq!(new.get_as(&old.admin, 0, "/all").await.0, 401, "logins are not restored");
    assert_eq!(again.out["contents"], third["extents"], "{}", again.out);
    assert!(again.out["versions"].as_u64() > Some(0) && again.out["trash"].as_u64() > Some(0), "{}", again.out);
    assert!(read_all(&new, &admin).await >= 43);
    expect_stable(&new, &admin, &written).await;

    // Grants survive and locks do not. Fences and ids keep increasing.
    let bob_now = login(&new, "bob").await;
    assert_eq!(bob_now.id, bob.id);
    let shared = list_all(&new, &bob_now).await;
    assert_eq!(shared.iter().filter(|stat| stat["kind"] == "file").count(), 1, "{shared:?}");
    let (status, now) = new.put_with_retry(&bob_now, 1, "/update?owner=admin&path=/stable/7", b"bob's").await;
    assert_eq!(status, 200, "{now}");
    assert!(now["version"].as_u64() > Some(1 << 32), "versions skip those that may have been lost: {now}");
    let (status, locked) = new.post_with_retry(&admin, 2, "/lock", &json!({"path": "/stable/8"})).await;
    assert_eq!(status, 200, "{locked}");
    assert!(locked["fence"].as_u64() > lock["fence"].as_u64(), "{locked}");
    let (status, fresh) = new.put_with_retry(&admin, 0, "/write?path=/fresh", b"fresh").await;
    assert_eq!(status, 201, "{fresh}");
    assert!(written.iter().all(|(stat, _)| fresh["file_id"].as_u64() > stat["file_id"].as_u64()), "{fresh}");
    let eve = new.user("eve").await;
    assert!(eve.id > bob.id);
    let clusters = (old.get(0, "/cluster").await.1, new.get_as(&admin, 0, "/cluster").await.1);
    assert_ne!(clusters.0["cluster_id"], clusters.1["cluster_id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_rejected_during_a_restore() {
    let (old, new) = (Cluster::set_up(fast_setup(1, 2)).await, empty_cluster(1, 2).await);
    write(&old, "/a", noise(1, 1000)).await;
    let dir = old.dir.path().join("backup");
    back_up(&old, &dir).await;
    let mine = restore(&dir, &old).await;
    assert!(mine.code == Some(1) && mine.err.contains("this same cluster"), "{}", mine.err);

    // Simulates an unfinished restore of another backup.
    let begin = |client: reqwest::Client| {
        let rows = json!({"backup": "ab".repeat(32), "rows": [], "taken_at": 0});
        client.post(format!("{}/restore/rows", new.member_url(0))).json(&rows).send()
    };
    begin(old.member(Identity::Operator)).await.expect_err("the secret is needed");
    let service = begin(new.member(Identity::LockService)).await.expect("an answer");
    assert_eq!(service.status().as_u16(), 403, "it is another role's");
    assert_eq!(begin(new.member(Identity::Operator)).await.expect("an answer").status().as_u16(), 204);
    let body = json!({"username": "eve", "password": PASSWORD});
    for call in ["/signup", "/login"] {
        let response = new.http.post(format!("{}{call}", new.url(0))).json(&body).send().await.expect("an answer");
        assert_eq!(response.status().as_u16(), 503, "{call}");
        let problem: Value = response.json().await.expect("JSON");
        assert_eq!(problem["code"], "restoring", "{problem}");
    }
    let (status, problem) = new.get_as(&old.admin, 0, "/all").await;
    assert_eq!((status, problem["code"].as_str()), (503, Some("restoring")), "{problem}");
    let other = restore(&dir, &new).await;
    assert!(other.code == Some(1) && other.err.contains("another backup"), "{}", other.err);

    // A cluster in use refuses a restore.
    let used = Cluster::set_up(fast_setup(1, 1)).await;
    let refused = restore(&dir, &used).await;
    assert!(refused.code == Some(1) && refused.err.contains("in use"), "{}", refused.err);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_refused_with_the_name_of_the_file() {
    let cluster = Cluster::set_up(fast_setup(1, 2)).await;
    for at in 1..4 {
        write(&cluster, &format!("/{at}"), noise(at, 50_000)).await;
    }
    let dir = cluster.dir.path().join("backup");
    back_up(&cluster, &dir).await;
    let new = empty_cluster(1, 2).await;
    let only = |below: &str| files_below(&dir.join(below)).pop().expect("a file");
    let flip = |path: &PathBuf, at: usize| {
        let mut bytes = fs::read(path).expect("it is there");
        bytes[at] ^= 4;
        fs::write(path, bytes).expect("it is written");
    };
    let files = [only("indexes"), only("blobs"), dir.join("backup.json"), dir.join("latest")];
    for (path, at) in files.iter().zip([300, 49_000, 20, 18]) {
        flip(path, at);
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
        for refused in [verify(&dir).await, restore(&dir, &new).await] {
            assert_eq!(refused.code, Some(1), "{name}: {}", refused.err);
            let reported =
                refused.err.contains("damaged") || refused.err.contains("refers to an index that does not exist");
            assert!(refused.err.contains(name) && reported, "{name}: {}", refused.err);
        }
        flip(path, at);
    }
    let moved = dir.join("moved");
    fs::rename(&files[1], &moved).expect("it is moved");
    for refused in [verify(&dir).await, restore(&dir, &new).await] {
        assert!(refused.code == Some(1) && refused.err.contains("is missing"), "{}", refused.err);
    }
    // A partial restore recovers the rest and reports the omitted files.
    let poorer = empty_cluster(1, 2).await;
    let config = poorer.nodes[0].config.clone();
    let args = ["restore", text(&dir), "--config", text(&config), "--without-damaged"];
    let restored = run("http://127.0.0.1:1", "none", &args).await;
    assert_eq!((restored.code, restored.out["contents"].as_u64()), (Some(0), Some(2)), "{}", restored.err);
    assert!(restored.err.contains("skipped") && restored.err.contains("is missing"), "{}", restored.err);
    let admin = login(&poorer, "admin").await;
    assert_eq!(read_all(&poorer, &admin).await, 2);
    fs::rename(&moved, &files[1]).expect("it is moved");
    // Damage to a newer backup does not cost an older one.
    write(&cluster, "/4", noise(4, 50_000)).await;
    back_up(&cluster, &dir).await;
    let newest = files_below(&dir.join("indexes")).into_iter().max().expect("an index");
    flip(&newest, 300);
    let report = verify(&dir).await;
    assert_eq!((report.code, report.out["backups"].as_array().map(Vec::len)), (Some(1), Some(1)), "{}", report.out);
    assert_eq!(report.out["backups"][0]["faults"], json!([]));
    fs::remove_file(&newest).expect("it is removed, as the advice says");
    let refused = verify(&dir).await;
    assert!(refused.code == Some(1) && refused.err.contains("--index"), "{}", refused.err);
    assert_eq!(cluster.post(&cluster.admin, 0, "/delete", &json!({"path": "/4", "permanently": true})).await.0, 204);

    // A verifying backup repairs a damaged blob from the live cluster.
    flip(&files[1], 7);
    let mended = cli(&cluster, &["backup", text(&dir), "--check"]).await;
    assert_eq!((mended.code, mended.out["fetched"].as_u64()), (Some(0), Some(1)), "{}", mended.err);
    assert_eq!(verify(&dir).await.code, Some(0));
    // The failed attempts have not changed the new cluster.
    let restored = restore(&dir, &new).await;
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    let admin = login(&new, "admin").await;
    assert_eq!(read_all(&new, &admin).await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_backup_keeps_the_previous_one_and_resumes() {
    let mut cluster = Cluster::set_up(fast_setup(1, 2)).await;
    write(&cluster, "/first", noise(1, 10_000)).await;
    let dir = cluster.dir.path().join("backup");
    back_up(&cluster, &dir).await;
    let latest = || fs::read_to_string(dir.join("latest")).expect("it is there");
    let before = latest();
    for at in 2..12 {
        write(&cluster, &format!("/{at}"), noise(at, 1 << 20)).await;
    }
    // Without file servers, only the index can be fetched.
    cluster.servers.iter_mut().for_each(ringmaster_harness::Process::kill);
    let broken = cli(&cluster, &["--timeout", "2s", "backup", text(&dir)]).await;
    assert_eq!(broken.code, Some(3), "{}", broken.err);
    assert_eq!(latest(), before);
    assert_eq!(verify(&dir).await.code, Some(0));
    // A partial backup saves the available data and reports the rest.
    let partial = cluster.dir.path().join("partial");
    let partly = cli(&cluster, &["--timeout", "10s", "backup", text(&partial), "--allow-missing"]).await;
    assert_eq!(partly.code, Some(0), "{}", partly.err);
    assert_eq!(partly.out["missing"].as_array().map(Vec::len), Some(11), "{}", partly.out);
    assert!(verify(&partial).await.err.contains("11 errors"));
    cluster.servers.iter_mut().for_each(ringmaster_harness::Process::start);
    cluster.wait_for_servers(2).await;

    // Kill the backup after it has fetched some blobs.
    let blobs = || files_below(&dir.join("blobs")).len();
    let mut child = Command::new(env!("CARGO_BIN_EXE_ringmaster"))
        .args(["backup", text(&dir), "--parallel", "1"])
        .env("RINGMASTER_URL", cluster.url(0))
        .env("RINGMASTER_TOKEN", &cluster.admin.token)
        .env("XDG_CONFIG_HOME", cluster.dir.path())
        .spawn()
        .expect("it starts");
    until("a blob has come", async || blobs() > 2).await;
    child.kill().expect("it is killed");
    child.wait().expect("it ends");
    assert_eq!(verify(&dir).await.code, Some(0), "whatever the moment");
    let had = blobs() as u64;
    let done = back_up(&cluster, &dir).await;
    assert_eq!(done["fetched"].as_u64(), Some(11 - had), "{done}");
    assert_eq!(verify(&dir).await.code, Some(0));

    // Blobs that no retained backup needs are removed only on request.
    for at in 2..7 {
        assert_eq!(
            cluster.post(&cluster.admin, 0, "/delete", &json!({"path": format!("/{at}"), "permanently": true})).await.0,
            204
        );
    }
    back_up(&cluster, &dir).await;
    assert_eq!(blobs(), 11);
    let swept = cli(&cluster, &["backup", text(&dir), "--prune", "1"]).await;
    assert_eq!(swept.out["swept"]["blobs"], 5, "{} {}", swept.out, swept.err);
    assert_eq!((blobs(), files_below(&dir.join("indexes")).len()), (6, 1));
    assert_eq!(verify(&dir).await.code, Some(0));
}
