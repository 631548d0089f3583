//! After the faults: reads everything as part of the history, and cleans up. Every request must now succeed in time.

use std::time::Duration;

use http::Method;
use serde_json::json;

use super::actor::ClientActor;
use super::mix::{ClientActivity, SPARE_FILE, SPARE_FOLDER};
use super::request::{PAGE, WorkloadRequest};
use crate::world;
use ringmaster_history::operation::{
    BASE, CallOutcome, ModelCall, ModelPath, ModelReply, ModelWriteMode, ObservedItem,
};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::UploadList;

/// The time limit for one request, with its retries. It allows for an election, the return of file servers, and several
/// timeouts.
pub(super) const LIVENESS_BOUND: Duration = Duration::from_secs(60);

impl ClientActor {
    /// Reads every file, version and trashed item of the actor's own tree, and writes a file.
    pub(super) async fn audit(&mut self) {
        if self.context.mix.has(ClientActivity::Lock) {
            self.end_lock(ModelPath::BASE).await;
        }
        self.audit_folder(ModelPath::BASE).await;
        let has_trash = self.with_tree(|tree, _| !tree.history.rules.retention.trash.is_zero());
        if has_trash && let Some(ModelReply::Trash(trash)) = self.require(ModelCall::ListTrash).await {
            for (id, path) in trash {
                self.audit_trashed(id, if path.is_file() { SPARE_FILE } else { SPARE_FOLDER }).await;
            }
        }
        let content = self.ledger().contents.generate(100);
        self.require(ModelCall::Write(SPARE_FILE.into(), ModelWriteMode::CreateOrUpdate, content)).await;
    }

    /// `None` for a refusal, which the history judges.
    async fn require(&mut self, call: ModelCall) -> Option<ModelReply> {
        self.deadline = world::now() + LIVENESS_BOUND;
        match self.perform(call).await {
            CallOutcome::Success(reply) => return Some(reply),
            CallOutcome::Refused(_) => {}
            _ if matches!(call, ModelCall::Read(..)) && self.may_be_unreadable() => {}
            _ => world::fail(
                "liveness",
                format_args!("{call:?} of {:?} fails for {LIVENESS_BOUND:?} after the faults", self.user),
            ),
        }
        None
    }

    async fn audit_folder(&mut self, root: ModelPath) {
        let mut folders = vec![root];
        while let Some(folder) = folders.pop() {
            let Some(ModelReply::Items(listed)) = self.require(ModelCall::List(folder)).await else { continue };
            for ObservedItem { path, locked_by, .. } in listed {
                if locked_by.is_some() {
                    self.end_lock(path).await;
                }
                if path.is_file() { self.audit_file(path).await } else { folders.push(path) }
            }
        }
    }

    async fn audit_file(&mut self, path: ModelPath) {
        let current = self.require(ModelCall::Read(path, None)).await;
        let is_first = matches!(current, Some(ModelReply::Item(ObservedItem { version: Some((1, _)), .. })));
        if !is_first && let Some(ModelReply::Versions(versions)) = self.require(ModelCall::ListVersions(path)).await {
            for (version, _) in versions.into_iter().skip(1) {
                self.require(ModelCall::Read(path, Some(version))).await;
            }
        }
    }

    /// The bytes of a trashed item can be read only while it is restored.
    async fn audit_trashed(&mut self, id: u64, path: ModelPath) {
        if self.require(ModelCall::RestoreTrashed { id, to: Some(path) }).await.is_some() {
            if path.is_file() {
                self.audit_file(path).await
            } else {
                self.audit_folder(path).await
            }
            self.require(ModelCall::Delete { target: path.into(), recursive: true, permanently: false }).await;
        }
    }

    /// Waits for a short lock to expire, and breaks a long one.
    async fn end_lock(&mut self, path: ModelPath) {
        let (ttl, begun) = (self.context.mix.lock_ttl, world::now());
        while let Some(ModelReply::Item(ObservedItem { locked_by: Some(_), .. })) =
            self.require(ModelCall::Stat(path)).await
        {
            if world::now() > begun + LIVENESS_BOUND {
                return world::fail("liveness", format_args!("the lock on {path} of {:?} does not end", self.user));
            } else if ttl < self.context.cluster.scenario.duration / 2 {
                tokio::time::sleep(ttl / 2).await;
            } else {
                self.require(ModelCall::BreakLock(path)).await;
            }
        }
    }

    /// Ends the user's unfinished uploads, so that their data becomes garbage.
    pub(super) async fn end_uploads(&mut self) {
        let listed = self.send_unrecorded(WorkloadRequest::new(Method::GET, format!("/uploads?limit={PAGE}"))).await;
        let uploads = listed.ok().and_then(|body| serde_json::from_slice::<UploadList>(&body).ok());
        for upload in uploads.into_iter().flat_map(|page| page.uploads) {
            let id = upload.upload_id;
            if self.send_unrecorded(WorkloadRequest::new(Method::DELETE, format!("/uploads/{id}"))).await
                != Err(Code::ChangeUnderWay)
            {
                continue;
            }
            // An upload whose list of parts was accepted can only be completed.
            let (path, list) = (format!("/{id}"), self.ledger().part_lists.get(&id).cloned());
            let body = json!({"parts": list, "path": path});
            if self.send_unrecorded(WorkloadRequest::post(format!("/uploads/parts/{id}/complete"), &body)).await.is_ok()
            {
                _ = self
                    .send_unrecorded(WorkloadRequest::post("/delete", &json!({"path": path, "permanently": true})))
                    .await;
            }
        }
    }

    /// Deletes the actor's own tree and trash permanently.
    pub(super) async fn delete_everything(&mut self) {
        let body = json!({"path": BASE, "recursive": true, "permanently": true, "break_locks": true});
        _ = self.send_unrecorded(WorkloadRequest::post("/delete", &body)).await;
        _ = self.send_unrecorded(WorkloadRequest::post("/trash/empty", &json!({}))).await;
    }

    /// Sends a request that is not part of the history, and returns the body of its response.
    pub(super) async fn send_unrecorded(&mut self, request: WorkloadRequest) -> Result<Vec<u8>, Code> {
        self.deadline = world::now() + LIVENESS_BOUND;
        let may_fail = request.uri.ends_with("/complete") && self.may_be_unreadable();
        let result = self.send_until_decided(&request, if may_fail { 2 } else { u32::MAX }).await;
        if result.is_none() && !may_fail {
            self.fail("liveness", &request, format_args!("fails for {LIVENESS_BOUND:?} after the faults"));
        }
        result.unwrap_or(Err(Code::OutcomeUnknown)).map(|response| response.body)
    }
}
