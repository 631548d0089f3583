//! Writes and deletes in versioned buckets while lifecycle rules run, and the check that no acknowledged version is lost.
//!
//! These operations are not part of the linearizable history. The simulator has no S3 port, so they use the REST API.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::actor::Actor;
use super::audit::BOUND;
use super::request::{PAGE, Request};
use crate::history::operation::Content;
use crate::machine::lock;
use crate::scenario::one_of;
use crate::world::{self, millis};
use ringmaster_protocol::api::Stat;
use ringmaster_protocol::versions::Versions;

/// Its rules make everything due within a second, and object lock protects every version for longer than any run.
const LOCKED: &str = "/locked";
/// Its rules make nothing due within a run, unless a jump of the clock counts as age.
const KEPT: &str = "/kept";
/// Its rules remove all non-current versions but the newest [`SPARED`].
const TRIMMED: &str = "/trimmed";
const SPARED: u64 = 2;
/// An hour, in simulated lifecycle days.
const LONG_DAYS: u32 = 7200;
const KEYS: [&str; 2] = ["a", "folder/b"];

/// The acknowledged versions, by path and number.
#[derive(Default)]
pub(super) struct Buckets(Mutex<BTreeMap<String, BTreeMap<u64, Content>>>);

fn setting(bucket: &str, setting: &str, value: &Value) -> Request {
    Request::post("/buckets/settings", &json!({"path": bucket, "setting": setting, "value": value}))
}

fn rules(bucket: &str) -> Value {
    let days = if bucket == KEPT { LONG_DAYS } else { 1 };
    let mut rule = json!({"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": days}});
    if bucket == TRIMMED {
        rule["NoncurrentVersionExpiration"]["NewerNoncurrentVersions"] = SPARED.into();
    } else {
        rule["Expiration"] = json!({"Days": days});
    }
    json!({"Rules": [rule]})
}

pub(super) async fn create(mut actor: Actor) -> Option<()> {
    let mut requests = Vec::new();
    for bucket in [LOCKED, KEPT, TRIMMED] {
        requests.push(Request::post("/mkdir", &json!({"path": bucket})));
        requests.push(setting(bucket, "versioning", &"Enabled".into()));
        requests.push(setting(bucket, "lifecycle", &rules(bucket)));
    }
    requests.push(setting(LOCKED, "object_lock", &json!({"Mode": "COMPLIANCE", "Days": 1})));
    for request in requests {
        let request = request.keyed(&mut actor.ledger());
        actor.insist(&request, u32::MAX).await?.ok()?;
    }
    Some(())
}

/// A request for a new version, and its content.
fn write(actor: &mut Actor, path: &str) -> (Request, Content) {
    let size = actor.random.u64(16..2000);
    let mut ledger = actor.ledger();
    let content = ledger.contents.generate(size);
    let request = Request::new(Method::PUT, format!("/write?path={path}&replace=true"));
    (request.uploading(ledger.contents.bytes(content)).keyed(&mut ledger), content)
}

impl Buckets {
    /// Changes the buckets, one request at a time, until `stop`.
    pub(super) async fn work(self: Arc<Self>, mut actor: Actor, stop: CancellationToken) {
        let longest_pause_ms = actor.stage.cluster.scenario.duration.as_millis() as u64 / 12;
        while stop.run_until_cancelled(sleep(millis(&mut actor.random, 0..=longest_pause_ms))).await.is_some() {
            let bucket = one_of(&mut actor.random, [LOCKED, KEPT, TRIMMED, TRIMMED]);
            let path = format!("{bucket}/{}", one_of(&mut actor.random, [KEYS[0], KEYS[0], KEYS[1]]));
            if actor.random.u8(..4) == 0 {
                let folder =
                    if bucket == LOCKED && actor.random.bool() { bucket.into() } else { format!("{bucket}/folder") };
                let target = if actor.random.bool() { path } else { folder };
                // A permanent delete purges the history, unless object lock refuses it.
                let permanently = bucket == LOCKED && actor.random.bool();
                let body = json!({"path": target, "recursive": true, "permanently": permanently});
                let request = Request::post("/delete", &body).keyed(&mut actor.ledger());
                actor.insist(&request, u32::MAX).await;
                continue;
            }
            let (request, content) = write(&mut actor, &path);
            if let Some(Ok(response)) = actor.insist(&request, u32::MAX).await
                && let Some(version) = response.json::<Stat>().and_then(|stat| stat.version)
            {
                lock(&self.0).entry(path).or_default().insert(version, content);
            }
        }
    }

    /// After the faults, finds and reads every acknowledged version that the rules must not have removed.
    pub(super) async fn audit(self: Arc<Self>, mut actor: Actor) {
        // Otherwise delete markers keep hiding these files from the REST API.
        _ = actor.tidy(setting(LOCKED, "lifecycle", &Value::Null)).await;
        if actor.may_have_forgotten() {
            return;
        }
        let acknowledged = std::mem::take(&mut *lock(&self.0));
        for (path, versions) in acknowledged {
            // A write revives a deleted name, with its history.
            let (request, _) = write(&mut actor, &path);
            _ = actor.tidy(request).await;
            let is_trimmed = path.starts_with(TRIMMED);
            let listed = settled_versions(&mut actor, &path, is_trimmed).await;
            let newest = listed.first().copied().unwrap_or_default();
            for (version, content) in versions {
                let is_kept = listed.contains(&version);
                let may_expire = is_trimmed && version + SPARED < newest;
                if !is_kept && !may_expire {
                    world::fail("versions are kept", format_args!("{path} has {listed:?}, but not version {version}"));
                }
                actor.ledger().count("bucket version", if is_kept { "kept" } else { "expired" });
                if is_kept && !is_trimmed && !actor.may_be_unreadable() {
                    let read =
                        actor.tidy(Request::new(Method::GET, format!("/read?path={path}&version={version}"))).await;
                    if !read.is_ok_and(|bytes| bytes == actor.ledger().contents.bytes(content)) {
                        world::fail("versions are kept", format_args!("version {version} of {path} lacks its bytes"));
                    }
                }
            }
        }
    }
}

/// The version numbers of a file, newest first, once the rules have removed what they must.
async fn settled_versions(actor: &mut Actor, path: &str, is_trimmed: bool) -> Vec<u64> {
    let deadline = world::now() + BOUND;
    loop {
        let page = actor.tidy(Request::new(Method::GET, format!("/versions?path={path}&limit={PAGE}"))).await;
        let page = page.ok().and_then(|body| serde_json::from_slice::<Versions>(&body).ok());
        let listed: Vec<u64> = page.into_iter().flat_map(|page| page.versions).map(|it| it.version).collect();
        if !is_trimmed || listed.len() as u64 <= SPARED + 1 {
            return listed;
        }
        if world::now() > deadline {
            world::fail("liveness", format_args!("lifecycle rules leave the versions {listed:?} of {path}"));
            return listed;
        }
        sleep(Duration::from_millis(250)).await;
    }
}
