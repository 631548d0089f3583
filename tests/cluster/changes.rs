//! `GET /changes`: order across failovers, visibility, cursors and long polls.

use std::time::Duration;

use reqwest::RequestBuilder;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::backup::{back_up, empty_cluster, login, restore};
use ringmaster::client::{Directory, Limits};
use ringmaster::protocol::api::FileName;
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{Cluster, DEADLINE, PASSWORD, Setup, User, until};

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("not a string: {value}")).to_owned()
}

/// Posts as the admin until a node accepts it.
async fn change(cluster: &Cluster, call: &str, body: Value) -> Value {
    let (status, response) = cluster.post_with_retry(&cluster.admin, 0, call, &body).await;
    assert!(status < 300, "{call} {body}: {response}");
    response
}

fn request(cluster: &Cluster, query: &str) -> RequestBuilder {
    cluster.http.get(format!("{}/changes?{query}", cluster.url(0))).timeout(2 * DEADLINE)
}

fn by_key(cluster: &Cluster, key: &Value, query: &str) -> RequestBuilder {
    request(cluster, query).basic_auth(text(&key["access_key"]), Some(text(&key["secret_key"])))
}

/// The status is 0 if the node did not respond.
async fn send(request: RequestBuilder) -> (u16, Value) {
    let exchange = async {
        let response = request.send().await.ok()?;
        Some((response.status().as_u16(), response.json().await.ok()?))
    };
    exchange.await.unwrap_or_default()
}

async fn get_changes(cluster: &Cluster, user: &User, query: &str) -> (u16, Value) {
    send(request(cluster, query).bearer_auth(&user.token)).await
}

fn cursor_of((status, page): (u16, Value)) -> String {
    assert_eq!(status, 200, "{page}");
    text(&page["cursor"])
}

fn lines(page: &Value) -> Vec<String> {
    let line = |change: &Value| {
        let words = ["type", "from", "path"].into_iter().filter_map(|field| change[field].as_str());
        words.collect::<Vec<_>>().join(" ")
    };
    page["changes"].as_array().unwrap_or_else(|| panic!("not a page: {page}")).iter().map(line).collect()
}

async fn shared_with_bob(cluster: &Cluster) -> User {
    let bob = cluster.user("bob").await;
    for path in ["/shared", "/secret"] {
        change(cluster, "/mkdir", json!({"path": path})).await;
    }
    change(cluster, "/share", json!({"path": "/shared", "username": "bob", "permission": "read"})).await;
    bob
}

async fn wait_for_polls(cluster: &Cluster, count: u64) {
    until("the polls wait", async || cluster.metric(0, "ringmaster_change_polls").await == count).await;
}

