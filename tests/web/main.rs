//! The web page in a real browser, against real clusters. The scripts beside this file drive Chromium, and request
//! actions on the cluster through a line protocol.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print what they saw")]

mod browser;

use std::time::Duration;

use browser::BrowserScript;
use ringmaster_harness::{Cluster, Setup, until};

/// A user creates the first account and performs the common file operations.
#[tokio::test(flavor = "multi_thread")]
async fn basic_file_operations_work() {
    let Some(script) = BrowserScript::find("files.mjs") else { return };
    // An election can cause a 503, which the browser logs as an error even though the page retries.
    let cluster = start(Setup::new(3, 3).with_long_election_timeout()).await;
    script.run(cluster, handle_request).await;
}

/// The grid loads only the thumbnails in view, and a search of subfolders stays bounded.
#[tokio::test(flavor = "multi_thread")]
async fn photos_are_browsed_and_searched() {
    let Some(script) = BrowserScript::find("browse.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

/// The listing follows the change feed, and works without it.
#[tokio::test(flavor = "multi_thread")]
async fn the_listing_updates_by_itself() {
    let Some(script) = BrowserScript::find("live.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_grouped_by_machine() {
    let Some(script) = BrowserScript::find("disks.mjs") else { return };
    let mut cluster = Cluster::prepare(&fast_detection(1, 2));
    let machines = [("tower", &["disk-red", "disk-green", "disk-blue"][..]), ("mini", &["disk-only"])];
    for (server, (machine, disks)) in cluster.servers.iter_mut().zip(machines) {
        let keys = format!("data_dirs = {disks:?}\nallow_shared_file_system = true");
        let text = std::fs::read_to_string(&server.config).expect("its configuration");
        let old = text.lines().find(|line| line.starts_with("data_dir")).expect("its data folder");
        std::fs::write(&server.config, text.replace(old, &keys)).expect("written");
        server.set_environment("RINGMASTER__SERVER__MACHINE", machine.to_owned());
    }
    cluster.start_all();
    cluster.wait_ready().await;
    script.run(cluster, handle_request).await;
}

/// During a large transfer the leader dies, and then the node that served the page.
#[tokio::test(flavor = "multi_thread")]
async fn page_survives_node_failures() {
    let Some(script) = BrowserScript::find("deaths.mjs") else { return };
    let cluster = without_accounts(5, 3).await;
    script.run(cluster, handle_request).await;
}

/// Each node has a host and a certificate of the cluster's own CA, as with `serve --at`, and the browser checks
/// certificates.
#[tokio::test(flavor = "multi_thread")]
async fn the_page_fails_over_with_certificates_that_the_user_accepts() {
    let Some(script) = BrowserScript::find("certificates.mjs") else { return };
    let mut cluster = Cluster::prepare(&Setup::new(3, 1).with("RINGMASTER__HTTP__PUBLIC_URL", "https://files.example"));
    let dir = cluster.dir.path().to_owned();
    let mut moves = Vec::new();
    for (at, node) in cluster.nodes.iter_mut().enumerate() {
        let (host, tls) = (format!("127.0.0.{}", at + 1), dir.join(format!("tls-{at}")));
        let mut issue = std::process::Command::new(env!("CARGO_BIN_EXE_ringmaster"));
        issue.args(["--quiet", "certificate", "--role", "node", "--host", &host, "--secret-file"]);
        assert!(issue.arg(dir.join("cluster.secret")).arg("--out").arg(&tls).status().expect("it runs").success());
        node.set_environment("RINGMASTER__TLS__CERTIFICATE", tls.join("certificate.pem").display().to_string());
        node.set_environment("RINGMASTER__TLS__KEY", tls.join("key.pem").display().to_string());
        let old = node.url.replace("http://", "");
        let new = old.replace("127.0.0.1", &host);
        node.url = format!("https://{new}");
        moves.extend([(format!("http://{old}"), node.url.clone()), (old, new)]);
    }
    for node in &cluster.nodes {
        let text = std::fs::read_to_string(&node.config).expect("its configuration");
        let moved = moves.iter().fold(text, |text, (old, new)| text.replace(&format!("{old}\""), &format!("{new}\"")));
        std::fs::write(&node.config, moved).expect("written");
    }
    let client = ringmaster::trust::for_users(Some(&dir.join("tls-0/authority.pem"))).expect("the CA");
    cluster.http = client.timeout(ringmaster_harness::DEADLINE).build().expect("a client");
    cluster.start_all();
    cluster.wait_ready().await;
    script.run(cluster, handle_request).await;
}

/// A file server dies and comes back, and the ring shows it.
#[tokio::test(flavor = "multi_thread")]
async fn ring_view_shows_server_failure_and_return() {
    let Some(script) = BrowserScript::find("ring.mjs") else { return };
    let cluster = start(fast_detection(3, 4).with_short_grace_periods()).await;
    script.run(cluster, handle_request).await;
}

/// Checks every page for accessibility in light and dark, wide and narrow layouts, and saves screenshots for review.
#[tokio::test(flavor = "multi_thread")]
async fn every_page_is_accessible() {
    let Some(script) = BrowserScript::find("looks.mjs") else { return };
    let cluster = without_accounts(3, 4).await;
    script.run(cluster, handle_request).await;
}

/// A guest opens a password-protected link, and a share from an unknown user awaits acceptance.
#[tokio::test(flavor = "multi_thread")]
async fn links_ask_for_passwords_and_shares_await_acceptance() {
    let Some(script) = BrowserScript::find("guests.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

/// Markdown is rendered safely, text is edited without losing anything, and large selections are downloaded.
#[tokio::test(flavor = "multi_thread")]
async fn text_is_viewed_and_edited() {
    let Some(script) = BrowserScript::find("edit.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

/// The public pages of links, the share dialog's list of links, and the badges.
#[tokio::test(flavor = "multi_thread")]
async fn links_have_public_pages_and_show_where_they_were_made() {
    let Some(script) = BrowserScript::find("links.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

/// Bucket settings are edited in the details, and public buckets are marked.
#[tokio::test(flavor = "multi_thread")]
async fn bucket_settings_are_shown_and_changed() {
    let Some(script) = BrowserScript::find("buckets.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

/// Objects with a public ACL are marked. The page also has the dry run, attached names, and the admin's controls for
/// buckets.
#[tokio::test(flavor = "multi_thread")]
async fn bucket_access_is_marked_and_administered() {
    let Some(script) = BrowserScript::find("bucket_access.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

/// An OpenID Connect login whose username belongs to an existing local account.
#[tokio::test(flavor = "multi_thread")]
async fn logs_in_through_an_identity_provider() {
    let Some(script) = BrowserScript::find("issuer.mjs") else { return };
    let issuer = ringmaster_harness::identity_provider::MockIdentityProvider::start();
    issuer.set_user("1", "ann", serde_json::json!({}));
    let setup = issuer.environment().into_iter().fold(Setup::new(3, 0), |setup, (key, value)| setup.with(key, value));
    let mut cluster = Cluster::prepare(&setup);
    cluster.start_all();
    cluster.wait_ready().await;
    script
        .run(cluster, async |cluster, what, values| {
            if what == "lets-in" {
                issuer.set_user(values[0], values[1], serde_json::json!({}));
                return "done".to_owned();
            }
            handle_request(cluster, what, values).await
        })
        .await;
}

/// One login for all tabs, error messages, the audit log and the key dialog.
#[tokio::test(flavor = "multi_thread")]
async fn tabs_share_one_login() {
    let Some(script) = BrowserScript::find("account.mjs") else { return };
    let cluster = without_accounts(1, 1).await;
    script.run(cluster, handle_request).await;
}

#[test]
fn translations_are_consistent() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/web/words.mjs");
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/src/api/web/page");
    let output = std::process::Command::new("node").args([script, page]).output().expect("node starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Declares servers down and looks for missing copies sooner than by default.
fn fast_detection(nodes: usize, servers: usize) -> Setup {
    Setup::new(nodes, servers)
        .with("RINGMASTER__DETECTION__DEAD_AFTER", "3s")
        .with("RINGMASTER__REPLICATION__INTERVAL", "1s")
}

async fn without_accounts(nodes: usize, servers: usize) -> Cluster {
    start(fast_detection(nodes, servers)).await
}

/// Starts a cluster without accounts: the script creates the first one on the page.
async fn start(setup: Setup) -> Cluster {
    let mut cluster = Cluster::prepare(&setup);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

/// Performs an action on the cluster for a script, and returns a one-word result.
async fn handle_request(cluster: &mut Cluster, action: &str, values: &[&str]) -> String {
    let at = |text: Option<&&str>| text.and_then(|text| text.parse::<usize>().ok()).expect("a number from 0 on");
    match action {
        "admin" => {
            cluster.admin = cluster.log_in(values[0]).await;
            cluster.wait_for_servers(cluster.servers.len()).await;
        }
        "leader" => return cluster.leader().await.to_string(),
        "kill-node" => cluster.nodes[at(values.first())].kill(),
        "start-node" => {
            cluster.nodes[at(values.first())].start();
            cluster.wait_ready().await;
        }
        "kill-server" => cluster.servers[at(values.first())].kill(),
        "start-server" => cluster.servers[at(values.first())].start(),
        "settled" => {
            until("every file has its copies", async || {
                let (_, printed) = cluster.get(at(values.first()), "/replication").await;
                printed["pending"] == 0 && printed["to_verify"] == 0
            })
            .await;
        }
        "pause" => tokio::time::sleep(Duration::from_millis(at(values.first()) as u64)).await,
        other => panic!("the script asks for {other:?}, which nobody here does"),
    }
    "done".to_owned()
}
