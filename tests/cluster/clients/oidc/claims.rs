//! Provider behaviour that `oidc-provider` cannot show, against the mock provider.

use serde_json::{Value, json};

use super::browser::Browser;
use super::{account, add_groups, assert_logged, refusal, restart_with, session};
use ringmaster_harness::identity_provider::{CLIENT_ID, MockIdentityProvider};
use ringmaster_harness::{Cluster, Setup};

async fn start(issuer: &MockIdentityProvider) -> Cluster {
    let setup = Setup::new(1, 0)
        .with("RINGMASTER__OIDC__ADMIN_CLAIM", "roles")
        .with("RINGMASTER__OIDC__ADMIN_VALUE", "ops")
        .with("RINGMASTER__OIDC__GROUPS_CLAIM", "groups")
        .with("RINGMASTER__OIDC__ACCEPTED_CLIENTS", "cli,backup");
    Cluster::set_up(issuer.environment().into_iter().fold(setup, |setup, (key, value)| setup.with(key, value))).await
}

async fn log_in(cluster: &Cluster) -> (u16, Value) {
    let mut browser = Browser::new(cluster, None);
    browser.begin().await;
    browser.finish().await
}

async fn exchange(cluster: &Cluster, token: String) -> (u16, Value) {
    let request = cluster.http.post(format!("{}/oidc/login", cluster.url(0))).json(&json!({"token": token}));
    let response = request.send().await.expect("a response");
    (response.status().as_u16(), response.json().await.expect("JSON"))
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_claims_neither_grant_nor_revoke_rights() {
    const ALL_RIGHTS: &str = "ann admin=true groups=staff";
    let issuer = MockIdentityProvider::start();
    let mut cluster = start(&issuer).await;
    add_groups(&cluster, &["staff"]).await;
    issuer.set_user("1", "ann", json!({"roles": ["ops"], "groups": ["staff"]}));
    let ann = session(log_in(&cluster).await);
    assert_eq!(account(&cluster, &ann).await, ALL_RIGHTS);

    // A program's token has neither claim.
    issuer.set_user("1", "ann", json!({}));
    session(exchange(&cluster, issuer.token(&json!({}))).await);
    assert_eq!(account(&cluster, &ann).await, ALL_RIGHTS);
    assert_logged(&cluster, &["WARN", "a claim is unknown", "the token that the client presented"]);

    // UserInfo describes a different user.
    issuer.set_user_info(Some(json!({"sub": "2", "roles": [], "groups": []})));
    refusal(log_in(&cluster).await, 503);
    assert_logged(&cluster, &["differ in `sub`"]);

    // UserInfo is down: known users still log in, and a new user without a name is asked to retry.
    issuer.set_user_info(None);
    session(log_in(&cluster).await);
    assert_eq!(account(&cluster, &ann).await, ALL_RIGHTS);
    assert_logged(&cluster, &["WARN", "UserInfo returned 503"]);
    issuer.set_user("2", "", json!({"preferred_username": null}));
    refusal(log_in(&cluster).await, 503);
    issuer.set_user_info(Some(json!({})));

    // Entra ID's overage markers concern the groups alone, so the admin claim still counts.
    let distributed = json!({"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": issuer.url}}});
    issuer.set_user("1", "ann", distributed.clone());
    session(log_in(&cluster).await);
    assert_eq!(account(&cluster, &ann).await, "ann admin=false groups=staff");
    assert_logged(&cluster, &["WARN", "overage marker"]);
    issuer.set_user("1", "ann", json!({"hasgroups": true, "roles": ["ops"]}));
    session(log_in(&cluster).await);
    assert_eq!(account(&cluster, &ann).await, ALL_RIGHTS);
    issuer.set_user("3", "bob", distributed);
    assert_eq!(account(&cluster, &session(log_in(&cluster).await)).await, "bob admin=false groups=");

    // With UserInfo turned off, the ID token is complete.
    restart_with(&mut cluster, "RINGMASTER__OIDC__USERINFO", "false").await;
    issuer.set_user_info(None);
    issuer.set_user("1", "ann", json!({}));
    session(log_in(&cluster).await);
    assert_eq!(account(&cluster, &ann).await, "ann admin=false groups=");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_other_clients_tokens_and_bounds_provider_errors() {
    let issuer = MockIdentityProvider::start();
    let cluster = start(&issuer).await;
    issuer.set_user("1", "ann", json!({}));
    let token_of = |client: &str| issuer.token(&json!({"aud": [CLIENT_ID, "account"], "azp": client}));
    assert!(refusal(exchange(&cluster, token_of("wiki")).await, 401).contains("`oidc.accepted_clients`"));
    for client in [CLIENT_ID, "backup"] {
        session(exchange(&cluster, token_of(client)).await);
    }

    let description = format!("first\nsecond\u{1b}[0m {}", "x".repeat(3000));
    for (iss, is_shown) in [(issuer.url.as_str(), true), ("https://other.example", false)] {
        let mut browser = Browser::new(&cluster, None);
        let state = browser.state().await;
        let response =
            [("state", &*state), ("iss", iss), ("error", "server_error"), ("error_description", &*description)];
        let callback = url::Url::parse_with_params(&format!("{}/oidc/callback", cluster.url(0)), response);
        browser.open(callback.expect("a URL").as_str()).await;
        let message = refusal(browser.finish().await, 403);
        assert_eq!(message.contains(r"server_error: first\nsecond\u{1b}[0m xxx"), is_shown, "{message}");
        assert!(message.len() < 600, "{message}");
    }
    assert_logged(&cluster, &["refused a login", "first", "second"]);
    assert_logged(&cluster, &["wrong or missing `iss`", "first", "second"]);
    assert!(!cluster.nodes[0].log_text().contains(&"x".repeat(500)));
}
