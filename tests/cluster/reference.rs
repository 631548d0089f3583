//! Checks `docs/use/http-api.md` and `docs/openapi.json` against a real cluster: examples, access rules and responses.
//! `tests/docs/api_reference` compares them with the source.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use ringmaster::trust::Identity;

use ringmaster_harness::{Cluster, PASSWORD, Setup};

fn page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_examples_work() {
    let mut cluster = Cluster::prepare(&Setup::new(3, 2));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(2).await;

    let page = page("use/http-api.md");
    let script: String = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    // `shown.rs` runs the examples against `serve`. Here they go to a follower, which redirects uploads.
    let script = script
        .replace("http://127.0.0.1:7400", cluster.url(cluster.follower().await))
        .replace("127.0.0.1:7402", &cluster.nodes[0].ports[1].address())
        .replace("~/drive", &cluster.dir.path().display().to_string());
    assert!(script.matches("curl").count() > 10, "the examples were not found: {script}");
    let here = tempfile::TempDir::new().expect("a directory");
    let mut bash = Command::new("bash");
    bash.args(["-euxo", "pipefail", "-c", &script]).current_dir(here.path());
    let binary = std::path::Path::new(env!("CARGO_BIN_EXE_ringmaster")).parent().expect("a folder").display();
    bash.env("PATH", format!("{binary}:{}", std::env::var("PATH").unwrap_or_default()));
    bash.env("RINGMASTER_PASSWORD", PASSWORD).env("no_proxy", "*");
    let output = bash.output().expect("bash runs");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}\n{}", String::from_utf8_lossy(&output.stdout));
    assert_eq!(cluster.read(&cluster.admin, 0, "/notes/a.txt").await, Ok(b"second\n".to_vec()));
}

/// An operation in the OpenAPI document.
struct Operation {
    method: reqwest::Method,
    path: String,
    spec: Value,
}

fn operations(document: &Value) -> Vec<Operation> {
    let paths = document["paths"].as_object().expect("paths").iter();
    let each = paths.flat_map(|(path, item)| {
        let operations = item.as_object().expect("operations").iter();
        operations.map(|(method, spec)| Operation {
            method: method.to_uppercase().parse().expect("a method"),
            path: path.clone(),
            spec: spec.clone(),
        })
    });
    each.collect()
}

/// The credentials with which an operation is sent.
#[derive(Clone, Copy)]
enum Caller<'a> {
    Anonymous,
    User(&'a str),
    /// An access key and its secret.
    AccessKey(&'a str, &'a str),
    Member(Identity),
}

impl Operation {
    /// Sends the operation with its example body and required parameters, and asserts that the response status is
    /// documented.
    async fn send(&self, cluster: &Cluster, caller: Caller<'_>) -> u16 {
        let parameters = self.spec["parameters"].as_array().cloned().unwrap_or_default();
        let mut query = Vec::new();
        for parameter in parameters.iter().filter(|parameter| parameter["required"] == true) {
            let length = if parameter["name"] == "blob_id" || parameter["name"] == "content_id" { 32 } else { 64 };
            query.push((parameter["name"].as_str().expect("a name").to_owned(), "0".repeat(length)));
        }
        if self.path == "/write" {
            query.push(("path".to_owned(), format!("/{}", self.method)));
        } else if parameters.iter().any(|parameter| parameter["$ref"] == "#/components/parameters/Path") {
            query.push(("path".to_owned(), "/nothing".to_owned()));
        }
        let content = &self.spec["requestBody"]["content"];
        let example = &content["application/json"]["example"];
        let body = if content.is_null() || example.is_null() { String::new() } else { example.to_string() };
        let base = if self.is_for_members() { cluster.member_url(0) } else { cluster.url(0).to_owned() };
        let client = match caller {
            Caller::Member(identity) => cluster.member(identity),
            Caller::Anonymous | Caller::User(_) | Caller::AccessKey(..) if self.is_for_members() => {
                cluster.unauthenticated_client()
            }
            Caller::Anonymous | Caller::User(_) | Caller::AccessKey(..) => cluster.http.clone(),
        };
        let path = self.path.replace("{access_key}", &"0".repeat(32)).replace("{folder}/{file}", "app/main.js");
        let mut request = client.request(self.method.clone(), format!("{base}{path}")).query(&query).body(body);
        if !example.is_null() {
            request = request.header("Content-Type", "application/json");
        }
        request = match caller {
            Caller::User(token) => request.bearer_auth(token),
            Caller::AccessKey(access_key, secret_key) => request.basic_auth(access_key, Some(secret_key)),
            Caller::Anonymous | Caller::Member(_) => request,
        };
        let response = request.send().await.expect("an answer");
        let status = response.status().as_u16();
        assert!(self.spec["responses"].get(status.to_string()).is_some(), "{}: {status} is not told", self.name());
        if status >= 400 {
            assert_eq!(response.headers()["content-type"], "application/problem+json", "{}: {status}", self.name());
        }
        assert!(response.headers().contains_key("x-request-id"), "{}: {status}", self.name());
        status
    }

