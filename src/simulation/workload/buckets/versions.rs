//! S3's calls on single versions and delete markers, in a bucket with object lock and a lifecycle rule.
//!
//! The model knows the acknowledged versions. A response must agree with some value that each setting may have, and a
//! version may vanish only if a delete or the rule could have met it unlocked.

use http::Method;
use serde_json::json;

use super::register::UncertainRegister;
use super::requests::{close_signup, prepare, setting, with_content};
use super::s3::{ImportedKeyId, S3Reply, send};
use crate::scenario::one_of;
use crate::workload::actor::ClientActor;
use crate::workload::audit::LIVENESS_BOUND;
use crate::workload::exchange::WorkloadResponse;
use crate::workload::request::WorkloadRequest;
use crate::world;
use ringmaster_history::operation::Content;

const BUCKET: &str = "/vault";
const PATHS: [&str; 2] = ["/vault/a", "/vault/folder/b"];
const MANAGER: ImportedKeyId = ImportedKeyId("manager");
/// A key without the manage right.
const WRITER: ImportedKeyId = ImportedKeyId("writer");
const GOVERNANCE: ObjectLockModeName = Some("GOVERNANCE");
const COMPLIANCE: ObjectLockModeName = Some("COMPLIANCE");
/// Later than any clock of a run.
const RETAIN_UNTIL: &str = "2040-01-01T00:00:00Z";
/// A version has the tags `1` to `n`. The lifecycle rule removes non-current versions that have this one.
const EXPIRING_TAG: usize = 2;
const VERSION_ID: &str = "x-amz-version-id";

type ObjectLockModeName = Option<&'static str>;

pub(in crate::workload) struct VersionsWorkload {
    /// Oldest first.
    known: Vec<KnownVersion>,
    /// The paths that may get a version or a delete marker which the model does not know.
    uncertain: Vec<&'static str>,
}

#[derive(Debug, Default)]
struct KnownVersion {
    path: &'static str,
    id: String,
    /// `None` for a delete marker.
    content: Option<Content>,
    mode: UncertainRegister<ObjectLockModeName>,
    is_held: UncertainRegister<bool>,
    tags: UncertainRegister<usize>,
    is_public: UncertainRegister<bool>,
    /// For each delete with an unknown outcome, whether it bypasses governance. It may still arrive.
    pending_deletes: Vec<bool>,
    may_be_gone: bool,
    is_deleted: bool,
}

