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
use sizes::env_number;
use times::Latencies;

const APIS: [&str; 3] = ["REST", "S3", "WebDAV"];
const FILES_PER_ROUND: usize = 100;
const MAX_REST_RATIO: f64 = 1.3;
const MAX_BASELINE_RATIO: f64 = 1.05;

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

struct ApiBench {
    cluster: Cluster,
    leader: usize,
    key: (String, String),
    bucket: Bucket,
}

impl ApiBench {
    async fn open(binary: Option<PathBuf>) -> Self {
        let mut cluster = Cluster::prepare(&Setup::new(3, 2));
        if let Some(binary) = binary {
            cluster.nodes.iter_mut().chain(&mut cluster.servers).for_each(|process| process.binary.clone_from(&binary));
        }
        cluster.open().await;
        let leader = cluster.leader().await;
        let created =
            cluster.post(&cluster.admin, leader, "/keys", &json!({"name": "bench", "permission": "write"})).await.1;
        let field = |name: &str| created[name].as_str().expect("a key").to_owned();
        let key = (field("access_key"), field("secret_key"));
        assert_eq!(cluster.post(&cluster.admin, leader, "/mkdir", &json!({"path": "/bench"})).await.0, 201);
        let url = cluster.s3_url(leader).parse().expect("a url");
        let bucket = Bucket::new(url, UrlStyle::Path, "bench", "us-east-1").expect("a bucket");
        Self { cluster, leader, key, bucket }
    }

    fn request(&self, api: &str, method: &Method, name: &str) -> RequestBuilder {
        let (http, url) = (&self.cluster.http, self.cluster.url(self.leader));
        let plain = |url: String| http.request(method.clone(), url).basic_auth(&self.key.0, Some(&self.key.1));
        match api {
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
    async fn round(&self, api: &str, method: &Method, round: usize, clients: usize) -> Vec<Duration> {
        let work = (0..clients).map(async |client| {
            let mut times = Vec::new();
            for file in (client..FILES_PER_ROUND).step_by(clients) {
                let mut request = self.request(api, method, &format!("{api}-{round}-{file}"));
                if method == Method::PUT {
                    request = request.body(vec![7_u8; 4096]);
                }
                let begun = Instant::now();
                let response = request.send().await.expect("an answer");
                assert!(response.status().is_success(), "{api}: {}", response.status());
                response.bytes().await.expect("the whole answer");
                times.push(begun.elapsed());
            }
            times
        });
        join_all(work).await.concat()
    }
}

async fn run() -> ExitCode {
    let (rounds, clients) = (env_number("ROUNDS", 20) as usize, env_number("CLIENTS", 8) as usize);
    let mut benches = vec![ApiBench::open(None).await];
    if let Some(baseline) = std::env::var_os("BASELINE") {
        benches.push(ApiBench::open(Some(baseline.into())).await);
    }
    let mut times = vec![<[[Latencies; APIS.len()]; 2]>::default(); benches.len()];
    // The first round only warms the caches.
    for round in 0..=rounds {
        for (api, name) in APIS.into_iter().enumerate() {
            // Neither binary always goes first.
            for bench in (0..benches.len()).map(|turn| (turn + round) % benches.len()) {
                for (method, times) in [Method::PUT, Method::GET].iter().zip(&mut times[bench]) {
                    let took = benches[bench].round(name, method, round, clients).await;
                    took.into_iter().filter(|_| round > 0).for_each(|took| times[api].add(took));
                }
            }
        }
    }
    println!("{:>6} {:>8} {:>14} {:>12} {:>16}", "", "door", "p50, p99 ms", "beside REST", "beside baseline");
    let (mut is_near_rest, mut is_near_baseline) = (true, true);
    for (at, method) in ["PUT", "GET"].into_iter().enumerate() {
        for (api, name) in APIS.into_iter().enumerate() {
            let ours = &times[0][at][api];
            let ratio_to = |other: &Latencies| ours.percentile(50) as f64 / other.percentile(50) as f64;
            let (rest, baseline) = (ratio_to(&times[0][at][0]), times.get(1).map(|times| ratio_to(&times[at][api])));
            let shown = baseline.map_or(String::new(), |ratio| format!("{ratio:.2}"));
            println!("{method:>6} {name:>8} {ours:>14} {rest:>12.2} {shown:>16}");
            is_near_rest &= rest <= MAX_REST_RATIO;
            is_near_baseline &= baseline.is_none_or(|ratio| ratio <= MAX_BASELINE_RATIO);
        }
    }
    let verdict = |is_met: bool| if is_met { "ok    " } else { "BROKEN" };
    println!("{} no door takes more than {MAX_REST_RATIO} times as long as REST", verdict(is_near_rest));
    if benches.len() > 1 {
        println!("{} no door takes more than {MAX_BASELINE_RATIO} times as long as before", verdict(is_near_baseline));
    }
    if is_near_rest && is_near_baseline { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
