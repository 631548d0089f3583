//! Disk corruption: reads return correct data, bad copies are replaced, and scrubbing finds those that nobody reads.

use std::fs;
use std::path::PathBuf;

use futures_util::{StreamExt, stream};
use ringmaster::client::blobs::http::HttpBlobs;
use ringmaster::client::blobs::{Blobs, PutCopy, ServerAddress};
use ringmaster::clock::SharedClock;
use ringmaster::domain::{BlobId, Epoch, NodeId};
use ringmaster::trust::{Credentials, Identity};
use serde_json::{from_value, json};

use crate::absence::server_metric;
use crate::extents::{EXTENT, small_extents};
use crate::repair::{admin_post, fast_repair, fill};
use ringmaster_harness::{Cluster, Setup, files_below, noise, packed_below, sha256, trailer, until};

/// The blob file of replica number `copy` of `path`.
async fn copy_on_disk(cluster: &Cluster, path: &str, copy: usize) -> PathBuf {
    let stat = cluster.get(0, &format!("/stat?path={path}")).await.1;
    let server = stat["replicas"][copy]["server_id"].as_u64().expect("an id");
    let at = cluster.positions().await[&server];
    let wanted = stat["sha256"].as_str().expect("a digest");
    files_below(&cluster.servers[at].data.join("blobs"))
        .into_iter()
        .find(|file| {
            file.file_name().is_some_and(|name| name.len() == 32)
                && trailer::blob_in(&fs::read(file).expect("readable")).is_some_and(|blob| sha256(blob) == wanted)
        })
        .expect("the copy is on its disk")
}

