//! Locks, fences and preconditions.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use ringmaster::trust::Identity;

use ringmaster_harness::{Cluster, User, until};

async fn lock(cluster: &Cluster, user: &User, node: usize, body: Value) -> (u16, Value) {
    cluster.post(user, node, "/lock", &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_file_requires_its_token() {
    let cluster = Cluster::start(3, 2).await;
    let admin = &cluster.admin;
    assert_eq!(cluster.put(admin, 0, "/write?path=/f", "one", &[]).await.0, 201);
    let (status, held) = lock(&cluster, admin, 1, json!({"path": "/f"})).await;
    assert_eq!(status, 200, "{held}");
    let token = held["lock_token"].as_str().expect("a token").to_owned();

    for node in 0..3 {
        for headers in [&[][..], &[("Lock-Token", "7.00ff")][..], &[("Lock-Token", "nonsense")][..]] {
            let (status, response) = cluster.put(admin, node, "/update?path=/f", "two", headers).await;
            assert_eq!((status, response["code"].as_str()), (423, Some("locked")), "{response}");
        }
        let (status, response) = cluster.post(admin, node, "/delete", &json!({"path": "/f"})).await;
        assert_eq!((status, response["code"].as_str()), (423, Some("locked")), "{response}");
        assert_eq!(cluster.post(admin, node, "/move", &json!({"from": "/f", "to": "/g"})).await.0, 423);
        assert_eq!(lock(&cluster, admin, node, json!({"path": "/f"})).await.0, 423, "a second lock, by the holder too");
        assert_eq!(cluster.read(admin, node, "/f").await, Ok(b"one".to_vec()), "unchanged");
        let stat = cluster.get(node, "/stat?path=/f").await.1;
        assert_eq!(
            (&stat["version"], &stat["lock"]["owner"], &stat["lock"]["fence"]),
            (&json!(1), &json!("admin"), &held["fence"])
        );
    }
    let (status, response) = cluster.put(admin, 2, "/update?path=/f", "two", &[("Lock-Token", &token)]).await;
    assert_eq!((status, &response["version"]), (200, &json!(2)), "{response}");

    let locks = cluster.get(0, "/locks").await.1;
    assert_eq!((&locks["locks"][0]["path"], locks["locks"][0].get("lock_token")), (&json!("/f"), None), "{locks}");
    assert_eq!(
        cluster.post(admin, 0, "/renew", &json!({"lock_token": token, "ttl_ms": 5000})).await.1["fence"],
        held["fence"]
    );
    assert_eq!(cluster.post(admin, 1, "/unlock", &json!({"lock_token": token})).await.0, 204);
    assert_eq!(cluster.put(admin, 0, "/update?path=/f", "three", &[]).await.0, 200);
    assert_eq!(cluster.post(admin, 0, "/unlock", &json!({"lock_token": token})).await.0, 423, "it is unlocked already");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_lock_token_is_rejected_after_another_lock() {
    let cluster = Cluster::start(3, 2).await;
    let (admin, bert) = (&cluster.admin, cluster.user("bert").await);
    assert_eq!(cluster.put(admin, 0, "/write?path=/f", "one", &[]).await.0, 201);
    assert_eq!(
        cluster.post(admin, 0, "/share", &json!({"path": "/f", "username": "bert", "permission": "write"})).await.0,
        200
    );
    let (status, old) = lock(&cluster, admin, 0, json!({"path": "/f", "ttl_ms": 1000})).await;
    assert_eq!(status, 200, "{old}");
    let old_token = old["lock_token"].as_str().expect("a token").to_owned();
    let theirs = json!({"owner": "admin", "path": "/f"});
    let mut new = Value::Null;
    until("the lock has run out", async || {
        let (status, held) = lock(&cluster, &bert, 1, theirs.clone()).await;
        new = held;
        status == 200
    })
    .await;
    assert!(new["fence"].as_u64() > old["fence"].as_u64(), "fences only grow");

    let late = [("Lock-Token", old_token.as_str())];
    let (status, response) = cluster.put(admin, 2, "/update?path=/f", "late", &late).await;
    assert_eq!((status, response["code"].as_str()), (423, Some("locked")), "{response}");
    assert_eq!(cluster.post(admin, 2, "/renew", &json!({"lock_token": old_token})).await.0, 423);
    // The old token stays invalid after the second unlock, because its fence is lower than the file's latest.
    assert_eq!(cluster.post(&bert, 0, "/unlock", &json!({"lock_token": new["lock_token"]})).await.0, 204);
    assert_eq!(cluster.put(admin, 2, "/update?path=/f", "late", &late).await.0, 423);
    assert_eq!(cluster.read(admin, 0, "/f").await, Ok(b"one".to_vec()));
    assert_eq!(
        cluster.put(admin, 2, "/update?path=/f", "fresh", &[]).await.0,
        200,
        "without a token it is simply not locked"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_updates_with_one_etag_one_wins() {
    let cluster = Cluster::start(3, 3).await;
    let admin = &cluster.admin;
    for round in 0..10 {
        let path = format!("/race/{round}");
        let (_, stat) = cluster.put(admin, 0, &format!("/write?path={path}"), "base", &[]).await;
        let etag = format!("\"{}-1\"", stat["file_id"]);
        let update = async |node: usize, body: &'static str| {
            let call = format!("/update?path={path}");
            cluster.put(admin, node, &call, body, &[("If-Match", &etag)]).await
        };
        let (left, right) = tokio::join!(update(1, "left"), update(2, "right"));
        let mut statuses = [left.0, right.0];
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 412], "{left:?} {right:?}");
        let winner: &[u8] = if left.0 == 200 { b"left" } else { b"right" };
        assert_eq!(cluster.read(admin, 0, &path).await, Ok(winner.to_vec()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_service_can_query_user_permissions() {
    let cluster = Cluster::start(3, 2).await;
    let bert = cluster.user("bert").await;
    let (_, stat) = cluster.put(&cluster.admin, 0, "/write?path=/f", "one", &[]).await;
    let file = stat["file_id"].clone();
    let service = cluster.member(Identity::LockService);
    let ask = async |user: u64, mode: &str, token: Option<&str>| {
        let mut body = json!({"user_id": user, "file_id": file, "mode": mode});
        if let Some(token) = token {
            body["lock_token"] = json!(token);
        }
        let request = service.post(format!("{}/access", cluster.member_url(1))).json(&body);
        request.send().await.expect("an answer").json::<Value>().await.expect("JSON")
    };
    assert_eq!(ask(cluster.admin.id, "write", None).await["allowed"], true);
    assert_eq!(ask(bert.id, "read", None).await["allowed"], false);
    let (_, held) = lock(&cluster, &cluster.admin, 0, json!({"file_id": file})).await;
    let refused = ask(cluster.admin.id, "write", None).await;
    assert_eq!((&refused["allowed"], &refused["fence"]), (&json!(false), &held["fence"]), "{refused}");
    assert_eq!(ask(cluster.admin.id, "write", held["lock_token"].as_str()).await["allowed"], true);
    let body = json!({"user_id": 1, "file_id": 1, "mode": "read"});
    let (status, _) = cluster.post(&bert, 0, "/access", &body).await;
    assert_eq!(status, 404, "it is not users' to ask");
    let operator = cluster.member(Identity::Operator).post(format!("{}/access", cluster.member_url(0))).json(&body);
    assert_eq!(operator.send().await.expect("an answer").status().as_u16(), 403, "nor an operator's");
}

/// Hundreds of idempotency records expire in the same second as the lock, and must not delay it.
/// `src/domain/plan/expiry.rs` checks this for a million.
#[tokio::test(flavor = "multi_thread")]
async fn lock_expires_within_a_second_despite_mass_expiry() {
    const TTL: Duration = Duration::from_secs(4);
    let cluster = Cluster::start(1, 2).await;
    let admin = &cluster.admin;
    let policy = json!({"operation_ttl_ms": 2000});
    assert_eq!(cluster.post(admin, 0, "/admin/policy", &policy).await.0, 200);
    assert_eq!(cluster.put(admin, 0, "/write?path=/f", "one", &[]).await.0, 201);
    let (status, held) = lock(&cluster, admin, 0, json!({"path": "/f", "ttl_ms": TTL.as_millis() as u64})).await;
    assert_eq!(status, 200, "{held}");
    let locked = Instant::now();
    let mut made = 0;
    while locked.elapsed() < TTL - Duration::from_millis(1200) {
        let directories: Vec<_> = (made..made + 32).map(|number| json!({"path": format!("/d{number}")})).collect();
        // Uses client keys, because the policy's lifetime applies only to those.
        let calls = directories.iter().map(|body| cluster.post_with_retry(admin, 0, "/mkdir", body));
        futures_util::future::join_all(calls).await.iter().for_each(|(status, _)| assert_eq!(*status, 201));
        made += 32;
    }
    until("the lock has ended", async || cluster.get(0, "/stat?path=/f").await.1["lock"].is_null()).await;
    let late = locked.elapsed().saturating_sub(TTL);
    assert!(
        late < Duration::from_millis(1500),
        "it ended {late:?} late (the question takes its time, too), {made} changes"
    );
    assert!(locked.elapsed() >= TTL - Duration::from_millis(100), "it ended before its time");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_token_of_an_ended_lock_creates_no_file() {
    let cluster = Cluster::start(1, 2).await;
    let admin = &cluster.admin;
    assert_eq!(cluster.post(admin, 0, "/mkdir", &json!({"path": "/d"})).await.0, 201);
    let held = lock(&cluster, admin, 0, json!({"path": "/d"})).await.1;
    let token = held["lock_token"].as_str().expect("a token");
    let header = [("Lock-Token", token)];
    assert_eq!(cluster.put(admin, 0, "/write?path=/d/a&replace=true", "one", &header).await.0, 201);
    let begin = json!({"path": "/d/b", "lock_token": token});
    let (status, upload) = cluster.post(admin, 0, "/uploads/parts", &begin).await;
    assert_eq!(status, 201, "{upload}");
    let upload = format!("/uploads/parts/{}", upload["upload_id"].as_str().expect("an id"));
    let part = cluster.put(admin, 0, &format!("{upload}?part=1"), "two", &[]).await.1;

    assert_eq!(cluster.post(admin, 0, "/unlock", &json!({"lock_token": token})).await.0, 204);
    for call in ["/write?path=/d/b", "/write?path=/d/b&replace=true"] {
        assert_eq!(cluster.put(admin, 0, call, "two", &header).await.0, 423, "{call}");
    }
    assert_eq!(cluster.post(admin, 0, "/uploads/parts", &begin).await.0, 423);
    for (to, status) in [("/d/b", 423), ("/d", 409)] {
        let moved = json!({"from": "/d/a", "to": to, "lock_token": token});
        assert_eq!(cluster.post(admin, 0, "/move", &moved).await.0, status, "{to}");
    }
    let (complete, mut body) =
        (format!("{upload}/complete"), json!({"parts": [{"part": 1, "sha256": part["sha256"]}]}));
    assert_eq!(cluster.post(admin, 0, &complete, &body).await.0, 423);
    assert_eq!(cluster.get(0, "/stat?path=/d/b").await.0, 404);

    body["lock_token"] = lock(&cluster, admin, 0, json!({"path": "/d"})).await.1["lock_token"].clone();
    let (status, file) = cluster.post(admin, 0, &complete, &body).await;
    assert_eq!(status, 200, "a new lock replaces the ended one: {file}");
}
