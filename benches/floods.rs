//! Measures how floods affect a normal user, and the cost of TLS.
//!
//! `cargo bench --bench floods` starts three directory nodes and three file servers. A user writes and reads small
//! files through all nodes, first undisturbed and then under each flood. It prints p50, p99, the largest memory growth
//! of a process and the number of elections. It then uploads and downloads 64 MiB files, alternately with and without
//! TLS. It fails if a flood grows a process by more than 128 MiB, causes an election, makes a file server suspect or
//! more than triples p99, or if TLS costs more than 15 % of the throughput. `SECONDS` (per flood), `RATE` (flood
//! requests per second) and `MIB` in the environment change the size.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;

use std::fs;
use std::net::IpAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rcgen::{CertificateParams, KeyPair};
use reqwest::RequestBuilder;
use ringmaster_harness::connection_flood::{ConnectionFlood, StallMode, addresses, unread_downloads};
use ringmaster_harness::{Cluster, Setup, User, noise, write_secret};
use serde_json::json;
use sizes::env_number;
use tokio::task::JoinSet;

/// Maximum memory growth of a process during a flood, in bytes.
const MAX_MEMORY_GROWTH: u64 = 128 << 20;
const MAX_SLOWDOWN: f64 = 3.0;
/// Minimum throughput with TLS, as a fraction of that without.
const MIN_TLS_RATIO: f64 = 0.85;
const DOWNLOADS: usize = 300;

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