impl VersionsWorkload {
    pub(super) async fn create(actor: &mut ClientActor) -> Option<Self> {
        close_signup(actor).await?;
        MANAGER.import(actor, true).await?;
        WRITER.import(actor, false).await?;
        let create = WorkloadRequest::new(Method::PUT, BUCKET.into()).header("x-amz-bucket-object-lock-enabled", true);
        let mut failures = 0;
        while !matches!(send(actor, Some(MANAGER), &create).await, S3Reply::Done(_)) {
            actor.back_off(failures).await.then_some(())?;
            failures += 1;
        }
        let filter = json!({"Tag": {"Key": EXPIRING_TAG.to_string(), "Value": "set"}});
        let rule = json!({"Status": "Enabled", "Filter": filter, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}});
        prepare(actor, setting(BUCKET, "lifecycle", &json!({"Rules": [rule]}))).await?;
        Some(Self { known: Vec::new(), uncertain: Vec::new() })
    }

    pub(super) async fn step(&mut self, actor: &mut ClientActor) {
        let (path, choice) = (one_of(&mut actor.random, [PATHS[0], PATHS[0], PATHS[1]]), actor.random.u8(..16));
        let remaining = self.known.iter_mut().filter(|version| !version.is_deleted);
        let version = actor.random.choice(remaining.collect::<Vec<_>>());
        match (choice, version) {
            (0..4, Some(version)) => version.delete(actor).await,
            (4..9, Some(version)) if version.content.is_some() => version.change(actor).await,
            (9, Some(version)) => _ = version.read(actor, Some(WRITER)).await,
            (10, Some(version)) => _ = version.read(actor, None).await,
            (11, _) => self.read_current(actor, path).await,
            (12, _) => {
                self.add(
                    actor,
                    WorkloadRequest::new(Method::DELETE, path.into()),
                    KnownVersion { path, ..KnownVersion::default() },
                )
                .await
            }
            _ => self.put(actor, path).await,
        }
        self.known.iter_mut().for_each(KnownVersion::allow_for_deletes);
    }

    /// Reads every version, also the deleted ones, and the current one of each key.
    pub(super) async fn audit(self, actor: &mut ClientActor) {
        if actor.may_have_forgotten() {
            return;
        }
        for version in &self.known {
            actor.deadline = world::now() + LIVENESS_BOUND;
            let mut failures = 0;
            while !version.read(actor, Some(WRITER)).await && !actor.may_be_unreadable() {
                if !actor.back_off(failures).await {
                    return world::fail("liveness", format_args!("{version:?} cannot be read after the faults"));
                }
                failures += 1;
            }
        }
        for path in PATHS {
            self.read_current(actor, path).await;
        }
    }

    async fn put(&mut self, actor: &mut ClientActor, path: &'static str) {
        let (mode, is_held) =
            (one_of(&mut actor.random, [None, None, GOVERNANCE, COMPLIANCE]), actor.random.u8(..4) == 0);
        let (mut request, content) = with_content(actor, WorkloadRequest::new(Method::PUT, path.into()));
        if let Some(mode) = mode {
            request = request
                .header("x-amz-object-lock-mode", mode)
                .header("x-amz-object-lock-retain-until-date", RETAIN_UNTIL);
        }
        if is_held {
            request = request.header("x-amz-object-lock-legal-hold", "ON");
        }
        let (content, mode, is_held) = (Some(content), UncertainRegister::new(mode), UncertainRegister::new(is_held));
        self.add(actor, request, KnownVersion { path, content, mode, is_held, ..KnownVersion::default() }).await;
    }

    /// Sends a request that adds a version or a delete marker.
    async fn add(&mut self, actor: &mut ClientActor, request: WorkloadRequest, version: KnownVersion) {
        let reply = send(actor, Some(WRITER), &request).await;
        actor.ledger().count("S3 add version", reply.name());
        match &reply {
            S3Reply::Done(response) => {
                let id = response.header(VERSION_ID).unwrap_or_default();
                let is_new = !id.is_empty() && self.known.iter().all(|known| known.id != id);
                expect(actor, is_new, "version ids are unique", &request, &reply, &id);
                self.known.push(KnownVersion { id: id.to_owned(), ..version });
            }
            S3Reply::Unsent => {}
            S3Reply::Unknown => self.uncertain.push(version.path),
            _ => expect(actor, false, "S3 responses fit the versions", &request, &reply, &version),
        }
    }

    async fn read_current(&self, actor: &mut ClientActor, path: &'static str) {
        let request = WorkloadRequest::new(Method::GET, path.into());
        let reply = send(actor, Some(WRITER), &request).await;
        let latest = self.known.iter().rfind(|version| version.path == path && !version.is_deleted);
        if self.uncertain.contains(&path) || latest.is_some_and(|latest| latest.may_be_gone) {
            return;
        }
        let is_latest =
            |response: &WorkloadResponse| response.header(VERSION_ID) == latest.map(|latest| latest.id.as_str());
        let fits = match &reply {
            S3Reply::Done(response) => is_latest(response) && latest.is_some_and(|it| it.has_bytes(actor, response)),
            S3Reply::Missing(response) => is_latest(response) && latest.is_none_or(|latest| latest.content.is_none()),
            S3Reply::Denied | S3Reply::Marker => false,
            S3Reply::Unsent | S3Reply::Unknown => true,
        };
        expect(actor, fits, "the latest version is current", &request, &reply, &latest);
    }
}

impl KnownVersion {
    fn request(&self, method: Method, sub_resource: &str) -> WorkloadRequest {
        WorkloadRequest::new(method, format!("{}?{sub_resource}versionId={}", self.path, self.id))
    }

