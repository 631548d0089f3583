//! No part of a request that changes its meaning is ignored.

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{MD5, Method, SHA_256, header, read, request, send, status, write};
use ringmaster_harness::{Cluster, DEADLINE};

const STALE: (&str, &str) = ("If-Match", "\"999-1\"");

#[tokio::test(flavor = "multi_thread")]
async fn a_change_honours_or_refuses_each_parameter_field_and_header() {
    let cluster = Cluster::start(1, 1).await;
    let etag = write(&cluster, "/f", b"one").await;
    write(&cluster, "/trashed", b"two").await;
    let post = async |call: &str, body: Value, headers: &[(&str, &str)]| {
        status(request(&cluster, Method::POST, call, headers).json(&body)).await
    };
    assert_eq!(post("/delete?_=1", json!({"path": "/trashed", "comment": "foreign names pass"}), &[]).await, 204);
    let state =
        async || (cluster.get(0, "/list").await, cluster.get(0, "/trash").await, cluster.get(0, "/locks").await);
    let before = state().await;

    let (file, to) = (json!({"path": "/f"}), json!({"path": "/f", "to": "/g"}));
    for (call, body, sent, expected) in [
        ("/delete", json!({"path": "/f", "version": 1}), None, 400),
        ("/delete?dry_run=true", file.clone(), None, 400),
        ("/delete", file.clone(), Some(("Content-MD5", MD5)), 422),
        ("/delete", file.clone(), Some(("X-HTTP-Method-Override", "GET")), 400),
        ("/trash/empty?file_id=999", json!({}), None, 400),
        ("/copy", json!({"path": "/f", "to": "/g", "version": 7}), None, 400),
        ("/copy", to.clone(), Some(STALE), 412),
        ("/move", json!({"from": "/f", "to": "/g"}), Some(STALE), 412),
        ("/move", json!({"from": "/f", "to": "/g", "to_owner": "bob"}), None, 400),
        ("/mkdir", json!({"path": "/g"}), Some(STALE), 412),
        ("/lock", file.clone(), Some(STALE), 400),
        ("/unlock", json!({"lock_token": "1.00"}), Some(("Lock-Token", "2.00")), 400),
        ("/uploads/parts", json!({"path": "/g"}), Some(STALE), 412),
        ("/logout?all=true", json!({}), None, 400),
    ] {
        assert_eq!(post(call, body.clone(), sent.as_slice()).await, expected, "{call} {body} {sent:?}");
    }

    let id = cluster.post(&cluster.admin, 0, "/uploads/parts", &json!({"path": "/f", "update": true})).await.1;
    let upload = format!("/uploads/parts/{}", id["upload_id"].as_str().expect("an id"));
    let part = format!("{upload}?part=1");
    let put = async |call: &str, headers: &[(&str, &str)], bytes: &'static str| {
        status(request(&cluster, Method::PUT, call, headers).body(bytes)).await
    };
    let sha_512 = format!("sha-512=:{}==:", "A".repeat(86));
    for call in ["/write?path=/g", "/write?path=/f&replace=true", "/update?path=/f", &part] {
        for (sent, expected) in [
            (("Content-MD5", MD5), 422),
            (("Content-Digest", SHA_256), 422),
            (("Repr-Digest", sha_512.as_str()), 422),
            (("Repr-Digest", "unixsum=:AAAA:"), 400),
            (("Content-Range", "bytes 3-5/6"), 400),
        ] {
            assert_eq!(put(call, &[sent], "xyz").await, expected, "{call} {sent:?}");
        }
        assert_eq!(put(call, &[STALE], "xyz").await, if call == part { 400 } else { 412 }, "{call}");
        assert_eq!(put(&format!("{call}&offset=3"), &[], "xyz").await, 400, "{call}");
    }
    let form = "--x\r\nContent-Disposition: form-data; name=\"file\"\r\nContent-Transfer-Encoding: base64\r\n\r\n\
                YWJj\r\n--x--\r\n";
    assert_eq!(put("/write?path=/g", &[("Content-Type", "multipart/form-data; boundary=x")], form).await, 400);

    // A condition sent only with the completion still applies, and a completion never reports a different file as the
    // requested one.
    let stored = cluster.put(&cluster.admin, 0, &part, "abc", &[("Content-MD5", MD5)]).await.1;
    let (complete, parts) = (format!("{upload}/complete"), json!([{"part": 1, "sha256": stored["sha256"]}]));
    assert_eq!(post(&complete, json!({"parts": parts}), &[STALE]).await, 412);
    assert_eq!(state().await, before);
    assert_eq!(post("/copy", to, &[("If-Match", &etag)]).await, 201);
    assert_eq!(post(&complete, json!({"parts": parts}), &[("If-Match", &etag)]).await, 200);
    assert_eq!(post(&complete, json!({"parts": parts, "path": "/h"}), &[]).await, 409);
    assert_eq!(read(&cluster, "/f").await, Ok("abc".to_owned()));

    // A later date does not show that the client has these bytes.
    let get = |date: &str| request(&cluster, Method::GET, "/read?path=/f", &[("If-Modified-Since", date)]);
    let later = send(get("Fri, 01 Jan 2100 00:00:00 GMT")).await;
    assert_eq!(later.status(), 200);
    assert_eq!(status(get(header(&later, "last-modified").expect("a date"))).await, 304);
}

