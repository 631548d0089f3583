//! Account creation: the first account needs the setup code, later ones follow the policy, and the cluster secret
//! recovers an admin.

use std::process::{Command, Output};

use serde_json::{Value, json};

use ringmaster_harness::{Cluster, PASSWORD, Setup, User, until, write_secret};

async fn signup(cluster: &Cluster, node: usize, name: &str, extra: &Value, key: &str) -> (u16, Value) {
    let mut body = json!({"username": name, "password": PASSWORD});
    body.as_object_mut().expect("an object").extend(extra.as_object().expect("an object").clone());
    let request = cluster.http.post(format!("{}/signup", cluster.url(node))).header("Idempotency-Key", key);
    let response = request.json(&body).send().await.expect("an answer");
    (response.status().as_u16(), response.json().await.expect("JSON"))
}

/// Runs the CLI, as `user` if given.
pub(crate) fn ringmaster(cluster: &Cluster, user: Option<&User>, arguments: &[&str]) -> Output {
    let urls: Vec<&str> = cluster.nodes.iter().map(|node| node.url.as_str()).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command.args(arguments).env("RINGMASTER_URL", urls.join(",")).env("XDG_CONFIG_HOME", cluster.dir.path());
    match user {
        Some(user) => command.env("RINGMASTER_TOKEN", &user.token),
        None => command.env_remove("RINGMASTER_TOKEN"),
    };
    command.env("no_proxy", "*").output().expect("the binary runs")
}

