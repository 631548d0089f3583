//! S3 bucket notifications, delivered to a mock on the loopback interface.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::{Arc, Mutex};

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use axum::{Json, Router, routing};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde_json::{Value, json};

use crate::s3::run_ok;
use ringmaster_harness::{Cluster, DEADLINE, PASSWORD, ServeProcess, Setup, until};

const WEBHOOKS: &str = "RINGMASTER__S3__WEBHOOKS";

#[derive(Clone, Copy, Default)]
enum Behaviour {
    #[default]
    Accept,
    Hang,
    Redirect,
}

#[derive(Default)]
struct WebhookState {
    behaviour: Behaviour,
    requests: usize,
    /// The accepted records, each with the fields `authorization` and `envelope` (the rest of the body) added.
    records: Vec<Value>,
}

/// `POST /NAME` is a webhook, and `GET /NAME` lists its records.
#[derive(Clone)]
struct WebhookServer {
    url: String,
    hooks: Arc<Mutex<BTreeMap<String, WebhookState>>>,
}

impl WebhookServer {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let mock =
            Self { url: format!("http://{}", listener.local_addr().expect("an address")), hooks: Arc::default() };
        let list = |State(mock): State<Self>, Path(name): Path<String>| async move {
            Json(mock.with(&name, |hook| hook.records.clone()))
        };
        let router = Router::new().route("/{name}", routing::get(list).post(receive)).with_state(mock.clone());
        tokio::spawn(axum::serve(listener, router).into_future());
        mock
    }

    fn with<T>(&self, name: &str, visit: impl FnOnce(&mut WebhookState) -> T) -> T {
        visit(self.hooks.lock().expect("no panic").entry(name.to_owned()).or_default())
    }

    /// Waits for a record of the key `last`, and returns the keys in the order of arrival.
    async fn keys_up_to(&self, name: &str, last: &str) -> Vec<String> {
        let key = |record: &Value| record["s3"]["object"]["key"].as_str().expect("a key").to_owned();
        let keys = || self.with(name, |hook| hook.records.iter().map(key).collect::<Vec<_>>());
        until(&format!("{name} receives {last}"), async || keys().iter().any(|key| key == last)).await;
        keys()
    }

    /// A cluster whose `/bucket` reports new objects to each of these webhooks.
    async fn cluster(&self, nodes: usize, names: &[&str]) -> Cluster {
        let mut cluster = Cluster::prepare(&Setup::new(nodes, 2));
        let hooks: Vec<_> =
            names.iter().map(|name| format!(r#"{{name="{name}",url="{}/{name}"}}"#, self.url)).collect();
        cluster.nodes.iter_mut().for_each(|node| node.set_environment(WEBHOOKS, format!("[{}]", hooks.join(","))));
        cluster.open().await;
        assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/mkdir", &json!({"path": "/bucket"})).await.0, 201);
        let key = json!({"name": "test", "permission": "write", "manage": true});
        let key = cluster.post_with_retry(&cluster.admin, 0, "/keys", &key).await.1;
        let [access, secret] = ["access_key", "secret_key"].map(|field| key[field].as_str().expect("a key"));
        put_rules(&cluster.s3_url(0), &Credentials::new(access, secret), names).await;
        cluster
    }
}

async fn receive(
    State(mock): State<WebhookServer>,
    Path(name): Path<String>,
    headers: HeaderMap,
    Json(mut message): Json<Value>,
) -> impl IntoResponse {
    let mut record = message["Records"][0].take();
    record["envelope"] = message;
    record["authorization"] = json!(headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()));
    let behaviour = mock.with(&name, |hook| {
        hook.requests += 1;
        hook.records.extend(matches!(hook.behaviour, Behaviour::Accept).then_some(record));
        hook.behaviour
    });
    let status = match behaviour {
        Behaviour::Accept => StatusCode::OK,
        Behaviour::Hang => std::future::pending().await,
        Behaviour::Redirect => StatusCode::TEMPORARY_REDIRECT,
    };
    (status, [(header::LOCATION, "/elsewhere")])
}

fn bucket(endpoint: &str) -> Bucket {
    Bucket::new(endpoint.parse().expect("a URL"), UrlStyle::Path, "bucket", "us-east-1").expect("a bucket")
}

async fn put(url: url::Url, body: String) {
    let client = ringmaster_trust::http().build().expect("a client");
    let response = client.put(url).body(body).send().await.expect("a response");
    assert_eq!(response.status(), 200, "{:?}", response.text().await);
}

/// The XML is that of minio-go: no namespace, no id and an empty filter.
async fn put_rules(endpoint: &str, credentials: &Credentials, names: &[&str]) {
    let rule = |name: &&str| {
        format!(
            "<QueueConfiguration><Event>s3:ObjectCreated:*</Event><Filter><S3Key></S3Key></Filter>\
             <Queue>arn:minio:sqs::{name}:webhook</Queue></QueueConfiguration>"
        )
    };
    let (bucket, rules) = (bucket(endpoint), names.iter().map(rule).collect::<String>());
    let mut action = bucket.create_bucket(credentials);
    action.query_mut().insert("notification", "");
    put(action.sign(DEADLINE), format!("<NotificationConfiguration>{rules}</NotificationConfiguration>")).await;
}

