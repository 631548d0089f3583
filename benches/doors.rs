//! What each door costs: small files by S3 and by WebDAV beside the same by REST.
//!
//! `cargo bench --bench doors` starts a cluster of real processes, three directory nodes and two file servers, and writes and reads
//! files of 4 KiB by each door at the leader, with the same access key and the same client. The doors take turns, so that whatever
//! else the machine does falls on all of them. It fails when a door takes more than 1.3 times as long as REST. `ROUNDS` and `CLIENTS` in
//! the environment change the size.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use reqwest::{Method, RequestBuilder};
use ringmaster_harness::Cluster;
use rusty_s3::actions::{GetObject, PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::json;
use sizes::number;

const DOORS: [&str; 3] = ["REST", "S3", "WebDAV"];
const FILES_A_ROUND: usize = 100;
const MOST: f64 = 1.3;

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
    async fn open() -> Self {
        let cluster = Cluster::start(3, 2).await;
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

    /// Has `clients` write or read the files of a round, and gives how long each took.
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
    let house = House::open().await;
    let mut good = true;
    println!("{:>6} {:>8} {:>10} {:>10} {:>12}", "", "door", "p50 ms", "p99 ms", "beside REST");
    let mut times = vec![[Vec::new(), Vec::new()]; DOORS.len()];
    // The first round warms the caches of all alike.
    for round in 0..=rounds {
        for (door, times) in DOORS.into_iter().zip(&mut times) {
            for (method, times) in [Method::PUT, Method::GET].iter().zip(times) {
                let took = house.round(door, method, round, clients).await;
                times.extend(took.into_iter().filter(|_| round > 0));
            }
        }
    }
    for (at, method) in ["PUT", "GET"].into_iter().enumerate() {
        let mut of_rest = 0.0;
        for (door, times) in DOORS.into_iter().zip(&mut times) {
            let times = &mut times[at];
            times.sort_unstable();
            let ms = |percent: usize| times[(times.len() - 1) * percent / 100].as_secs_f64() * 1000.0;
            if door == "REST" {
                of_rest = ms(50);
            }
            let beside = ms(50) / of_rest;
            println!("{method:>6} {door:>8} {:>10.2} {:>10.2} {beside:>12.2}", ms(50), ms(99));
            good &= beside <= MOST;
        }
    }
    println!("{} no door takes more than {MOST} times as long as REST", if good { "ok    " } else { "BROKEN" });
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
