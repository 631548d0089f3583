//! Sends the requests of a manifest and compares the responses with the recorded ones.

use std::collections::BTreeMap;

use reqwest::{Method, RequestBuilder, Response, StatusCode};
use ringmaster_harness::{DEADLINE, sha256, until};
use serde_json::{Value, json};

use super::manifest::RecordedRequest;
use crate::release::Release;

/// Requests to one directory node, with a login for each user on first use.
pub(super) struct Session<'a> {
    http: reqwest::Client,
    url: String,
    password: &'a str,
    tokens: BTreeMap<String, String>,
}

impl<'a> Session<'a> {
    pub(super) fn new(url: String, password: &'a str) -> Self {
        let http = ringmaster::trust::http().timeout(DEADLINE).build().expect("an HTTP client");
        Self { http, url, password, tokens: BTreeMap::new() }
    }

    /// The JSON response to a GET request by the administrator.
    pub(super) async fn get(&mut self, path: &str) -> Value {
        let request = self.request(Method::GET, path, Some("admin")).await;
        send(request).await.json().await.expect("a JSON response")
    }

    /// Waits until the file servers have registered from their new ports.
    pub(super) async fn wait_for_file_servers(&mut self, count: usize) {
        until(&format!("{count} file servers are up at their new addresses"), async || {
            let ring = self.get("/ring").await;
            let mut reachable = 0;
            for server in ring["servers"].as_array().into_iter().flatten() {
                let port = server["url"].as_str().and_then(|url| reqwest::Url::parse(url).ok()?.port());
                reachable += usize::from(server["state"] == "up" && port.is_some_and(|port| port < FIRST_FIXTURE_PORT));
            }
            reachable == count
        })
        .await;
    }

    /// Runs all checks and fails with a list of the differences.
    pub(super) async fn replay(&mut self, release: &Release, checks: &[RecordedRequest]) {
        assert!(!checks.is_empty(), "the manifest has no checks");
        let mut found = Vec::new();
        for check in checks {
            let actual = self.respond(check).await;
            let mut expected = check.expect.clone();
            infer_text_types(&mut expected, &check.path);
            differences(&format!("{} {}: ", check.method, check.path), &expected, &actual, &mut found);
        }
        assert!(found.is_empty(), "the data of release {} reads differently:\n{}", release.commit, found.join("\n"));
    }

    /// The response in the form of a recorded request's `expect` field.
    async fn respond(&mut self, check: &RecordedRequest) -> Value {
        let method = check.method.parse().expect("an HTTP method");
        let mut request = self.request(method, &check.path, check.user.as_deref()).await;
        request = check.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        request = match &check.body {
            Some(Value::String(text)) => request.body(text.clone()),
            Some(json) => request.json(json),
            None => request,
        };
        let response = send(request).await;
        let mut actual = json!({"status": response.status().as_u16()});
        for (name, value) in response.headers() {
            actual[name.as_str()] = json!(value.to_str().ok());
        }
        let body = response.bytes().await.expect("a complete body");
        actual["sha256"] = json!(sha256(&body));
        actual["json"] = serde_json::from_slice(&body).unwrap_or_default();
        actual
    }

    async fn request(&mut self, method: Method, path: &str, user: Option<&str>) -> RequestBuilder {
        let request = self.http.request(method, format!("{}{path}", self.url));
        let Some(user) = user else { return request };
        if !self.tokens.contains_key(user) {
            let credentials = json!({"username": user, "password": self.password});
            let response = send(self.http.post(format!("{}/login", self.url)).json(&credentials)).await;
            let login: Value = response.json().await.expect("a JSON response");
            let token = login["token"].as_str().unwrap_or_else(|| panic!("{user} cannot log in: {login}"));
            self.tokens.insert(user.to_owned(), token.to_owned());
        }
        request.bearer_auth(&self.tokens[user])
    }
}

/// The generator uses ports from this one up, and the harness uses lower ones.
const FIRST_FIXTURE_PORT: u16 = 61_000;

/// Retries after 503 and 429, which mean that the request had no effect.
async fn send(request: RequestBuilder) -> Response {
    let mut last = None;
    until(&format!("the node accepts {request:?}"), async || {
        let response = request.try_clone().expect("a body in memory").send().await.expect("a response");
        !matches!(last.insert(response).status(), StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS)
    })
    .await;
    last.expect("at least one attempt")
}

/// Corrects a recorded response: a `.txt` file that was stored without a media type is reported as `text/plain`.
/// `request` names the file for objects that have no path of their own, such as versions.
fn infer_text_types(expected: &mut Value, request: &str) {
    let is_text = expected["path"].as_str().unwrap_or(request).ends_with(".txt");
    if is_text && expected["content_type"] == "application/octet-stream" {
        expected["content_type"] = json!("text/plain");
    }
    match expected {
        Value::Object(fields) => fields.values_mut().for_each(|field| infer_text_types(field, request)),
        Value::Array(items) => items.iter_mut().for_each(|item| infer_text_types(item, request)),
        _ => {}
    }
}

/// Collects the places where `actual` lacks or changes a part of `expected`. Additional object fields are allowed.
fn differences(place: &str, expected: &Value, actual: &Value, found: &mut Vec<String>) {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            for (key, expected) in expected {
                match actual.get(key) {
                    Some(actual) => differences(&format!("{place}.{key}"), expected, actual, found),
                    None => found.push(format!("{place}.{key} is missing")),
                }
            }
        }
        (Value::Array(expected), Value::Array(actual)) if expected.len() == actual.len() => {
            for (index, (expected, actual)) in expected.iter().zip(actual).enumerate() {
                differences(&format!("{place}[{index}]"), expected, actual, found);
            }
        }
        _ if expected == actual => {}
        _ => found.push(format!("{place} was {expected}, is {actual}")),
    }
}

#[test]
fn responses_may_gain_fields_but_not_lose_or_change_them() {
    let compare = |actual: Value| {
        let mut found = Vec::new();
        differences("", &json!({"files": [{"size": 1, "lock": null}]}), &actual, &mut found);
        found
    };
    assert_eq!(compare(json!({"files": [{"size": 1, "lock": null, "new": 2}], "more": true})), [""; 0]);
    assert_eq!(compare(json!({"files": [{"size": 1}]})), [".files[0].lock is missing"]);
    assert_eq!(compare(json!({"files": [{"size": 2, "lock": null}]})), [".files[0].size was 1, is 2"]);
    assert_eq!(compare(json!({"files": []})).len(), 1);
}