async fn write(cluster: &Cluster, key: &str) {
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path=/bucket/{key}"), b"x").await.0, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_and_events_through_boto3() {
    let mock = WebhookServer::start().await;
    let mut cluster = Cluster::prepare(&Setup::new(1, 2).with("RINGMASTER__TEST__LIFECYCLE_DAY", "1s"));
    let config = &cluster.nodes[0].config;
    std::fs::write(config.with_file_name("hook.token"), "sesame\n").expect("written");
    let hook = |name, more| format!("\n[[s3.webhooks]]\nname = '{name}'\nurl = '{}/{name}'\n{more}\n", mock.url);
    let hooks = hook("app", "token_file = 'hook.token'")
        + &hook("private", "users = ['admin']")
        + &hook("minio", "format = 'minio'");
    std::fs::write(config, std::fs::read_to_string(config).expect("readable") + &hooks).expect("written");
    cluster.open().await;
    let mut command = Command::new("/usr/bin/python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/s3_features/notifications.py"));
    command.env("HOME", cluster.dir.path()).env("PYTHONDONTWRITEBYTECODE", "1").env("WEBHOOK_URL", &mock.url);
    command.env("ENDPOINT", cluster.s3_url(0)).env("API_URL", cluster.url(0)).env("ADMIN_TOKEN", &cluster.admin.token);
    run_ok(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_arrive_in_order_despite_failing_targets_and_a_leader_kill() {
    let mock = WebhookServer::start().await;
    mock.with("hangs", |hook| hook.behaviour = Behaviour::Hang);
    mock.with("redirects", |hook| hook.behaviour = Behaviour::Redirect);
    let mut cluster = mock.cluster(3, &["hangs", "redirects", "works"]).await;
    let keys: Vec<String> = (0..30).map(|number| number.to_string()).collect();
    for key in &keys[..10] {
        write(&cluster, key).await;
    }
    mock.keys_up_to("works", "9").await;
    until("the hanging request times out and is retried", async || mock.with("hangs", |hook| hook.requests > 1)).await;
    let (leader, before) = (cluster.leader().await, mock.keys_up_to("works", "9").await.len());
    for key in &keys[10..] {
        write(&cluster, key).await;
        if key == "20" {
            cluster.nodes[leader].kill();
            ["hangs", "redirects"]
                .into_iter()
                .for_each(|name| mock.with(name, |hook| hook.behaviour = Behaviour::Accept));
        }
    }
    for name in ["hangs", "redirects", "works"] {
        let (mut received, mut seen) = (mock.keys_up_to(name, "29").await, BTreeSet::new());
        received.retain(|key| seen.insert(key.clone()));
        assert_eq!(received, keys, "{name}");
    }
    assert!(!mock.keys_up_to("works", "29").await[before..].contains(&keys[0]), "the position was replicated");
    assert_eq!(mock.with("elsewhere", |hook| hook.requests), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_feed_overtakes_a_dead_target_and_an_old_cursor() {
    let mock = WebhookServer::start().await;
    mock.with("dead", |hook| hook.behaviour = Behaviour::Hang);
    let cluster = mock.cluster(1, &["dead"]).await;
    let cursor = cluster.get(0, "/changes?path=/").await.1["cursor"].take();
    let old = format!("/changes?path=/&limit=1&cursor={}", cursor.as_str().expect("a cursor"));
    write(&cluster, "lost").await;
    // Each missing parent is an event with a long path, which fills the feed with few requests.
    let (top, below) = (format!("/{}", "x".repeat(250)).repeat(15), "/d".repeat(40));
    let mut numbers = 0..1000;
    while cluster.get(0, &old).await.0 != 410 {
        let path = format!("{top}/{}{below}", numbers.next().expect("the feed is bounded"));
        assert_eq!(cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path={path}"), b"").await.0, 201);
    }
    let lost = r#"ringmaster_notifications_total{webhook="dead",result="lost"}"#;
    mock.with("dead", |hook| hook.behaviour = Behaviour::Accept);
    write(&cluster, "kept").await;
    assert_eq!(mock.keys_up_to("dead", "kept").await, ["kept"]);
    assert!(cluster.metric(0, lost).await > 0);
    assert!(cluster.nodes[0].log_text().contains("the change feed has overtaken a webhook"));
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_checks_its_webhooks_and_delivers() {
    let (mock, ports) = (WebhookServer::start().await, ServeProcess::ports());
    let home = tempfile::tempdir().expect("a directory");
    let serve = |fields: &str| {
        let mut command = ServeProcess::command(home.path().join("drive"));
        command.args(["--json", "--port", &ports[0].number().to_string()]);
        command
            .env("HOME", home.path())
            .env("RINGMASTER_ADMIN_PASSWORD", PASSWORD)
            .env("RINGMASTER_S3_BUCKETS", "bucket");
        command.env("RINGMASTER_S3_ACCESS_KEY", "minio").env("RINGMASTER_S3_SECRET_KEY", "minio secret");
        command.env(WEBHOOKS, format!("[{{{fields}}}]"));
        command
    };
    let valid = format!(r#"name="app",url="{}/app""#, mock.url);
    for (fields, message) in [
        (valid.replace("http:", "ftp:"), "http or https"),
        (valid.replace("\"app", "\"a:b"), "letters, digits"),
        (format!("{valid}}},{{{valid}"), "two webhooks"),
        (format!(r#"{valid},user="bob""#), "did you mean `users`"),
        (format!(r#"{valid},format="kafka""#), "minio"),
        (format!(r#"{valid},token_file="absent""#), "cannot read its token_file"),
    ] {
        let output = serve(&fields).output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && text.contains(message), "{fields}: {text}");
    }
    let server = ServeProcess::start(&mut serve(&valid));
    let welcome = server.welcome();
    let (endpoint, credentials) = (welcome["s3"].as_str().expect("a URL"), Credentials::new("minio", "minio secret"));
    put_rules(endpoint, &credentials, &["app"]).await;
    put(bucket(endpoint).put_object(Some(&credentials), "key").sign(DEADLINE), "x".to_owned()).await;
    assert_eq!(mock.keys_up_to("app", "key").await, ["key"]);
}