    fn may_be_unlocked(&self, bypass: bool) -> bool {
        self.is_held.may(|is_held| !is_held) && self.mode.may(|mode| is_released(*mode, bypass))
    }

    /// Follows every change of the model, because a late delete or the rule can act at any moment at which the lock is
    /// off.
    fn allow_for_deletes(&mut self) {
        let may_expire = self.tags.may(|tags| *tags >= EXPIRING_TAG) && self.may_be_unlocked(false);
        self.may_be_gone |= may_expire || self.pending_deletes.iter().any(|bypass| self.may_be_unlocked(*bypass));
    }

    async fn delete(&mut self, actor: &mut ClientActor) {
        let (key, bypass) = (one_of(&mut actor.random, [MANAGER, MANAGER, MANAGER, WRITER]), actor.random.bool());
        let request = bypassing(self.request(Method::DELETE, ""), bypass);
        let reply = send(actor, Some(key), &request).await;
        actor.ledger().count("S3 delete version", reply.name());
        match reply {
            // Deleting a version that does not exist succeeds.
            S3Reply::Done(_) => {
                let is_allowed = self.may_be_gone || (key == MANAGER && self.may_be_unlocked(bypass));
                expect(actor, is_allowed, "locked versions are kept", &request, &reply, self);
                (self.is_deleted, self.may_be_gone) = (true, true);
            }
            S3Reply::Unknown if key == MANAGER => self.pending_deletes.push(bypass),
            S3Reply::Unknown | S3Reply::Unsent => {}
            S3Reply::Denied | S3Reply::Missing(_) | S3Reply::Marker => {
                let is_unlocked =
                    self.is_held.must(|is_held| !is_held) && self.mode.must(|it| is_released(*it, bypass));
                let fits = matches!(reply, S3Reply::Denied) && (key == WRITER || !is_unlocked);
                expect(actor, fits, "S3 responses fit the versions", &request, &reply, self);
            }
        }
    }

    /// Changes the retain-until date, the legal hold, the tags or the ACL.
    async fn change(&mut self, actor: &mut ClientActor) {
        let (key, on) = (one_of(&mut actor.random, [MANAGER, MANAGER, WRITER]), actor.random.bool());
        let put = |name: &str, body: String| WorkloadRequest { body: body.into(), ..self.request(Method::PUT, name) };
        let (request, reply, (may_pass, must_pass)) = match actor.random.u8(..4) {
            0 => {
                let mode = one_of(&mut actor.random, [None, None, GOVERNANCE, COMPLIANCE]);
                let date =
                    mode.map(|mode| format!("<Mode>{mode}</Mode><RetainUntilDate>{RETAIN_UNTIL}</RetainUntilDate>"));
                let request =
                    bypassing(put("retention&", format!("<Retention>{}</Retention>", date.unwrap_or_default())), on);
                let allows =
                    |present: &ObjectLockModeName| *present == mode || is_released(*present, on && key == MANAGER);
                let verdict = (self.mode.may(allows), self.mode.must(allows));
                let reply = write(actor, key, &request, &mut self.mode, mode).await;
                (request, reply, verdict)
            }
            1 => {
                let status = if on { "ON" } else { "OFF" };
                let request = put("legal-hold&", format!("<LegalHold><Status>{status}</Status></LegalHold>"));
                let allows = |is_held: &bool| on || !is_held || key == MANAGER;
                let verdict = (self.is_held.may(allows), self.is_held.must(allows));
                let reply = write(actor, key, &request, &mut self.is_held, on).await;
                (request, reply, verdict)
            }
            2 => {
                let count = actor.random.usize(..=EXPIRING_TAG);
                let tags: String =
                    (1..=count).map(|tag| format!("<Tag><Key>{tag}</Key><Value>set</Value></Tag>")).collect();
                let request = put("tagging&", format!("<Tagging><TagSet>{tags}</TagSet></Tagging>"));
                let reply = write(actor, MANAGER, &request, &mut self.tags, count).await;
                (request, reply, (true, true))
            }
            _ => {
                let request =
                    put("acl&", String::new()).header("x-amz-acl", if on { "public-read" } else { "private" });
                let reply = write(actor, MANAGER, &request, &mut self.is_public, on).await;
                (request, reply, (true, true))
            }
        };
        let (check, fits) = match reply {
            S3Reply::Done(_) => ("object lock is not weakened", may_pass),
            S3Reply::Denied => ("S3 responses fit the versions", !must_pass),
            S3Reply::Missing(_) => ("versions are kept", self.may_be_gone),
            S3Reply::Marker => ("S3 responses fit the versions", false),
            S3Reply::Unsent | S3Reply::Unknown => return,
        };
        expect(actor, fits, check, &request, &reply, self);
    }

