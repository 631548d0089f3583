//! OpenID Connect logins by programs, and by browsers whose steps reach different nodes.

use reqwest::redirect::Policy;
use serde_json::{Value, json};

use ringmaster_harness::identity_provider::MockIdentityProvider;
use ringmaster_harness::{Cluster, PASSWORD, Setup, User, until};

/// The redirect target after the callback.
const PAGE: &str = "/#/oidc";

async fn cluster(issuer: &MockIdentityProvider, nodes: usize) -> Cluster {
    let setup =
        issuer.environment().into_iter().fold(Setup::new(nodes, 0), |setup, (key, value)| setup.with(key, value));
    let setup = setup.with("RINGMASTER__OIDC__ADMIN_CLAIM", "roles").with("RINGMASTER__OIDC__ADMIN_VALUE", "ops");
    Cluster::set_up(setup.with("RINGMASTER__OIDC__GROUPS_CLAIM", "teams")).await
}

/// A minimal browser that stores one cookie and follows redirects step by step.
struct Browser {
    http: reqwest::Client,
    cookie: Option<String>,
}

impl Browser {
    fn new() -> Self {
        let http = reqwest::Client::builder().no_proxy().redirect(Policy::none()).build().expect("a client");
        Self { http, cookie: None }
    }

    /// Requests `url` and returns its redirect target.
    async fn visit(&mut self, url: &str) -> String {
        let mut request = self.http.get(url);
        if let Some(cookie) = &self.cookie {
            request = request.header("Cookie", format!("other=1; {cookie}"));
        }
        let response = request.send().await.expect("an answer");
        if let Some(set) = response.headers().get("set-cookie") {
            let set = set.to_str().expect("text");
            assert!(set.contains("HttpOnly; SameSite=Lax") && set.contains("Path=/oidc"), "{set}");
            self.cookie = set.split(';').next().map(str::to_owned);
        }
        let location = response.headers().get("location").and_then(|to| to.to_str().ok()).map(str::to_owned);
        location.unwrap_or_else(|| panic!("{url} sends nowhere: {}", response.status()))
    }

    /// Starts a login at `node`, visits the identity provider and returns the callback URL.
    async fn begin(&mut self, cluster: &Cluster, node: usize) -> String {
        let issuer = self.visit(&format!("{}/oidc/begin", cluster.url(node))).await;
        self.visit(&issuer).await
    }

    async fn post(&self, cluster: &Cluster, node: usize, call: &str, user: Option<&User>) -> (u16, Value) {
        let mut request = self.http.post(format!("{}{call}", cluster.url(node))).json(&json!({}));
        if let Some(cookie) = &self.cookie {
            request = request.header("Cookie", cookie);
        }
        if let Some(user) = user {
            request = request.bearer_auth(&user.token);
        }
        send_json(request).await
    }

    /// Runs the complete login flow.
    async fn log_in(&mut self, cluster: &Cluster, node: usize) -> (u16, Value) {
        let callback = self.begin(cluster, node).await;
        assert_eq!(self.visit(&callback).await, PAGE);
        self.post(cluster, node, "/oidc/login", None).await
    }
}

async fn send_json(request: reqwest::RequestBuilder) -> (u16, Value) {
    let response = request.send().await.expect("an answer");
    (response.status().as_u16(), response.json().await.unwrap_or_default())
}

fn user(login: &Value) -> User {
    let token = login["token"].as_str().unwrap_or_else(|| panic!("no session: {login}")).to_owned();
    User { id: login["user_id"].as_u64().expect("an id"), token }
}

/// Rewrites a URL of node `from` for node `to`.
fn url_at_node(cluster: &Cluster, url: &str, from: usize, to: usize) -> String {
    let rest = url.strip_prefix(cluster.url(from)).unwrap_or_else(|| panic!("{url} is not of node {from}"));
    format!("{}{rest}", cluster.url(to))
}

