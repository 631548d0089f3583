//! Every change takes effect once, and only with enough copies and a valid credential.

mod durability;
mod policy;
mod sessions;
mod uploads;

use reqwest::{Method, RequestBuilder, Response};
use serde_json::Value;

use ringmaster_harness::{Cluster, User};

/// The smallest extent that the policy allows.
const EXTENT: usize = 4 << 20;
const OFFSET_OCTETS: &str = "application/offset+octet-stream";

async fn set_policy(cluster: &Cluster, values: Value) -> Value {
    let (status, policy) = cluster.post_with_retry(&cluster.admin, 0, "/admin/policy", &values).await;
    assert_eq!(status, 200, "{policy}");
    policy
}

fn request(cluster: &Cluster, user: &User, method: Method, call: &str) -> RequestBuilder {
    cluster.http.request(method, format!("{}{call}", cluster.url(0))).bearer_auth(&user.token)
}

fn tus(cluster: &Cluster, user: &User, method: Method, call: &str) -> RequestBuilder {
    request(cluster, user, method, call).header("Tus-Resumable", "1.0.0")
}

async fn send(request: RequestBuilder) -> Response {
    request.send().await.expect("a response")
}

fn header(response: &Response, name: &str) -> String {
    let value = response.headers().get(name).unwrap_or_else(|| panic!("no {name} in {response:?}"));
    value.to_str().expect("text").to_owned()
}
