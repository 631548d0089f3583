//! Compares the latency of small files over S3 and WebDAV with that over REST.
//!
//! `cargo bench --bench doors` starts three directory nodes and two file servers. It writes and reads 4 KiB files
//! through each API of the leader, with the same access key and client. The APIs alternate, so that background load
//! affects them equally. It fails if an API takes more than 1.3 times as long as REST. `ROUNDS` and `CLIENTS` in the
//! environment change the size. `BASELINE` names another binary to measure in alternation; the benchmark then also
//! fails if a median is more than 5 % above the baseline's.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;
#[path = "index/times.rs"]
#[allow(dead_code, reason = "shared with other benchmarks")]
mod times;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use reqwest::{Method, RequestBuilder};
use ringmaster_harness::{Cluster, Setup};
use rusty_s3::actions::{GetObject, PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::json;
use sizes::number;
use times::Times;

const DOORS: [&str; 3] = ["REST", "S3", "WebDAV"];
const FILES_A_ROUND: usize = 100;
const MOST: f64 = 1.3;
const MOST_OF_BASELINE: f64 = 1.05;

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

struct House {
    cluster: Cluster,
    leader: usize,
    key: (String, String),
    bucket: Bucket,
}

impl House {
    async fn open(binary: Option<PathBuf>) -> Self {
        let mut cluster = Cluster::prepare(&Setup::new(3, 2));
        if let Some(binary) = binary {
            cluster.nodes.iter_mut().chain(&mut cluster.servers).for_each(|process| process.binary.clone_from(&binary));
        }
        cluster.open().await;
        let leader = cluster.leader().await;
        let made =
            cluster.post(&cluster.admin, leader, "/keys", &json!({"name": "bench", "permission": "write"})).await.1;
        let half = |name: &str| made[name].as_str().expect("a key").to_owned();
        let key = (half("access_key"), half("secret_key"));
        assert_eq!(cluster.post(&cluster.admin, leader, "/mkdir", &json!({"path": "/bench"})).await.0, 201);
        let url = cluster.s3_url(leader).parse().expect("a url");
        let bucket = Bucket::new(url, UrlStyle::Path, "bench", "us-east-1").expect("a bucket");
        Self { cluster, leader, key, bucket }
    }

    fn request(&self, door: &str, method: &Method, name: &str) -> RequestBuilder {
        let (http, url) = (&self.cluster.http, self.cluster.url(self.leader));
        let plain = |url: String| http.request(method.clone(), url).basic_auth(&self.key.0, Some(&self.key.1));
        match door {
            "REST" if method == Method::PUT => plain(format!("{url}/write?path=/bench/{name}")),
            "REST" => plain(format!("{url}/read?path=/bench/{name}")),
            "WebDAV" => plain(format!("{url}/dav/bench/{name}")),
            _ => {
                let (key, time) = (Credentials::new(&self.key.0, &self.key.1), Duration::from_secs(60));
                let url = if method == Method::PUT {
                    PutObject::new(&self.bucket, Some(&key), name).sign(time)
                } else {
                    GetObject::new(&self.bucket, Some(&key), name).sign(time)
                };
                http.request(method.clone(), url)
            }
        }
    }

    /// Writes or reads one round of files with `clients` concurrent clients, and returns each request's latency.
    async fn round(&self, door: &str, method: &Method, round: usize, clients: usize) -> Vec<Duration> {
        let work = (0..clients).map(async |client| {
            let mut times = Vec::new();
            for file in (client..FILES_A_ROUND).step_by(clients) {
                let mut request = self.request(door, method, &format!("{door}-{round}-{file}"));
                if method == Method::PUT {
                    request = request.body(vec![7_u8; 4096]);
                }
                let begun = Instant::now();
                let answer = request.send().await.expect("an answer");
                assert!(answer.status().is_success(), "{door}: {}", answer.status());
                answer.bytes().await.expect("the whole answer");
                times.push(begun.elapsed());
            }
            times
        });
        join_all(work).await.concat()
    }
}

async fn run() -> ExitCode {
    let (rounds, clients) = (number("ROUNDS", 20) as usize, number("CLIENTS", 8) as usize);
    let mut houses = vec![House::open(None).await];
    if let Some(baseline) = std::env::var_os("BASELINE") {
        houses.push(House::open(Some(baseline.into())).await);
    }
    let mut times = vec![<[[Times; DOORS.len()]; 2]>::default(); houses.len()];
    // The first round only warms the caches.
    for round in 0..=rounds {
        for (door, name) in DOORS.into_iter().enumerate() {
            // Neither binary always goes first.
            for house in (0..houses.len()).map(|turn| (turn + round) % houses.len()) {
                for (method, times) in [Method::PUT, Method::GET].iter().zip(&mut times[house]) {
                    let took = houses[house].round(name, method, round, clients).await;
                    took.into_iter().filter(|_| round > 0).for_each(|took| times[door].add(took));
                }
            }
        }
    }
    println!("{:>6} {:>8} {:>14} {:>12} {:>16}", "", "door", "p50, p99 ms", "beside REST", "beside baseline");
    let (mut is_near_rest, mut is_near_baseline) = (true, true);
    for (at, method) in ["PUT", "GET"].into_iter().enumerate() {
        for (door, name) in DOORS.into_iter().enumerate() {
            let ours = &times[0][at][door];
            let beside = |other: &Times| ours.percentile(50) as f64 / other.percentile(50) as f64;
            let (rest, baseline) = (beside(&times[0][at][0]), times.get(1).map(|times| beside(&times[at][door])));
            let shown = baseline.map_or(String::new(), |ratio| format!("{ratio:.2}"));
            println!("{method:>6} {name:>8} {ours:>14} {rest:>12.2} {shown:>16}");
            is_near_rest &= rest <= MOST;
            is_near_baseline &= baseline.is_none_or(|ratio| ratio <= MOST_OF_BASELINE);
        }
    }
    let verdict = |is_met: bool| if is_met { "ok    " } else { "BROKEN" };
    println!("{} no door takes more than {MOST} times as long as REST", verdict(is_near_rest));
    if houses.len() > 1 {
        println!("{} no door takes more than {MOST_OF_BASELINE} times as long as before", verdict(is_near_baseline));
    }
    if is_near_rest && is_near_baseline { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
