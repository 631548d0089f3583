//! Reverse proxies, configured exactly as in `docs/operate/proxies.md`.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde_json::json;

use ringmaster_harness::{Cluster, DEADLINE, Port, noise, sha256, until};

const PAGE: &str = include_str!("../../docs/operate/proxies.md");
/// nginx accepts at most 1 MiB by default.
const SMALL_SIZES: [usize; 3] = [0, 70_000, 1_000_000];
const LARGE_SIZES: [usize; 4] = [0, 70_000, 1_500_000, 9_000_000];
/// With round-robin balancing, each kind of upload reaches each of the three nodes.
const ROUNDS: usize = 3;
const NGINX: [&str; 2] = ["nginx", "/usr/sbin/nginx"];
const HAPROXY: [&str; 2] = ["haproxy", "/usr/sbin/haproxy"];

#[tokio::test(flavor = "multi_thread")]
async fn nginx_with_its_defaults() {
    let block = "upstream ringmaster { server 10.0.0.1:7400; server 10.0.0.2:7400; server 10.0.0.3:7400; }
        server { listen 8080; location / { proxy_pass http://ringmaster; } }";
    check_proxy(block, nginx, &SMALL_SIZES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nginx_as_documented() {
    check_proxy(documented_config("nginx"), nginx, &LARGE_SIZES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn caddy_as_documented() {
    check_proxy(documented_config("caddyfile"), caddy, &LARGE_SIZES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn haproxy_as_documented() {
    check_proxy(documented_config("haproxy"), haproxy, &LARGE_SIZES).await;
}

pub(crate) fn caddy(dir: &Path, block: &str) -> Command {
    let file = dir.join("Caddyfile");
    // Caddy's admin port would conflict between tests.
    fs::write(&file, format!("{{\n    admin off\n}}\n{block}")).expect("written");
    let mut caddy = Command::new("caddy");
    caddy.args(["run", "--adapter", "caddyfile", "--config"]).arg(file).env("HOME", dir);
    caddy
}

pub(crate) fn haproxy(dir: &Path, block: &str) -> Command {
    let file = dir.join("haproxy.cfg");
    fs::write(&file, format!("{block}\n")).expect("written");
    let mut haproxy = Command::new(installed(HAPROXY));
    haproxy.args(["-db", "-f"]).arg(file);
    haproxy
}

pub(crate) fn nginx(dir: &Path, block: &str) -> Command {
    let file = dir.join("nginx.conf");
    // Debian's defaults, but in a private directory that workers of another user could not enter.
    let user = if is_root() { "user root;" } else { "" };
    let text = format!(
        "{user} daemon off; pid {0}/nginx.pid; error_log stderr; events {{}}
        http {{ access_log off; client_body_temp_path {0}/body; proxy_temp_path {0}/proxy;
        fastcgi_temp_path {0}/fastcgi; uwsgi_temp_path {0}/uwsgi; scgi_temp_path {0}/scgi;
        {block} }}",
        dir.display()
    );
    fs::write(&file, text).expect("written");
    let mut nginx = Command::new(installed(NGINX));
    nginx.arg("-p").arg(dir).arg("-c").arg(file);
    nginx
}

fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|id| id.stdout == b"0\n")
}

/// Prefers the absolute path, because `/usr/sbin` is not in every user's `PATH`.
fn installed([plain, absolute]: [&'static str; 2]) -> &'static str {
    if Path::new(absolute).exists() { absolute } else { plain }
}

/// The first code block in `language` in the documentation.
pub(crate) fn documented_config(language: &str) -> &'static str {
    let (_, block) = PAGE.split_once(&format!("```{language}\n")).expect("docs/operate/proxies.md has the block");
    block.split_once("\n```").expect("the block ends").0
}

pub(crate) struct Proxy {
    child: Child,
    pub(crate) url: String,
    _port: Port,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // SIGTERM, so that the proxy also stops its workers.
        drop(Command::new("kill").arg(self.child.id().to_string()).status());
        drop(self.child.wait());
    }
}

pub(crate) async fn start(cluster: &Cluster, block: &str, command: impl Fn(&Path, &str) -> Command) -> Proxy {
    let proxy = spawn_proxy(cluster, block, command);
    until("the proxy lets through", async || {
        let response = cluster.http.get(format!("{}/readyz", proxy.url)).send().await;
        response.is_ok_and(|response| response.status().is_success())
    })
    .await;
    proxy
}

/// The part of [`haproxy_as_documented`] that is quick enough for the gate.
#[tokio::test(flavor = "multi_thread")]
async fn uploads_and_downloads_pass_through_a_reverse_proxy() {
    let cluster = Cluster::start(3, 2).await;
    let proxy = start(&cluster, documented_config("haproxy"), haproxy).await;
    let (file, bytes) = (cluster.dir.path().join("input").display().to_string(), noise(1, 70_000));
    fs::write(&file, &bytes).expect("the input is written");
    for turn in 0..ROUNDS {
        let path = format!("/{turn}");
        let response = upload(&cluster, &proxy, &path, &file, &["-T", &file]);
        assert!(response.starts_with("201 0 "), "{response}");
        read_back(&cluster, &proxy, &path, &bytes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_s3_requests_pass_through_one_address() {
    let cluster = Cluster::start(3, 2).await;
    let proxy = start_for_s3(&cluster).await;
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/bucket/key", "content", &[]).await.0, 201);
    let (_, key) =
        cluster.post_with_retry(&cluster.admin, 0, "/keys", &json!({"name": "reader", "permission": "read"})).await;
    let field = |name: &str| key[name].as_str().expect("a part of the key").to_owned();
    let credentials = Credentials::new(field("access_key"), field("secret_key"));
    let endpoint = proxy.url.parse().expect("a URL");
    let bucket = Bucket::new(endpoint, UrlStyle::Path, "bucket", "us-east-1").expect("a bucket");
    for _ in 0..ROUNDS {
        // The proxy sends each new connection to the next node.
        let request = cluster.http.get(bucket.get_object(Some(&credentials), "key").sign(DEADLINE));
        let response = request.header("connection", "close").send().await.expect("a response");
        assert_eq!(response.text().await.expect("a body"), "content");
    }
}

/// Starts HAProxy in front of all nodes' S3 ports, as documented.
pub(crate) async fn start_for_s3(cluster: &Cluster) -> Proxy {
    let (_, block) = PAGE.split_once("```haproxy\nlisten s3\n").expect("docs/operate/proxies.md has the block");
    let block = block.split_once("\n```").expect("the block ends").0;
    let times = "defaults\n    timeout connect 2s\n    timeout client 1m\n    timeout server 1m\n";
    let proxy = spawn_proxy(cluster, &format!("{times}listen s3\n{block}"), haproxy);
    let responds = async || cluster.http.get(&proxy.url).send().await.is_ok();
    until("the proxy lets through", responds).await;
    proxy
}

fn spawn_proxy(cluster: &Cluster, block: &str, command: impl Fn(&Path, &str) -> Command) -> Proxy {
    let (dir, port) = (cluster.dir.path().join("proxy"), Port::take());
    fs::create_dir(&dir).expect("made");
    let number = port.address().rsplit(':').next().expect("a port").to_owned();
    let mut block = block.replace("8081", "8080").replace("8080", &number);
    for at in 0..3 {
        let node = at % cluster.nodes.len();
        for (url, documented) in [(cluster.url(node).to_owned(), 7400), (cluster.s3_url(node), 7401)] {
            block = block.replace(&format!("10.0.0.{}:{documented}", at + 1), url.trim_start_matches("http://"));
        }
    }
    let log = File::create(dir.join("log")).expect("a log");
    let mut command = command(&dir, &block);
    command.stdin(Stdio::null()).stdout(log.try_clone().expect("a log")).stderr(log);
    let child =
        command.spawn().unwrap_or_else(|error| panic!("{command:?} ({error}): run scripts/prerequisites --test-all"));
    Proxy { child, url: port.url(), _port: port }
}

async fn check_proxy(block: &str, command: impl Fn(&Path, &str) -> Command, sizes: &[usize]) {
    let mut cluster = Cluster::start(3, 2).await;
    let proxy = start(&cluster, block, command).await;
    for size in sizes.iter().copied() {
        let bytes = noise(size as u64, size);
        let file = cluster.dir.path().join(format!("input-{size}"));
        fs::write(&file, &bytes).expect("written");
        let file = file.to_str().expect("a plain path");
        let form = format!("file=@{file}");
        let kinds: [(&str, &[&str]); 5] = [
            ("length", &["-T", file, "-H", "Expect:"]),
            ("expect", &["-T", file, "-H", "Expect: 100-continue"]),
            ("chunked", &["-T", "-"]),
            ("chunked-at-once", &["-T", "-", "-H", "Expect:"]),
            ("form", &["-F", &form]),
        ];
        for turn in 0..ROUNDS {
            for (kind, arguments) in kinds {
                let path = format!("/{kind}/{size}/{turn}");
                let result = upload(&cluster, &proxy, &path, file, arguments);
                assert!(result.starts_with("201 0 "), "{path}: {result}");
                assert!(result.contains(&sha256(&bytes)), "{path}: {result}");
                read_back(&cluster, &proxy, &path, &bytes).await;
            }
        }
    }

    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    let bytes = noise(77, 70_000);
    let file = cluster.dir.path().join("after");
    fs::write(&file, &bytes).expect("written");
    let file = file.to_str().expect("a plain path");
    for turn in 0..6 {
        let path = format!("/after/{turn}");
        let key = format!("Idempotency-Key: after-{turn}");
        let mut result = String::new();
        until("an upload goes on without the leader", async || {
            result = upload(&cluster, &proxy, &path, file, &["-T", file, "-H", &key]);
            result.starts_with("201 0 ") || !["000", "502", "503", "504"].iter().any(|again| result.starts_with(again))
        })
        .await;
        assert!(result.starts_with("201 0 "), "{path}: {result}");
        until("it is read", async || fetch(&cluster, &proxy, &path, &[]).await.is_some_and(|read| read.1 == bytes))
            .await;
    }
    for size in sizes {
        let path = format!("/form/{size}/0");
        let bytes = noise(*size as u64, *size);
        until("what was stored before is read", async || {
            fetch(&cluster, &proxy, &path, &[]).await.is_some_and(|read| read == (200, bytes.clone()))
        })
        .await;
    }
}

/// Uploads with curl, following redirects. Returns the status, the number of redirects and the response body.
fn upload(cluster: &Cluster, proxy: &Proxy, path: &str, file: &str, arguments: &[&str]) -> String {
    let bearer = format!("Authorization: Bearer {}", cluster.admin.token);
    let output = Command::new("curl")
        .args(["-sSL", "--noproxy", "*", "--max-time", "60", "-o", "-", "-w", "\n%{http_code} %{num_redirects} "])
        .args(["-H", &bearer])
        .args(arguments)
        .arg(format!("{}/write?path={path}", proxy.url))
        .stdin(File::open(file).expect("the input is there"))
        .output()
        .expect("curl runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let (response, status) = text.rsplit_once('\n').unwrap_or(("", &text));
    format!("{status}{response} {}", String::from_utf8_lossy(&output.stderr))
}

async fn read_back(cluster: &Cluster, proxy: &Proxy, path: &str, bytes: &[u8]) {
    assert_eq!(
        fetch(cluster, proxy, path, &[]).await.map(|read| (read.0, read.1 == bytes)),
        Some((200, true)),
        "{path}"
    );
    if bytes.len() > 20_000 {
        let range = [("Range", "bytes=10000-19999")];
        let part = fetch(cluster, proxy, path, &range).await.expect("an answer");
        assert_eq!((part.0, part.1 == bytes[10_000..20_000]), (206, true), "{path}");
        let end = fetch(cluster, proxy, path, &[("Range", "bytes=-7")]).await.expect("an answer");
        assert_eq!((end.0, end.1 == bytes[bytes.len() - 7..]), (206, true), "{path}");
    }
    let head = cluster.http.head(format!("{}/read?path={path}", proxy.url)).bearer_auth(&cluster.admin.token);
    let head = head.send().await.expect("an answer");
    assert_eq!(
        (head.status().as_u16(), head.headers()["content-length"].as_bytes()),
        (200, bytes.len().to_string().as_bytes())
    );
    let etag = head.headers()["etag"].to_str().expect("text").to_owned();
    assert_eq!(fetch(cluster, proxy, path, &[("If-None-Match", &etag)]).await.map(|read| read.0), Some(304));
}

/// Status and bytes of a read.
async fn fetch(cluster: &Cluster, proxy: &Proxy, path: &str, headers: &[(&str, &str)]) -> Option<(u16, Vec<u8>)> {
    let request = cluster.http.get(format!("{}/read?path={path}", proxy.url)).bearer_auth(&cluster.admin.token);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let response = request.send().await.ok()?;
    Some((response.status().as_u16(), response.bytes().await.ok()?.to_vec()))
}
