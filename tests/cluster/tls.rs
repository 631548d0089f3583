//! TLS for users: valid, invalid and renewed certificates, the CLI, redirects and HTTP/2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use ringmaster::trust::for_users;
use serde_json::json;
use tokio::net::TcpStream;

use ringmaster_harness::{Cluster, PASSWORD, Port, Setup, noise, sha256, until, write_secret};

/// A CA and its certificate file.
struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    file: PathBuf,
}

impl TestCa {
    fn new(dir: &Path, name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        let file = dir.join(format!("{name}.pem"));
        fs::write(&file, params.self_signed(&key).expect("a certificate").pem()).expect("written");
        Self { issuer: Issuer::new(params, key), file }
    }

    /// Issues a certificate and key for localhost that expire on 1 January of the year `until`.
    fn issue(&self, until: i32) -> (String, String) {
        let mut params = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).expect("names");
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(until, 1, 1));
        let key = KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.issuer).expect("signed").pem(), key.serialize_pem())
    }
}

/// An expiry year far in the future.
const VALID_YEAR: i32 = 2150;
const EXPIRED_YEAR: i32 = 2021;

/// Replaces the certificate and then the key of node `at`, each atomically, as renewal tools do.
fn install_certificate(dir: &Path, at: usize, (certificate, key): &(String, String)) {
    for (name, text) in [("certificate", certificate), ("key", key)] {
        let temporary = dir.join(format!("{name}-{at}.half"));
        write_secret(&temporary, text);
        fs::rename(temporary, dir.join(format!("{name}-{at}.pem"))).expect("replaced");
    }
}

/// Prepares, but does not start, a cluster whose nodes serve users with certificates from the returned CA.
async fn prepare(nodes: usize, servers: usize, until: i32) -> (Cluster, TestCa) {
    let mut cluster = Cluster::prepare(&Setup::new(nodes, servers));
    let dir = cluster.dir.path().to_owned();
    let authority = TestCa::new(&dir, "authority");
    let mut moves = Vec::new();
    for (at, node) in cluster.nodes.iter_mut().enumerate() {
        install_certificate(&dir, at, &authority.issue(until));
        node.set_environment(
            "RINGMASTER__TLS__CERTIFICATE",
            dir.join(format!("certificate-{at}.pem")).display().to_string(),
        );
        node.set_environment("RINGMASTER__TLS__KEY", dir.join(format!("key-{at}.pem")).display().to_string());
        let plain = node.url.clone();
        node.url = plain.replace("http://", "https://");
        moves.push((plain, node.url.clone()));
    }
    for node in &cluster.nodes {
        let text = fs::read_to_string(&node.config).expect("its configuration");
        fs::write(&node.config, moves.iter().fold(text, |text, (old, new)| text.replace(old, new))).expect("written");
    }
    cluster.http = client(&authority.file);
    (cluster, authority)
}

async fn start(nodes: usize, servers: usize) -> (Cluster, TestCa) {
    let (mut cluster, authority) = prepare(nodes, servers, VALID_YEAR).await;
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(servers).await;
    (cluster, authority)
}

fn client(authority: &Path) -> reqwest::Client {
    let builder = for_users(Some(authority)).expect("an authority").timeout(Duration::from_secs(120));
    builder.redirect(reqwest::redirect::Policy::default()).build().expect("a client")
}

/// Runs the CLI with a temporary home directory and no system CAs.
struct CliUser {
    home: tempfile::TempDir,
    urls: String,
}

impl CliUser {
    fn new(cluster: &Cluster) -> Self {
        let urls: Vec<&str> = cluster.nodes.iter().map(|node| node.url.as_str()).collect();
        Self { home: tempfile::TempDir::new().expect("a home"), urls: urls.join(",") }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
        command
            .args(arguments)
            .env("RINGMASTER_URL", &self.urls)
            .env("HOME", self.home.path())
            .env("SSL_CERT_FILE", "/nothing/there.pem")
            .env("SSL_CERT_DIR", "/nothing/there")
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("RINGMASTER_TOKEN")
            .env_remove("RINGMASTER_CA_FILE")
            .current_dir(self.home.path());
        command
    }

