//! Placement of copies, checked on the disks as well as in the index.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde_json::json;

use crate::repair::{admin_post, fast_repair, fill};
use ringmaster_harness::{Cluster, Process, noise, until};

/// With two configured zones, a file survives the loss of either.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_has_copies_in_two_zones_and_outlives_one() {
    let mut cluster = Cluster::prepare(&fast_repair(3, 4));
    for (at, server) in cluster.servers.iter_mut().enumerate() {
        server.set_environment("RINGMASTER__SERVER__ZONE", ["cellar", "attic"][at / 2].to_owned());
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(4).await;
    fill(&cluster, "f", 40).await;
    let positions = cluster.positions().await;
    for number in 0..40 {
        let stat = cluster.get(0, &format!("/stat?path=/f{number}")).await.1;
        let at = |copy: usize| positions[&stat["replicas"][copy]["server_id"].as_u64().expect("an id")];
        assert_ne!(at(0) / 2, at(1) / 2, "{stat}");
    }
    let ring = cluster.get(0, "/ring").await.1;
    let backed_by: BTreeSet<_> =
        ring["servers"].as_array().expect("rows").iter().map(|row| row["successor"].as_u64()).collect();
    assert_eq!(backed_by.len(), 4, "each backs up one: {ring}");
    cluster.servers[0].kill();
    cluster.servers[1].kill();
    for number in 0..40 {
        let bytes = cluster.read(&cluster.admin, 1, &format!("/f{number}")).await.expect("the other room has it");
        assert!(bytes == noise(number, 20_000 + number as usize));
    }
}

/// A join reorders the ring. Moving the backup copies to match would move most of the data.
#[tokio::test(flavor = "multi_thread")]
async fn join_moves_backups_only_to_separate_zones() {
    let mut cluster = Cluster::prepare(&fast_repair(1, 5));
    let zone = |at: usize| if at < 2 { "attic" } else { "cellar" };
    for (at, server) in cluster.servers.iter_mut().enumerate() {
        server.set_environment("RINGMASTER__SERVER__ZONE", zone(at).to_owned());
    }
    cluster.nodes.iter_mut().chain(&mut cluster.servers[..2]).for_each(Process::start);
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(2).await;
    admin_post(&cluster, "/admin/policy", json!({"rebalance_percent": 0})).await;
    fill(&cluster, "f", 40).await;

    let mut join = async |joining: Range<usize>| {
        cluster.servers[joining.clone()].iter_mut().for_each(Process::start);
        cluster.wait_for_servers(joining.end).await;
        let positions = cluster.positions().await;
        // A rebalancing scan skips servers that it does not know yet.
        until("the new ones have files, and each file is in both zones", async || {
            admin_post(&cluster, "/admin/rebalance", json!({})).await;
            let sweeps = async || cluster.get(0, "/replication").await.1["sweeps"].as_array().cloned().expect("a list");
            until("the walk ends", async || sweeps().await.iter().all(|sweep| sweep["state"] == "resting")).await;
            let listed = cluster.listed(&cluster.admin).await;
            let mut pairs = listed.iter().map(|file| [0, 1].map(|copy| positions[&file.recorded[copy]]));
            pairs.clone().any(|[primary, _]| joining.contains(&primary))
                && pairs.all(|[primary, backup]| zone(primary) != zone(backup))
        })
        .await;
        cluster.listed(&cluster.admin).await
    };
    let (before, after) = (join(2..4).await, join(4..5).await);
    let stayed: Vec<_> = before.iter().zip(&after).filter(|(was, is)| was.recorded[0] == is.recorded[0]).collect();
    assert!(stayed.len() >= 20 && stayed.iter().all(|(was, is)| was.recorded == is.recorded), "{stayed:?}");
}

const FILES: usize = 1_000;
const WRITERS: usize = 16;

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writers_spread_evenly_and_every_file_has_two_copies() {
    let cluster = Arc::new(Cluster::start(3, 4).await);
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        let cluster = cluster.clone();
        writers.push(tokio::spawn(async move {
            for file in (writer..FILES).step_by(WRITERS) {
                let bytes = noise(file as u64, 500 + file);
                let call = format!("/write?path=/spread/{file}");
                let (status, response) = cluster.put(&cluster.admin, file % 3, &call, bytes, &[]).await;
                assert_eq!(status, 201, "{response}");
            }
        }));
    }
    for writer in writers {
        writer.await.expect("the writer finished");
    }
    let runs: BTreeSet<_> = cluster.blobs_on_disks().into_iter().map(|(_, id, _)| id[..13].to_owned()).collect();
    assert!(runs.len() < FILES * 3 / 4, "small blobs have neighbouring ids, and these are {} runs", runs.len());

    let ring = cluster.get(0, "/ring").await.1;
    let servers = ring["servers"].as_array().expect("servers");
    for count in ["primaries", "backups"] {
        let counts: Vec<u64> = servers.iter().map(|server| server[count].as_u64().expect("a count")).collect();
        let (least, most) = (counts.iter().min().expect("four"), counts.iter().max().expect("four"));
        assert_eq!(counts.iter().sum::<u64>(), FILES as u64);
        // Two percent of a server's share.
        assert!(most - least <= (FILES / 4 / 50) as u64, "{count}: {counts:?}");
    }

    let order: Vec<u64> = ring["order"].as_array().expect("the ring").iter().filter_map(|id| id.as_u64()).collect();
    let successor = |id: u64| {
        let at = order.iter().position(|other| *other == id).expect("it is in the ring");
        order[(at + 1) % order.len()]
    };
    // Identifies the copies on disk by content, which is unique per file.
    let position: BTreeMap<String, u64> = servers
        .iter()
        .map(|server| (server["url"].as_str().expect("a url").to_owned(), server["server_id"].as_u64().expect("an id")))
        .collect();
    let mut on_disk: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for (at, _, digest) in cluster.blobs_on_disks() {
        on_disk.entry(digest).or_default().push(position[&cluster.servers[at].url]);
    }
    assert_eq!(on_disk.len(), FILES);
    for file in 0..FILES {
        let stat = cluster.get(file % 3, &format!("/stat?path=/spread/{file}")).await.1;
        let replicas = stat["replicas"].as_array().expect("replicas");
        let ids: Vec<u64> = replicas.iter().filter_map(|replica| replica["server_id"].as_u64()).collect();
        assert_eq!(ids.len(), 2, "{stat}");
        assert_eq!(ids[1], successor(ids[0]), "{stat}");
        assert_eq!((&replicas[0]["role"], &replicas[1]["role"]), (&"primary".into(), &"backup".into()));
        let mut found = on_disk[stat["sha256"].as_str().expect("a digest")].clone();
        found.sort_unstable();
        let mut named = ids.clone();
        named.sort_unstable();
        assert_eq!(found, named, "{stat}");
    }
}