#[tokio::test(flavor = "multi_thread")]
async fn login_steps_may_reach_different_nodes() {
    let issuer = MockIdentityProvider::start();
    let cluster = cluster(&issuer, 3).await;
    issuer.set_user("1", "Eve@example.org", json!({"roles": ["ops"]}));
    let mut browser = Browser::new();
    let callback = browser.begin(&cluster, 0).await;
    let sent = browser.cookie.clone();
    assert_eq!(
        browser.visit(&url_at_node(&cluster, &format!("{callback}&redirect_uri=https://evil.example"), 0, 1)).await,
        PAGE
    );
    assert_ne!(browser.cookie, sent);
    let (status, login) = browser.post(&cluster, 2, "/oidc/login", None).await;
    assert_eq!(status, 200, "{login}");
    let eve = user(&login);
    for node in 0..3 {
        let (_, account) = cluster.get_as(&eve, node, "/account").await;
        assert_eq!((&account["username"], &account["admin"]), (&json!("eve"), &json!(true)), "{account}");
        // No credential that the browser sent or received is logged.
        let log = cluster.nodes[node].log_text();
        assert!(!log.contains(&eve.token) && !log.contains("ccccc"), "node {node} tells secrets");
    }

    // A code is single-use, so replaying the cookie or the URL fails.
    assert_eq!(browser.post(&cluster, 0, "/oidc/login", None).await.0, 401);
    let used = browser.cookie.clone();
    assert_eq!(browser.visit(&callback).await, PAGE);
    assert_eq!(browser.cookie, used, "what has come back once comes back no more");

    // The next login finds the account despite a new name at the provider, and revokes its admin role.
    issuer.set_user("1", "mallory", json!({"roles": []}));
    let (status, again) = Browser::new().log_in(&cluster, 1).await;
    assert_eq!((status, &again["user_id"]), (200, &json!(eve.id)), "{again}");
    let (_, account) = cluster.get_as(&eve, 0, "/account").await;
    assert_eq!((&account["username"], &account["admin"]), (&json!("eve"), &json!(false)), "{account}");

    // The user has no password, and sets one.
    let ways = cluster.get_as(&eve, 1, "/oidc/identity").await.1;
    assert_eq!(ways, json!({"password": false, "issuer": issuer.url, "subject": "1"}));
    let unlinked = cluster.post(&eve, 1, "/oidc/unlink", &json!({})).await;
    assert_eq!(unlinked.0, 403, "{unlinked:?}");
    let by_password = json!({"username": "eve", "password": PASSWORD});
    assert_eq!(cluster.post(&eve, 0, "/login", &by_password).await.0, 401);
    let set = json!({"old_password": "", "new_password": PASSWORD});
    assert_eq!(cluster.post(&eve, 0, "/password", &set).await.0, 204);
    assert_eq!(cluster.log_in("eve").await.id, eve.id);
    assert_eq!(cluster.post(&eve, 1, "/oidc/unlink", &json!({})).await.0, 204);

    let (_, audit) = cluster.get(0, "/admin/audit").await;
    let rows = audit["entries"].as_array().expect("rows").iter();
    let words: Vec<_> =
        rows.filter(|row| row["by"] == "eve").map(|row| row["what"].as_str().unwrap_or_default()).collect();
    assert_eq!(
        words,
        ["account.signup", "account.set", "account.set", "account.password", "account.unlink"],
        "{audit}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_login_syncs_groups_from_the_provider() {
    let issuer = MockIdentityProvider::start();
    let cluster = cluster(&issuer, 3).await;
    let ada = cluster.admin.clone();
    for name in ["editors", "readers", "own"] {
        assert_eq!(cluster.post(&ada, 0, "/admin/groups", &json!({"name": name})).await.0, 204);
    }
    issuer.set_user("1", "eve", json!({"teams": ["/Editors", "elsewhere", 7]}));
    let (status, login) = Browser::new().log_in(&cluster, 1).await;
    assert_eq!(status, 200, "{login}");
    let eve = user(&login);
    let groups = async |node: usize| {
        let (_, reply) = cluster.get_as(&eve, node, "/groups").await;
        let names = reply["groups"].as_array().expect("groups").iter();
        names.map(|group| group["name"].as_str().unwrap_or_default().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(groups(0).await, ["editors"]);
    let log = cluster.nodes[1].log_text();
    assert!(log.contains("groups that do not exist") && log.contains("elsewhere"), "{log}");
    let (_, members) = cluster.get(2, "/groups/members?group=editors").await;
    assert_eq!(members["members"], json!([{"username": "eve", "manager": false, "by_issuer": true}]));

    // A local admin adds the user to another group. A token login syncs groups too.
    let member = json!({"group": "own", "username": "eve"});
    assert_eq!(cluster.post(&ada, 0, "/groups/members", &member).await.0, 204);
    let token = issuer.token(&json!({"teams": "readers"}));
    assert_eq!(cluster.post(&eve, 2, "/oidc/login", &json!({"token": token})).await.0, 200);
    assert_eq!(groups(0).await, ["readers", "own"]);
    issuer.set_user("1", "eve", json!({}));
    assert_eq!(Browser::new().log_in(&cluster, 0).await.0, 200);
    assert_eq!(groups(1).await, ["own"], "the issuer says nothing of groups any more");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_logins_that_the_browser_did_not_start() {
    let issuer = MockIdentityProvider::start();
    let cluster = cluster(&issuer, 1).await;
    issuer.set_user("1", "eve", json!({}));
    // Login CSRF: the victim's browser returns with an attacker's code, without a cookie or with that of another login.
    let theirs = Browser::new().begin(&cluster, 0).await;
    for begins in [false, true] {
        let mut victim = Browser::new();
        if begins {
            victim.begin(&cluster, 0).await;
        }
        let before = victim.cookie.clone();
        assert_eq!(victim.visit(&theirs).await, PAGE);
        assert_eq!(victim.cookie, before);
        let (status, reply) = victim.post(&cluster, 0, "/oidc/login", None).await;
        assert_eq!((status, &reply["code"]), (401, &json!("unauthenticated")), "{reply}");
    }
    // A callback with a wrong or missing `iss`.
    for other in ["iss=https%3A%2F%2Fother.example", "was="] {
        let mut browser = Browser::new();
        let callback = browser.begin(&cluster, 0).await;
        let own = format!("iss={}", url::form_urlencoded::byte_serialize(issuer.url.as_bytes()).collect::<String>());
        assert!(callback.contains(&own), "{callback}");
        browser.visit(&callback.replace(&own, other)).await;
        assert_eq!(browser.post(&cluster, 0, "/oidc/login", None).await.0, 403, "{other}");
    }
    // The login is cancelled at the provider.
    let mut browser = Browser::new();
    let callback = browser.begin(&cluster, 0).await;
    browser.visit(&callback.replace("code=", "error=access_denied&was=")).await;
    assert_eq!(browser.post(&cluster, 0, "/oidc/login", None).await.0, 403);
    assert_eq!(Browser::new().log_in(&cluster, 0).await.0, 200, "and yet all is well");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_tokens() {
    let issuer = MockIdentityProvider::start();
    let cluster = cluster(&issuer, 1).await;
    issuer.set_user("7", "robot", json!({}));
    let show = async |token: String| {
        let request = cluster.http.post(format!("{}/oidc/login", cluster.url(0)));
        send_json(request.json(&json!({ "token": token }))).await
    };
    let (status, login) = show(issuer.token(&json!({}))).await;
    assert_eq!(status, 200, "{login}");
    assert_eq!(cluster.get_as(&user(&login), 0, "/account").await.1["username"], "robot");

    for (what, claims) in [
        ("another's audience", json!({"aud": "another"})),
        ("another issuer", json!({"iss": "https://other.example"})),
        ("an end in the past", json!({"exp": 1_700_000_000})),
        ("a beginning in the future", json!({"nbf": 4_000_000_000_u64})),
        ("a logout", json!({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}})),
    ] {
        let (status, reply) = show(issuer.token(&claims)).await;
        assert_eq!((status, &reply["code"]), (401, &json!("unauthenticated")), "{what}: {reply}");
    }
    let keys = issuer.key_requests();
    for head in [
        json!({"alg": "none"}),
        json!({"alg": "HS256", "kid": "1"}),
        json!({"alg": "ES256", "kid": "1"}),
        json!({"alg": "EdDSA", "kid": "1"}),
        json!({"alg": "EdDSA", "kid": "of nobody"}),
        json!({"alg": "EdDSA", "kid": "of nobody either"}),
    ] {
        let (status, reply) = show(issuer.forged(&head, 99)).await;
        assert_eq!(status, 401, "{head}: {reply}");
    }
    assert!(issuer.key_requests() <= keys + 1, "made-up tokens have the issuer asked again and again");

    // An invalid token that comes directly from the provider is not the user's fault.
    for bad_claim in
        [json!({"nonce": "another"}), json!({"aud": "another"}), json!({"exp": 1}), json!({"azp": "another"})]
    {
        issuer.override_claims(bad_claim.clone());
        let (status, reply) = Browser::new().log_in(&cluster, 0).await;
        assert_eq!((status, &reply["code"]), (503, &json!("issuer_unavailable")), "{bad_claim}: {reply}");
        assert!(!reply.to_string().contains("another"), "{reply}");
    }
    issuer.override_claims(json!({}));
    assert_eq!(Browser::new().log_in(&cluster, 0).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_account_is_linked_only_by_its_owner() {
    let issuer = MockIdentityProvider::start();
    let cluster = cluster(&issuer, 3).await;
    let bob = cluster.user("bob").await;
    issuer.set_user("2", "bob", json!({}));
    let (status, reply) = Browser::new().log_in(&cluster, 0).await;
    assert_eq!((status, &reply["code"]), (409, &json!("already_exists")), "{reply}");

    let mut browser = Browser::new();
    assert_eq!(browser.post(&cluster, 0, "/oidc/link", Some(&bob)).await.0, 403, "he was not at the issuer");
    let callback = browser.begin(&cluster, 0).await;
    browser.visit(&url_at_node(&cluster, &callback, 0, 1)).await;
    assert_eq!(browser.post(&cluster, 2, "/oidc/link", None).await.0, 401, "he is not logged in");
    let (status, reply) = browser.post(&cluster, 2, "/oidc/link", Some(&bob)).await;
    assert_eq!(status, 204, "{reply}");
    let (status, login) = Browser::new().log_in(&cluster, 1).await;
    assert_eq!((status, &login["user_id"]), (200, &json!(bob.id)), "{login}");
    // A second account cannot link the same identity.
    let eve = cluster.user("eve").await;
    let mut browser = Browser::new();
    let callback = browser.begin(&cluster, 0).await;
    browser.visit(&callback).await;
    assert_eq!(browser.post(&cluster, 0, "/oidc/link", Some(&eve)).await.0, 409);

    let disable = json!({"username": "bob", "disabled": true});
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/users/set", &disable).await.0, 200);
    let (status, reply) = Browser::new().log_in(&cluster, 2).await;
    assert_eq!((status, &reply["code"]), (403, &json!("forbidden")), "{reply}");
    assert_eq!(cluster.get_as(&user(&login), 1, "/account").await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_outage_does_not_block_password_logins() {
    let mut issuer = MockIdentityProvider::start();
    let cluster = cluster(&issuer, 1).await;
    issuer.set_user("3", "eve", json!({}));
    issuer.stop();
    let mut browser = Browser::new();
    for _ in 0..3 {
        assert_eq!(browser.visit(&format!("{}/oidc/begin", cluster.url(0))).await, PAGE);
        let (status, reply) = browser.post(&cluster, 0, "/oidc/login", None).await;
        assert_eq!((status, &reply["code"]), (503, &json!("issuer_unavailable")), "{reply}");
        let detail = reply["detail"].as_str().unwrap_or_default();
        assert!(detail.contains("password") && !detail.contains(&issuer.url), "{reply}");
        cluster.log_in("admin").await;
    }
    assert!(cluster.nodes[0].log_text().contains("cannot be reached"), "the log has the reason");

    issuer.restart();
    until("the issuer lets people in again", async || {
        let to = browser.visit(&format!("{}/oidc/begin", cluster.url(0))).await;
        to.starts_with(&issuer.url)
    })
    .await;
    assert_eq!(Browser::new().log_in(&cluster, 0).await.0, 200);
    // The provider fails between the two steps, and returns with a new key.
    let callback = browser.begin(&cluster, 0).await;
    browser.visit(&callback).await;
    issuer.stop();
    assert_eq!(browser.post(&cluster, 0, "/oidc/login", None).await.0, 503);
    issuer.restart();
    assert_eq!(browser.post(&cluster, 0, "/oidc/login", None).await.0, 200, "the code is as good as before");
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_is_disabled_without_a_provider() {
    let cluster = Cluster::start(1, 0).await;
    for (method, call) in [("GET", "/oidc/begin"), ("GET", "/oidc/callback?code=1&state=1"), ("POST", "/oidc/login")] {
        let url = format!("{}{call}", cluster.url(0));
        let request = if method == "GET" { cluster.http.get(url) } else { cluster.http.post(url).json(&json!({})) };
        assert_eq!(send_json(request).await.0, 404, "{call}");
    }
    let ways = json!({"password": true, "issuer": null, "subject": null});
    assert_eq!(cluster.get(0, "/oidc/identity").await, (200, ways));
}