async fn run() -> ExitCode {
    let resilient = floods(Duration::from_secs(env_number("SECONDS", 15)), env_number("RATE", 60)).await;
    let fast = throughput(env_number("MIB", 64) << 20).await;
    if resilient && fast { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The load on the cluster while the user is measured. `Peace` is the baseline without load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flood {
    Peace,
    Held(StallMode),
    SlowReaders,
    Guesses,
    Signups,
    Forms,
    Listings,
}

const FLOODS: [Flood; 10] = [
    Flood::Peace,
    Flood::Held(StallMode::Idle),
    Flood::Held(StallMode::HalfHead),
    Flood::Held(StallMode::HalfBody),
    Flood::Held(StallMode::Unread),
    Flood::SlowReaders,
    Flood::Guesses,
    Flood::Signups,
    Flood::Forms,
    Flood::Listings,
];

async fn floods(time: Duration, rate: u64) -> bool {
    let cluster = Arc::new(Cluster::start(3, 3).await);
    let (user, other) = (cluster.user("user").await, cluster.user("other").await);
    assert_eq!(cluster.put(&other, 0, "/write?path=/large", noise(1, 40 << 20), &[]).await.0, 201);
    for at in 0..1000 {
        let (status, body) = cluster.post(&other, 0, "/mkdir", &json!({"path": format!("/many-{at}")})).await;
        assert_eq!(status, 201, "{body}");
    }
    // Warms the caches.
    work(&cluster, &user, Duration::from_secs(3)).await;
    println!(
        "{:<18} {:>8} {:>7} {:>9} {:>9} {:>8} {:>9} {:>9}",
        "flood", "requests", "failed", "p50 ms", "p99 ms", "p99 x", "MiB more", "elections"
    );
    let (mut good, mut baseline_p99) = (true, 0.0);
    for flood in FLOODS {
        let (memory, term) = (memory(&cluster), term(&cluster).await);
        let (mut held, mut crowd) = (Vec::new(), None);
        let mut requests = JoinSet::new();
        match flood {
            Flood::Peace => {}
            Flood::Held(manner) => {
                let flooders = ConnectionFlood::start(&addresses(&cluster), manner);
                flooders.wait_established().await;
                crowd = Some(flooders);
            }
            Flood::SlowReaders => {
                for node in &cluster.nodes {
                    let to = node.ports[0].address().parse().expect("an address");
                    held.push(unread_downloads(to, &other.token, "/large", DOWNLOADS).await);
                }
            }
            _ => drop(requests.spawn(send(Arc::clone(&cluster), other.clone(), flood, rate))),
        }
        let (mut times, failed) = work(&cluster, &user, time).await;
        requests.shutdown().await;
        drop((held, crowd));
        times.sort_unstable();
        let ms = |percent: usize| times[(times.len() - 1) * percent / 100].as_secs_f64() * 1000.0;
        if flood == Flood::Peace {
            baseline_p99 = ms(99);
        }
        let slowdown = ms(99) / baseline_p99;
        let growth = self::memory(&cluster)
            .iter()
            .zip(memory)
            .map(|(now, before)| now.saturating_sub(before))
            .max()
            .unwrap_or(0);
        let elections = self::term(&cluster).await - term;
        let name = match flood {
            Flood::Held(manner) => format!("{manner:?}"),
            flood => format!("{flood:?}"),
        };
        println!(
            "{name:<18} {:>8} {failed:>7} {:>9.2} {:>9.2} {slowdown:>8.2} {:>9} {elections:>9}",
            times.len(),
            ms(50),
            ms(99),
            growth >> 20
        );
        let suspect = servers_not_up(&cluster).await;
        let is_good =
            failed == 0 && growth < MAX_MEMORY_GROWTH && elections == 0 && suspect == 0 && slowdown <= MAX_SLOWDOWN;
        if !is_good {
            println!("BROKEN {name}: {failed} failed, {suspect} file servers not up");
        }
        good &= is_good;
    }
    good
}

/// Writes and reads with pauses, like an interactive user. Returns the latencies and the number of failures.
async fn work(cluster: &Cluster, user: &User, time: Duration) -> (Vec<Duration>, usize) {
    let (begun, bytes) = (Instant::now(), noise(3, 4096));
    let (mut times, mut failed) = (Vec::new(), 0);
    while begun.elapsed() < time {
        let (at, path) = (times.len() % 3, format!("/{}", begun.elapsed().as_nanos()));
        let sent_at = Instant::now();
        let (status, _) = cluster.put(user, at, &format!("/write?path={path}"), bytes.clone(), &[]).await;
        times.push(sent_at.elapsed());
        let sent_at = Instant::now();
        let read = cluster.read(user, (at + 1) % 3, &path).await;
        times.push(sent_at.elapsed());
        failed += usize::from(status != 201) + usize::from(read.as_ref() != Ok(&bytes));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (times, failed)
}

/// Sends `rate` requests per second without waiting for responses.
async fn send(cluster: Arc<Cluster>, user: User, flood: Flood, rate: u64) {
    let field = "--x\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n".repeat(99);
    let form = format!("{field}--x\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\nbytes\r\n--x--\r\n");
    // The flood comes from many addresses.
    let clients: Vec<reqwest::Client> = (1..=40)
        .map(|at| ringmaster::trust::http().local_address(IpAddr::from([127, 0, 2, at])).build().expect("a client"))
        .collect();
    let request = |at: u64| -> RequestBuilder {
        let (http, url) = (&clients[at as usize % clients.len()], cluster.url(at as usize % 3));
        let account = json!({"username": format!("name-{at}"), "password": "a wrong password"});
        match flood {
            Flood::Guesses => http.post(format!("{url}/login")).json(&account),
            Flood::Signups => http.post(format!("{url}/signup")).json(&account),
            Flood::Forms => http
                .put(format!("{url}/write?path=/form-{at}"))
                .bearer_auth(&user.token)
                .header("content-type", "multipart/form-data; boundary=x")
                .body(form.clone()),
            _ => http.get(format!("{url}/list?path=/&limit=1000")).bearer_auth(&user.token),
        }
    };
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / u32::try_from(rate.max(1)).unwrap_or(u32::MAX));
    let mut in_flight = JoinSet::new();
    for at in 0.. {
        ticks.tick().await;
        while in_flight.try_join_next().is_some() {}
        let response = request(at).send();
        in_flight.spawn(async move {
            if let Ok(response) = response.await {
                drop(response.bytes().await);
            }
        });
    }
}

/// The peak memory of each process, in bytes.
fn memory(cluster: &Cluster) -> Vec<u64> {
    cluster.nodes.iter().chain(&cluster.servers).map(|process| process.peak_memory()).collect()
}

async fn term(cluster: &Cluster) -> u64 {
    cluster.get(0, "/cluster").await.1["term"].as_u64().unwrap_or_default()
}

async fn servers_not_up(cluster: &Cluster) -> usize {
    let ring = cluster.get(0, "/ring").await.1;
    ring["servers"].as_array().map_or(0, |servers| servers.iter().filter(|server| server["state"] != "up").count())
}

/// Compares the throughput of a node with TLS and a node without. Returns whether the target is met.
async fn throughput(bytes: u64) -> bool {
    let (plain, tls) = (Cluster::start(1, 2).await, over_tls().await);
    let file = noise(5, usize::try_from(bytes).expect("it fits into memory"));
    let mut rates = [[Vec::new(), Vec::new()], [Vec::new(), Vec::new()]];
    // The first round only warms the caches.
    for round in 0..=7 {
        for (cluster, rates) in [&plain, &tls].into_iter().zip(&mut rates) {
            let (path, begun) = (format!("/{round}"), Instant::now());
            let (status, body) =
                cluster.put(&cluster.admin, 0, &format!("/write?path={path}"), file.clone(), &[]).await;
            assert_eq!(status, 201, "{body}");
            let (up, begun) = (begun.elapsed(), Instant::now());
            assert!(cluster.read(&cluster.admin, 0, &path).await.as_ref() == Ok(&file));
            if round > 0 {
                for (rates, took) in rates.iter_mut().zip([up, begun.elapsed()]) {
                    rates.push(file.len() as f64 / took.as_secs_f64() / f64::from(1 << 20));
                }
            }
        }
    }
    let mut good = true;
    println!("\n{:<10} {:>12} {:>12} {:>8}", "", "plain MiB/s", "TLS MiB/s", "of it");
    for (direction, name) in ["up", "down"].into_iter().enumerate() {
        let [plain, tls] = [0, 1].map(|cluster| {
            let rates: &mut Vec<f64> = &mut rates[cluster][direction];
            rates.sort_by(f64::total_cmp);
            rates[rates.len() / 2]
        });
        println!("{name:<10} {plain:>12.0} {tls:>12.0} {:>8.2}", tls / plain);
        good &= tls / plain >= MIN_TLS_RATIO;
    }
    println!("{} TLS leaves {MIN_TLS_RATIO} of the throughput", if good { "ok    " } else { "BROKEN" });
    good
}

async fn over_tls() -> Cluster {
    let mut cluster = Cluster::prepare(&Setup::new(1, 2));
    let (certificate, key) = (cluster.dir.path().join("users.pem"), cluster.dir.path().join("users.key"));
    let pair = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).expect("names");
    fs::write(&certificate, params.self_signed(&pair).expect("a certificate").pem()).expect("written");
    write_secret(&key, &pair.serialize_pem());
    let node = &mut cluster.nodes[0];
    node.set_environment("RINGMASTER__TLS__CERTIFICATE", certificate.display().to_string());
    node.set_environment("RINGMASTER__TLS__KEY", key.display().to_string());
    let plain = std::mem::take(&mut node.url);
    node.url = plain.replace("http://", "https://");
    let config = fs::read_to_string(&node.config).expect("its configuration").replace(&plain, &node.url);
    fs::write(&node.config, config).expect("written");
    cluster.http = ringmaster::trust::for_users(Some(&certificate)).expect("an authority").build().expect("a client");
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(2).await;
    cluster
}
