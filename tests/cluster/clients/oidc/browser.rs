//! The part of a browser that a login needs: cookies, redirects and forms.

use std::collections::BTreeMap;
use std::path::Path;

use reqwest::{RequestBuilder, Response, header};
use serde_json::{Value, json};
use url::Url;

use ringmaster_harness::{Cluster, DEADLINE};

pub(super) struct Browser {
    http: reqwest::Client,
    /// By name alone: all servers are on one host, and their cookies have distinct names.
    cookies: BTreeMap<String, String>,
    node: String,
}

impl Browser {
    pub(super) fn new(cluster: &Cluster, ca_file: Option<&Path>) -> Self {
        let http =
            ringmaster_trust::user_client_builder(ca_file).expect("a CA").timeout(DEADLINE).build().expect("a client");
        Self { http, cookies: BTreeMap::new(), node: cluster.url(0).to_owned() }
    }

    /// Starts a login, and returns the URL at which the browser stops.
    pub(super) async fn begin(&mut self) -> Url {
        self.open(&format!("{}/oidc/begin", self.node)).await
    }

    /// Starts a login without visiting the provider, and returns its `state` parameter.
    pub(super) async fn state(&mut self) -> String {
        let response = self.send(self.http.get(format!("{}/oidc/begin", self.node))).await;
        let location = Url::parse(response.headers()[header::LOCATION].to_str().expect("text")).expect("a URL");
        location.query_pairs().find(|(name, _)| name == "state").expect("a state").1.into_owned()
    }

    pub(super) async fn open(&mut self, url: &str) -> Url {
        self.navigate(self.http.get(url)).await
    }

    pub(super) async fn submit(&mut self, url: Url, form: &str) -> Url {
        let request = self.http.post(url).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.navigate(request.body(form.to_owned())).await
    }

    /// Asks for a session, as the web page does when the browser has returned.
    pub(super) async fn finish(&mut self) -> (u16, Value) {
        let response = self.send(self.http.post(format!("{}/oidc/login", self.node)).json(&json!({}))).await;
        (response.status().as_u16(), response.json().await.expect("JSON"))
    }

    /// Follows redirects up to a page of the provider, or up to the node's web page, which it does not load.
    async fn navigate(&mut self, mut request: RequestBuilder) -> Url {
        for _ in 0..10 {
            let response = self.send(request).await;
            let (url, status) = (response.url().clone(), response.status());
            let Some(location) = response.headers().get(header::LOCATION) else {
                assert!(status.is_success(), "{url}: {status} {:?}", response.text().await);
                return url;
            };
            let next = url.join(location.to_str().expect("text")).expect("a URL");
            if next.fragment() == Some("/oidc") {
                return next;
            }
            request = self.http.get(next);
        }
        panic!("too many redirects");
    }

    async fn send(&mut self, request: RequestBuilder) -> Response {
        let cookies: Vec<String> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let response = request.header(header::COOKIE, cookies.join("; ")).send().await.expect("a response");
        for cookie in response.headers().get_all(header::SET_COOKIE) {
            let pair = cookie.to_str().expect("text").split(';').next().unwrap_or_default();
            let (name, value) = pair.split_once('=').expect("a name and a value");
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        response
    }
}