fn flip_a_bit(file: &PathBuf) {
    let mut bytes = fs::read(file).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).expect("writable");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_a_truncated_and_a_missing_blob_are_served_right_and_repaired() {
    // With only two servers, each copy is repaired in place.
    for servers in [2, 4] {
        let cluster = Cluster::set_up(fast_repair(3, servers).without_packs()).await;
        fill(&cluster, "f", 6).await;
        flip_a_bit(&copy_on_disk(&cluster, "/f0", 0).await);
        let truncated = copy_on_disk(&cluster, "/f1", 0).await;
        fs::write(&truncated, &fs::read(&truncated).expect("readable")[..1000]).expect("writable");
        fs::remove_file(copy_on_disk(&cluster, "/f2", 0).await).expect("removed");
        flip_a_bit(&copy_on_disk(&cluster, "/f3", 1).await);
        for number in 0..6_u64 {
            let bytes = cluster.read(&cluster.admin, 0, &format!("/f{number}")).await.expect("it is served");
            assert_eq!(sha256(&bytes), sha256(&noise(number, 20_000 + number as usize)), "file {number}");
        }
        // The backup copy of /f3 is never read, so the scrubber must find it.
        admin_post(&cluster, "/admin/scrub", json!({})).await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
        let mut met = 0;
        for node in 0..3 {
            met += cluster.metric(node, "ringmaster_damaged_copies_total").await;
        }
        assert!(met >= 4, "four damaged copies were met, {met} counted");
        cluster.wait_no_orphans(&cluster.admin).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_both_copies_bad_there_is_an_error_and_never_wrong_bytes() {
    for packs in [false, true] {
        check_both_copies_corrupt(packs).await;
    }
}

async fn check_both_copies_corrupt(packs: bool) {
    let cluster = Cluster::set_up(Setup { packs, ..fast_repair(3, 4) }).await;
    cluster.disable_retention().await;
    fill(&cluster, "f", 2).await;
    for copy in [0, 1] {
        if packs {
            let (_, file, start) = locate_packed_copy(&cluster, "/f0", copy).await;
            flip_at(&file, start + 10_000);
        } else {
            flip_a_bit(&copy_on_disk(&cluster, "/f0", copy).await);
        }
    }
    for _ in 0..3 {
        let read = cluster.read(&cluster.admin, 0, "/f0").await;
        // The response may be aborted after it has begun, but must not complete.
        assert!(matches!(read, Err(500 | 0)), "{:?}", read.map(|bytes| bytes.len()));
    }
    until("both are known as damaged", async || {
        let stat = cluster.get(0, "/stat?path=/f0").await.1;
        stat["replicas"].as_array().is_some_and(|copies| copies.iter().all(|copy| copy["counts"] == false))
    })
    .await;
    assert_eq!(cluster.read(&cluster.admin, 1, "/f0").await, Err(500));
    let (status, response) = cluster.get(0, "/read?path=/f0").await;
    assert_eq!((status, response["code"].as_str()), (500, Some("data_corrupt")), "{response}");
    assert_eq!(cluster.listed(&cluster.admin).await.len(), 2, "the record is kept");
    // Writing a new version recovers the file.
    let (status, response) = cluster.put(&cluster.admin, 0, "/update?path=/f0", noise(9, 20_000), &[]).await;
    assert_eq!(status, 200, "{response}");
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    cluster.wait_no_orphans(&cluster.admin).await;
}

/// Replaces the copy of `bytes` on server `at` with other content that has the same ids and valid checksums.
async fn replace_content(cluster: &Cluster, at: usize, bytes: &[u8]) {
    let (clock, identity) = (SharedClock::system(), cluster.servers[at].identity());
    let server = ServerAddress {
        server_id: from_value(identity["server_id"].clone()).expect("an id"),
        uuid: from_value(identity["uuid"].clone()).expect("a UUID"),
        epoch: Epoch(1),
        url: cluster.servers[at].url.clone(),
    };
    let credentials = Credentials::issued(&cluster.authority(), Identity::Directory(NodeId(1)), &clock);
    let cluster_id = from_value(identity["cluster_id"].clone()).ok();
    let blobs = HttpBlobs::new(credentials.expect("a certificate"), None, move || cluster_id, clock);
    let digest = sha256(bytes);
    let found = cluster.blobs_on_disks().into_iter().find(|copy| copy.2 == digest).expect("it is stored");
    let blob_id = BlobId::parse(&found.1).expect("an id");
    let copy = blobs.head(&server, blob_id).await.expect("it is there");
    blobs.delete(&server, blob_id, copy.copy_id).await.expect("deleted");
    let put = PutCopy { blob_id, copy_id: copy.copy_id, length: Some(copy.size), max_bytes: copy.size };
    blobs.put(&server, put, stream::iter([Ok(vec![0; bytes.len()].into())]).boxed()).await.expect("stored");
}

/// Only the digest in the index reveals the mismatch. With two servers, each copy is repaired in place.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_copy_with_valid_checksums_is_replaced_and_never_served() {
    let cluster = Cluster::set_up(Setup::new(1, 2).without_file_cache()).await;
    small_extents(&cluster).await;
    for at in 0..2 {
        let compared = async || server_metric(&cluster, at, "ringmaster_fileserver_inventories_total").await >= Some(1);
        until("no inventory is under way, which would miss a copy while it is swapped", compared).await;
    }
    // A packed copy, a standalone copy and the first of two extents, each with full and ranged reads.
    let sizes = [4_000, 300_000, EXTENT + 1_000].into_iter();
    for (seed, (size, part)) in (1..).zip(sizes.flat_map(|size| [(size, 0..size), (size, 7..99)])) {
        let bytes = noise(seed, size);
        let (status, stat) = cluster.put(&cluster.admin, 0, &format!("/write?path=/{seed}"), bytes.clone(), &[]).await;
        assert_eq!(status, 201, "{stat}");
        let primary = cluster.positions().await[&stat["replicas"][0]["server_id"].as_u64().expect("an id")];
        let first = &bytes[..size.min(EXTENT)];
        replace_content(&cluster, primary, first).await;
        let digest = sha256(first);
        // Reads repeatedly, because a node that suspects the primary reads the backup.
        until("both copies are right again", async || {
            let read = cluster.http.get(format!("{}/read?path=/{seed}", cluster.url(0)));
            let read = read
                .bearer_auth(&cluster.admin.token)
                .header("Range", format!("bytes={}-{}", part.start, part.end - 1));
            let read = read.send().await.expect("an answer").bytes().await.expect("all of it");
            assert!(read == bytes[part.clone()], "other bytes in {part:?} of {size}");
            cluster.blobs_on_disks().iter().filter(|copy| copy.2 == digest).count() == 2
        })
        .await;
    }
}

/// The server index, pack file and offset of replica number `copy` of `path`.
async fn locate_packed_copy(cluster: &Cluster, path: &str, copy: usize) -> (usize, PathBuf, usize) {
    let stat = cluster.get(0, &format!("/stat?path={path}")).await.1;
    let at = cluster.positions().await[&stat["replicas"][copy]["server_id"].as_u64().expect("an id")];
    let copies = packed_below(&cluster.servers[at].data).into_values();
    let found = copies.into_iter().find(|copy| sha256(&copy.bytes) == stat["sha256"].as_str().expect("a digest"));
    let copy = found.expect("the copy is in a pack");
    (at, copy.file, copy.content.start)
}

fn flip_at(file: &PathBuf, byte: usize) {
    let mut bytes = fs::read(file).expect("readable");
    bytes[byte] ^= 1;
    // In place: the server has the file open.
    let open = fs::OpenOptions::new().write(true).open(file).expect("writable");
    std::os::unix::fs::FileExt::write_all_at(&open, &bytes[byte..=byte], byte as u64).expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_packed_copies_and_lost_packs_are_repaired() {
    let mut cluster = Cluster::set_up(fast_repair(3, 4).without_file_cache()).await;
    fill(&cluster, "f", 12).await;
    let all_are_served = async |cluster: &Cluster| {
        for number in 0..12_u64 {
            let bytes = cluster.read(&cluster.admin, 0, &format!("/f{number}")).await.expect("it is served");
            assert_eq!(sha256(&bytes), sha256(&noise(number, 20_000 + number as usize)), "file {number}");
        }
    };
    // Corrupts content, a record header, and a backup copy that is never read.
    let (_, file, start) = locate_packed_copy(&cluster, "/f0", 0).await;
    flip_at(&file, start + 10_000);
    let (_, file, start) = locate_packed_copy(&cluster, "/f1", 0).await;
    flip_at(&file, start - 40);
    let (_, file, start) = locate_packed_copy(&cluster, "/f2", 1).await;
    flip_at(&file, start);
    all_are_served(&cluster).await;
    admin_post(&cluster, "/admin/scrub", json!({})).await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    cluster.wait_no_orphans(&cluster.admin).await;

    // The servers restart with a missing pack index, a damaged one, and no packs at all.
    for at in 0..3 {
        cluster.servers[at].kill();
        let packs = cluster.servers[at].data.join("packs");
        match at {
            0 => fs::remove_dir_all(packs.join("index")).expect("removed"),
            1 => files_below(&packs.join("index"))
                .iter()
                .filter(|file| fs::metadata(file).expect("there").len() > 0)
                .for_each(flip_a_bit),
            _ => {
                // Without its marker the folder counts as lost, and not as a missing mount.
                fs::remove_file(packs.with_extension("used")).expect("removed");
                fs::remove_dir_all(packs).expect("removed");
            }
        }
        cluster.servers[at].start();
        cluster.wait_for_servers(4).await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
    }
    all_are_served(&cluster).await;
    cluster.wait_no_orphans(&cluster.admin).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_body_with_a_wrong_digest_never_reaches_a_file_server() {
    let cluster = Cluster::set_up(crate::backup::fast_setup(1, 1)).await;
    let wrong = format!("sha-256=:{}=:", "A".repeat(43));
    let headers = [("Repr-Digest", wrong.as_str())];
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/a", noise(1, 1000), &headers).await.0, 422);
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/b", noise(2, 1000), &[]).await.0, 201);
    let metrics = cluster.metrics(&cluster.servers[0]).await;
    assert!(metrics.lines().any(|line| line == "ringmaster_fileserver_stored_total 1"), "{metrics}");
}