    fn run_ok(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("it runs");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    fn run_err(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("it runs");
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {output:?}");
        String::from_utf8(output.stderr).expect("text")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_uses_https_and_login_saves_the_ca() {
    let (cluster, authority) = start(3, 2).await;
    let cli = CliUser::new(&cluster);
    let (ca, wrong) = (authority.file.to_str().expect("plain"), TestCa::new(cluster.dir.path(), "another"));
    let login = ["login", "admin", "--password", PASSWORD];
    for untrusted in [&login[..], &[&login[..], &["--ca-file", wrong.file.to_str().expect("plain")]].concat()] {
        let printed = cli.run_err(untrusted);
        assert!(printed.contains("--ca-file") && printed.contains("https://127.0.0.1"), "{printed}");
    }
    let missing = cli.command(&[&login[..], &["--ca-file", "nothing.pem"]].concat()).output().expect("it runs");
    assert_eq!(missing.status.code(), Some(2), "{missing:?}");
    cli.run_ok(&[&login[..], &["--ca-file", ca]].concat());

    // Later commands need no `--ca-file`.
    let bytes = noise(5, 3_000_000);
    fs::write(cli.home.path().join("file"), &bytes).expect("written");
    cli.run_ok(&["mkdir", "/dir"]);
    cli.run_ok(&["put", "file", "/dir/file"]);
    assert!(cli.run_ok(&["ls", "/dir"]).contains("file"));
    assert!(cli.run_ok(&["stat", "/dir/file", "--json"]).contains(&sha256(&bytes)));
    cli.run_ok(&["mv", "/dir/file", "/dir/moved"]);
    cli.run_ok(&["cp", "/dir/moved", "/dir/copy"]);
    cli.run_ok(&["get", "/dir/copy", "back"]);
    assert_eq!(fs::read(cli.home.path().join("back")).expect("there"), bytes);
    let lock: serde_json::Value = serde_json::from_str(&cli.run_ok(&["lock", "/dir/copy", "--json"])).expect("JSON");
    cli.run_ok(&["unlock", lock["lock_token"].as_str().expect("a token")]);
    assert!(cli.run_ok(&["cluster", "status"]).contains("https://127.0.0.1"));
    cli.run_ok(&["whoami"]);
    cli.run_ok(&["rm", "/dir/copy"]);
    cli.run_ok(&["logout"]);
    // `RINGMASTER_CA_FILE` with a token and no saved login.
    let mut command = cli.command(&["ls", "/dir"]);
    command.env("RINGMASTER_CA_FILE", ca).env("RINGMASTER_TOKEN", &cluster.admin.token);
    assert!(command.output().expect("it runs").status.success());

    // The errors for HTTP at a TLS port, and for TLS at an HTTP port.
    let plain = cli.urls.replace("https://", "http://");
    let output = Command::new("curl").args(["-sS", plain.split(',').next().expect("one")]).output().expect("curl runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("use https://"), "{output:?}");
    let other = Cluster::start(1, 0).await;
    let url = other.url(0).replace("http://", "https://");
    let printed = cli.run_err(&["login", "admin", "--password", PASSWORD, "--url", &url]);
    assert!(printed.contains("does not use TLS"), "{printed}");
    // Plain HTTP works without any system CAs.
    cli.run_ok(&["login", "admin", "--password", PASSWORD, "--url", other.url(0)]);
}

fn curl(arguments: &[&str]) -> Output {
    Command::new("curl").args(["-sS", "--max-time", "60"]).args(arguments).output().expect("curl runs")
}

#[tokio::test(flavor = "multi_thread")]
async fn redirects_use_https_and_http2_works() {
    let (cluster, authority) = start(3, 2).await;
    let ca = authority.file.to_str().expect("plain");
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let (bytes, input) = (noise(9, 2_000_000), cluster.dir.path().join("input"));
    fs::write(&input, &bytes).expect("written");
    let (input, bearer) = (input.to_str().expect("plain"), format!("Authorization: Bearer {}", cluster.admin.token));
    let put = |version: &str, token: &str, more: &[&str]| {
        let url = format!("{}/write?path=/{}", cluster.url(follower), version.trim_start_matches('-'));
        let reported = "\n%{http_code} %{num_redirects} %{http_version} %{url_effective}";
        let output =
            curl(&[&["-L", version, "--cacert", ca, "-H", token, "-T", input, "-w", reported, &url], more].concat());
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let (response, reported) = text.rsplit_once('\n').unwrap_or_default();
        (reported.to_owned(), response.to_owned(), output)
    };
    // curl sends `Expect`, and is redirected, only over HTTP/1.1. Over HTTP/2 the follower handles the upload.
    for (version, begins, at) in [("--http1.1", "201 1 1.1", leader), ("--http2", "201 0 2", follower)] {
        let (reported, response, output) = put(version, &bearer, &[]);
        assert!(reported.starts_with(&format!("{begins} {}/", cluster.url(at))), "{reported} {response} {output:?}");
        assert!(response.contains(&sha256(&bytes)), "{response}");
    }
    // A rejected client receives the reason, although most of its body is unsent.
    for _ in 0..5 {
        let (reported, response, output) = put("--http2", "Authorization: Bearer nonsense", &[]);
        assert!(
            reported.starts_with("401 0 2 ") && response.contains("unauthenticated"),
            "{reported} {response} {output:?}"
        );
    }
    // Concurrent requests on one connection.
    let urls: Vec<String> = (0..40).map(|_| format!("{}/read?path=/http2", cluster.url(follower))).collect();
    let mut arguments = vec!["--http2", "--parallel", "--parallel-max", "40", "--cacert", ca, "-H", &bearer];
    for url in &urls {
        arguments.extend(["-o", "/dev/null", "-w", "%{http_code} %{http_version} %{size_download}\n", url]);
    }
    let output = curl(&arguments);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let whole = format!("200 2 {}", bytes.len());
    assert_eq!(text.lines().filter(|line| *line == whole).count(), urls.len(), "{text} {output:?}");
    assert_eq!(cluster.post(&cluster.admin, follower, "/mkdir", &json!({"path": "/d"})).await.0, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_certificate_is_reported_by_client_and_server() {
    let (mut cluster, authority) = prepare(1, 0, EXPIRED_YEAR).await;
    cluster.start_all();
    let cli = CliUser::new(&cluster);
    until("it listens", async || TcpStream::connect(cluster.nodes[0].ports[0].address()).await.is_ok()).await;
    let ca = authority.file.to_str().expect("plain");
    let printed = cli.run_err(&["login", "admin", "--password", PASSWORD, "--ca-file", ca]);
    assert!(printed.contains("has expired"), "{printed}");
    assert!(cluster.nodes[0].log_text().contains("the user-facing TLS certificate has expired"));
    let text = cluster.metrics(&cluster.nodes[0]).await;
    let days = text.lines().find_map(|line| line.strip_prefix("ringmaster_tls_certificate_days ")).expect("it is told");
    assert!(days.parse::<i64>().expect("a number") < 0, "{days}");
    // A valid certificate is loaded without a restart, and an expired one does not replace it.
    install_certificate(cluster.dir.path(), 0, &authority.issue(VALID_YEAR));
    cluster.wait_ready().await;
    install_certificate(cluster.dir.path(), 0, &authority.issue(EXPIRED_YEAR));
    until("it is refused", async || refused(&cluster).await == 1).await;
    cluster.wait_ready().await;
}

async fn refused(cluster: &Cluster) -> u64 {
    cluster.metric(0, "ringmaster_tls_certificate_refused").await
}

async fn reloads(cluster: &Cluster) -> u64 {
    cluster.metric(0, "ringmaster_tls_certificate_reloads_total").await
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_replaced_under_load_without_a_failed_request() {
    let (cluster, authority) = start(1, 1).await;
    let dir = cluster.dir.path();
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/f", noise(1, 50_000), &[]).await.0, 201);
    let (ends, done, failed) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default(), Arc::<AtomicU64>::default());
    let mut load = Vec::new();
    for kept in [true, false, false, true] {
        // With and without connection reuse.
        let builder = for_users(Some(&authority.file)).expect("an authority");
        let http = builder.pool_max_idle_per_host(usize::from(kept)).build().expect("a client");
        let (url, token) = (format!("{}/read?path=/f", cluster.url(0)), cluster.admin.token.clone());
        let (ends, done, failed) = (ends.clone(), done.clone(), failed.clone());
        load.push(tokio::spawn(async move {
            while !ends.load(Ordering::Relaxed) {
                let whole = async {
                    let response = http.get(&url).bearer_auth(&token).send().await?.error_for_status()?;
                    response.bytes().await.map(|bytes| bytes.len())
                };
                match whole.await {
                    Ok(50_000) => drop(done.fetch_add(1, Ordering::Relaxed)),
                    other => {
                        eprintln!("{other:?}");
                        failed.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
        }));
    }
    let mut seen = 0;
    for round in 0..3 {
        install_certificate(dir, 0, &authority.issue(VALID_YEAR));
        if round == 1 {
            let hung_up = Command::new("kill").args(["-HUP", &cluster.nodes[0].pid().to_string()]).status();
            assert!(hung_up.expect("kill runs").success());
        }
        until("another one is shown", async || reloads(&cluster).await > seen).await;
        seen = reloads(&cluster).await;
        // An unusable certificate is reported and otherwise ignored.
        let (certificate, key) = authority.issue(VALID_YEAR);
        let broken = [("nonsense".to_owned(), key), (certificate, authority.issue(VALID_YEAR).1)];
        install_certificate(dir, 0, &broken[round % 2]);
        until("the broken one is told of", async || refused(&cluster).await == 1).await;
    }
    install_certificate(dir, 0, &authority.issue(VALID_YEAR));
    until("the last one is shown", async || reloads(&cluster).await > seen && refused(&cluster).await == 0).await;
    let before = done.load(Ordering::Relaxed);
    until("the load goes on", async || done.load(Ordering::Relaxed) > before + 20).await;
    ends.store(true, Ordering::Relaxed);
    for task in load {
        task.await.expect("no panic");
    }
    assert_eq!(failed.load(Ordering::Relaxed), 0);
    assert!(cluster.nodes[0].log_text().contains("the previous one is still served: fix the certificate files"));
}

#[tokio::test(flavor = "multi_thread")]
async fn refuses_to_serve_plaintext_on_a_public_address() {
    let (cluster, authority) = prepare(1, 0, VALID_YEAR).await;
    let (dir, free) = (cluster.dir.path(), Port::take());
    let open = format!("node.listen={}", free.address().replace("127.0.0.1", "0.0.0.0"));
    let key = dir.join("key-0.pem");
    let refused = |settings: &[&str]| {
        let mut command = Command::new("timeout");
        command.args(["-s", "KILL", "10", env!("CARGO_BIN_EXE_ringmaster"), "directory", "--config"]);
        command.arg(&cluster.nodes[0].config);
        for setting in settings {
            command.args(["--set", setting]);
        }
        let ended = command.output().expect("it runs");
        assert!(ended.status.code().is_some_and(|code| code != 0 && code != 137), "{settings:?}: {ended:?}");
        assert!(!cluster.nodes[0].data.exists(), "nothing is touched before");
        String::from_utf8_lossy(&ended.stderr).into_owned()
    };
    let printed = refused(&[&open]);
    assert!(printed.contains("`tls.certificate`") && printed.contains("`insecure = true`"), "{printed}");
    let certificate = format!("tls.certificate={}", dir.join("certificate-0.pem").display());
    let named = format!("tls.key={}", key.display());
    let printed = refused(&[&certificate]);
    assert!(printed.contains("`tls.key` is not"), "{printed}");
    fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o640)).expect("set");
    let printed = refused(&[&certificate, &named]);
    assert!(printed.contains(&format!("chmod 600 {}", key.display())), "{printed}");
    write_secret(&key, &authority.issue(VALID_YEAR).1);
    let printed = refused(&[&certificate, &named]);
    assert!(printed.contains("cannot be used together"), "{printed}");
}
