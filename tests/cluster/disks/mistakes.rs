//! Invalid disk lists, and missing or misplaced disks.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::process::Command;

use super::{
    FILES, configure, identity, in_ring, is_empty, path, prepare, read_files, readiness, reload, rename, ring,
    set_disks, wait_for_log, with_disks, write_files,
};
use ringmaster_harness::{Cluster, files_below, until};
use ringmaster_testkit::skip::skip;

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_entry_is_explained_and_changes_nothing() {
    let cluster = with_disks(&["a", "b"]).await;
    symlink(path(&cluster, "a"), path(&cluster, "link")).unwrap();
    for folder in ["copy", "mine/tmp", "empty"] {
        fs::create_dir_all(path(&cluster, folder)).unwrap();
    }
    fs::copy(path(&cluster, "a/server.json"), path(&cluster, "copy/server.json")).unwrap();
    fs::write(path(&cluster, "mine/tmp/precious"), "kept").unwrap();
    for (entry, message) in [
        ("./a", "/a twice"),
        ("a/inner", "which are nested"),
        ("link", "is the same folder as"),
        ("link/inner", "are nested: list one folder"),
        ("copy", "one is a copy of the other"),
        ("mine", "is not empty (it contains tmp)"),
    ] {
        let before = cluster.servers[0].log_text().len();
        set_disks(&cluster, &[entry, "a", "b"]);
        reload(&cluster);
        until(message, async || cluster.servers[0].log_text()[before..].contains(message)).await;
    }
    configure(&cluster, r#"data_dirs = ["empty", "a", "b"]"#);
    reload(&cluster);
    wait_for_log(&cluster, "is on the same file system as").await;

    assert!(is_empty(&path(&cluster, "empty")) && !path(&cluster, "a/inner").exists());
    assert!(path(&cluster, "mine/tmp/precious").exists());
    assert_eq!(ring(&cluster).await.len(), 2);
    read_files(&cluster, FILES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_disk_nor_its_copy_is_opened_until_one_is_chosen() {
    let mut cluster = with_disks(&["a", "b"]).await;
    cluster.servers[0].kill();
    assert!(
        Command::new("cp").arg("-a").args([path(&cluster, "a"), path(&cluster, "copy")]).status().unwrap().success()
    );
    set_disks(&cluster, &["copy", "a", "b"]);
    cluster.servers[0].start();
    wait_for_log(&cluster, "/a has the identity of").await;
    wait_for_log(&cluster, "/copy has the identity of").await;
    set_disks(&cluster, &["a", "b"]);
    reload(&cluster);
    read_files(&cluster, FILES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_disk_on_the_root_file_system_counts_as_not_mounted() {
    let mut cluster = prepare();
    if fs::metadata(cluster.dir.path()).unwrap().dev() != fs::metadata("/").unwrap().dev() {
        return skip("a disk on the root file system", "temporary folders are on another one");
    }
    configure(&cluster, r#"data_dirs = ["a"]"#);
    cluster.servers[0].start();
    assert_eq!(cluster.servers[0].wait_exit().await, Some(1));
    assert!(cluster.servers[0].log_text().contains("is on the root file system") && !path(&cluster, "a").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_identity_follows_the_disk() {
    let mut cluster = with_disks(&["a", "b", "c"]).await;
    let before = identity(&path(&cluster, "a"));
    cluster.servers[0].kill();
    for (from, to) in [("a", "aside"), ("b", "a"), ("aside", "b"), ("c", "d")] {
        rename(&cluster, from, to);
    }
    set_disks(&cluster, &["d", "a", "b"]);
    cluster.servers[0].start();
    read_files(&cluster, FILES).await;
    until("all disks are ready", async || readiness(&cluster).await == 200).await;
    assert_eq!(identity(&path(&cluster, "b"))["server_id"], before["server_id"]);
    assert_eq!(ring(&cluster).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unmounted_disk_is_awaited_and_never_initialised() {
    let mut cluster = with_disks(&["a", "b"]).await;
    let (mount_point, server_id) = (path(&cluster, "a"), identity(&path(&cluster, "a"))["server_id"].clone());
    rename(&cluster, "a", "unmounted");
    fs::create_dir(&mount_point).unwrap();
    wait_for_log(&cluster, "has been used before").await;
    assert!(is_empty(&mount_point), "{:?}", files_below(&mount_point));

    // A new token may be meant for another disk, so it does not prove that this disk was replaced.
    cluster.servers[0].kill();
    cluster.renew_token(0);
    cluster.servers[0].start();
    until("the disk is down", async || in_ring(&cluster, &server_id).await["state"] == "down").await;
    write_files(&cluster, FILES).await;
    assert_eq!(readiness(&cluster).await, 503);
    assert!(is_empty(&mount_point));

    rename(&cluster, "unmounted", "a");
    read_files(&cluster, 2 * FILES).await;
    assert_eq!(ring(&cluster).await.len(), 2);

    cluster.servers[0].kill();
    rename(&cluster, "a", "gone-a");
    rename(&cluster, "b", "gone-b");
    cluster.servers[0].start();
    assert_eq!(cluster.servers[0].wait_exit().await, Some(1));
    assert!(cluster.servers[0].log_text().contains("no disk can be used") && !mount_point.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_of_another_cluster_is_refused_and_can_go_back() {
    let (mut cluster, mut other): (Cluster, Cluster) = tokio::join!(with_disks(&["a"]), with_disks(&["b"]));
    other.servers[0].kill();
    cluster.servers[0].kill();
    fs::remove_file(path(&cluster, "fileserver-1.token")).unwrap();
    set_disks(&cluster, &[path(&other, "b").to_str().unwrap(), "a"]);
    cluster.servers[0].start();
    wait_for_log(&cluster, "but this is cluster").await;
    read_files(&cluster, FILES).await;
    assert_eq!(ring(&cluster).await.len(), 1);

    other.servers[0].start();
    read_files(&other, FILES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_disk_of_an_earlier_release_is_refused_before_it_is_migrated() {
    let (mut cluster, mut other): (Cluster, Cluster) = tokio::join!(with_disks(&["a"]), with_disks(&["b"]));
    other.servers[0].kill();
    cluster.servers[0].kill();
    let foreign = path(&other, "b");
    let mut before = identity(&foreign);
    before["format"] = 1.into();
    fs::write(foreign.join("server.json"), before.to_string()).unwrap();
    fs::remove_file(path(&cluster, "fileserver-1.token")).unwrap();
    set_disks(&cluster, &[foreign.to_str().unwrap(), "a"]);
    cluster.servers[0].start();
    wait_for_log(&cluster, "but this is cluster").await;
    read_files(&cluster, FILES).await;
    assert_eq!(identity(&foreign), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_used_folders_on_one_file_system_serve_with_a_warning() {
    let mut cluster = with_disks(&["a", "b"]).await;
    cluster.servers[0].kill();
    configure(&cluster, r#"data_dirs = ["a", "b"]"#);
    cluster.servers[0].start();
    wait_for_log(&cluster, "counts twice: drain and remove one of them").await;
    read_files(&cluster, FILES).await;
}
