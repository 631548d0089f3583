//! Standard HTTP behaviour: unsupported methods, transfer codings and conditional requests.

use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use ringmaster::domain::NodeId;
use ringmaster::trust::Identity;

use ringmaster_harness::{Cluster, Setup};

#[tokio::test(flavor = "multi_thread")]
async fn wrong_method_lists_the_allowed_ones() {
    let cluster = Cluster::start(1, 1).await;
    for (path, wrong, allowed) in [
        ("/all", Method::DELETE, "GET, HEAD"),
        ("/mkdir", Method::GET, "POST"),
        ("/write?path=/a", Method::PATCH, "PUT, POST"),
        ("/admin/policy", Method::PUT, "GET, HEAD, POST"),
        ("/healthz", Method::POST, "GET, HEAD"),
    ] {
        let url = format!("{}{path}", cluster.url(0));
        let response = cluster.http.request(wrong.clone(), &url).send().await.expect("an answer");
        assert_eq!(
            (response.status().as_u16(), &response.headers()["allow"]),
            (405, &allowed.parse().expect("a value"))
        );
        assert_eq!(response.headers()["content-type"], "application/problem+json");
        let problem: Value = response.json().await.expect("a problem");
        assert_eq!(problem["code"], json!("method_not_allowed"), "{wrong} {path}");
        let response = cluster.http.request(Method::OPTIONS, &url).send().await.expect("an answer");
        assert_eq!(
            (response.status().as_u16(), &response.headers()["allow"]),
            (204, &allowed.parse().expect("a value"))
        );
    }
    let response = cluster.http.request(Method::OPTIONS, format!("{}/nowhere", cluster.url(0))).send().await;
    assert_eq!(response.expect("an answer").status().as_u16(), 404);
}

/// Sends a raw head and body, and reads until the server closes the connection.
async fn send_raw(cluster: &Cluster, head: &str, body: &[u8]) -> String {
    let url: reqwest::Url = cluster.url(0).parse().expect("a url");
    let address = (url.host_str().expect("a host"), url.port().expect("a port"));
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let head = format!(
        "{head}\r\nHost: {}:{}\r\nAuthorization: Bearer {}\r\nConnection: close\r\n\r\n",
        address.0, address.1, cluster.admin.token
    );
    let _ = stream.write_all(&[head.as_bytes(), body].concat()).await;
    let mut response = Vec::new();
    // A request that is rejected before it is fully read may get a response and then a reset.
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn transfer_encoded_body_is_never_stored_undecoded() {
    let cluster = Cluster::start(1, 1).await;
    let chunked = b"5\r\nbytes\r\n0\r\n\r\n";
    let spellings = [
        "Transfer-Encoding: gzip, chunked",
        "transfer-encoding: GZIP,chunked",
        "Transfer-Encoding: x-gzip\r\nTransfer-Encoding: chunked",
        "TRANSFER-ENCODING: deflate , Chunked",
    ];
    for (at, coding) in spellings.into_iter().enumerate() {
        let response = send_raw(&cluster, &format!("PUT /write?path=/{at} HTTP/1.1\r\n{coding}"), chunked).await;
        assert!(
            response.starts_with("HTTP/1.1 501 ") && response.contains("\"not_implemented\""),
            "{coding}: {response}"
        );
    }
    for coding in [
        "Content-Encoding: gzip",
        "content-encoding: identity, GZip",
        "Content-Encoding: identity\r\nContent-Encoding: br",
    ] {
        let head = format!("PUT /write?path=/coded HTTP/1.1\r\nContent-Length: 5\r\n{coding}");
        let response = send_raw(&cluster, &head, b"bytes").await;
        assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("Content-Encoding"), "{coding}: {response}");
    }
    let response = send_raw(&cluster, "PUT /write?path=/plain HTTP/1.1\r\nTransfer-Encoding: CHUNKED", chunked).await;
    assert!(response.starts_with("HTTP/1.1 201 "), "{response}");
    assert_eq!(cluster.get(0, "/all").await.1["files"].as_array().map(Vec::len), Some(1), "nothing else is there");
    let (status, headers) = {
        let url = format!("{}/read?path=/plain", cluster.url(0));
        let response = cluster.http.get(url).bearer_auth(&cluster.admin.token).send().await.expect("an answer");
        (response.status().as_u16(), response.headers().clone())
    };
    assert!(status == 200 && headers["cache-control"].to_str().is_ok_and(|value| value.contains("no-transform")));
}

