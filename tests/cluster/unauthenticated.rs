//! Resource limits for request bodies and password guesses of unauthenticated clients, and fairness between users.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use ringmaster_harness::{Cluster, DEADLINE, PASSWORD, Setup};

/// Maximum memory growth of a process that unauthenticated clients may cause, in bytes.
const MAX_MEMORY_GROWTH: u64 = 128 << 20;
const DECLARED_BYTES: usize = 900_000;

fn address(cluster: &Cluster, node: usize) -> SocketAddr {
    cluster.nodes[node].ports[0].address().parse().expect("an address")
}

/// Sends a request that declares a large body, and only the first `bytes` of that body.
async fn send_partial(to: SocketAddr, call: &str, bearer: Option<&str>, bytes: usize) -> TcpStream {
    let mut stream = TcpStream::connect(to).await.expect("it listens");
    let bearer = bearer.map_or(String::new(), |bearer| format!("Authorization: Bearer {bearer}\r\n"));
    let head = format!("POST {call} HTTP/1.1\r\nHost: {to}\r\n{bearer}Content-Length: {DECLARED_BYTES}\r\n\r\n");
    let body = format!("{{\"path\": \"/{}", "a".repeat(bytes.saturating_sub(11)));
    let _ = stream.write_all(head.as_bytes()).await;
    let _ = stream.write_all(body.as_bytes()).await;
    stream
}

