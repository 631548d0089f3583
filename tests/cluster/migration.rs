//! A file server comes back with the data directory of an earlier release.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::absence::expect_nothing_moved;
use crate::repair::{expect_files, fast_repair, fill};
use ringmaster_harness::{Cluster, files_below, noise, trailer, until};

const SMALL_FILES: usize = 60;
const LARGE_BYTES: usize = 300_000;

/// The sorted files of all copies, without the server's disk probe file.
fn copies(blobs: &Path) -> Vec<PathBuf> {
    let mut files = files_below(blobs);
    files.retain(|file| !file.ends_with("probe"));
    files.sort();
    files
}

/// The directories `blobs/ab/` that have copies.
fn shards(blobs: &Path) -> BTreeSet<PathBuf> {
    copies(blobs).iter().filter_map(|file| Some(file.parent()?.parent()?.to_owned())).collect()
}

/// Format 1 has `blobs/ab/cd/`, sidecars and no packs.
fn convert_to_format_1(data: &Path) {
    for file in copies(&data.join("blobs")) {
        let name = file.file_name().and_then(|name| name.to_str()).expect("an id");
        let leaf = data.join("old").join(&name[..2]).join(&name[2..4]);
        fs::create_dir_all(&leaf).expect("made");
        fs::rename(&file, leaf.join(name)).expect("moved");
        trailer::move_to_sidecar(&leaf.join(name));
    }
    for dir in ["blobs", "packs"] {
        fs::remove_dir_all(data.join(dir)).expect("removed");
        fs::remove_file(data.join(dir).with_extension("used")).expect("removed");
    }
    fs::rename(data.join("old"), data.join("blobs")).expect("moved");
}

/// With only one server, every read returns migrated data.
#[tokio::test(flavor = "multi_thread")]
async fn migration_survives_repeated_interruptions() {
    let mut cluster = Cluster::set_up(fast_repair(1, 1).without_packs()).await;
    fill(&cluster, "f", SMALL_FILES).await;
    // Small blobs may share a shard, while large ones are spread randomly.
    let (blobs, mut large) = (cluster.servers[0].data.join("blobs"), 0);
    while large == 0 || shards(&blobs).len() < 2 {
        let call = format!("/write?path=/large{large}");
        assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(1, LARGE_BYTES), &[]).await.0, 201);
        large += 1;
    }
    let server = &mut cluster.servers[0];
    server.kill();
    convert_to_format_1(&server.data);
    server.change_identity("format", 1);
    server.set_environment("RINGMASTER__STORE__PACK_BELOW", "128KiB".to_owned());

    // In the last shard, a file blocks the creation of a directory.
    let files = copies(&blobs);
    let obstacle = shards(&blobs).last().expect("there are two").join("7");
    fs::write(&obstacle, "").expect("written");
    server.start();
    assert_ne!(server.wait_exit().await, Some(0));
    assert!(server.log_text().contains("is incomplete, and no data is lost"), "{}", server.log_tail());
    assert!(!files[0].exists() && files[files.len() - 1].exists());
    fs::remove_file(obstacle).expect("removed");

    for left in [files.len() - 2, SMALL_FILES] {
        server.start();
        until("more is packed", async || copies(&blobs).len() <= left).await;
        server.kill();
    }
    server.start();
    until("only large copies have files", async || copies(&blobs).len() == large).await;
    until("it serves", async || cluster.read(&cluster.admin, 0, "/large0").await == Ok(noise(1, LARGE_BYTES))).await;
    expect_files(&cluster, "f", SMALL_FILES).await;
    cluster.wait_fully_replicated(&cluster.admin, 1).await;
    expect_nothing_moved(&cluster).await;
}