/// One HTTP/1.1 connection of the admin.
struct Connection {
    stream: BufReader<TcpStream>,
    token: String,
}

impl Connection {
    async fn open(cluster: &Cluster) -> Self {
        let stream = TcpStream::connect(cluster.url(0).trim_start_matches("http://")).await.expect("it listens");
        Self { stream: BufReader::new(stream), token: cluster.admin.token.clone() }
    }

    /// Sends a request line, headers and the start of a body, and reads a response.
    async fn request(&mut self, line: &str, headers: &str, body: &str) -> String {
        let head = format!("{line} HTTP/1.1\r\nHost: node\r\nAuthorization: Bearer {}\r\n{headers}", self.token);
        self.exchange(format!("{head}\r\n\r\n{body}").as_bytes()).await
    }

    /// Sends bytes, and returns the head of the next response in lower case.
    async fn exchange(&mut self, bytes: &[u8]) -> String {
        let exchange = async {
            self.stream.write_all(bytes).await.expect("it is sent");
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert!(self.stream.read_line(&mut head).await.expect("it is read") > 0, "it ended after {head:?}");
            }
            let head = head.to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            self.stream.read_exact(&mut vec![0; length.unwrap_or(0)]).await.expect("the body");
            head
        };
        tokio::time::timeout(DEADLINE, exchange).await.expect("a response")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_stays_usable_after_expect_or_announces_its_end() {
    let cluster = Cluster::start(1, 1).await;
    let expect = |length: usize| format!("Expect: 100-continue\r\nContent-Length: {length}");
    let mut connection = Connection::open(&cluster).await;
    for expected in ["http/1.1 201", "http/1.1 409"] {
        let head = connection.request("PUT /write?path=/empty", &expect(0), "").await;
        assert!(head.starts_with(expected) && !head.contains("connection: close"), "{head}");
    }
    // The rest of a body that is refused after `100 Continue` is read, so that the next request is understood.
    let length = 4 << 20;
    assert!(connection.request("POST /mkdir", &expect(length), "").await.starts_with("http/1.1 100"));
    assert!(connection.exchange(&vec![b' '; length]).await.starts_with("http/1.1 413"));
    assert!(connection.request("GET /list", "Accept: */*", "").await.starts_with("http/1.1 200"));

    let unknown = "0".repeat(32);
    for line in [
        "PUT /write?path=/empty",
        "POST /uploads?path=/a",
        &format!("PATCH /uploads/{unknown}"),
        &format!("PUT /uploads/parts/{unknown}?part=1"),
        "PUT /mkdir",
        "POST /nowhere",
        "PUT /dav/no/parent",
    ] {
        let head = Connection::open(&cluster).await.request(line, &expect(3), "").await;
        assert!(head.starts_with("http/1.1 4") && head.contains("connection: close"), "{line}: {head}");
    }

    for codings in ["chunked, chunked", "chunked\r\nTransfer-Encoding: chunked"] {
        let (headers, body) = (format!("Transfer-Encoding: {codings}"), "d\r\n3\r\nabc\r\n0\r\n\r\n\r\n0\r\n\r\n");
        let head = Connection::open(&cluster).await.request("PUT /write?path=/twice", &headers, body).await;
        assert!(head.starts_with("http/1.1 400"), "{head}");
    }
    assert_eq!(read(&cluster, "/twice").await, Err(404));
}
