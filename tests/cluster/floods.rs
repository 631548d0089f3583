//! Unauthenticated connection floods at every port must not affect users. The connections stay idle, send partial
//! requests or never read.

use std::fs::File;
use std::time::{Duration, Instant};

use tokio::io::AsyncReadExt;

use ringmaster_harness::connection_flood::{ConnectionFlood, StallMode, addresses, unread_downloads};
use ringmaster_harness::{Cluster, DEADLINE, Setup, noise, until};

/// The descriptor limit of a login shell, which is below the number of flood connections per port.
const DESCRIPTORS: u32 = 1024;
/// A request normally takes milliseconds, and must not wait for any resource that a flood can hold.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until no other flood runs, because two at once would saturate the processors. A file lock excludes tests in
/// other processes as well as those in this one. Dropping the file releases it.
async fn one_flood_at_a_time() -> File {
    let lock = || {
        let file = File::create(std::env::temp_dir().join("ringmaster-test-floods")).expect("a lock file");
        file.lock().expect("it can be locked");
        file
    };
    tokio::task::spawn_blocking(lock).await.expect("no panic")
}

async fn cluster_with_fd_limit() -> Cluster {
    // The flood competes with the nodes for the CPU, which must not be mistaken for a leader failure.
    let mut cluster = Cluster::prepare(&Setup::new(3, 3).with_long_election_timeout());
    for process in cluster.nodes.iter_mut().chain(&mut cluster.servers) {
        process.descriptors = Some(DESCRIPTORS);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(3).await;
    cluster
}

/// Writes and reads files through each node, without retries. The error names the failed request.
async fn check_user_requests(cluster: &Cluster, name: &str) -> Result<(), String> {
    for at in (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].is_started()) {
        for file in 0..5 {
            let (path, bytes) = (format!("/{name}-{at}-{file}"), noise(file, 40_000));
            let call = format!("/write?path={path}");
            let work = async {
                let (status, reply) = cluster.put(&cluster.admin, at, &call, bytes.clone(), &[]).await;
                if status != 201 {
                    return Err(format!("{path}: {status} {reply}"));
                }
                match cluster.read(&cluster.admin, at, &path).await {
                    Ok(read) if read == bytes => Ok(()),
                    Ok(_) => panic!("{path}: other bytes"),
                    Err(status) => Err(format!("{path}: read as {status}")),
                }
            };
            tokio::time::timeout(REQUEST_TIMEOUT, work)
                .await
                .unwrap_or_else(|_| Err(format!("{path}: not in {REQUEST_TIMEOUT:?}")))?;
        }
    }
    Ok(())
}

async fn check_servers_up(cluster: &Cluster) -> Result<(), String> {
    for at in (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].is_started()) {
        let (status, ring) = cluster.get(at, "/ring").await;
        let servers = ring["servers"].as_array().cloned().unwrap_or_default();
        let up = servers.iter().filter(|server| server["state"] == "up").count();
        if status != 200 || up != cluster.servers.len() {
            return Err(format!("seen by node {}: {status} {ring}", at + 1));
        }
    }
    Ok(())
}

/// The leader and its term.
async fn leadership(cluster: &Cluster) -> (usize, u64) {
    let leader = cluster.leader().await;
    (leader, cluster.get(leader, "/cluster").await.1["term"].as_u64().unwrap_or_default())
}

async fn check_unaffected(cluster: &Cluster, name: &str) -> Result<(), String> {
    let result = tokio::time::timeout(DEADLINE, run_checks(cluster, name)).await;
    result.unwrap_or_else(|_| Err(format!("{name}: not in {DEADLINE:?}")))
}