/// The conditions of RFC 9110 on calls that change a file.
#[tokio::test(flavor = "multi_thread")]
async fn conditions_on_changes_are_evaluated_or_refused() {
    let cluster = Cluster::start(1, 1).await;
    let (status, stat) = cluster.put(&cluster.admin, 0, "/write?path=/a", "one", &[]).await;
    assert_eq!(status, 201, "{stat}");
    let (current, past) = (format!("W/\"{}-1\"", stat["file_id"]), "Sat, 01 Jan 2000 00:00:00 GMT");
    for (name, value) in [("if-none-match", "*"), ("if-none-match", current.as_str()), ("if-unmodified-since", past)] {
        for call in ["/update?path=/a", "/write?path=/a&replace=true"] {
            assert_eq!(cluster.put(&cluster.admin, 0, call, "two", &[(name, value)]).await.0, 412, "{call} {name}");
        }
        let delete = cluster.http.post(format!("{}/delete", cluster.url(0))).bearer_auth(&cluster.admin.token);
        let refused = delete.header(name, value).json(&json!({"path": "/a"})).send().await.expect("a response");
        assert_eq!(refused.status(), 412, "{name}");
    }
    let future = ("if-unmodified-since", "Fri, 01 Jan 2100 00:00:00 GMT");
    let (status, response) =
        cluster.put(&cluster.admin, 0, "/update?path=/a", "two", &[future, ("idempotency-key", "k")]).await;
    assert!(
        status == 400 && response["detail"].as_str().is_some_and(|reported| reported.contains("If-Match")),
        "{response}"
    );
    for (condition, expected) in [(("if-none-match", "*"), 201), (("if-none-match", "\"x\""), 200), (future, 200)] {
        assert_eq!(
            cluster.put(&cluster.admin, 0, "/write?path=/b&replace=true", "two", &[condition]).await.0,
            expected
        );
    }
    let weak = format!("W/\"{}-1\"", stat["file_id"]);
    let (status, response) = cluster.put(&cluster.admin, 0, "/update?path=/a", "two", &[("if-match", &weak)]).await;
    assert_eq!((status, &response["code"]), (412, &json!("version_conflict")));
}

/// By itself, hyper rejects unparsable requests without an explanation.
#[tokio::test(flavor = "multi_thread")]
async fn malformed_request_gets_an_explanation() {
    let cluster = Cluster::start(1, 1).await;
    let long = format!("GET /all HTTP/1.1\r\nX-Long: {}", "x".repeat(100_000));
    for (head, status, code) in [
        ("GET /stat?path=/\"quoted\" HTTP/1.1", "HTTP/1.1 400 ", "invalid_request"),
        ("GET /all HTTP/1.1\r\nno header", "HTTP/1.1 400 ", "invalid_request"),
        (long.as_str(), "HTTP/1.1 431 ", "head_too_large"),
    ] {
        let response = send_raw(&cluster, head, b"").await;
        let (reported, body) = response.split_once("\r\n\r\n").expect("a head and a body");
        assert!(reported.starts_with(status) && reported.contains("application/problem+json"), "{response}");
        let problem: Value = serde_json::from_str(body).expect("a problem");
        assert_eq!(problem["code"], json!(code));
        assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains("send")), "{problem}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn file_server_lists_allowed_methods() {
    let cluster = Cluster::start(1, 1).await;
    let node = cluster.to_server(Identity::Directory(NodeId(1)), 0);
    for (path, wrong, allowed) in [
        ("/scrub", Method::GET, "POST"),
        ("/blobs/00000000000000000000000000000000", Method::POST, "GET,HEAD,PUT,DELETE"),
    ] {
        let url = format!("{}{path}", cluster.servers[0].url);
        let response = node.request(wrong.clone(), &url).send().await.expect("an answer");
        let reported =
            |response: &reqwest::Response| response.headers()["allow"].to_str().expect("text").replace(' ', "");
        assert_eq!((response.status().as_u16(), reported(&response).as_str()), (405, allowed), "{wrong} {path}");
        let problem: Value = response.json().await.expect("a problem");
        assert_eq!(problem["code"], json!("method_not_allowed"), "{wrong} {path}");
        let response = node.request(Method::OPTIONS, &url).send().await.expect("an answer");
        assert_eq!((response.status().as_u16(), reported(&response).as_str()), (204, allowed));
    }
}