    /// Whether the operation is served at the member port.
    fn is_for_members(&self) -> bool {
        self.spec.get("servers").is_some()
    }

    fn name(&self) -> String {
        format!("{} {}", self.method, self.path)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn access_rules_and_responses_match_openapi() {
    let cluster = Cluster::start(1, 1).await;
    let user = cluster.user("bob").await;
    let created = cluster.post(&user, 0, "/keys", &json!({"name": "a program", "permission": "write"})).await.1;
    let field = |of: &str| created[of].as_str().expect("text");
    let document: Value = serde_json::from_str(&page("openapi.json")).expect("JSON");
    let operations = operations(&document);
    assert!(operations.len() > 40, "the operations were not found");
    let mut for_programs = Vec::new();
    for operation in operations.iter().filter(|operation| operation.path != "/logout") {
        let name = operation.name();
        let without = operation.send(&cluster, Caller::Anonymous).await;
        let security = &operation.spec["security"][0];
        if security.is_null() {
            let names_one =
                operation.path == "/login" || ["/link/", "/oidc/"].iter().any(|it| operation.path.starts_with(it));
            assert!(without < 400 || names_one, "{name} is open to anyone: {without}");
            continue;
        }
        assert_eq!(without, 401, "{name} without a token");
        let by_user = operation.send(&cluster, Caller::User(&user.token)).await;
        if operation.is_for_members() {
            assert_eq!(by_user, 401, "{name} by a user");
            let roles = [("operator", Identity::Operator), ("lockService", Identity::LockService)];
            for (role, identity) in roles {
                let answered = operation.send(&cluster, Caller::Member(identity)).await;
                assert_eq!(answered == 403, security.get(role).is_none(), "{name} by the {role}: {answered}");
                assert_ne!(answered, 401, "{name} by the {role}");
            }
            continue;
        }
        assert_eq!(by_user == 403, operation.path.starts_with("/admin/"), "{name} by a user: {by_user}");
        let by_program = operation.send(&cluster, Caller::AccessKey(field("access_key"), field("secret_key"))).await;
        let may =
            operation.spec["security"].as_array().is_some_and(|ways| ways.iter().any(|way| !way["key"].is_null()));
        if (by_program == 403) == may {
            for_programs.push(format!("{name} by a program: {by_program}"));
        }
    }
    assert!(for_programs.is_empty(), "the document says otherwise:\n{}", for_programs.join("\n"));

    // An undocumented method is rejected with a list of the documented ones.
    for path in document["paths"].as_object().expect("paths").keys() {
        let members = operations.iter().any(|operation| operation.path == *path && operation.is_for_members());
        let (client, base) = match members {
            true => (cluster.member(Identity::Operator), cluster.member_url(0)),
            false => (cluster.http.clone(), cluster.url(0).to_owned()),
        };
        let url = format!("{base}{path}");
        let patched = operations.iter().any(|operation| operation.path == *path && operation.method == "PATCH");
        let other = if patched { reqwest::Method::PUT } else { reqwest::Method::PATCH };
        let response = client.request(other, url).send().await.expect("an answer");
        assert_eq!(response.status(), 405, "{path}");
        let allow = response.headers()["allow"].to_str().expect("a list").to_owned();
        let spec = operations.iter().filter(|operation| operation.path == *path && operation.method != "HEAD");
        let mut spec: Vec<&str> = spec.map(|operation| operation.method.as_str()).collect();
        let mut allowed: Vec<&str> = allow.split(", ").filter(|method| *method != "HEAD").collect();
        spec.sort_unstable();
        allowed.sort_unstable();
        assert_eq!(spec, allowed, "{path}");
    }
    let (status, response) = cluster.get(0, "/no-such-call").await;
    assert_eq!((status, response["code"].as_str()), (404, Some("not_found")));
    assert!(response["detail"].as_str().is_some_and(|detail| detail.contains("docs/use/http-api.md")), "{response}");
}