/// Runs the CLI and asserts its exit code. Returns standard output for code 0, and otherwise standard error.
#[track_caller]
pub(crate) fn out(cluster: &Cluster, user: Option<&User>, arguments: &[&str], code: i32) -> String {
    let output = ringmaster(cluster, user, arguments);
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {stdout}{stderr}");
    if code == 0 { stdout.into_owned() } else { stderr.into_owned() }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_account_uses_the_setup_code() {
    let mut cluster = Cluster::prepare(&Setup::new(3, 0));
    cluster.start_all();
    cluster.wait_ready().await;
    let code = cluster.setup_code();
    for node in &cluster.nodes {
        until("each node shows the code in its log", async || node.log_text().contains(&code)).await;
    }
    let secret_file = cluster.dir.path().join("cluster.secret");
    let secret_file = secret_file.to_str().expect("UTF-8");
    assert_eq!(out(&cluster, None, &["setup-code", "--secret-file", secret_file], 0), format!("{code}\n"));

    // Cross-origin requests that a browser sends without a preflight.
    let body = json!({"username": "mallory", "password": PASSWORD, "setup_code": code}).to_string();
    for printed in
        [None, Some("text/plain"), Some("application/x-www-form-urlencoded"), Some("multipart/form-data; boundary=a")]
    {
        let request = cluster.http.post(format!("{}/signup", cluster.url(0))).body(body.clone());
        let request = request.header("Origin", "https://elsewhere.example");
        let request = printed.into_iter().fold(request, |request, printed| request.header("Content-Type", printed));
        let response = request.send().await.expect("an answer");
        assert_eq!(response.status(), 400, "{printed:?}");
    }
    for (at, extra) in
        [json!({}), json!({"setup_code": "AAAAA-AAAAA-AAAAA-AAAAA"}), json!({"invite": "a"})].iter().enumerate()
    {
        let (status, response) = signup(&cluster, at, "mallory", extra, "m").await;
        assert_eq!((status, response["code"].as_str()), (403, Some("forbidden")), "{extra}: {response}");
        assert!(response["detail"].as_str().is_some_and(|detail| detail.contains("setup-code")), "{response}");
    }

    let node = 1;
    let with = json!({"setup_code": code.to_lowercase().replace('-', "")});
    let (status, first) = signup(&cluster, node, "ann", &with, "a").await;
    assert_eq!((status, first["user_id"].as_u64()), (201, Some(1)), "{first}");
    assert_eq!(signup(&cluster, 0, "ann", &with, "a").await, (201, first), "the same request, the same answer");
    for node in 0..3 {
        let (status, response) = signup(&cluster, node, "ben", &with, &format!("b{node}")).await;
        assert_eq!((status, response["code"].as_str()), (403, Some("forbidden")), "it has died: {response}");
    }
    assert_eq!(signup(&cluster, 1, "ben", &json!({}), "b").await.0, 201);
    cluster.admin = cluster.log_in("ann").await;
    assert_eq!(cluster.get(2, "/admin/policy").await.1["signup_mode"], "open");

    // A restarted node no longer logs the code.
    let occurrences = |log: &str| log.matches(&code).count();
    let before = occurrences(&cluster.nodes[0].log_text());
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.wait_ready().await;
    assert_eq!(occurrences(&cluster.nodes[0].log_text()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn later_signups_follow_the_policy() {
    let cluster = Cluster::start(3, 0).await;
    let bob = cluster.user("bob").await;
    out(&cluster, Some(&cluster.admin), &["policy", "set", "signup_mode=invite"], 0);
    let (status, response) = signup(&cluster, 1, "eve", &json!({}), "1").await;
    assert_eq!((status, response["code"].as_str()), (403, Some("forbidden")), "{response}");
    assert_eq!(cluster.post(&bob, 0, "/admin/invites", &json!({})).await.0, 403);

    // A retry with the same idempotency key returns the same invitation.
    let make = async |node: usize| {
        let request = cluster.http.post(format!("{}/admin/invites", cluster.url(node))).header("Idempotency-Key", "i");
        let response = request.bearer_auth(&cluster.admin.token).json(&json!({})).send().await.expect("an answer");
        (response.status().as_u16(), response.json::<Value>().await.expect("JSON"))
    };
    let (status, created) = make(0).await;
    assert_eq!(status, 201, "{created}");
    assert_eq!(make(1).await, (201, created.clone()));
    let listed = cluster.get(2, "/admin/invites").await.1;
    let row = json!({"invite_id": created["invite_id"], "made_by": "admin", "expires_at": created["expires_at"]});
    assert_eq!(listed, json!({"invites": [row]}));

    let with = json!({"invite": created["invite"]});
    let (status, response) = signup(&cluster, 2, "eve", &json!({"invite": "0".repeat(40)}), "2").await;
    assert_eq!(status, 403, "{response}");
    // A name conflict does not consume the invitation.
    assert_eq!(signup(&cluster, 0, "bob", &with, "3").await.0, 409);
    let (status, eve) = signup(&cluster, 0, "eve", &with, "4").await;
    assert_eq!(status, 201, "{eve}");
    assert_eq!(signup(&cluster, 1, "eve", &with, "4").await, (201, eve), "the same request, the same answer");
    assert_eq!(signup(&cluster, 1, "eva", &with, "5").await.0, 403, "it is used up");
    assert_eq!(cluster.get(0, "/admin/invites").await.1, json!({"invites": []}));

    // Creating and revoking invitations with the CLI.
    let invite = out(&cluster, Some(&cluster.admin), &["invite", "make", "--ttl", "1h"], 0);
    let row = out(&cluster, Some(&cluster.admin), &["invite", "ls"], 0);
    let id = row.lines().nth(1).and_then(|line| line.split_whitespace().next()).expect("an id").to_owned();
    out(&cluster, Some(&cluster.admin), &["invite", "revoke", &id], 0);
    out(&cluster, Some(&cluster.admin), &["invite", "revoke", &id], 1);
    let refused = out(&cluster, None, &["signup", "eva", "--password", PASSWORD, "--invite", invite.trim()], 1);
    assert!(refused.contains("ask for a new one"), "{refused}");
    let invite = out(&cluster, Some(&cluster.admin), &["invite", "make"], 0);
    out(&cluster, None, &["signup", "eva", "--password", PASSWORD, "--invite", invite.trim()], 0);

    out(&cluster, Some(&cluster.admin), &["policy", "set", "signup_mode=closed"], 0);
    assert!(out(&cluster, Some(&cluster.admin), &["invite", "make"], 1).contains("closed"));
    assert_eq!(signup(&cluster, 0, "eon", &json!({}), "6").await.0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_secret_resets_an_admin_password() {
    let cluster = Cluster::start(1, 0).await;
    let bob = cluster.user("bob").await;
    let secret_file = cluster.dir.path().join("cluster.secret");
    let secret = ["--secret-file", secret_file.to_str().expect("UTF-8")];
    let wrong = cluster.dir.path().join("wrong.secret");
    write_secret(&wrong, &"ab".repeat(32));
    let members = cluster.member_url(0);
    let reset = |name: &str, secret: [&str; 2], code| {
        out(
            &cluster,
            None,
            &["admin-reset", name, "--password", "another good one", "--members", &members, secret[0], secret[1]],
            code,
        )
    };
    reset("admin", ["--secret-file", wrong.to_str().expect("UTF-8")], 1);
    assert_eq!(cluster.post(&bob, 0, "/admin-reset", &json!({"username": "bob", "password": PASSWORD})).await.0, 404);
    assert!(reset("nobody", secret, 1).contains("there is no such account"));
    assert!(reset("admin", secret, 0).contains("admin is now an admin"));
    let login = async |name: &str, password: &str| {
        cluster.post(&bob, 0, "/login", &json!({"username": name, "password": password})).await.0
    };
    assert_eq!((login("admin", PASSWORD).await, login("admin", "another good one").await), (401, 200));
    // Another user is promoted to admin.
    assert_eq!(cluster.get_as(&bob, 0, "/admin/policy").await.0, 403);
    reset("bob", secret, 0);
    let (_, bob) = cluster.post(&bob, 0, "/login", &json!({"username": "bob", "password": "another good one"})).await;
    let bob = User { id: 2, token: bob["token"].as_str().expect("a token").to_owned() };
    assert_eq!(cluster.get_as(&bob, 0, "/admin/policy").await.0, 200);
}
