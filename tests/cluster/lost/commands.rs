//! `ringmaster lost`, and transfers and backups in a cluster that has lost data.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::cli_text;
use crate::backup::{back_up, cli, empty_cluster, fast_setup, restore, run, text, verify, write};
use crate::leader_kills::expect_clean;
use ringmaster_harness::{Cluster, files_below, noise, packed_below, until, write_secret};

const MIB: usize = 1 << 20;

/// One copy of each file, in extents of 4 MiB. Only file server 1 runs; the second process is its replacement.
async fn with_spare_server() -> Cluster {
    let mut cluster = Cluster::prepare(&fast_setup(1, 2).without_file_cache());
    cluster.nodes[0].start();
    cluster.servers[0].start();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(1).await;
    post(&cluster, "/admin/policy", json!({"copies": 1, "extent_bytes": 4 * MIB})).await;
    cluster
}

async fn replace_server(cluster: &mut Cluster) {
    cluster.servers[1].start();
    cluster.wait_for_servers(2).await;
    cluster.servers[0].kill();
    until("file server 1 is down", async || cluster.get(0, "/ring").await.1["servers"][0]["state"] == "down").await;
}

async fn post(cluster: &Cluster, call: &str, body: Value) {
    let (status, response) = cluster.post_with_retry(&cluster.admin, 0, call, &body).await;
    assert!(status < 300, "{call}: {response}");
}

/// Runs a command, checks its exit code and that its output has `expected`, and returns its standard output.
async fn expect(cluster: &Cluster, args: &[&str], code: i32, expected: &str) -> String {
    let (exit, out, err) = cli_text(cluster, args).await;
    assert!(exit == Some(code) && (out.contains(expected) || err.contains(expected)), "{args:?}: {exit:?}\n{out}{err}");
    out
}

/// The lines of `lost list`, from the path on.
async fn lost(cluster: &Cluster) -> Vec<String> {
    let out = expect(cluster, &["lost", "list"], 0, "").await;
    out.lines().map(|line| line.split_once("admin:").expect("a path").1.to_owned()).collect()
}

async fn has(cluster: &Cluster, path: &str, bytes: &[u8]) -> bool {
    cluster.read(&cluster.admin, 0, path).await.is_ok_and(|read| read == bytes)
}

async fn append(cluster: &Cluster, path: &str, bytes: &'static [u8]) {
    let request = cluster.http.post(format!("{}/patch?path={path}&append=true", cluster.url(0)));
    let response = request.bearer_auth(&cluster.admin.token).body(bytes).send().await.expect("a response");
    assert!(response.status().is_success(), "{:?}", response.text().await);
}

async fn write_off(cluster: &Cluster) {
    expect(cluster, &["ring", "restart", "1", "--cancel"], 0, "").await;
    expect(cluster, &["lost", "write-off", "1", "--yes"], 0, "wrote off").await;
}

fn flip(path: &Path, at: usize) {
    use std::os::unix::fs::FileExt as _;
    let byte = fs::read(path).expect("the file exists")[at];
    let file = fs::OpenOptions::new().write(true).open(path).expect("it opens");
    file.write_all_at(&[!byte], at as u64).expect("it is written");
}

