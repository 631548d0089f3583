//! Patched files across `backup`, `verify` and `restore`.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::model::{ModelFile, expect_no_leak, patch, post, read_range};
use crate::backup::{back_up, empty_cluster, restore, run, text, verify, write};
use crate::leader_kills::expect_clean;
use ringmaster_harness::{Cluster, files_below, noise};
use ringmaster_protocol::fs::EditParams;

const FAR: usize = 1 << 30;

fn remove_blob(dir: &Path, bytes: &[u8]) {
    let mut blobs = files_below(&dir.join("blobs")).into_iter();
    let blob = blobs.find(|path| fs::read(path).expect("a blob") == bytes).expect("the backup has the blob");
    fs::remove_file(blob).expect("it is removed");
}

async fn restored(dir: &Path, options: &[&str]) -> (Cluster, Value) {
    let mut new = empty_cluster(1, 2).await;
    let args = [&["restore", text(dir), "--config", text(&new.nodes[0].config)], options].concat();
    let done = run(new.url(0), "none", &args).await;
    assert_eq!(done.code, Some(0), "{}", done.err);
    new.admin = new.log_in("admin").await;
    (new, done.out)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_versions_and_holes_and_leaves_out_drafts_dead_trees_and_damage() {
    // With the default linger, the trees that patches replace are still in the index.
    let old = Cluster::start(1, 2).await;
    post(&old, "/admin/policy", json!({"versions_keep": 10})).await;
    // Compaction must not replace the blobs that this test removes.
    post(&old, "/admin/safe-mode", json!({"on": true})).await;
    let mut deep = ModelFile::create(&old, "/d/deep", noise(1, 100_000)).await;
    deep.write(&old, 1, 0, b"only a dead tree has this").await;
    deep.write(&old, 1, 0, &noise(2, 30)).await;
    for at in 1..30 {
        deep.scatter(&old, at * 2000).await;
    }
    post(&old, "/copy", json!({"path": deep.path, "to": "/d/copy"})).await;
    let copy = ModelFile { path: "/d/copy", ..deep.clone() };
    deep.write(&old, 2, 30_000, b"in the current version").await;

    let mut versioned = ModelFile::create(&old, "/d/versioned", noise(3, 5000)).await;
    let mut versions = Vec::new();
    for bytes in [&b"first"[..], b"in an old version", b"a longer one overwrites it"] {
        let name = format!("{}&version={}", versioned.path, versioned.stat(&old).await["version"]);
        versions.push((name, versioned.bytes.clone()));
        versioned.write(&old, 0, 100, bytes).await;
    }
    let mut emptied = ModelFile::create(&old, "/d/emptied", noise(4, 10)).await;
    emptied.truncate(&old, 0).await;
    write(&old, "/d/sparse", Vec::new()).await;
    patch(&old, "/d/sparse", &format!("offset={FAR}"), b"end").await;
    let (client, file_id) = (old.client(), deep.stat(&old).await["file_id"].as_u64().expect("an id"));
    let draft = client.open_draft(file_id, false).await.expect("a draft");
    let append = EditParams { append: true, ..EditParams::default() };
    client.patch_draft(draft.id, &append, "only a draft has this".into()).await.expect("a patch");

    let dir = old.dir.path().join("backup");
    back_up(&old, &dir).await;
    remove_blob(&dir, b"only a draft has this");
    let verified = verify(&dir).await;
    assert_eq!(verified.code, Some(0), "{}", verified.err);

    let (mut new, report) = restored(&dir, &[]).await;
    assert!(report["bytes"].as_u64().expect("bytes") < 200_000, "shared bytes are sent once: {report}");
    let again = restore(&dir, &new).await.out;
    assert_eq!((&again["contents"], &again["bytes"]), (&report["contents"], &report["bytes"]));
    for file in [&deep, &copy, &versioned, &emptied] {
        file.check(&new, 0).await;
    }
    for (name, bytes) in &versions {
        assert_eq!(new.read(&new.admin, 0, name).await.as_ref(), Ok(bytes), "{name}");
    }
    assert_eq!(read_range(&new, 0, "/d/sparse", FAR - 2..FAR + 3).await, b"\0\0end");
    assert_eq!(new.get(0, "/usage").await.1["bytes"], old.get(0, "/usage").await.1["bytes"]);
    deep.scatter(&new, 777).await;
    deep.check(&new, 0).await;

    remove_blob(&dir, b"in the current version");
    remove_blob(&dir, b"in an old version");
    let verified = verify(&dir).await;
    let faults = verified.out["backups"][0]["faults"].as_array().expect("faults");
    assert_eq!(faults.iter().map(|it| &it["path"]).collect::<Vec<_>>(), ["admin:/d/deep", "admin:/d/versioned"]);
    let (mut poorer, report) = restored(&dir, &["--without-damaged"]).await;
    assert_eq!(report["left_out"], 2);
    assert_eq!(poorer.read(&poorer.admin, 0, deep.path).await.as_ref(), Ok(&copy.bytes), "the previous version");
    assert_eq!(poorer.read(&poorer.admin, 0, &versions[1].0).await.as_ref(), Ok(&versions[1].1));
    assert_eq!(poorer.read(&poorer.admin, 0, &versions[2].0).await, Err(404));
    copy.check(&poorer, 0).await;
    versioned.check(&poorer, 0).await;
    post(&poorer, "/admin/policy", json!({"garbage_linger_ms": 1000})).await;
    expect_no_leak(&poorer, "/d").await;
    expect_clean(&mut poorer).await;

    copy.wait_for_digest(&new).await;
    expect_clean(&mut new).await;
}