/// Makes changes inside and outside `/shared`, and returns those that its readers must see.
async fn write_round(cluster: &Cluster, round: usize) -> Vec<String> {
    let (a, b, hidden) = (format!("/shared/a{round}"), format!("/shared/b{round}"), format!("/secret/{round}"));
    for call in [format!("/write?path={hidden}x"), format!("/write?path={a}"), format!("/update?path={a}")] {
        assert!(cluster.put_with_retry(&cluster.admin, round % 3, &call, call.as_bytes()).await.0 < 300);
    }
    change(cluster, "/properties", json!({"path": a, "set": [{"name": "n", "value": "v"}]})).await;
    for (from, to) in [(&a, &b), (&b, &hidden), (&hidden, &a)] {
        change(cluster, "/move", json!({"from": from, "to": to})).await;
    }
    change(cluster, "/delete", json!({"path": a})).await;
    let seen = format!("created {a},updated {a},attributes {a},moved {a} {b},deleted {b},created {a},deleted {a}");
    seen.split(',').map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_see_each_visible_change_once_through_leader_kills() {
    const END: &str = "created /shared/end";
    let mut cluster = Cluster::start(3, 2).await;
    let bob = shared_with_bob(&cluster).await;
    let first = cursor_of(get_changes(&cluster, &bob, "owner=admin&path=/shared").await);
    let urls: Vec<String> = cluster.nodes.iter().map(|node| node.url.clone()).collect();
    let (http, token) = (cluster.http.clone(), bob.token);

    let at_random_nodes = async {
        let (mut dice, mut cursor, mut seen) = (TestRng::for_this_run("consumer"), first.clone(), Vec::<String>::new());
        while seen.last().is_none_or(|line| line != END) {
            let (node, limit) = (&urls[dice.pick(3)], 1 + dice.pick(5));
            let url = format!("{node}/changes?owner=admin&path=/shared&wait=2s&limit={limit}&cursor={cursor}");
            let (status, page) = send(http.get(url).bearer_auth(&token)).await;
            if !matches!(status, 0 | 503) {
                assert!(lines(&page).len() <= limit, "{page}");
                seen.extend(lines(&page));
                cursor = cursor_of((status, page));
            }
        }
        seen
    };
    let by_client = async {
        let nodes = urls.iter().map(|url| url.parse().expect("a URL")).collect();
        let client = Directory::new(nodes, Some(token.clone())).expect("a client");
        let shared = FileName { file_id: None, path: Some("/shared".to_owned()), owner: Some("admin".to_owned()) };
        let (mut cursor, mut seen) = (first.clone(), Vec::<String>::new());
        while seen.last().is_none_or(|line| line != END) {
            let page = client.changes(&shared, Some(&cursor), DEADLINE).await.expect("a page").expect("not expired");
            seen.extend(lines(&json!(page)));
            cursor = page.cursor;
        }
        seen
    };
    let writer = async {
        let mut expected = Vec::new();
        for kill in 0..3 {
            let leader = cluster.leader().await;
            expected.extend(write_round(&cluster, 2 * kill).await);
            cluster.nodes[leader].kill();
            expected.extend(write_round(&cluster, 2 * kill + 1).await);
            cluster.nodes[leader].start();
        }
        change(&cluster, "/mkdir", json!({"path": "/shared/end"})).await;
        expected.push(END.to_owned());
        expected
    };
    let all = tokio::time::timeout(3 * DEADLINE, async { tokio::join!(at_random_nodes, by_client, writer) });
    let (at_random_nodes, by_client, expected) = all.await.expect("both consumers reach the end");
    assert_eq!(at_random_nodes, expected);
    assert_eq!(by_client, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_malformed_forged_and_foreign_cursors() {
    let cluster = Cluster::start(1, 2).await;
    let (admin, bob) = (&cluster.admin, shared_with_bob(&cluster).await);
    let expired = |(status, problem): (u16, Value)| {
        assert_eq!((status, &problem["code"]), (410, &json!("cursor_expired")), "{problem}");
    };
    let cursor = cursor_of(get_changes(&cluster, admin, "path=/shared").await);
    let long = format!("cursor={cursor}AAAA");
    for bad in
        ["cursor=", "cursor=7", "cursor=c%00", &long, "wait=61s", "wait=soon", "limit=0", "limit=1001", "since=1"]
    {
        assert_eq!(get_changes(&cluster, admin, &format!("path=/shared&{bad}")).await.0, 400, "{bad}");
    }
    for at in 1..cursor.len() {
        let mut forged = cursor.clone();
        forged.replace_range(at..=at, if &cursor[at..=at] == "A" { "Q" } else { "A" });
        expired(get_changes(&cluster, admin, &format!("path=/shared&cursor={forged}")).await);
    }
    let query = format!("owner=admin&path=/shared&cursor={cursor}");
    let key = change(&cluster, "/keys", json!({"name": "k", "permission": "read", "path": "/shared"})).await;
    let link = json!({"name": "l", "permission": "read", "path": "/shared", "password": PASSWORD});
    let link = change(&cluster, "/keys", link).await;
    assert_eq!(get_changes(&cluster, &cluster.log_in("admin").await, &query).await.0, 200, "it outlives a session");
    expired(get_changes(&cluster, &bob, &query).await);
    expired(send(by_key(&cluster, &key, &query)).await);
    let root = FileName { file_id: None, path: Some("/".to_owned()), owner: None };
    assert_eq!(cluster.client().changes(&root, Some(&cursor), DEADLINE).await.expect("a response"), None);
    assert_eq!(send(request(&cluster, &query)).await.0, 401);
    assert_eq!(send(by_key(&cluster, &link, "path=/shared")).await.0, 401);
    for hidden in ["owner=admin&path=/", "owner=admin&path=/secret"] {
        assert_eq!(get_changes(&cluster, &bob, hidden).await.0, 404, "{hidden}");
        assert_eq!(send(by_key(&cluster, &key, hidden)).await.0, 404, "{hidden}");
    }

    // A cursor is invalid after a period without access.
    let of_bob = cursor_of(get_changes(&cluster, &bob, "owner=admin&path=/shared").await);
    let of_bob = format!("owner=admin&path=/shared&cursor={of_bob}");
    change(&cluster, "/unshare", json!({"path": "/shared", "username": "bob"})).await;
    change(&cluster, "/mkdir", json!({"path": "/shared/meanwhile"})).await;
    assert_eq!(get_changes(&cluster, &bob, &of_bob).await.0, 404);
    change(&cluster, "/share", json!({"path": "/shared", "username": "bob", "permission": "read"})).await;
    expired(get_changes(&cluster, &bob, &of_bob).await);

    let (backup, restored) = (cluster.dir.path().join("backup"), empty_cluster(1, 2).await);
    back_up(&cluster, &backup).await;
    assert_eq!(restore(&backup, &restored).await.code, Some(0));
    let admin = login(&restored, "admin").await;
    cursor_of(get_changes(&restored, &admin, "path=/shared").await);
    expired(get_changes(&restored, &admin, &query).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn long_polls_are_bounded_and_end_with_a_change_a_revocation_or_the_node() {
    let mut cluster = Cluster::prepare(&Setup::new(1, 1));
    cluster.nodes[0].set_environment("RINGMASTER__SHEDDING__READS", "64".to_owned());
    cluster.open().await;
    for path in ["/busy", "/quiet"] {
        change(&cluster, "/mkdir", json!({"path": path})).await;
    }
    let key = change(&cluster, "/keys", json!({"name": "k", "permission": "read", "path": "/busy"})).await;
    let query = format!("path=/busy&wait=60s&cursor={}", cursor_of(send(by_key(&cluster, &key, "path=/busy")).await));
    let cursor = cursor_of(get_changes(&cluster, &cluster.admin, "path=/quiet").await);
    let quiet = request(&cluster, &format!("path=/quiet&wait=60s&cursor={cursor}")).bearer_auth(&cluster.admin.token);

    let mut polls = Vec::new();
    for _ in 0..8 {
        polls.extend((0..16).map(|_| tokio::spawn(send(by_key(&cluster, &key, &query)))));
        wait_for_polls(&cluster, polls.len() as u64).await;
    }
    assert_eq!(send(by_key(&cluster, &key, &query)).await.0, 429);
    assert_eq!(cluster.get(0, "/stat?path=/busy").await.0, 200, "waiting polls hold no slots of reads");
    polls.drain(8..).for_each(|poll| poll.abort());
    wait_for_polls(&cluster, 8).await;
    change(&cluster, "/mkdir", json!({"path": "/busy/new"})).await;
    for poll in polls {
        assert_eq!(lines(&poll.await.expect("it ends").1), ["created /busy/new"]);
    }

    let query = format!("path=/busy&wait=60s&cursor={}", cursor_of(send(by_key(&cluster, &key, "path=/busy")).await));
    let (revoked, quiet) = (tokio::spawn(send(by_key(&cluster, &key, &query))), tokio::spawn(send(quiet)));
    wait_for_polls(&cluster, 2).await;
    cluster.client().revoke_key(&text(&key["access_key"])).await.expect("it is revoked");
    change(&cluster, "/mkdir", json!({"path": "/busy/later"})).await;
    assert_eq!(revoked.await.expect("it ends").0, 401);

    // This wait is longer than the deadlines of other calls, at the node and in the client.
    let (wait, begun) = (Duration::from_secs(10), std::time::Instant::now());
    let limits = Limits { answer: wait / 2, retry_for: wait / 2, ..Limits::default() };
    let (urls, token) = (vec![cluster.url(0).parse().expect("a URL")], Some(cluster.admin.token.clone()));
    let client = Directory::with_limits(urls, token, limits).expect("a client");
    let name = FileName { file_id: None, path: Some("/quiet".to_owned()), owner: None };
    let page = client.changes(&name, Some(&cursor), wait).await.expect("a page").expect("not expired");
    assert!(page.changes.is_empty() && !page.more && begun.elapsed() >= wait && !quiet.is_finished());

    // A poll that delayed the shutdown would be cut off without a response.
    kill_process(Pid::from_raw(cluster.nodes[0].pid().cast_signed()).expect("a pid"), Signal::TERM).expect("it runs");
    assert_eq!(lines(&quiet.await.expect("it ends").1), [""; 0]);
    assert_eq!(cluster.nodes[0].wait_exit().await, Some(0));
}
