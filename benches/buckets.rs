//! The cost of deleted keys in a versioned bucket, and of lifecycle rules.
//!
//! `cargo bench --bench buckets` has two parts, and fails when a target is missed:
//!
//! - One directory node holds a bucket of 1,000 objects, and another with 1,000 objects spread among `DELETED`
//!   (1,000,000) deleted keys in one folder. Pages of 1,000 entries are listed from both in turns, and may differ by a
//!   factor of two.
//! - A cluster of three nodes and two file servers expires `EXPIRED` (50,000) objects, with and without versioning. It
//!   has to expire 2,000 a second, while the p99 of another user's writes and reads at most doubles.
//!
//! A size of 0 skips its part.

#![allow(clippy::print_stdout, reason = "a benchmark's output is its purpose")]

mod sizes;
#[path = "index/times.rs"]
#[allow(dead_code, reason = "shared with other benchmarks")]
mod times;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use ringmaster_harness::{Cluster, User};
use rusty_s3::actions::{DeleteObject, GetObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::{Value, json};
use sizes::env_number;
use times::Latencies;

const PAGE: u64 = 1_000;
const CLIENTS: usize = 64;
const LISTINGS: usize = 200;
const MAX_SLOWDOWN: f64 = 2.0;
const EXPIRIES_PER_SECOND: f64 = 2_000.0;
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(3_600);

fn main() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let (deleted, expired) = (env_number("DELETED", 1_000_000), env_number("EXPIRED", 50_000));
    let mut is_met = deleted == 0 || runtime.block_on(listings(deleted));
    for is_versioned in [false, true] {
        is_met &= expired == 0 || runtime.block_on(lifecycle(expired, is_versioned));
    }
    println!("{}", if is_met { "ok     all targets are met" } else { "BROKEN a target is missed" });
    if is_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// A cluster, whose admin owns the buckets.
struct BucketBench {
    cluster: Cluster,
    leader: usize,
    key: Credentials,
}

impl BucketBench {
    async fn new(cluster: Cluster) -> Self {
        let leader = cluster.leader().await;
        let wanted = json!({"name": "bench", "permission": "write"});
        let created = cluster.post(&cluster.admin, leader, "/keys", &wanted).await.1;
        let field = |name: &str| created[name].as_str().expect("a key").to_owned();
        Self { key: Credentials::new(field("access_key"), field("secret_key")), cluster, leader }
    }

    async fn call(&self, route: &str, body: &Value) {
        let (status, response) = self.cluster.post_with_retry(&self.cluster.admin, self.leader, route, body).await;
        assert!(status < 300, "{route}: {response}");
    }

    async fn set(&self, bucket: &str, setting: &str, value: Value) {
        self.call("/buckets/settings", &json!({"path": format!("/{bucket}"), "setting": setting, "value": value}))
            .await;
    }

    async fn create(&self, name: &'static str, is_versioned: bool) -> Bucket {
        self.call("/mkdir", &json!({"path": format!("/{name}")})).await;
        if is_versioned {
            self.set(name, "versioning", json!("Enabled")).await;
        }
        let url = self.cluster.s3_url(self.leader).parse().expect("a URL");
        Bucket::new(url, UrlStyle::Path, name, "us-east-1").expect("a bucket")
    }

    /// Sends a signed request, and retries while the node is overloaded.
    async fn send(&self, request: impl Fn() -> reqwest::RequestBuilder) -> String {
        loop {
            let response = request().send().await.expect("a response");
            let (status, text) = (response.status(), response.text().await.expect("a body"));
            if status != 503 {
                assert!(status.is_success(), "{status}: {text}");
                return text;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn put(&self, bucket: &Bucket, keys: impl Iterator<Item = String>, bytes: usize) {
        let put = async |key: String| {
            let url = bucket.put_object(Some(&self.key), &key).sign(SIGNATURE_LIFETIME);
            self.send(|| self.cluster.http.put(url.clone()).body(vec![7_u8; bytes])).await;
        };
        stream::iter(keys).for_each_concurrent(CLIENTS, put).await;
    }

    async fn delete(&self, bucket: &Bucket, keys: impl Iterator<Item = String>) {
        let delete = async |key: String| {
            let url = DeleteObject::new(bucket, Some(&self.key), &key).sign(SIGNATURE_LIFETIME);
            self.send(|| self.cluster.http.delete(url.clone())).await;
        };
        stream::iter(keys).for_each_concurrent(CLIENTS, delete).await;
    }

    /// Times a full page.
    async fn list(&self, bucket: &Bucket, (name, value): (&str, &str)) -> Duration {
        let mut list = GetObject::new(bucket, Some(&self.key), "");
        list.query_mut().insert(name, value);
        let (url, began) = (list.sign(SIGNATURE_LIFETIME), Instant::now());
        let page = self.send(|| self.cluster.http.get(url.clone())).await;
        let took = began.elapsed();
        assert_eq!(page.matches("<Key>").count() as u64, PAGE);
        took
    }

    async fn exists(&self, path: &str) -> bool {
        self.cluster.get(self.leader, &format!("/stat?path={path}")).await.0 != 404
    }

    /// Times the writes and reads of another user until `is_over`.
    async fn probe(&self, user: &User, is_over: impl AsyncFn() -> bool) -> [Latencies; 2] {
        let [mut writes, mut reads] = <[Latencies; 2]>::default();
        while !is_over().await {
            let began = Instant::now();
            let written =
                self.cluster.put(user, self.leader, "/write?path=/probe&replace=true", vec![7; 4096], &[]).await;
            writes.add(began.elapsed());
            assert!(written.0 < 300, "{written:?}");
            let began = Instant::now();
            self.cluster.read(user, self.leader, "/probe").await.expect("it was written");
            reads.add(began.elapsed());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        [writes, reads]
    }
}

fn key(number: u64) -> String {
    format!("{number:08}")
}

async fn listings(deleted: u64) -> bool {
    let bench = BucketBench::new(Cluster::start(1, 2).await).await;
    let (small, large) = (bench.create("small", true).await, bench.create("large", true).await);
    for bucket in [&small, &large] {
        bench.put(bucket, (0..PAGE).map(|number| key(number * deleted / PAGE) + "-live"), 0).await;
    }
    let began = Instant::now();
    bench.put(&large, (0..deleted).map(key), 0).await;
    bench.delete(&large, (0..deleted).map(key)).await;
    println!("{deleted} keys were written and deleted in {:.0?}", began.elapsed());
    let mut is_met = true;
    for (name, query) in [("ListObjectsV2", ("list-type", "2")), ("ListObjectVersions", ("versions", ""))] {
        let first = bench.list(&large, query).await;
        let [mut few, mut many] = <[Latencies; 2]>::default();
        for _ in 0..LISTINGS {
            few.add(bench.list(&small, query).await);
            many.add(bench.list(&large, query).await);
        }
        let ratio = many.percentile(50) as f64 / few.percentile(50) as f64;
        println!("{name}: p50 and p99 in ms: {few} alone, {many} among deleted keys ({ratio:.2}); first {first:.0?}");
        is_met &= ratio <= MAX_SLOWDOWN;
    }
    is_met
}

async fn lifecycle(objects: u64, is_versioned: bool) -> bool {
    let bench = BucketBench::new(Cluster::start(3, 2).await).await;
    let (bucket, other) = (bench.create("expiring", is_versioned).await, bench.cluster.user("other").await);
    bench.put(&bucket, (0..objects).map(key), 64).await;
    // Both probes make this request, so that they put the same load on the node.
    let is_gone = async |number: u64| !bench.exists(&format!("/expiring/{}", key(number))).await;
    let quiet = Duration::from_secs_f64(objects as f64 / EXPIRIES_PER_SECOND);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let began = Instant::now();
    let before = bench.probe(&other, async || is_gone(objects - 1).await || began.elapsed() > quiet).await;
    let rule = json!({"Status": "Enabled", "Filter": {}, "Expiration": {"Date": "2020-01-01"}});
    bench.set("expiring", "lifecycle", json!({"Rules": [rule]})).await;
    ringmaster_harness::until("the first object expires", async || is_gone(0).await).await;
    let began = Instant::now();
    let during = bench.probe(&other, async || is_gone(objects - 1).await).await;
    let rate = objects as f64 / began.elapsed().as_secs_f64();
    println!(
        "{objects} objects expired at {rate:.0} a second, {} versioning",
        if is_versioned { "with" } else { "without" }
    );
    let mut is_met = rate >= EXPIRIES_PER_SECOND;
    for ((name, before), during) in ["write", "read"].into_iter().zip(before).zip(during) {
        let ratio = during.percentile(99) as f64 / before.percentile(99) as f64;
        println!("  {name}: p50 and p99 in ms: {before} before, {during} meanwhile ({ratio:.2})");
        is_met &= ratio <= MAX_SLOWDOWN;
    }
    is_met
}