/// Sends a large body completely before reading the response, as simple clients do.
async fn post_before_reading(cluster: &Cluster, call: &str, kind: &str, body: Vec<u8>) -> String {
    let url: reqwest::Url = cluster.url(0).parse().expect("a url");
    let address = (url.host_str().expect("a host"), url.port().expect("a port"));
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let head = format!(
        "POST {call} HTTP/1.1\r\nHost: {}:{}\r\nAuthorization: Bearer {}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n\r\n",
        address.0,
        address.1,
        cluster.admin.token,
        body.len()
    );
    stream.write_all(head.as_bytes()).await.expect("it is sent");
    stream.write_all(&body).await.expect("the connection lasts until all is sent");
    let mut response = vec![0; 4096];
    let got = stream.read(&mut response).await.expect("it answers");
    String::from_utf8_lossy(&response[..got]).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_form_is_drained_so_the_client_gets_the_error() {
    let limit = Setup::new(1, 1).with("RINGMASTER__LIMITS__MAX_FILE_BYTES", "1MiB");
    let cluster = Cluster::set_up(limit).await;
    let kind = "multipart/form-data; boundary=X";
    let part = |name: &str, bytes: usize| {
        let mut part = format!("--X\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n").into_bytes();
        part.resize(part.len() + bytes, b'x');
        part.extend_from_slice(b"\r\n--X--\r\n");
        part
    };
    const MANY: usize = 48 << 20;
    let no_form = [b"--X\r\nContent-Disposition: nonsense\r\n\r\n".to_vec(), vec![b'x'; MANY]].concat();
    for (body, expected) in [(part("file", MANY), "413"), (part("other", MANY), "400"), (no_form, "400")] {
        let response = post_before_reading(&cluster, "/write?path=/f", kind, body).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {expected} ")), "{expected}: {response}");
        assert!(response.contains("application/problem+json"), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_support_last_modified_and_date_conditions() {
    let cluster = Cluster::start(1, 1).await;
    let (status, stat) = cluster.put(&cluster.admin, 0, "/write?path=/a", "bytes", &[]).await;
    assert_eq!(status, 201, "{stat}");
    let read = async |name: &str, value: &str| {
        let call = format!("{}/read?path=/a", cluster.url(0));
        let request = cluster.http.get(call).bearer_auth(&cluster.admin.token).header(name, value);
        let response = request.send().await.expect("an answer");
        let date = response.headers().get("last-modified").and_then(|value| value.to_str().ok()).map(str::to_owned);
        (response.status().as_u16(), date)
    };
    let (status, date) = read("accept", "*/*").await;
    let date = date.expect("a date");
    assert!(status == 200 && date.ends_with(" GMT"), "{status} {date}");
    let day = &stat["modified_at"].as_str().expect("a time")[8..10];
    assert!(date.contains(&format!(", {day} ")), "{date} {stat}");
    assert_eq!(read("if-modified-since", &date).await, (304, Some(date.clone())));
    assert_eq!(read("if-modified-since", "Sun, 06 Nov 1994 08:49:37 GMT").await.0, 200);
    assert_eq!(read("if-unmodified-since", "Sun, 06 Nov 1994 08:49:37 GMT").await.0, 412);
    assert_eq!(read("if-unmodified-since", &date).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn authentication_precedes_validation() {
    let cluster = Cluster::start(1, 0).await;
    let somebody = cluster.user("somebody").await;
    let send = async |path: &str, token: &str, body: &str| {
        let request = cluster.http.post(format!("{}{path}", cluster.url(0))).bearer_auth(token).body(body.to_owned());
        request.send().await.expect("an answer").status().as_u16()
    };
    // Covers all routes with a body, except public routes and links, whose URL is the credential.
    let public_routes = ["/signup", "/login", "/oidc/login", "/link/{link}"];
    let takes = |(path, allow): &(&'static str, &'static str)| {
        allow.split(", ").any(|method| method == "POST") && !public_routes.contains(path)
    };
    let mut wrong = Vec::new();
    for (path, _) in ringmaster::doors::http::calls().into_iter().filter(takes) {
        for body in ["{", "{}", "[1]", "{\"nobody_knows\": 1}"] {
            let status = send(path, "nonsense", body).await;
            if status != 401 {
                wrong.push(format!("{path} {body}: {status}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    for path in ["/admin/members", "/admin/members/address"] {
        for body in [
            "{\"node_id\":0,\"url\":\"x\",\"peer\":\"y\"}",
            "{\"node_id\":4,\"url\":\"ftp://a\",\"peer\":\"http://b:1\"}",
        ] {
            assert_eq!(send(path, &somebody.token, body).await, 403, "{path} {body}");
            assert_eq!(send(path, &cluster.admin.token, body).await, 400, "{path} {body}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_cannot_be_sniffed_as_html() {
    let cluster = Cluster::start(1, 1).await;
    let nodes = ["/nowhere", "/all", "/healthz", "/readyz", "/", "/write", "/read?path=/nothing"];
    let mut urls: Vec<String> = nodes.iter().map(|path| format!("{}{path}", cluster.url(0))).collect();
    urls.push(format!("{}/nowhere", cluster.servers[0].url));
    urls.push(format!("{}/blobs", cluster.servers[0].url));
    urls.push(format!("{}/nowhere", cluster.servers[0].metrics()));
    for url in urls {
        // This client may not trust the file server's certificate.
        let Ok(response) = cluster.http.get(&url).bearer_auth("nonsense").send().await else {
            assert!(url.starts_with(&cluster.servers[0].url), "{url}");
            continue;
        };
        let reported = response.headers().get("x-content-type-options").map(reqwest::header::HeaderValue::as_bytes);
        assert_eq!(reported, Some(&b"nosniff"[..]), "{url}");
    }
    let response = send_raw(&cluster, "GET /?name=\"quoted\" HTTP/1.1\r\nHost: x\r\n\r\n", b"").await;
    assert!(response.contains("x-content-type-options: nosniff"), "{response}");
}
