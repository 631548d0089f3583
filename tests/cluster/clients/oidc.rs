//! Single sign-on as identity providers really do it.

mod browser;
mod claims;
mod provider;
mod real_provider;

use serde_json::Value;

use ringmaster_harness::{Cluster, User};

/// Asserts that a login succeeded, and returns its session.
#[track_caller]
fn session((status, login): (u16, Value)) -> User {
    assert_eq!(status, 200, "{login}");
    User { id: login["user_id"].as_u64().expect("an id"), token: login["token"].as_str().expect("a token").to_owned() }
}

/// Asserts that a login failed with `expected`, and returns the message.
#[track_caller]
fn refusal((status, problem): (u16, Value), expected: u16) -> String {
    assert_eq!(status, expected, "{problem}");
    problem["detail"].as_str().expect("a message").to_owned()
}

/// The user's name and rights, as in `ann admin=true groups=ops,staff`.
async fn account(cluster: &Cluster, user: &User) -> String {
    let (_, account) = cluster.get_as(user, 0, "/account").await;
    let (_, listed) = cluster.get_as(user, 0, "/groups").await;
    let groups = listed["groups"].as_array().expect("groups").iter();
    let mut groups: Vec<&str> = groups.filter_map(|group| group["name"].as_str()).collect();
    groups.sort_unstable();
    format!("{} admin={} groups={}", account["username"].as_str().expect("a name"), account["admin"], groups.join(","))
}

async fn add_groups(cluster: &Cluster, names: &[&str]) {
    for name in names {
        let (status, body) =
            cluster.post_with_retry(&cluster.admin, 0, "/admin/groups", &serde_json::json!({"name": name})).await;
        assert_eq!(status, 204, "{body}");
    }
}

/// Asserts that one line of the node's log contains all of `parts`.
#[track_caller]
fn assert_logged(cluster: &Cluster, parts: &[&str]) {
    let log = cluster.nodes[0].log_text();
    assert!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{parts:?} is not in:\n{log}");
}

async fn restart_with(cluster: &mut Cluster, key: &'static str, value: &str) {
    cluster.nodes[0].kill();
    cluster.nodes[0].set_environment(key, value.to_owned());
    cluster.nodes[0].start();
    cluster.wait_ready().await;
}
