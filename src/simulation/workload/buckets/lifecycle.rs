//! Writes and deletes in versioned buckets while lifecycle rules run, and the check that no acknowledged version is
//! lost.
//!
//! These requests use the REST API, whose idempotency keys make them safe to repeat.

use std::collections::BTreeMap;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::requests::{prepare, setting, write};
use crate::scenario::one_of;
use crate::workload::actor::ClientActor;
use crate::workload::audit::LIVENESS_BOUND;
use crate::workload::request::{PAGE, WorkloadRequest};
use crate::world;
use ringmaster_history::operation::Content;
use ringmaster_protocol::api::EntryInfo;
use ringmaster_protocol::versions::VersionList;

/// A bucket whose rules make everything due within a second, while object lock protects every version for longer than
/// any run.
const LOCKED: &str = "/locked";
/// A bucket whose rules make nothing due within a run, unless a jump of the clock counts as age.
const KEPT: &str = "/kept";
/// A bucket whose rules remove all non-current versions but the newest [`SPARED`].
const TRIMMED: &str = "/trimmed";
const SPARED: u64 = 2;
/// An hour, in simulated lifecycle days.
const LONG_DAYS: u32 = 7200;
/// Many lifecycle days, within which the rules normally remove all that is due.
const REWRITE_AFTER: Duration = Duration::from_secs(10);
const KEYS: [&str; 2] = ["a", "folder/b"];

/// The acknowledged versions, by path and number.
pub(in crate::workload) struct LifecycleWorkload(BTreeMap<String, BTreeMap<u64, Content>>);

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

impl LifecycleWorkload {
    pub(super) async fn create(actor: &mut ClientActor) -> Option<Self> {
        for bucket in [LOCKED, KEPT, TRIMMED] {
            prepare(actor, WorkloadRequest::post("/mkdir", &json!({"path": bucket}))).await?;
            prepare(actor, setting(bucket, "versioning", &"Enabled".into())).await?;
            prepare(actor, setting(bucket, "lifecycle", &rules(bucket))).await?;
        }
        prepare(actor, setting(LOCKED, "object_lock", &json!({"Mode": "COMPLIANCE", "Days": 1}))).await?;
        // An empty bucket can be deleted despite object lock, and the next write would create a plain folder of its
        // name.
        let path = format!("{LOCKED}/{}", KEYS[0]);
        let (request, content) = write(actor, &path);
        prepare(actor, request).await?;
        Some(Self([(path, [(1, content)].into())].into()))
    }

    pub(super) async fn step(&mut self, actor: &mut ClientActor) {
        let bucket = one_of(&mut actor.random, [LOCKED, KEPT, TRIMMED, TRIMMED]);
        let path = format!("{bucket}/{}", one_of(&mut actor.random, [KEYS[0], KEYS[0], KEYS[1]]));
        if actor.random.u8(..4) == 0 {
            let folder =
                if bucket == LOCKED && actor.random.bool() { bucket.into() } else { format!("{bucket}/folder") };
            let target = if actor.random.bool() { path } else { folder };
            // A permanent delete purges the history, unless object lock refuses it.
            let permanently = bucket == LOCKED && actor.random.bool();
            let body = json!({"path": target, "recursive": true, "permanently": permanently});
            let request = WorkloadRequest::post("/delete", &body).keyed(&mut actor.ledger());
            actor.send_until_decided(&request, u32::MAX).await;
            return;
        }
        let (request, content) = write(actor, &path);
        if let Some(Ok(response)) = actor.send_until_decided(&request, u32::MAX).await
            && let Some(version) = response.json::<EntryInfo>().and_then(|stat| stat.version)
        {
            self.0.entry(path).or_default().insert(version, content);
        }
    }

    /// After the faults, finds and reads every acknowledged version that the rules must not have removed.
    pub(super) async fn audit(self, actor: &mut ClientActor) {
        // Otherwise delete markers keep hiding these files from the REST API.
        _ = actor.send_unrecorded(setting(LOCKED, "lifecycle", &Value::Null)).await;
        if actor.may_have_forgotten() {
            return;
        }
        for (path, versions) in self.0 {
            // A write revives a deleted name, with its history.
            let (request, _) = write(actor, &path);
            _ = actor.send_unrecorded(request).await;
            let is_trimmed = path.starts_with(TRIMMED);
            let listed = settled_versions(actor, &path, is_trimmed).await;
            let newest = listed.first().copied().unwrap_or_default();
            for (version, content) in versions {
                let is_kept = listed.contains(&version);
                let may_expire = is_trimmed && version + SPARED < newest;
                if !is_kept && !may_expire {
                    world::fail("versions are kept", format_args!("{path} has {listed:?}, but not version {version}"));
                }
                actor.ledger().count("bucket version", if is_kept { "kept" } else { "expired" });
                if is_kept && !is_trimmed && !actor.may_be_unreadable() {
                    let read = actor
                        .send_unrecorded(WorkloadRequest::new(
                            Method::GET,
                            format!("/read?path={path}&version={version}"),
                        ))
                        .await;
                    if !read.is_ok_and(|bytes| bytes == actor.ledger().contents.bytes(content)) {
                        world::fail("versions are kept", format_args!("version {version} of {path} lacks its bytes"));
                    }
                }
            }
        }
    }
}

/// The version numbers of a file, newest first, once the rules have removed what they must.
async fn settled_versions(actor: &mut ClientActor, path: &str, is_trimmed: bool) -> Vec<u64> {
    let (deadline, mut next_writes) = (world::now() + LIVENESS_BOUND, world::now() + REWRITE_AFTER);
    loop {
        let page = actor
            .send_unrecorded(WorkloadRequest::new(Method::GET, format!("/versions?path={path}&limit={PAGE}")))
            .await;
        let page = page.ok().and_then(|body| serde_json::from_slice::<VersionList>(&body).ok());
        let listed: Vec<u64> = page.into_iter().flat_map(|page| page.versions).map(|it| it.version).collect();
        if !is_trimmed || listed.len() as u64 <= SPARED + 1 {
            return listed;
        }
        if world::now() > deadline {
            world::fail("liveness", format_args!("lifecycle rules leave the versions {listed:?} of {path}"));
            return listed;
        }
        // A version ages from the date of its successor, which a clock that was ahead may have put hours into the
        // future.
        if world::now() > next_writes {
            for _ in 0..=SPARED {
                let (request, _) = write(actor, path);
                _ = actor.send_unrecorded(request).await;
            }
            next_writes = world::now() + REWRITE_AFTER;
        }
        sleep(Duration::from_millis(250)).await;
    }
}
