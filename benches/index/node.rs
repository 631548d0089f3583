//! Runs the real binary on the data directory of a filled cluster.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rusty_s3::actions::{GetObject, S3Action as _};

use crate::alone;
use crate::filled::{PASSWORD, directory_of, path_of, scattered_id};
use crate::times::Latencies;

const CLIENTS: u64 = 4;
/// `/stat` requests per round.
const STATS: u64 = 2_000;
const PAGES: u64 = 20;
const COMMITS: u64 = 200;

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port").port()
}

fn configuration([http, peer, s3]: [u16; 3]) -> String {
    let [url, peer_url] = [http, peer].map(|port| format!("http://127.0.0.1:{port}"));
    format!(
        "[node]\nid = 1\ndata_dir = \"data\"\nlisten = \"127.0.0.1:{http}\"\nadvertise = \"{url}\"\n\
         peer_listen = \"127.0.0.1:{peer}\"\npeer_advertise = \"{peer_url}\"\n[cluster]\nname = \"bench\"\n\
         secret_file = \"cluster.secret\"\n[[cluster.members]]\nid = 1\nurl = \"{url}\"\npeer = \"{peer_url}\"\n\
         [s3]\nlisten = \"127.0.0.1:{s3}\"\n"
    )
}

/// A node process and its measurements.
pub(crate) struct MeasuredNode {
    pub(crate) entries: u64,
    url: String,
    s3_url: String,
    child: Child,
    pub(crate) ready: Duration,
    http: reqwest::Client,
    token: String,
    s3: Option<(rusty_s3::Bucket, rusty_s3::Credentials)>,
    pub(crate) stat: Latencies,
    pub(crate) commit: Latencies,
    /// Page latencies of `/list`, `/all`, S3 listings, and S3 listings with a delimiter.
    pub(crate) pages: [Latencies; 4],
    sequence: u64,
    dir: tempfile::TempDir,
}