async fn run_checks(cluster: &Cluster, name: &str) -> Result<(), String> {
    let before = leadership(cluster).await;
    check_user_requests(cluster, name).await?;
    check_servers_up(cluster).await?;
    let after = leadership(cluster).await;
    if after == before { Ok(()) } else { Err(format!("an election: {before:?}, {after:?}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_floods_do_not_affect_users() {
    let _alone = one_flood_at_a_time().await;
    let cluster = cluster_with_fd_limit().await;
    for manner in StallMode::ALL {
        let flood = ConnectionFlood::start(&addresses(&cluster), manner);
        flood.wait_established().await;
        assert_eq!(check_unaffected(&cluster, &format!("{manner:?}")).await, Ok(()), "{manner:?}");
    }
    // Each listener stays within its connection limit.
    for at in 0..3 {
        assert!(cluster.metric(at, "process_max_fds").await == u64::from(DESCRIPTORS));
        let cut = r#"ringmaster_connections_cut_total{listener="users",what="address"}"#;
        assert!(cluster.metric(at, cut).await > 0, "node {} has cut strangers", at + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_works_during_a_flood() {
    let _alone = one_flood_at_a_time().await;
    let mut cluster = cluster_with_fd_limit().await;
    let flood = ConnectionFlood::start(&addresses(&cluster), StallMode::HalfHead);
    flood.wait_established().await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    let mut round = 0;
    until("a user works as ever", async || {
        round += 1;
        let worked = check_unaffected(&cluster, &format!("after-{round}")).await;
        worked.map_err(|noticed| eprintln!("{noticed}")).is_ok()
    })
    .await;
}

/// Maximum memory growth of a process from unread downloads, in bytes.
const MAX_MEMORY_GROWTH: u64 = 128 << 20;
const DOWNLOADS: usize = 900;

/// One user starts 900 downloads and reads none, while another user keeps working.
#[tokio::test(flavor = "multi_thread")]
async fn unread_downloads_use_little_memory_and_do_not_affect_others() {
    let _alone = one_flood_at_a_time().await;
    let cluster = Cluster::start(1, 2).await;
    let (anna, ben) = (cluster.user("anna").await, cluster.user("ben").await);
    // Larger than the socket buffers of a connection.
    let large = noise(7, 40 << 20);
    assert_eq!(cluster.put(&anna, 0, "/write?path=/large", large.clone(), &[]).await.0, 201);
    assert!(cluster.read(&anna, 0, "/large").await.as_ref() == Ok(&large));
    let processes = || cluster.nodes.iter().chain(&cluster.servers);
    let before: Vec<u64> = processes().map(|process| process.peak_memory()).collect();
    let to = cluster.nodes[0].ports[0].address().parse().expect("an address");
    let mut held = unread_downloads(to, &anna.token, "/large", DOWNLOADS).await;

    println!("{} of {DOWNLOADS} are in hand", held.len());
    assert!(held.len() > 50);

    let begun = Instant::now();
    let mut longest = Duration::ZERO;
    // Long enough for all read-ahead to finish.
    while begun.elapsed() < Duration::from_secs(5) {
        let (path, bytes, asked) = (format!("/{}", begun.elapsed().as_micros()), noise(1, 40_000), Instant::now());
        let (status, reply) = cluster.put(&ben, 0, &format!("/write?path={path}"), bytes.clone(), &[]).await;
        assert_eq!(status, 201, "{reply}");
        assert!(cluster.read(&ben, 0, &path).await == Ok(bytes));
        longest = longest.max(asked.elapsed());
    }
    println!("the longest that a file of another user took to be written and read: {longest:?}");
    for (process, before) in processes().zip(before) {
        let grown = process.peak_memory() - before;
        println!("{DOWNLOADS} unread downloads: {} MiB more at {}", grown >> 20, process.name);
        assert!(grown < MAX_MEMORY_GROWTH, "{}: {grown} bytes", process.name);
    }

    // A client that resumes reading gets the complete file.
    let mut last = held.pop().expect("there are many");
    drop(held);
    let mut read = vec![0; large.len()];
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(last.read_u8().await.expect("its head"));
    }
    tokio::time::timeout(DEADLINE, last.read_exact(&mut read)).await.expect("in time").expect("all of it");
    assert!(read == large);
}
