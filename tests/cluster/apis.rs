//! A file written through one API is read, replaced, locked, renamed, shared and deleted through every other. The APIs
//! are spread over the nodes.

use std::time::Duration;

use reqwest::{Method, RequestBuilder};
use rusty_s3::actions::{DeleteObject, GetObject, PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::json;

use crate::admin::cluster_command;
use crate::s3::AccessKey;
use ringmaster_harness::Cluster;

const SIGNATURE_LIFETIME: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Api {
    Rest,
    Shell,
    S3,
    Dav,
}

const APIS: [Api; 4] = [Api::Rest, Api::Shell, Api::S3, Api::Dav];

/// The directory of all test files, which is a bucket in S3.
const BUCKET: &str = "pairs";

struct ApiClients {
    cluster: Cluster,
    key: AccessKey,
}

impl ApiClients {
    fn node(&self, api: Api) -> usize {
        api as usize % self.cluster.nodes.len()
    }

    fn dav(&self, method: &str, name: &str) -> RequestBuilder {
        let url = format!("{}/dav/{BUCKET}/{name}", self.cluster.url(self.node(Api::Dav)));
        let request = self.cluster.http.request(Method::from_bytes(method.as_bytes()).expect("a method"), url);
        request.basic_auth(&self.key.0, Some(&self.key.1))
    }

    fn s3(&self) -> (Bucket, Credentials) {
        let url = self.cluster.s3_url(self.node(Api::S3)).parse().expect("a url");
        let bucket = Bucket::new(url, UrlStyle::Path, BUCKET, "us-east-1").expect("a bucket");
        (bucket, Credentials::new(&self.key.0, &self.key.1))
    }

    /// Sends the request and returns whether it succeeded.
    async fn succeeds(request: RequestBuilder) -> bool {
        request.send().await.expect("an answer").status().is_success()
    }

    fn shell(&self, arguments: &[&str]) -> Option<String> {
        let output = cluster_command(&self.cluster, arguments);
        output.status.success().then(|| String::from_utf8(output.stdout).expect("text"))
    }

    /// Creates or replaces a file.
    async fn store(&self, api: Api, name: &str, text: &str) -> bool {
        let path = format!("/{BUCKET}/{name}");
        match api {
            Api::Rest => {
                let call = format!("/write?replace=true&path={path}");
                self.cluster.put(&self.cluster.admin, self.node(api), &call, text.to_owned(), &[]).await.0 / 100 == 2
            }
            Api::Shell => {
                let file = self.cluster.dir.path().join("text");
                std::fs::write(&file, text).expect("written");
                self.shell(&["put", "--update", file.to_str().expect("text"), &path]).is_some()
            }
            Api::S3 => {
                let (bucket, key) = self.s3();
                let url = PutObject::new(&bucket, Some(&key), name).sign(SIGNATURE_LIFETIME);
                Self::succeeds(self.cluster.http.put(url).body(text.to_owned())).await
            }
            Api::Dav => Self::succeeds(self.dav("PUT", name).body(text.to_owned())).await,
        }
    }

    async fn read(&self, api: Api, name: &str) -> Option<String> {
        let path = format!("/{BUCKET}/{name}");
        let request = match api {
            Api::Rest => {
                let bytes = self.cluster.read(&self.cluster.admin, self.node(api), &path).await.ok()?;
                return String::from_utf8(bytes).ok();
            }
            Api::Shell => return self.shell(&["cat", &path]),
            Api::S3 => {
                let (bucket, key) = self.s3();
                self.cluster.http.get(GetObject::new(&bucket, Some(&key), name).sign(SIGNATURE_LIFETIME))
            }
            Api::Dav => self.dav("GET", name),
        };
        let response = request.send().await.expect("an answer");
        if response.status().is_success() { response.text().await.ok() } else { None }
    }

    async fn delete(&self, api: Api, name: &str) -> bool {
        let path = format!("/{BUCKET}/{name}");
        match api {
            Api::Rest => self.post("/delete", json!({"path": path})).await.is_some(),
            Api::Shell => self.shell(&["rm", &path]).is_some(),
            Api::S3 => {
                let (bucket, key) = self.s3();
                Self::succeeds(
                    self.cluster.http.delete(DeleteObject::new(&bucket, Some(&key), name).sign(SIGNATURE_LIFETIME)),
                )
                .await
            }
            Api::Dav => Self::succeeds(self.dav("DELETE", name)).await,
        }
    }

    /// S3 has no renaming: its clients copy and delete.
    async fn rename(&self, api: Api, from: &str, to: &str) -> bool {
        let path = |name: &str| format!("/{BUCKET}/{name}");
        match api {
            Api::Rest => self.post("/move", json!({"from": path(from), "to": path(to)})).await.is_some(),
            Api::Shell => self.shell(&["mv", &path(from), &path(to)]).is_some(),
            Api::S3 => {
                let text = self.read(api, from).await.expect("it is there");
                self.store(api, to, &text).await && self.delete(api, from).await
            }
            Api::Dav => {
                let to = format!("{}/dav{}", self.cluster.url(self.node(api)), path(to));
                Self::succeeds(self.dav("MOVE", from).header("Destination", to)).await
            }
        }
    }

    /// Locks a file and returns the token in the API's format. S3 respects locks but cannot take them.
    async fn lock(&self, api: Api, name: &str) -> Option<String> {
        let path = format!("/{BUCKET}/{name}");
        match api {
            Api::Rest => Some(self.post("/lock", json!({"path": path})).await?["lock_token"].as_str()?.to_owned()),
            Api::Shell => Some(self.shell(&["lock", &path])?.trim().to_owned()),
            Api::S3 => None,
            Api::Dav => {
                let info = "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>";
                let response = self.dav("LOCK", name).body(info).send().await.expect("an answer");
                Some(response.headers().get("lock-token")?.to_str().ok()?.to_owned())
            }
        }
    }

    async fn unlock(&self, api: Api, name: &str, token: &str) -> bool {
        match api {
            Api::Rest => self.post("/unlock", json!({"lock_token": token})).await.is_some(),
            Api::Shell => self.shell(&["unlock", token]).is_some(),
            Api::S3 => false,
            Api::Dav => Self::succeeds(self.dav("UNLOCK", name).header("Lock-Token", token)).await,
        }
    }

    async fn post(&self, call: &str, body: serde_json::Value) -> Option<serde_json::Value> {
        let (status, response) = self.cluster.post(&self.cluster.admin, self.node(Api::Rest), call, &body).await;
        (status / 100 == 2).then_some(response)
    }

    async fn version(&self, name: &str) -> u64 {
        let (_, stat) = self.cluster.get(0, &format!("/stat?path=/{BUCKET}/{name}")).await;
        let etag = self.dav("HEAD", name).send().await.expect("an answer").headers()["etag"].clone();
        let version = stat["version"].as_u64().expect("a file");
        assert_eq!(etag, format!("\"{}-{version}\"", stat["file_id"]), "the doors agree");
        version
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_pairs_of_apis_interoperate() {
    let cluster = Cluster::start(3, 2).await;
    let friend = cluster.user("ben").await;
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let friend_key = AccessKey::create(&cluster, &friend).await;
    let clients = ApiClients { cluster, key };
    clients.post("/mkdir", json!({"path": format!("/{BUCKET}")})).await.expect("a directory");
    let share = json!({"path": format!("/{BUCKET}"), "username": "ben", "permission": "read"});
    clients.post("/share", share).await.expect("it is shared");

    for (one, other) in APIS.into_iter().flat_map(|one| APIS.map(|other| (one, other))) {
        let pair = format!("{one:?} and {other:?}");
        let name = format!("{one:?}-{other:?}");
        assert!(clients.store(one, &name, "first").await, "{pair}");
        assert_eq!(clients.read(other, &name).await.as_deref(), Some("first"), "{pair}");
        assert!(clients.store(other, &name, "second").await, "{pair}");
        assert_eq!(clients.read(one, &name).await.as_deref(), Some("second"), "{pair}");
        assert_eq!(clients.version(&name).await, 2, "{pair}");

        if let Some(token) = clients.lock(one, &name).await {
            assert!(!clients.store(other, &name, "third").await, "{pair}: it is locked");
            assert!(!clients.delete(other, &name).await, "{pair}: it is locked");
            assert_eq!(clients.read(other, &name).await.as_deref(), Some("second"), "{pair}");
            assert!(clients.unlock(one, &name, &token).await, "{pair}");
        } else {
            assert_eq!(one, Api::S3, "{pair}");
        }

        let renamed = format!("{name}-renamed");
        assert!(clients.rename(one, &name, &renamed).await, "{pair}");
        assert_eq!(clients.read(other, &name).await, None, "{pair}");
        assert_eq!(clients.read(other, &renamed).await.as_deref(), Some("second"), "{pair}");
        // The recipient sees the file in every API that exposes shares.
        let path = format!("{BUCKET}/{renamed}");
        let read = clients.cluster.get_as(&friend, 1, &format!("/stat?owner=admin&path=/{path}")).await;
        assert_eq!((read.0, &read.1["permission"]), (200, &json!("read")), "{pair}");
        let shared = clients.cluster.http.get(format!("{}/shared/admin/{path}", clients.cluster.url(2)));
        assert!(ApiClients::succeeds(shared.basic_auth(&friend_key.0, Some(&friend_key.1))).await, "{pair}");

        assert!(clients.delete(other, &renamed).await, "{pair}");
        assert_eq!(clients.read(one, &renamed).await, None, "{pair}");
    }
    for (api, call) in [
        (Api::Rest, "http\",call=\"PUT /write"),
        (Api::S3, "s3\",call=\"PutObject"),
        (Api::Dav, "webdav\",call=\"LOCK /dav/{*path}"),
    ] {
        let page = format!("{}/metrics", clients.cluster.nodes[clients.node(api)].metrics());
        let page = clients.cluster.http.get(page).send().await.expect("an answer").text().await.expect("text");
        let counted = page.lines().any(|line| line.starts_with("ringmaster_requests_total{") && line.contains(call));
        assert!(counted, "{call} is not counted: {page}");
    }
}
