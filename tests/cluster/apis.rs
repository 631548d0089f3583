//! A file written through one API is read, replaced, locked, renamed, shared and deleted through every other. The APIs
//! are spread over the nodes.

use std::time::Duration;

use reqwest::{Method, RequestBuilder};
use rusty_s3::actions::{DeleteObject, GetObject, PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use serde_json::json;

use crate::admin::cluster_command;
use crate::s3::Key;
use ringmaster_harness::Cluster;

const SIGNED_FOR: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Door {
    Rest,
    Shell,
    S3,
    Dav,
}

const DOORS: [Door; 4] = [Door::Rest, Door::Shell, Door::S3, Door::Dav];

/// The directory of all test files, which is a bucket in S3.
const BUCKET: &str = "pairs";

struct House {
    cluster: Cluster,
    key: Key,
}

impl House {
    fn node(&self, door: Door) -> usize {
        door as usize % self.cluster.nodes.len()
    }

    fn dav(&self, method: &str, name: &str) -> RequestBuilder {
        let url = format!("{}/dav/{BUCKET}/{name}", self.cluster.url(self.node(Door::Dav)));
        let request = self.cluster.http.request(Method::from_bytes(method.as_bytes()).expect("a method"), url);
        request.basic_auth(&self.key.0, Some(&self.key.1))
    }

    fn s3(&self) -> (Bucket, Credentials) {
        let url = self.cluster.s3_url(self.node(Door::S3)).parse().expect("a url");
        let bucket = Bucket::new(url, UrlStyle::Path, BUCKET, "us-east-1").expect("a bucket");
        (bucket, Credentials::new(&self.key.0, &self.key.1))
    }

    /// Sends the request and returns whether it succeeded.
    async fn sent(request: RequestBuilder) -> bool {
        request.send().await.expect("an answer").status().is_success()
    }

    fn shell(&self, arguments: &[&str]) -> Option<String> {
        let output = cluster_command(&self.cluster, arguments);
        output.status.success().then(|| String::from_utf8(output.stdout).expect("text"))
    }

    /// Creates or replaces a file.
    async fn store(&self, door: Door, name: &str, text: &str) -> bool {
        let path = format!("/{BUCKET}/{name}");
        match door {
            Door::Rest => {
                let call = format!("/write?replace=true&path={path}");
                self.cluster.put(&self.cluster.admin, self.node(door), &call, text.to_owned(), &[]).await.0 / 100 == 2
            }
            Door::Shell => {
                let file = self.cluster.dir.path().join("text");
                std::fs::write(&file, text).expect("written");
                self.shell(&["put", "--update", file.to_str().expect("text"), &path]).is_some()
            }
            Door::S3 => {
                let (bucket, key) = self.s3();
                let url = PutObject::new(&bucket, Some(&key), name).sign(SIGNED_FOR);
                Self::sent(self.cluster.http.put(url).body(text.to_owned())).await
            }
            Door::Dav => Self::sent(self.dav("PUT", name).body(text.to_owned())).await,
        }
    }

    async fn read(&self, door: Door, name: &str) -> Option<String> {
        let path = format!("/{BUCKET}/{name}");
        let request = match door {
            Door::Rest => {
                let bytes = self.cluster.read(&self.cluster.admin, self.node(door), &path).await.ok()?;
                return String::from_utf8(bytes).ok();
            }
            Door::Shell => return self.shell(&["cat", &path]),
            Door::S3 => {
                let (bucket, key) = self.s3();
                self.cluster.http.get(GetObject::new(&bucket, Some(&key), name).sign(SIGNED_FOR))
            }
            Door::Dav => self.dav("GET", name),
        };
        let answer = request.send().await.expect("an answer");
        if answer.status().is_success() { answer.text().await.ok() } else { None }
    }

    async fn delete(&self, door: Door, name: &str) -> bool {
        let path = format!("/{BUCKET}/{name}");
        match door {
            Door::Rest => self.post("/delete", json!({"path": path})).await.is_some(),
            Door::Shell => self.shell(&["rm", &path]).is_some(),
            Door::S3 => {
                let (bucket, key) = self.s3();
                Self::sent(self.cluster.http.delete(DeleteObject::new(&bucket, Some(&key), name).sign(SIGNED_FOR)))
                    .await
            }
            Door::Dav => Self::sent(self.dav("DELETE", name)).await,
        }
    }

    /// S3 has no renaming: its clients copy and delete.
    async fn rename(&self, door: Door, from: &str, to: &str) -> bool {
        let path = |name: &str| format!("/{BUCKET}/{name}");
        match door {
            Door::Rest => self.post("/move", json!({"from": path(from), "to": path(to)})).await.is_some(),
            Door::Shell => self.shell(&["mv", &path(from), &path(to)]).is_some(),
            Door::S3 => {
                let text = self.read(door, from).await.expect("it is there");
                self.store(door, to, &text).await && self.delete(door, from).await
            }
            Door::Dav => {
                let to = format!("{}/dav{}", self.cluster.url(self.node(door)), path(to));
                Self::sent(self.dav("MOVE", from).header("Destination", to)).await
            }
        }
    }

    /// Locks a file and returns the token in the API's format. S3 respects locks but cannot take them.
    async fn lock(&self, door: Door, name: &str) -> Option<String> {
        let path = format!("/{BUCKET}/{name}");
        match door {
            Door::Rest => Some(self.post("/lock", json!({"path": path})).await?["lock_token"].as_str()?.to_owned()),
            Door::Shell => Some(self.shell(&["lock", &path])?.trim().to_owned()),
            Door::S3 => None,
            Door::Dav => {
                let info = "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>";
                let answer = self.dav("LOCK", name).body(info).send().await.expect("an answer");
                Some(answer.headers().get("lock-token")?.to_str().ok()?.to_owned())
            }
        }
    }

    async fn unlock(&self, door: Door, name: &str, token: &str) -> bool {
        match door {
            Door::Rest => self.post("/unlock", json!({"lock_token": token})).await.is_some(),
            Door::Shell => self.shell(&["unlock", token]).is_some(),
            Door::S3 => false,
            Door::Dav => Self::sent(self.dav("UNLOCK", name).header("Lock-Token", token)).await,
        }
    }

    async fn post(&self, call: &str, body: serde_json::Value) -> Option<serde_json::Value> {
        let (status, answer) = self.cluster.post(&self.cluster.admin, self.node(Door::Rest), call, &body).await;
        (status / 100 == 2).then_some(answer)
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
async fn whatever_one_door_has_done_each_other_goes_on_with() {
    let cluster = Cluster::start(3, 2).await;
    let friend = cluster.user("ben").await;
    let key = Key::make(&cluster, &cluster.admin).await;
    let theirs = Key::make(&cluster, &friend).await;
    let house = House { cluster, key };
    house.post("/mkdir", json!({"path": format!("/{BUCKET}")})).await.expect("a directory");
    let share = json!({"path": format!("/{BUCKET}"), "username": "ben", "permission": "read"});
    house.post("/share", share).await.expect("it is shared");

    for (one, other) in DOORS.into_iter().flat_map(|one| DOORS.map(|other| (one, other))) {
        let pair = format!("{one:?} and {other:?}");
        let name = format!("{one:?}-{other:?}");
        assert!(house.store(one, &name, "first").await, "{pair}");
        assert_eq!(house.read(other, &name).await.as_deref(), Some("first"), "{pair}");
        assert!(house.store(other, &name, "second").await, "{pair}");
        assert_eq!(house.read(one, &name).await.as_deref(), Some("second"), "{pair}");
        assert_eq!(house.version(&name).await, 2, "{pair}");

        if let Some(token) = house.lock(one, &name).await {
            assert!(!house.store(other, &name, "third").await, "{pair}: it is locked");
            assert!(!house.delete(other, &name).await, "{pair}: it is locked");
            assert_eq!(house.read(other, &name).await.as_deref(), Some("second"), "{pair}");
            assert!(house.unlock(one, &name, &token).await, "{pair}");
        } else {
            assert_eq!(one, Door::S3, "{pair}");
        }

        let renamed = format!("{name}-renamed");
        assert!(house.rename(one, &name, &renamed).await, "{pair}");
        assert_eq!(house.read(other, &name).await, None, "{pair}");
        assert_eq!(house.read(other, &renamed).await.as_deref(), Some("second"), "{pair}");
        // The recipient sees the file in every API that exposes shares.
        let path = format!("{BUCKET}/{renamed}");
        let read = house.cluster.get_as(&friend, 1, &format!("/stat?owner=admin&path=/{path}")).await;
        assert_eq!((read.0, &read.1["permission"]), (200, &json!("read")), "{pair}");
        let shared = house.cluster.http.get(format!("{}/shared/admin/{path}", house.cluster.url(2)));
        assert!(House::sent(shared.basic_auth(&theirs.0, Some(&theirs.1))).await, "{pair}");

        assert!(house.delete(other, &renamed).await, "{pair}");
        assert_eq!(house.read(one, &renamed).await, None, "{pair}");
    }
    for (door, call) in [
        (Door::Rest, "http\",call=\"PUT /write"),
        (Door::S3, "s3\",call=\"PutObject"),
        (Door::Dav, "webdav\",call=\"LOCK /dav/{*path}"),
    ] {
        let page = format!("{}/metrics", house.cluster.nodes[house.node(door)].metrics());
        let page = house.cluster.http.get(page).send().await.expect("an answer").text().await.expect("text");
        let counted = page.lines().any(|line| line.starts_with("ringmaster_requests_total{") && line.contains(call));
        assert!(counted, "{call} is not counted: {page}");
    }
}