fn blob_with(backup: &Path, bytes: &[u8]) -> PathBuf {
    let mut blobs = files_below(&backup.join("blobs")).into_iter();
    blobs.find(|path| fs::read(path).expect("a blob") == bytes).expect("the backup has the blob")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refill_takes_the_intact_data_of_any_backup() {
    let (mut cluster, other) = tokio::join!(with_spare_server(), Cluster::start(1, 1));
    let [full, index_only, foreign] = ["full", "index", "foreign"].map(|name| cluster.dir.path().join(name));
    // Compaction must not replace the blobs of the patched file.
    post(&cluster, "/admin/safe-mode", json!({"on": true})).await;
    for path in ["/patched", "/rotten", "/folder/trashed"] {
        write(&cluster, path, path.into()).await;
    }
    append(&cluster, "/patched", b" and more").await;
    post(&cluster, "/copy", json!({"path": "/rotten", "to": "/copy"})).await;
    post(&cluster, "/delete", json!({"path": "/folder", "recursive": true})).await;
    back_up(&cluster, &full).await;
    expect(&cluster, &["backup", text(&index_only), "--index-only"], 0, "").await;
    let large = noise(1, 4 * MIB + 1000);
    write(&cluster, "/large", large.clone()).await;
    write(&cluster, "/empty", Vec::new()).await;
    write(&other, "/unrelated", b"unrelated".to_vec()).await;
    back_up(&other, &foreign).await;
    expect(&cluster, &["lost", "list"], 0, "no file is lost").await;

    replace_server(&mut cluster).await;
    let (old, trashed) = ("/patched  (old version 1)", "/folder/trashed  (in the trash)");
    let all = ["/patched", old, "/rotten", trashed, "/copy", "/large", "/empty"];
    assert_eq!(lost(&cluster).await, all);
    expect(&cluster, &["lost", "refill", text(cluster.dir.path())], 1, "is not a backup").await;
    expect(&cluster, &["lost", "refill", text(&index_only)], 1, "index-only backups, without file data").await;
    expect(&cluster, &["lost", "refill", text(&foreign)], 1, "has none of the lost data").await;
    assert_eq!(lost(&cluster).await, all[..6], "an empty file needs no backup");

    flip(&blob_with(&full, b"/rotten"), 3);
    flip(&files_below(&full.join("indexes"))[0], 300);
    expect(&cluster, &["lost", "refill", text(&full)], 1, "it has the wrong SHA-256").await;
    assert_eq!(lost(&cluster).await, ["/rotten", "/copy", "/large"]);
    assert!(has(&cluster, "/patched", b"/patched and more").await);

    write_off(&cluster).await;
    let is_empty = async || cluster.get(0, "/ring").await.1["servers"][0]["moving"] == 0;
    until("repair has released the old copies of the refilled extents", is_empty).await;
    expect(&cluster, &["ring", "remove", "1"], 0, "").await;
    // The other cluster stores it as one extent.
    write(&other, "/a", large.clone()).await;
    back_up(&other, &foreign).await;
    expect(&cluster, &["lost", "refill", text(&foreign)], 1, "refilled 2 extents").await;
    write(&other, "/b", b"/rotten".to_vec()).await;
    back_up(&other, &foreign).await;
    files_below(&foreign.join("indexes")).iter().for_each(|index| flip(index, 300));
    expect(&cluster, &["lost", "refill", text(&foreign)], 0, "refilled 1 extent").await;
    assert!(has(&cluster, "/large", &large).await && has(&cluster, "/copy", b"/rotten").await);
    assert!(lost(&cluster).await.is_empty());
    expect_clean(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refill_replaces_damaged_copies_on_the_only_server_but_not_with_other_bytes() {
    let cluster = with_spare_server().await;
    let files = [("/packed", noise(1, 5000)), ("/large", noise(2, MIB))];
    for (path, bytes) in &files {
        write(&cluster, path, bytes.clone()).await;
    }
    let (dir, data) = (cluster.dir.path().join("backup"), &cluster.servers[0].data);
    back_up(&cluster, &dir).await;
    packed_below(data).values().for_each(|copy| flip(&copy.file, copy.content.start + 9));
    let large = super::find_blob(data, &files[1].1);
    flip(&large, 9);
    expect(&cluster, &["ring", "scrub"], 0, "").await;
    until("both files are lost", async || lost(&cluster).await.len() == 2).await;
    expect(&cluster, &["lost", "write-off", "--yes"], 0, "wrote off 2 extents").await;

    for extent in cluster.client().lost_extents(None).await.expect("a page").extents {
        let call = format!("/admin/lost/refill?content_id={}&offset=0", extent.content_id);
        for size in [extent.size as usize, 3] {
            assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(3, size), &[]).await.0, 422);
        }
    }
    assert!(large.exists(), "the damaged copy still has intact ranges");
    expect(&cluster, &["lost", "refill", text(&dir)], 0, "refilled 2 extents").await;
    for (path, bytes) in &files {
        assert!(has(&cluster, path, bytes).await, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_off_needs_confirmation_and_is_undone_by_the_returning_disk() {
    let mut cluster = with_spare_server().await;
    let before = write(&cluster, "/lost", b"lost".to_vec()).await;
    replace_server(&mut cluster).await;
    write(&cluster, "/kept", b"kept".to_vec()).await;
    expect(&cluster, &["lost", "write-off", "--yes"], 1, "may only be restarting").await;
    expect(&cluster, &["ring", "restart", "1", "--cancel"], 0, "").await;
    expect(&cluster, &["ring", "remove", "1"], 1, "ringmaster lost").await;
    expect(&cluster, &["lost", "write-off"], 2, "--yes").await;
    expect(&cluster, &["lost", "write-off", "7", "--yes"], 1, "no file server 7").await;
    expect(&cluster, &["lost", "write-off", "2", "--yes"], 0, "nothing to write off").await;
    write_off(&cluster).await;
    expect(&cluster, &["audit"], 0, "data.write_off").await;
    expect(&cluster, &["cat", "/lost"], 1, "written off").await;
    assert_eq!(cli(&cluster, &["stat", "/lost"]).await.out["sha256"], before["sha256"]);

    let dir = cluster.dir.path().join("backup");
    assert_eq!(back_up(&cluster, &dir).await["written_off_files"], 1);
    assert_eq!(verify(&dir).await.code, Some(0));
    let mut new = empty_cluster(1, 1).await;
    assert!(restore(&dir, &new).await.err.contains("written off before the backup"));
    let args = ["restore", text(&dir), "--without-damaged", "--config", text(&new.nodes[0].config)];
    assert_eq!(run(new.url(0), "none", &args).await.out["left_out"], 1);
    new.admin = new.log_in("admin").await;
    assert!(has(&new, "/kept", b"kept").await);
    drop(new);
    fs::remove_file(blob_with(&dir, b"kept")).expect("it is removed");
    assert!(verify(&dir).await.err.contains("1 errors in the backup; the first: admin:/kept"));

    cluster.servers[0].start();
    until("the file is revived", async || has(&cluster, "/lost", b"lost").await).await;
    assert!(lost(&cluster).await.is_empty());
    expect_clean(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_disk_of_a_removed_server_revives_written_off_files() {
    let mut cluster = with_spare_server().await;
    let large = noise(1, 4 * MIB + 1000);
    write(&cluster, "/large", large.clone()).await;
    replace_server(&mut cluster).await;
    write_off(&cluster).await;
    expect(&cluster, &["ring", "remove", "1"], 0, "").await;

    let uuid = cluster.servers[0].identity()["uuid"].as_str().expect("a UUID").to_owned();
    cluster.servers[0].start();
    cluster.servers[0].wait_exit().await;
    assert!(cluster.servers[0].log_tail().contains(&format!("join-token --replace {uuid}")));
    let token = expect(&cluster, &["join-token", "--replace", &uuid], 0, "").await;
    write_secret(&cluster.dir.path().join("fileserver-1.token"), token.trim());
    cluster.servers[0].start();
    until("the file is revived", async || has(&cluster, "/large", &large).await).await;
    expect_clean(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_resend_lost_files_and_no_others() {
    let mut cluster = with_spare_server().await;
    let dir = cluster.dir.path().join("tree");
    fs::create_dir(&dir).expect("a folder");
    let transfers: [(&[&str], &str); 4] = [
        (&["sync", text(&dir), ":/by-time"], "/by-time"),
        (&["sync", "--checksum", text(&dir), ":/by-checksum"], "/by-checksum"),
        (&["put", "-r", "--update", text(&dir), "/"], "/tree"),
        (&["sync", ":/tree", ":/copy"], "/copy"),
    ];
    fs::write(dir.join("lost"), "lost").expect("a file");
    for (args, _) in transfers {
        expect(&cluster, args, 0, "").await;
    }
    replace_server(&mut cluster).await;
    for (args, target) in transfers {
        let path = format!("{target}/lost");
        expect(&cluster, args, 0, "").await;
        assert!(has(&cluster, &path, b"lost").await, "{args:?} did not resend the file");
        let resent = cli(&cluster, &["stat", &path]).await.out;
        expect(&cluster, args, 0, "").await;
        assert_eq!(cli(&cluster, &["stat", &path]).await.out, resent, "{args:?} resent a readable file");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_without_the_current_version_keeps_the_previous_one() {
    let (old, mut new) = tokio::join!(with_spare_server(), empty_cluster(1, 1));
    post(&old, "/admin/safe-mode", json!({"on": true})).await;
    write(&old, "/log", b"one".to_vec()).await;
    append(&old, "/log", b" two").await;
    append(&old, "/log", b" three").await;
    let dir = old.dir.path().join("backup");
    back_up(&old, &dir).await;
    fs::remove_file(blob_with(&dir, b" three")).expect("it is removed");

    let args = ["restore", text(&dir), "--without-damaged", "--config", text(&new.nodes[0].config)];
    let restored = run(new.url(0), "none", &args).await;
    new.admin = new.log_in("admin").await;
    assert!(has(&new, "/log", b"one two").await && has(&new, "/log&version=1", b"one").await, "{}", restored.err);
    assert!(restored.err.contains("restored at version 2"), "{}", restored.err);
    append(&new, "/log", b" four").await;
    assert_eq!(new.read(&new.admin, 0, "/log&version=3").await, Err(404), "its number is not reused");
    expect_clean(&mut new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_on_a_silent_server_are_listed_before_it_is_declared_down() {
    let cluster = Cluster::set_up(fast_setup(1, 1).with("RINGMASTER__DETECTION__DEAD_AFTER", "10m")).await;
    let file_id = write(&cluster, "/file", b"data".to_vec()).await["file_id"].as_u64().expect("an id");
    let frozen = std::process::Command::new("kill").args(["-STOP", &cluster.servers[0].pid().to_string()]).status();
    assert!(frozen.expect("kill runs").success());
    until("the server is suspect", async || cluster.get(0, "/ring").await.1["servers"][0]["state"] == "suspect").await;
    assert_eq!(lost(&cluster).await, ["/file"]);
    assert!(!cluster.client().readable(file_id).await.expect("a response").readable);
    expect(&cluster, &["lost", "write-off", "--yes"], 1, "when it is declared down").await;
}
