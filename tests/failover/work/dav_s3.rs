//! A workload client that uses WebDAV and S3 like ordinary tools: one attempt at one node, unconditional overwrites and
//! no idempotency keys. Reads and writes are split evenly between the two APIs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use reqwest::{Method, RequestBuilder, StatusCode};
use rusty_s3::actions::{GetObject, PutObject, S3Action as _};
use rusty_s3::{Bucket, Credentials, UrlStyle};

use crate::history::{Act, Op, Outcome, Refusal, SLOTS, Seen};
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{Cluster, sha256};

use super::WorkloadState;
use super::client::{content, parse_etag, tag_of};

/// After this time the client gives up, and the outcome is unknown.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(5);

/// The WebDAV and S3 endpoints of one node.
#[derive(Clone)]
struct NodeEndpoints {
    dav: String,
    bucket: Bucket,
}

pub(super) struct DavS3Client {
    number: usize,
    group: usize,
    shared: Arc<WorkloadState>,
    http: reqwest::Client,
    nodes: Vec<NodeEndpoints>,
    key: Credentials,
    dice: TestRng,
    sequence: u64,
}

impl DavS3Client {
    /// `number` must be unique among all clients.
    pub(super) fn new(
        number: usize,
        group: usize,
        shared: &Arc<WorkloadState>,
        cluster: &Cluster,
        key: &Credentials,
    ) -> Self {
        let running = (0..cluster.nodes.len()).filter(|node| cluster.nodes[*node].is_started());
        let endpoints = |node: usize| NodeEndpoints {
            dav: format!("{}/dav{}", cluster.url(node), shared.root),
            bucket: bucket(&cluster.s3_url(node), shared.root.trim_start_matches('/')),
        };
        Self {
            number,
            group,
            shared: Arc::clone(shared),
            http: cluster.http.clone(),
            nodes: running.map(endpoints).collect(),
            key: key.clone(),
            dice: TestRng::new(shared.seed ^ (number as u64) << 40),
            sequence: 0,
        }
    }

    pub(super) async fn run(mut self) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            self.one_request().await;
            tokio::time::sleep(Duration::from_micros(self.dice.below(self.shared.max_pause_us))).await;
        }
    }

    async fn one_request(&mut self) {
        let place = self.shared.place(self.group);
        let slot = self.dice.pick(SLOTS);
        self.sequence += 1;
        let (bytes, tag) = content(&mut self.dice, &self.shared, self.number, self.sequence);
        let act = match self.dice.below(10) {
            0..5 => Act::Read { slot },
            5..9 => Act::Put { slot, tag },
            _ => Act::Delete { slot, token: None },
        };
        let endpoints = &self.nodes[self.dice.pick(self.nodes.len())];
        let path = self.shared.path(place, slot);
        let path = path.strip_prefix(&self.shared.root).expect("it is below the root").trim_start_matches('/');
        // An S3 deletion does not report whether the object existed.
        let by_s3 = self.dice.below(2) == 0 && !matches!(act, Act::Delete { .. });
        let request = match (&act, by_s3) {
            (Act::Put { .. }, true) => self
                .http
                .put(PutObject::new(&endpoints.bucket, Some(&self.key), path).sign(SIGNATURE_LIFETIME))
                .body(bytes),
            (_, true) => {
                self.http.get(GetObject::new(&endpoints.bucket, Some(&self.key), path).sign(SIGNATURE_LIFETIME))
            }
            (Act::Put { .. }, false) => self.dav(Method::PUT, endpoints, path).body(bytes),
            (Act::Delete { .. }, false) => self.dav(Method::DELETE, endpoints, path),
            (_, false) => self.dav(Method::GET, endpoints, path),
        };
        let invoked = self.shared.record.now();
        let outcome = self.send(&act, request.timeout(REQUEST_TIMEOUT)).await;
        let returned = self.shared.record.now();
        if outcome == Outcome::Unknown && act.changes() {
            self.shared.groups[self.group].unknown.fetch_add(1, Ordering::Relaxed);
        }
        let client = u32::try_from(self.number).expect("few clients");
        self.shared.record.add(Op { client, place, act, invoked, returned, outcome });
    }

    fn dav(&self, method: Method, endpoints: &NodeEndpoints, path: &str) -> RequestBuilder {
        self.http
            .request(method, format!("{}/{path}", endpoints.dav))
            .basic_auth(self.key.key(), Some(self.key.secret()))
    }

    async fn send(&self, act: &Act, request: RequestBuilder) -> Outcome {
        let Ok(response) = request.send().await else { return Outcome::Unknown };
        let status = response.status();
        let etag = response.headers().get("etag").and_then(|etag| parse_etag(etag.to_str().ok()?));
        let Ok(body) = response.bytes().await else { return Outcome::Unknown };
        match (act, status) {
            // A WebDAV ETag contains the version, but an S3 ETag does not.
            (Act::Read { .. }, StatusCode::OK) => {
                let tag = tag_of(&sha256(&body));
                etag.map_or(Outcome::Bytes(tag), |(id, version)| Outcome::File(Seen { id, version, tag }))
            }
            (Act::Put { tag, .. }, StatusCode::OK | StatusCode::CREATED | StatusCode::NO_CONTENT) => {
                etag.map_or(Outcome::Done, |(id, version)| Outcome::File(Seen { id, version, tag: *tag }))
            }
            (Act::Delete { .. }, StatusCode::NO_CONTENT) => Outcome::Done,
            (_, StatusCode::NOT_FOUND) => Outcome::Refused(Refusal::NotFound),
            // A locked object is forbidden in S3.
            (_, StatusCode::LOCKED | StatusCode::FORBIDDEN) => Outcome::Refused(Refusal::Locked),
            // WebDAV does not create missing parent directories.
            (Act::Put { .. }, StatusCode::CONFLICT) => Outcome::NotDone,
            (_, status) if status.is_server_error() => Outcome::Unknown,
            (_, status) => {
                let text = String::from_utf8_lossy(&body);
                self.shared.violations.lock().push(format!("{act:?} by another door got {status}: {text}"));
                Outcome::Unknown
            }
        }
    }
}

fn bucket(url: &str, name: &str) -> Bucket {
    let url = url.parse().expect("a url");
    Bucket::new(url, UrlStyle::Path, name.to_owned(), "us-east-1").expect("a bucket")
}
