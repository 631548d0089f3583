//! The REST API and tus.

mod archives;
mod guessing;
mod ignored;
mod tickets;
mod tus;

use reqwest::{Method, RequestBuilder, Response};

use ringmaster_harness::Cluster;

/// The digests of `abc`, in base64.
const MD5: &str = "kAFQmDzST7DWlj99KOF/cg==";
const SHA_256: &str = "sha-256=:ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=:";

/// A request of the admin to the first node.
fn request(cluster: &Cluster, method: Method, call: &str, headers: &[(&str, &str)]) -> RequestBuilder {
    let request = cluster.http.request(method, format!("{}{call}", cluster.url(0))).bearer_auth(&cluster.admin.token);
    headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))
}

async fn send(request: RequestBuilder) -> Response {
    request.send().await.expect("a response")
}

async fn status(request: RequestBuilder) -> u16 {
    send(request).await.status().as_u16()
}

fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name).map(|value| value.to_str().expect("text"))
}

/// Creates a file and returns its ETag.
async fn write(cluster: &Cluster, path: &str, bytes: &[u8]) -> String {
    let path: String = url::form_urlencoded::byte_serialize(path.as_bytes()).collect();
    let (status, stat) = cluster.put_with_retry(&cluster.admin, 0, &format!("/write?path={path}"), bytes).await;
    assert_eq!(status, 201, "{stat}");
    format!("\"{}-1\"", stat["file_id"])
}

async fn read(cluster: &Cluster, path: &str) -> Result<String, u16> {
    cluster.read(&cluster.admin, 0, path).await.map(|bytes| String::from_utf8(bytes).expect("text"))
}
