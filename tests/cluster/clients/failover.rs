//! Clients that outlive the node they logged in to, and what operators see of failures.

use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use ringmaster_harness::scripted::{ScriptedNode, mkdir_response};
use ringmaster_harness::{Cluster, PASSWORD, Setup, until};
use ringmaster_testkit::skip::skip;

/// A user of the command line, with a home directory of their own.
struct Shell(TempDir);

impl Shell {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a home"))
    }

    /// Returns standard output, or standard error if the command fails.
    async fn run(&self, url: &str, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
        command.env_clear().env("HOME", self.0.path()).env("RINGMASTER_PASSWORD", PASSWORD);
        command.args(["--url", url]).args(arguments);
        let output = tokio::task::spawn_blocking(move || command.output()).await.expect("no panic").expect("it runs");
        let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    fn edit_login(&self, edit: impl FnOnce(&mut serde_json::Map<String, Value>)) {
        let file = self.0.path().join(".config/ringmaster/credentials.json");
        let mut logins: Value = serde_json::from_slice(&std::fs::read(&file).expect("a login")).expect("JSON");
        edit(logins[0].as_object_mut().expect("an object"));
        std::fs::write(file, logins.to_string()).expect("written");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_works_at_every_member_and_outlives_its_node() {
    let mut cluster = Cluster::start(3, 1).await;
    let urls: Vec<String> = cluster.nodes.iter().map(|node| node.url.clone()).collect();
    let (current, upgraded, outdated) = (Shell::new(), Shell::new(), Shell::new());
    for shell in [&current, &upgraded, &outdated] {
        shell.run(&urls[0], &["login", "admin"]).await.expect("logged in");
    }
    current.run(&urls[0], &["--profile", "work", "login", "admin"]).await.expect("logged in");
    let profiles = current.run(&urls[0], &["profiles"]).await.expect("listed");
    assert!(urls.iter().all(|url| profiles.matches(url.as_str()).count() == 2), "{profiles}");

    // A login of an earlier release gains the members with its first command, even one that only reads.
    upgraded.edit_login(|login| login.retain(|key, _| key != "cluster" && key != "version"));
    upgraded.run(&urls[0], &["ls"]).await.expect("listed");
    // This login was last used before the other two nodes joined.
    outdated.edit_login(|login| login["cluster"]["members"].as_array_mut().expect("members").truncate(1));

    let host = ScriptedNode::start(|_, _| mkdir_response()).await;
    let error = current.run(host.url.as_str(), &["ls"]).await.expect_err("not a member");
    assert!(error.contains("not logged in") && host.tokens_seen() == 0, "{error}");

    cluster.nodes[0].kill();
    current.run(&urls[0], &["mkdir", "/after"]).await.expect("it fails over");
    for (shell, url, profile) in
        [(&upgraded, 0, ""), (&outdated, 2, ""), (&outdated, 0, ""), (&current, 1, ""), (&current, 2, "work")]
    {
        let listing = shell.run(&urls[url], &["--profile", profile, "ls"]).await;
        assert!(listing.as_ref().is_ok_and(|text| text.contains("after")), "at node {url}: {listing:?}");
    }
    current.run(&urls[0], &["cluster", "status"]).await.expect("shown");
    let link = current.run(&urls[0], &["link", "/after"]).await.expect("a link");
    assert!(urls[1..].iter().any(|url| link.starts_with(&format!("{url}/link/"))), "a live node: {link}");

    current.run(&urls[1], &["logout"]).await.expect("logged out");
    assert!(current.run(&urls[0], &["ls"]).await.expect_err("forgotten").contains("not logged in"));
}

#[tokio::test(flavor = "multi_thread")]
async fn links_name_the_public_url() {
    let cluster = Cluster::set_up(Setup::new(1, 0).with("RINGMASTER__HTTP__PUBLIC_URL", "https://files.example")).await;
    let (shell, url) = (Shell::new(), cluster.url(0));
    shell.run(url, &["login", "admin"]).await.expect("logged in");
    shell.run(url, &["mkdir", "/photos"]).await.expect("made");
    let link = shell.run(url, &["link", "/photos"]).await.expect("a link");
    assert!(link.starts_with("https://files.example/link/"), "{link}");
}

/// The status and body of a `GET`, or 0 if nothing responds.
async fn get(cluster: &Cluster, url: &str) -> (u16, String) {
    match cluster.http.get(url).send().await {
        Ok(response) => (response.status().as_u16(), response.text().await.unwrap_or_default()),
        Err(_) => (0, String::new()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_server_is_ready_only_once_it_is_admitted() {
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    let readyz = format!("{}/readyz", cluster.servers[0].metrics());
    // The second round is a restart of a server that the cluster knows.
    for _ in 0..2 {
        cluster.servers[0].start();
        until("it listens", async || get(&cluster, &readyz).await.0 != 0).await;
        let (status, reason) = get(&cluster, &readyz).await;
        assert!(status == 503 && reason.contains("not registered"), "{status} {reason}");
        cluster.nodes[0].start();
        until("it is ready", async || get(&cluster, &readyz).await.0 == 200).await;
        cluster.kill_all();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_slow_disks_name_the_timeouts_that_elect_a_leader() {
    let mut cluster = Cluster::start(3, 0).await;
    cluster.kill_all();
    for node in &mut cluster.nodes {
        node.set_environment("RINGMASTER__RAFT__SYNC_DELAY", "300ms".to_owned());
    }
    cluster.start_all();
    let names_cause = |text: &str| text.contains("disks are too slow") && text.contains("raft.election_min");
    until("the log names the cause", async || names_cause(&cluster.nodes[0].log_text())).await;
    let readyz = format!("{}/readyz", cluster.url(0));
    until("/readyz names it", async || names_cause(&get(&cluster, &readyz).await.1)).await;
    until("the status names it", async || names_cause(&cluster.get(0, "/cluster").await.1.to_string())).await;
    let mut advice = String::new();
    until("the health report names it", async || {
        advice = cluster.get(0, "/health").await.1["actions"][0].as_str().unwrap_or_default().to_owned();
        names_cause(&advice)
    })
    .await;

    cluster.kill_all();
    let quoted: Vec<&str> = advice.split('"').collect();
    for node in &mut cluster.nodes {
        node.set_environment("RINGMASTER__RAFT__ELECTION_MIN", quoted[1].to_owned());
        node.set_environment("RINGMASTER__RAFT__ELECTION_MAX", quoted[3].to_owned());
    }
    cluster.start_all();
    cluster.wait_ready().await;
}

/// Prometheus drops the series of a target that is down, so no comparison of a metric fires then.
#[test]
fn alerts_fire_without_any_metric() {
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/alert_cases.yaml");
    match Command::new("promtool").args(["test", "rules", cases]).output() {
        Ok(run) => assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat())),
        Err(error) => skip("promtool", &format!("{error} (see scripts/prerequisites --test-all)")),
    }
    // The rules depend on the job name that the manual gives.
    assert!(include_str!("../../../docs/operate/monitoring.md").contains("job_name: ringmaster\n"));
}
