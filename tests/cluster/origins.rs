//! Client addresses behind the proxies in `docs/operate/proxies.md`: password guessing exhausts only the budget of the
//! guesser's own address.

use std::net::IpAddr;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::proxies::{Proxy, caddy, documented_config, haproxy, nginx, start};
use ringmaster_harness::{Cluster, DEADLINE, PASSWORD, Setup, until};

/// Failed logins allowed per address.
const MAX_FAILURES: u32 = 3;

fn client(from: [u8; 4]) -> reqwest::Client {
    let client = ringmaster::trust::http().local_address(IpAddr::from(from)).timeout(DEADLINE);
    client.build().expect("a client")
}

/// The status of a login.
async fn login(client: &reqwest::Client, at: &str, name: &str, password: &str, headers: &[(&str, &str)]) -> u16 {
    let body = json!({"username": name, "password": password});
    let request = client.post(format!("{at}/login")).json(&body);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    request.send().await.expect("an answer").status().as_u16()
}

async fn cluster(trusted: &str) -> Cluster {
    let setup = Setup::new(1, 0)
        .with("RINGMASTER__LOGINS__ADDRESS_FAILURES", MAX_FAILURES)
        .with("RINGMASTER__LOGINS__ACCOUNT_FAILURES", 10_000)
        .with("RINGMASTER__LOGINS__LONGEST_WAIT", "1h")
        .with("RINGMASTER__TRUSTED_PROXIES", trusted)
        .with("RINGMASTER__LOG__LEVEL", "info,ringmaster::doors::http=debug");
    Cluster::set_up(setup).await
}

/// Sends wrong passwords until the address is throttled, with a false address in each of `spoofed_headers`.
async fn exhaust_budget(client: &reqwest::Client, at: &str, spoofed_headers: &[&str]) {
    let mut tries = 0;
    until("the budget is used up", async || {
        tries += 1;
        let spoofed_address = format!("198.51.100.{tries}");
        let headers: Vec<(&str, &str)> = spoofed_headers.iter().map(|name| (*name, spoofed_address.as_str())).collect();
        let status = login(client, at, &format!("nobody-{tries}"), "a wrong password", &headers).await;
        assert!(matches!(status, 401 | 429) && tries <= 2 * MAX_FAILURES, "{status} after {tries}");
        status == 429
    })
    .await;
}

/// Keeps guessing until the wait has doubled to 8 seconds. The first wait of one second may end before the test relies
/// on it.
async fn prolong(client: &reqwest::Client, at: &str) {
    until("the wait is long", async || {
        let body = json!({"username": "nobody", "password": "a wrong password"});
        let response = client.post(format!("{at}/login")).json(&body).send().await.expect("a response");
        let seconds = response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
        response.status() == 429 && seconds >= Some(7)
    })
    .await;
}

async fn check_proxy(language: &str, command: impl Fn(&Path, &str) -> Command) {
    let cluster = cluster("127.0.0.1").await;
    let proxy: Proxy = start(&cluster, documented_config(language), command).await;
    exhaust_budget(&client([127, 0, 0, 5]), &proxy.url, &["X-Forwarded-For"]).await;
    exhaust_budget(&client([127, 0, 0, 6]), &proxy.url, &[]).await;
    for (last, expected) in [(5, 429), (6, 429), (7, 200)] {
        if expected == 429 {
            prolong(&client([127, 0, 0, last]), &proxy.url).await;
        }
        let status = login(&client([127, 0, 0, last]), &proxy.url, "admin", PASSWORD, &[]).await;
        assert_eq!(status, expected, "127.0.0.{last}");
    }
    let log = cluster.nodes[0].log_text();
    assert!(log.contains("from=127.0.0.5"), "{log}");
    assert!(!log.contains("from=198.51.100."), "nobody is believed to be who he says");
    // Forwarding headers are ignored on requests that bypass the proxy.
    exhaust_budget(&client([127, 0, 0, 8]), cluster.url(0), &["X-Forwarded-For", "X-Real-Ip"]).await;
    exhaust_budget(&client([127, 0, 0, 9]), cluster.url(0), &["X-Forwarded-For"]).await;
    assert_eq!(login(&client([127, 0, 0, 10]), cluster.url(0), "admin", PASSWORD, &[]).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guesser_behind_nginx_uses_up_its_own_budget() {
    check_proxy("nginx", nginx).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guesser_behind_caddy_uses_up_its_own_budget() {
    check_proxy("caddyfile", caddy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guesser_behind_haproxy_uses_up_its_own_budget() {
    check_proxy("haproxy", haproxy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn untrusted_proxy_counts_as_one_address() {
    let cluster = cluster("192.0.2.1").await;
    exhaust_budget(&client([127, 0, 0, 1]), cluster.url(0), &["X-Forwarded-For", "Forwarded"]).await;
    prolong(&client([127, 0, 0, 1]), cluster.url(0)).await;
    let other = [("X-Forwarded-For", "203.0.113.7")];
    assert_eq!(login(&client([127, 0, 0, 1]), cluster.url(0), "someone-else", PASSWORD, &other).await, 429);
}
