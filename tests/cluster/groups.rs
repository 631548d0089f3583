//! A share with a group applies to its current members, at all nodes.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::accounts::out;
use crate::backup::{back_up, empty_cluster, restore};
use ringmaster_harness::{Cluster, User, until};

async fn members(cluster: &Cluster, user: &User, method: &str, body: Value) -> u16 {
    cluster.post(user, 0, &format!("/groups/members{method}"), &body).await.0
}

async fn reads(cluster: &Cluster, user: &User, node: usize) -> u16 {
    cluster.get_as(user, node, "/stat?owner=admin&path=/team/plan").await.0
}

/// Covers a shared directory, an unprivileged manager, membership changes, a lock that ends with the access, and the
/// group's deletion.
#[tokio::test(flavor = "multi_thread")]
async fn group_shares_follow_membership_and_end_with_the_group() {
    let cluster = Cluster::start(3, 2).await;
    let (bob, eve, zoe) = (cluster.user("bob").await, cluster.user("eve").await, cluster.user("zoe").await);
    let admin = &cluster.admin;
    assert_eq!(cluster.put(admin, 0, "/write?path=/team/plan", "first", &[]).await.0, 201);

    let team = json!({"name": "team"});
    assert_eq!(cluster.post(&bob, 0, "/admin/groups", &team).await.0, 403);
    assert_eq!(cluster.post(admin, 1, "/admin/groups", &team).await.0, 204);
    for taken in ["team", "bob"] {
        let (status, refused) = cluster.post(admin, 0, "/admin/groups", &json!({"name": taken})).await;
        assert_eq!((status, refused["code"].as_str()), (409, Some("already_exists")), "{refused}");
        assert!(refused["detail"].as_str().is_some_and(|detail| detail.contains("choose another")), "{refused}");
    }
    assert_eq!(cluster.post(admin, 0, "/admin/groups", &json!({"name": "a team"})).await.0, 400);

    // A group's manager needs no other privilege.
    let add = |username: &str, manager: bool| json!({"group": "team", "username": username, "manager": manager});
    assert_eq!(members(&cluster, &bob, "", add("bob", true)).await, 404, "he does not know of it");
    assert_eq!(members(&cluster, admin, "", add("bob", true)).await, 204);
    assert_eq!(members(&cluster, &bob, "", add("eve", false)).await, 204);
    assert_eq!(members(&cluster, &eve, "", add("zoe", false)).await, 403);
    assert_eq!(members(&cluster, &bob, "", add("nobody", false)).await, 404);
    assert_eq!(members(&cluster, &eve, "/remove", json!({"group": "team", "username": "bob"})).await, 403);
    assert_eq!(cluster.post(&bob, 0, "/admin/groups/remove", &team).await.0, 403);

    let share = json!({"path": "/team", "username": "team", "permission": "write"});
    let (status, granted) = cluster.post(admin, 2, "/share", &share).await;
    assert_eq!((status, &granted["group"], &granted["username"]), (200, &json!(true), &json!("team")), "{granted}");
    let shares = cluster.get_as(admin, 1, "/share?path=/team/plan").await.1;
    assert_eq!((&shares["shares"][0]["group"], shares["shares"].as_array().map(Vec::len)), (&json!(true), Some(1)));
    for node in 0..3 {
        assert_eq!(
            (reads(&cluster, &eve, node).await, reads(&cluster, &zoe, node).await),
            (200, 404),
            "at node {node}"
        );
    }
    let shared = cluster.get_as(&eve, 0, "/shared").await.1;
    assert_eq!(shared["files"].as_array().map(Vec::len), Some(1), "{shared}");
    assert_eq!(cluster.put(&eve, 1, "/update?owner=admin&path=/team/plan", "second", &[]).await.0, 200);
    let shown = out(&cluster, Some(&eve), &["groups", "members", "team"], 0);
    assert_eq!(shown, "bob  manager\neve\n");
    assert!(out(&cluster, Some(&bob), &["groups"], 0).contains("you are a manager"));
    assert_eq!(out(&cluster, Some(&zoe), &["groups"], 0).lines().count(), 1);

    // A member's lock ends when she loses access.
    let lock =
        cluster.post(&eve, 0, "/lock", &json!({"owner": "admin", "path": "/team/plan", "ttl_ms": 600_000})).await;
    assert_eq!(lock.0, 200, "{}", lock.1);
    assert_eq!(cluster.put(admin, 0, "/update?path=/team/plan", "third", &[]).await.0, 423);
    out(&cluster, Some(&bob), &["groups", "remove-member", "team", "eve"], 0);
    for node in 0..3 {
        assert_eq!(reads(&cluster, &eve, node).await, 404, "at node {node}");
    }
    assert_eq!(cluster.put(&eve, 1, "/update?owner=admin&path=/team/plan", "no more", &[]).await.0, 404);
    assert_eq!(cluster.put(admin, 0, "/update?path=/team/plan", "third", &[]).await.0, 200);

    // A removed account is in no group.
    assert_eq!(members(&cluster, &bob, "", add("zoe", false)).await, 204);
    out(&cluster, Some(admin), &["users", "remove", "zoe"], 0);
    assert_eq!(out(&cluster, Some(admin), &["groups", "members", "team"], 0), "bob  manager\n");

    out(&cluster, Some(admin), &["groups", "remove", "team"], 0);
    for node in 0..3 {
        assert_eq!(reads(&cluster, &bob, node).await, 404, "at node {node}");
    }
    assert_eq!(cluster.post(admin, 0, "/admin/groups/remove", &team).await.0, 404);
    assert_eq!(cluster.get_as(admin, 0, "/share?path=/team").await.1["shares"], json!([]));
    let audit = out(&cluster, Some(admin), &["audit"], 0);
    for what in ["group.add", "group.member", "group.member_remove", "group.remove"] {
        assert!(audit.contains(what), "{what}: {audit}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_includes_groups() {
    let old = Cluster::start(1, 1).await;
    let bob = old.user("bob").await;
    assert_eq!(old.put(&old.admin, 0, "/write?path=/team/plan", "bytes", &[]).await.0, 201);
    out(&old, Some(&old.admin), &["groups", "add", "team"], 0);
    out(&old, Some(&old.admin), &["groups", "add-member", "team", "bob", "--manager"], 0);
    let reported = out(&old, Some(&old.admin), &["share", "/team", "team"], 0);
    assert_eq!(reported, "members of team can read /team\n");
    assert_eq!(reads(&old, &bob, 0).await, 200);
    let folder = TempDir::new().expect("a directory");
    back_up(&old, folder.path()).await;

    let new = empty_cluster(1, 1).await;
    let restored = restore(folder.path(), &new).await;
    assert_eq!((restored.code, &restored.out["groups"]), (Some(0), &json!(1)), "{}", restored.err);
    let bob = new.log_in("bob").await;
    until("bob reads it by the group", async || reads(&new, &bob, 0).await == 200).await;
    assert_eq!(out(&new, Some(&bob), &["groups", "members", "team"], 0), "bob  manager\n");
}