/// Reads a response and returns its status and error code.
async fn read_response(stream: &mut TcpStream) -> (u16, Value) {
    let mut received = Vec::new();
    let reading = async {
        loop {
            let mut piece = [0; 4096];
            match stream.read(&mut piece).await {
                Ok(read @ 1..) => received.extend_from_slice(&piece[..read]),
                _ => break,
            }
            let text = String::from_utf8_lossy(&received);
            if text.split_once("\r\n\r\n").is_some_and(|(_, body)| body.ends_with('}')) {
                break;
            }
        }
    };
    tokio::time::timeout(DEADLINE, reading).await.expect("it is answered");
    let text = String::from_utf8_lossy(&received).into_owned();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {text}"));
    let problem: Value = serde_json::from_str(body).unwrap_or(Value::Null);
    (head[9..12].parse().expect("a status"), problem["code"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn body_size_is_limited_before_authentication() {
    let cluster = Cluster::start(1, 1).await;
    let to = address(&cluster, 0);
    for (call, bearer, status, code) in [
        ("/login", None, 413, "too_large"),
        ("/signup", None, 413, "too_large"),
        // These small requests have the same limit for authenticated clients.
        ("/login", Some(cluster.admin.token.as_str()), 413, "too_large"),
        ("/mkdir", Some("0123456789abcdef"), 401, "unauthenticated"),
        ("/admin/policy", Some("0123456789abcdef"), 401, "unauthenticated"),
        ("/share", Some("0123456789abcdef"), 401, "unauthenticated"),
    ] {
        let mut stream = send_partial(to, call, bearer, 20_000).await;
        assert_eq!(read_response(&mut stream).await, (status, json!(code)), "{call} as {bearer:?}");
    }
    // A request without credentials is rejected without waiting for its body.
    for call in ["/mkdir", "/share", "/admin/members", "/admin/join-token"] {
        let mut stream = send_partial(to, call, None, 0).await;
        assert_eq!(read_response(&mut stream).await, (401, json!("unauthenticated")), "{call}");
    }
    // An authenticated client's body is read completely.
    let mut stream = send_partial(to, "/mkdir", Some(&cluster.admin.token), 20_000).await;
    stream.write_all("a".repeat(DECLARED_BYTES - 20_002).as_bytes()).await.expect("it is taken");
    stream.write_all(b"\"}").await.expect("it is taken");
    assert_eq!(read_response(&mut stream).await, (400, json!("invalid_path")));
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_unauthenticated_bodies_use_bounded_memory() {
    let cluster = Cluster::start(1, 1).await;
    let (to, before) = (address(&cluster, 0), cluster.nodes[0].peak_memory());
    let sending = (0..600).map(|at| async move {
        let bearer = "0".repeat(32 + at % 2);
        let (call, bearer) = [("/mkdir", Some(bearer.as_str())), ("/login", None)][at % 2];
        send_partial(to, call, bearer, 500_000).await
    });
    let held = tokio::time::timeout(DEADLINE, futures_util::future::join_all(sending)).await.expect("all are sent");
    let grown = cluster.nodes[0].peak_memory() - before;
    println!("600 half bodies of 500 kB: {} MiB more", grown >> 20);
    assert!(grown < MAX_MEMORY_GROWTH, "{grown} bytes");
    assert_eq!(cluster.get(0, "/all").await.0, 200);
    drop(held);
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_requests_beyond_the_budget_are_shed() {
    let setup = Setup::new(1, 1).with("RINGMASTER__CONNECTIONS__UNFINISHED", "4MiB");
    let cluster = Cluster::set_up(setup).await;
    let (to, token) = (address(&cluster, 0), cluster.admin.token.as_str());
    let sending = (0..6).map(|_| send_partial(to, "/mkdir", Some(token), 890_000));
    let mut held = futures_util::future::join_all(sending).await;
    let responses = held.iter_mut().map(read_response);
    // Four requests fit the budget and later time out. The others are rejected at once.
    let responses = futures_util::future::join_all(responses).await;
    assert!(responses.contains(&(503, json!("overloaded"))), "{responses:?}");
    assert_eq!(cluster.metric(0, "ringmaster_unfinished_bytes").await, 0);
    let (status, reply) = cluster.post(&cluster.admin, 0, "/mkdir", &json!({"path": "/after"})).await;
    assert_eq!(status, 201, "{reply}");
}

/// A client that connects from this loopback address.
fn client_from(address: [u8; 4]) -> reqwest::Client {
    let client = ringmaster::trust::http().local_address(IpAddr::from(address)).timeout(DEADLINE);
    client.build().expect("a client")
}

async fn log_in(http: &reqwest::Client, url: &str, name: &str, password: &str) -> (StatusCode, Option<u64>) {
    let body = json!({"username": name, "password": password});
    let response = http.post(format!("{url}/login")).json(&body).send().await.expect("an answer");
    let after = response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
    (response.status(), after)
}

#[tokio::test(flavor = "multi_thread")]
async fn guesses_back_off_without_locking_out_the_owner() {
    let cluster = Cluster::start(1, 1).await;
    let url = cluster.url(0);
    // The user logs in from the default address, which becomes known.
    cluster.user("anna").await;
    let (guesser, other) = (client_from([127, 0, 0, 9]), client_from([127, 0, 0, 10]));
    let mut wrong = 0;
    let first = loop {
        match log_in(&guesser, url, "anna", "a wrong password").await {
            (StatusCode::UNAUTHORIZED, _) => wrong += 1,
            (StatusCode::TOO_MANY_REQUESTS, Some(after)) => break after,
            received => panic!("{received:?}"),
        }
        assert!(wrong <= 11, "nobody slows the guesser down");
    };
    // The account is throttled at other unknown addresses too, even with the right password.
    assert_eq!(log_in(&other, url, "anna", PASSWORD).await.0, StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(log_in(&cluster.http, url, "anna", PASSWORD).await.0, StatusCode::OK);
    // An account that does not exist is limited in the same way.
    let mut waits = vec![first];
    let mut tries = 0;
    while waits.len() < 3 {
        match log_in(&other, url, "nobody", "a wrong password").await {
            (StatusCode::TOO_MANY_REQUESTS, Some(after)) => {
                waits.push(after);
                tokio::time::sleep(Duration::from_secs(after)).await;
            }
            (StatusCode::UNAUTHORIZED, _) => tries += 1,
            received => panic!("{received:?}"),
        }
        assert!(tries < 20, "{waits:?}");
    }
    assert!(waits[2] > waits[1], "{waits:?}");
    let refused = cluster.metric(0, "ringmaster_logins_refused_total{by=\"account\"}").await;
    assert!(refused >= 3, "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn guessing_uses_bounded_memory_and_valid_logins_succeed() {
    let cluster = Cluster::start(1, 1).await;
    let url = cluster.url(0).to_owned();
    cluster.user("anna").await;
    let before = cluster.nodes[0].peak_memory();
    let guessers: Vec<_> = (0..32_u8)
        .map(|at| {
            let (http, url) = (client_from([127, 0, 1, 1 + at]), url.clone());
            tokio::spawn(async move {
                let mut seen = Vec::new();
                for guess in 0..15 {
                    seen.push(log_in(&http, &url, &format!("name-{at}-{guess}"), "a wrong password").await.0);
                }
                seen
            })
        })
        .collect();
    for _ in 0..5 {
        assert_eq!(log_in(&cluster.http, &url, "anna", PASSWORD).await.0, StatusCode::OK);
    }
    for guesser in guessers {
        for status in guesser.await.expect("no panic") {
            assert!(matches!(status, StatusCode::UNAUTHORIZED | StatusCode::TOO_MANY_REQUESTS), "{status}");
        }
    }
    let grown = cluster.nodes[0].peak_memory() - before;
    println!("480 wrong logins of 32 addresses: {} MiB more", grown >> 20);
    assert!(grown < MAX_MEMORY_GROWTH, "{grown} bytes");
}

/// One user runs ten writers and readers while another sends a thousand large listings.
#[tokio::test(flavor = "multi_thread")]
async fn listing_flood_is_shed_and_other_requests_succeed() {
    let cluster = Cluster::set_up(Setup::new(1, 1).with("RINGMASTER__SHEDDING__LISTINGS", "4")).await;
    let anna = cluster.user("anna").await;
    for at in 0..200 {
        let (status, reply) = cluster.post(&anna, 0, "/mkdir", &json!({"path": format!("/{at}")})).await;
        assert_eq!(status, 201, "{reply}");
    }
    let url = format!("{}/list?path=/&limit=1000", cluster.url(0));
    let listing = |_| async { cluster.http.get(&url).bearer_auth(&anna.token).send().await.expect("an answer") };
    let floods = async {
        let mut shed = 0;
        for _ in 0..5 {
            for response in futures_util::future::join_all((0..200).map(listing)).await {
                if response.status() == StatusCode::OK {
                    continue;
                }
                assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
                assert_eq!(response.headers()["retry-after"], "1");
                assert_eq!(response.json::<Value>().await.expect("a problem")["code"], json!("overloaded"));
                shed += 1;
            }
        }
        shed
    };
    let others = async {
        for at in 0..20 {
            let path = format!("/mine-{at}");
            let (status, reply) = cluster.post(&cluster.admin, 0, "/mkdir", &json!({"path": path})).await;
            assert_eq!(status, 201, "{reply}");
            assert_eq!(cluster.get(0, &format!("/stat?path={path}")).await.0, 200);
        }
    };
    let (shed, ()) = tokio::join!(floods, others);
    assert!(shed > 0, "four are in hand at once at the most");
    let counted = cluster.metric(0, r#"ringmaster_requests_shed_total{class="listings"}"#).await;
    assert_eq!(counted, shed);
    for class in ["reads", "writes", "uploads", "logins"] {
        let name = format!("ringmaster_requests_shed_total{{class=\"{class}\"}}");
        assert_eq!(cluster.metric(0, &name).await, 0, "{class}");
    }
}

/// One user keeps 40 listings in flight against a limit of eight, while another lists occasionally.
#[tokio::test(flavor = "multi_thread")]
async fn one_user_cannot_take_all_slots_of_a_request_class() {
    let cluster = Cluster::set_up(Setup::new(1, 1).with("RINGMASTER__SHEDDING__LISTINGS", "8")).await;
    let (anna, ben) = (cluster.user("anna").await, cluster.user("ben").await);
    for user in [&anna, &ben] {
        for at in 0..200 {
            let (status, reply) = cluster.post(user, 0, "/mkdir", &json!({"path": format!("/{at}")})).await;
            assert_eq!(status, 201, "{reply}");
        }
    }
    let url = format!("{}/list?path=/&limit=1000", cluster.url(0));
    let list = async |token: &str| cluster.http.get(&url).bearer_auth(token).send().await.expect("an answer");
    let done = AtomicBool::new(false);
    let greedy = futures_util::future::join_all((0..40).map(|_| async {
        let mut refused = 0_u64;
        while !done.load(Ordering::Relaxed) {
            let response = list(&anna.token).await;
            if response.status() != StatusCode::OK {
                assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
                assert_eq!(response.headers()["retry-after"], "1");
                refused += 1;
            }
            response.bytes().await.expect("whole");
        }
        refused
    }));
    let normal = async {
        let mut longest = Duration::ZERO;
        for at in 0..100 {
            let begun = Instant::now();
            assert_eq!(list(&ben.token).await.status(), StatusCode::OK, "page {at}");
            longest = longest.max(begun.elapsed());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        done.store(true, Ordering::Relaxed);
        longest
    };
    let (refused, longest) = tokio::join!(greedy, normal);
    let refused: u64 = refused.into_iter().sum();
    println!("one user is refused {refused} times, the other never, whose longest wait is {longest:?}");
    assert!(refused > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn form_with_many_fields_is_rejected_early() {
    let cluster = Cluster::start(1, 1).await;
    let field = "--x\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n";
    let form =
        format!("{}--x\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\nbytes\r\n--x--\r\n", field.repeat(200));
    let content_type = ("content-type", "multipart/form-data; boundary=x");
    let (status, reply) = cluster.put(&cluster.admin, 0, "/write?path=/form", form.clone(), &[content_type]).await;
    assert!(
        status == 400 && reply["detail"].as_str().is_some_and(|received| received.contains("too many fields")),
        "{reply}"
    );
    let few = form.replacen(&field.repeat(150), "", 1);
    let (status, reply) = cluster.put(&cluster.admin, 0, "/write?path=/form", few, &[content_type]).await;
    assert_eq!(status, 201, "{reply}");
}