    /// Reads as the owner, or anonymously. Returns whether a node has responded.
    async fn read(&self, actor: &mut ClientActor, key: Option<ImportedKeyId>) -> bool {
        let request = self.request(Method::GET, "");
        let reply = send(actor, key, &request).await;
        actor.ledger().count("S3 read version", reply.name());
        let (check, fits) = match &reply {
            S3Reply::Done(_) | S3Reply::Marker if self.is_deleted => ("deleted versions stay deleted", false),
            S3Reply::Done(_) if key.is_none() && !self.is_public.may(|is_public| *is_public) => {
                ("denied requests fail", false)
            }
            S3Reply::Done(response) if !self.has_bytes(actor, response) => ("versions are kept", false),
            S3Reply::Done(response) => ("versions keep their settings", key.is_none() || self.has_settings(response)),
            S3Reply::Marker => ("versions are kept", self.content.is_none()),
            S3Reply::Missing(_) => ("versions are kept", self.may_be_gone),
            S3Reply::Denied => {
                let may_be_private = self.may_be_gone || self.is_public.may(|is_public| !is_public);
                ("S3 responses fit the versions", key.is_none() && may_be_private)
            }
            S3Reply::Unsent | S3Reply::Unknown => return false,
        };
        expect(actor, fits, check, &request, &reply, self);
        true
    }

    fn has_bytes(&self, actor: &ClientActor, response: &WorkloadResponse) -> bool {
        self.content.is_some_and(|content| actor.ledger().contents.bytes(content) == response.body)
    }

    fn has_settings(&self, response: &WorkloadResponse) -> bool {
        self.mode.may(|mode| *mode == response.header("x-amz-object-lock-mode"))
            && self.is_held.may(|is_held| *is_held == (response.header("x-amz-object-lock-legal-hold") == Some("ON")))
            && self.tags.may(|tags| *tags == response.number("x-amz-tagging-count").unwrap_or_default())
    }
}

/// Whether retention in this mode is absent or bypassed.
fn is_released(mode: ObjectLockModeName, bypass: bool) -> bool {
    mode.is_none() || (bypass && mode == GOVERNANCE)
}

fn bypassing(request: WorkloadRequest, bypass: bool) -> WorkloadRequest {
    if bypass { request.header("x-amz-bypass-governance-retention", true) } else { request }
}

/// Sends a request that gives one setting of a version a value.
async fn write<T>(
    actor: &mut ClientActor,
    key: ImportedKeyId,
    request: &WorkloadRequest,
    register: &mut UncertainRegister<T>,
    value: T,
) -> S3Reply {
    let reply = send(actor, Some(key), request).await;
    actor.ledger().count("S3 change version", reply.name());
    if matches!(reply, S3Reply::Done(_) | S3Reply::Unknown) {
        register.write(value, matches!(reply, S3Reply::Done(_)));
    }
    reply
}

/// The model does not follow an index that was rolled back or has lost rows.
fn expect(
    actor: &ClientActor,
    holds: bool,
    check: &str,
    request: &WorkloadRequest,
    reply: &S3Reply,
    model: &impl std::fmt::Debug,
) {
    if !holds && !actor.may_have_forgotten() {
        actor.fail(check, request, format_args!("the outcome is \"{}\", but the model has {model:?}", reply.name()));
    }
}
