//! After the faults: reads everything as part of the history, and cleans up. Every request must now succeed in time.

use std::time::Duration;

use http::Method;
use serde_json::json;

use super::actor::Actor;
use super::mix::{Activity, SPARE_FILE, SPARE_FOLDER};
use super::request::{PAGE, Request};
use crate::world;
use ringmaster_history::operation::{BASE, Call, Mode, Outcome, Path, Reply, Seen};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::Uploads;

/// The time limit for one request, with its retries. It allows for an election, the return of file servers, and several
/// timeouts.
pub(super) const BOUND: Duration = Duration::from_secs(60);

impl Actor {
    /// Reads every file, version and trashed item of the actor's own tree, and writes a file.
    pub(super) async fn audit(&mut self) {
        if self.stage.mix.has(Activity::Lock) {
            self.end_lock(Path::BASE).await;
        }
        self.audit_folder(Path::BASE).await;
        let has_trash = self.with_tree(|tree, _| !tree.history.rules.retention.trash.is_zero());
        if has_trash && let Some(Reply::Trash(trash)) = self.require(Call::ListTrash).await {
            for (id, path) in trash {
                self.audit_trashed(id, if path.is_file() { SPARE_FILE } else { SPARE_FOLDER }).await;
            }
        }
        let content = self.ledger().contents.generate(100);
        self.require(Call::Write(SPARE_FILE.into(), Mode::CreateOrUpdate, content)).await;
    }

    /// `None` for a refusal, which the history judges.
    async fn require(&mut self, call: Call) -> Option<Reply> {
        self.deadline = world::now() + BOUND;
        match self.perform(call).await {
            Outcome::Success(reply) => return Some(reply),
            Outcome::Refused(_) => {}
            _ if matches!(call, Call::Read(..)) && self.may_be_unreadable() => {}
            _ => world::fail(
                "liveness",
                format_args!("{call:?} of {:?} fails for {BOUND:?} after the faults", self.user),
            ),
        }
        None
    }

    async fn audit_folder(&mut self, root: Path) {
        let mut folders = vec![root];
        while let Some(folder) = folders.pop() {
            let Some(Reply::Items(listed)) = self.require(Call::List(folder)).await else { continue };
            for Seen { path, locked_by, .. } in listed {
                if locked_by.is_some() {
                    self.end_lock(path).await;
                }
                if path.is_file() { self.audit_file(path).await } else { folders.push(path) }
            }
        }
    }

    async fn audit_file(&mut self, path: Path) {
        let current = self.require(Call::Read(path, None)).await;
        let is_first = matches!(current, Some(Reply::Item(Seen { version: Some((1, _)), .. })));
        if !is_first && let Some(Reply::Versions(versions)) = self.require(Call::ListVersions(path)).await {
            for (version, _) in versions.into_iter().skip(1) {
                self.require(Call::Read(path, Some(version))).await;
            }
        }
    }

    /// The bytes of a trashed item can be read only while it is restored.
    async fn audit_trashed(&mut self, id: u64, path: Path) {
        if self.require(Call::RestoreTrashed { id, to: Some(path) }).await.is_some() {
            if path.is_file() {
                self.audit_file(path).await
            } else {
                self.audit_folder(path).await
            }
            self.require(Call::Delete { target: path.into(), recursive: true, permanently: false }).await;
        }
    }

    /// Waits for a short lock to expire, and breaks a long one.
    async fn end_lock(&mut self, path: Path) {
        let (ttl, begun) = (self.stage.mix.lock_ttl, world::now());
        while let Some(Reply::Item(Seen { locked_by: Some(_), .. })) = self.require(Call::Stat(path)).await {
            if world::now() > begun + BOUND {
                return world::fail("liveness", format_args!("the lock on {path} of {:?} does not end", self.user));
            } else if ttl < self.stage.cluster.scenario.duration / 2 {
                tokio::time::sleep(ttl / 2).await;
            } else {
                self.require(Call::BreakLock(path)).await;
            }
        }
    }

    /// Ends the user's unfinished uploads, so that their data becomes garbage.
    pub(super) async fn end_uploads(&mut self) {
        let listed = self.tidy(Request::new(Method::GET, format!("/uploads?limit={PAGE}"))).await;
        let uploads = listed.ok().and_then(|body| serde_json::from_slice::<Uploads>(&body).ok());
        for upload in uploads.into_iter().flat_map(|page| page.uploads) {
            let id = upload.upload_id;
            if self.tidy(Request::new(Method::DELETE, format!("/uploads/{id}"))).await != Err(Code::ChangeUnderWay) {
                continue;
            }
            // An upload whose list of parts was accepted can only be completed.
            let (path, list) = (format!("/{id}"), self.ledger().part_lists.get(&id).cloned());
            let body = json!({"parts": list, "path": path});
            if self.tidy(Request::post(format!("/uploads/parts/{id}/complete"), &body)).await.is_ok() {
                _ = self.tidy(Request::post("/delete", &json!({"path": path, "permanently": true}))).await;
            }
        }
    }

    /// Deletes the actor's own tree and trash permanently.
    pub(super) async fn delete_everything(&mut self) {
        let body = json!({"path": BASE, "recursive": true, "permanently": true, "break_locks": true});
        _ = self.tidy(Request::post("/delete", &body)).await;
        _ = self.tidy(Request::post("/trash/empty", &json!({}))).await;
    }

    /// Sends a request that is not part of the history, and returns the body of its response.
    pub(super) async fn tidy(&mut self, request: Request) -> Result<Vec<u8>, Code> {
        self.deadline = world::now() + BOUND;
        let may_fail = request.uri.ends_with("/complete") && self.may_be_unreadable();
        let result = self.insist(&request, if may_fail { 2 } else { u32::MAX }).await;
        if result.is_none() && !may_fail {
            self.fail("liveness", &request, format_args!("fails for {BOUND:?} after the faults"));
        }
        result.unwrap_or(Err(Code::OutcomeUnknown)).map(|response| response.body)
    }
}