impl MeasuredNode {
    pub(crate) async fn start(dir: tempfile::TempDir, entries: u64) -> Self {
        let (config, secret) = (dir.path().join("node.toml"), dir.path().join("cluster.secret"));
        std::fs::write(&secret, alone::secret()).expect("the secret is written");
        std::fs::set_permissions(&secret, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("set");
        let ports = [free_port(), free_port(), free_port()];
        std::fs::write(&config, configuration(ports)).expect("the configuration is written");
        let [url, _, s3_url] = ports.map(|port| format!("http://127.0.0.1:{port}"));
        let http = ringmaster::trust::http().build().expect("a client");
        let start = Instant::now();
        let child = Command::new(env!("CARGO_BIN_EXE_ringmaster"))
            .args(["directory", "--config"])
            .arg(&config)
            .env("RINGMASTER_LOG", "error")
            .stdin(Stdio::null())
            .spawn()
            .expect("the program starts");
        while !http.get(format!("{url}/readyz")).send().await.is_ok_and(|response| response.status().is_success()) {
            assert!(
                start.elapsed() < Duration::from_secs(120),
                "the node with {entries} entries does not become ready"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let (ready, token) = (start.elapsed(), String::new());
        let (stat, commit, pages) = (Latencies::default(), Latencies::default(), <[Latencies; 4]>::default());
        Self { entries, url, s3_url, child, ready, http, token, s3: None, stat, commit, pages, sequence: 0, dir }
    }

    /// Waits for the compactions after the fill, which occupy both cores of a small machine and would distort the
    /// results. Returns `false` after two minutes.
    pub(crate) async fn wait_until_idle(&self) -> bool {
        for _ in 0..120 {
            let before = self.cpu_ticks();
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.cpu_ticks() - before < 10 {
                return true; // Under a tenth of a core.
            }
        }
        false
    }

    /// Processor time so far, in hundredths of a second.
    fn cpu_ticks(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id())).expect("the process is there");
        let after_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
        after_name.split_whitespace().skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum()
    }

    pub(crate) async fn log_in(&mut self) {
        let body = serde_json::json!({"username": "bench", "password": PASSWORD});
        let response = self.http.post(format!("{}/login", self.url)).json(&body).send().await.expect("an answer");
        let login: serde_json::Value = response.json().await.expect("JSON");
        self.token = login["token"].as_str().expect("a token").to_owned();
    }

    /// Creates an access key for the bucket that holds all files.
    pub(crate) async fn create_key(&mut self) {
        let body = serde_json::json!({"name": "bench", "permission": "read"});
        let response = self.http.post(format!("{}/keys", self.url)).bearer_auth(&self.token).json(&body).send().await;
        let key: serde_json::Value = response.expect("an answer").json().await.expect("JSON");
        let field = |name: &str| key[name].as_str().expect("a key").to_owned();
        let url = self.s3_url.parse().expect("a url");
        let bucket = rusty_s3::Bucket::new(url, rusty_s3::UrlStyle::Path, "bench", "us-east-1").expect("a bucket");
        self.s3 = Some((bucket, rusty_s3::Credentials::new(field("access_key"), field("secret_key"))));
    }

    pub(crate) fn clear_measurements(&mut self) {
        [&mut self.stat, &mut self.commit].into_iter().chain(&mut self.pages).for_each(Latencies::clear);
    }

    /// Times one round of listings from scattered positions, `/mkdir` and `/stat`.
    pub(crate) async fn round(&mut self) {
        for at in 0..PAGES {
            let after = self.pick_file(self.sequence + at);
            let urls = [
                format!("{}/list?path={}", self.url, directory_of(after)),
                format!("{}/all?prefix={}", self.url, directory_of(after)),
                self.s3_page(after, None),
                self.s3_page(after, Some("/")),
            ];
            for (url, times) in urls.iter().zip(0..) {
                let took = self.get(url).await;
                self.pages[times].add(took);
            }
        }
        for at in 0..COMMITS {
            let path = format!("/made-{}", self.sequence + at);
            let request = self.http.post(format!("{}/mkdir", self.url)).bearer_auth(&self.token);
            let (request, begun) = (request.json(&serde_json::json!({"path": path})), Instant::now());
            assert!(request.send().await.expect("an answer").status().is_success());
            self.commit.add(begun.elapsed());
        }
        let per_client = (0..CLIENTS).map(async |client| {
            let mut times = Latencies::default();
            for at in (client..STATS).step_by(CLIENTS as usize) {
                let path = path_of(self.pick_file(self.sequence + at));
                times.add(self.get(&format!("{}/stat?path={path}", self.url)).await);
            }
            times
        });
        let per_client: Vec<Latencies> = futures_util::future::join_all(per_client).await;
        per_client.into_iter().for_each(|times| self.stat.merge(times));
        self.sequence += STATS;
    }

    /// Maps `number` to a pseudorandom file.
    fn pick_file(&self, number: u64) -> u64 {
        (scattered_id(number) >> 64) as u64 % self.entries
    }

    async fn get(&self, url: &str) -> Duration {
        let (request, begun) = (self.http.get(url), Instant::now());
        // S3 URLs are presigned.
        let request = if url.contains("X-Amz") { request } else { request.bearer_auth(&self.token) };
        let response = request.send().await.expect("an answer");
        assert_eq!(response.status(), 200, "{url}");
        response.bytes().await.expect("the whole answer");
        begun.elapsed()
    }

    /// A presigned URL that lists the keys following file number `after`.
    fn s3_page(&self, after: u64, delimiter: Option<&str>) -> String {
        let (bucket, key) = self.s3.as_ref().expect("there is a key");
        let mut list = GetObject::new(bucket, Some(key), "");
        list.query_mut().insert("list-type", "2");
        list.query_mut().insert("start-after", path_of(after).trim_start_matches("/bench/").to_owned());
        if let Some(delimiter) = delimiter {
            list.query_mut().insert("delimiter", delimiter.to_owned());
        }
        list.sign(Duration::from_secs(60)).into()
    }

    /// Permanently deletes all files while timing `/stat` of the root. Returns the files deleted per second.
    pub(crate) async fn delete_all(&self) -> f64 {
        let get = async |call: &str| {
            let response = self.http.get(format!("{}{call}", self.url)).bearer_auth(&self.token).send().await;
            response.expect("an answer").json::<serde_json::Value>().await.expect("JSON")
        };
        let body = serde_json::json!({"path": "/bench", "recursive": true, "permanently": true});
        let begun = Instant::now();
        let request = self.http.post(format!("{}/delete", self.url)).bearer_auth(&self.token).json(&body);
        assert_eq!(request.send().await.expect("an answer").status(), 204);
        let mut times = Latencies::default();
        while get("/usage").await["files"] != 0 {
            assert!(begun.elapsed() < Duration::from_secs(1_800), "the files are not gone in half an hour");
            let sent_at = Instant::now();
            get("/stat?path=/").await;
            times.add(sent_at.elapsed());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let seconds = begun.elapsed().as_secs_f64();
        let rate = self.entries as f64 / seconds;
        println!("{} files deleted in {seconds:.1} s: {rate:.0} a second; /stat meanwhile {times} ms", self.entries);
        rate
    }

    /// The total size of the state's SST files.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let mut pending = vec![self.dir.path().join("data/state")];
        let mut disk_bytes = 0;
        while let Some(dir) = pending.pop() {
            for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
                match entry.metadata() {
                    Ok(meta) if meta.is_dir() => pending.push(entry.path()),
                    Ok(meta) if entry.path().extension().is_some_and(|name| name == "sst") => disk_bytes += meta.len(),
                    _ => {} // What is deleted while this looks is not there.
                }
            }
        }
        disk_bytes
    }

    /// The largest resident memory so far, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("the process is there");
        let line = status.lines().find(|line| line.starts_with("VmHWM:")).expect("Linux tells it");
        line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).expect("a number") * 1024
    }
}

impl Drop for MeasuredNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
