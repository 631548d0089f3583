//! The HTTP request for each call.

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::ledger::WorkloadLedger;
use ringmaster_history::operation::{ModelCall, ModelPath, ModelPermission, ModelTarget, ModelWriteMode, User};
use ringmaster_protocol::api::{IDEMPOTENCY_KEY, LOCK_TOKEN};

/// The largest page of a listing. No listing of a run needs a second one.
pub(super) const PAGE: u32 = 1000;

/// A request that can be sent to any node, any number of times.
#[derive(Clone)]
pub(super) struct WorkloadRequest {
    pub method: Method,
    /// The path and the query.
    pub uri: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
    /// The body is part of a file, and not JSON.
    pub is_upload: bool,
}

impl WorkloadRequest {
    pub(super) const fn new(method: Method, uri: String) -> Self {
        Self { method, uri, headers: Vec::new(), body: Bytes::new(), is_upload: false }
    }

    pub(super) fn post(uri: impl Into<String>, body: &Value) -> Self {
        Self { body: body.to_string().into(), ..Self::new(Method::POST, uri.into()) }
    }

    pub(super) fn uploading(self, body: Bytes) -> Self {
        Self { body, is_upload: true, ..self }
    }

    pub(super) fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub(super) fn keyed(self, ledger: &mut WorkloadLedger) -> Self {
        self.header(IDEMPOTENCY_KEY, format!("key-{}", ledger.number()))
    }

    pub(super) fn has_key(&self) -> bool {
        self.headers.iter().any(|(name, _)| *name == IDEMPOTENCY_KEY)
    }

    /// Adds the target's `If-Match` and `Lock-Token`.
    pub(super) fn conditions(mut self, target: ModelTarget, ledger: &WorkloadLedger) -> Self {
        self.headers.extend(target.if_match.map(|etag| ("if-match", format!("{etag:?}"))));
        self.headers.extend(target.token.map(|token| (LOCK_TOKEN, ledger.tokens[&token].clone())));
        self
    }

    /// The single request that makes a call in the tree of `owner`. An upload that it begins is a multipart one.
    pub(super) fn of(call: ModelCall, owner: User, ledger: &WorkloadLedger) -> Self {
        let owner = format!("{owner:?}");
        let query = |route: &str, path: ModelPath, more: &str| format!("{route}?path={path}&owner={owner}{more}");
        let get = |route, path, more: &str| Self::new(Method::GET, query(route, path, more));
        let post = |route: &str, target: ModelTarget, mut body: Value| {
            (body["path"], body["owner"]) = (target.path.to_string().into(), owner.as_str().into());
            Self::post(route, &body).conditions(target, ledger)
        };
        match call {
            ModelCall::Write(target, mode, content) => {
                let uri = match mode {
                    ModelWriteMode::Create => query("/write", target.path, ""),
                    ModelWriteMode::CreateOrUpdate => query("/write", target.path, "&replace=true"),
                    ModelWriteMode::Update => query("/update", target.path, ""),
                };
                Self::new(Method::PUT, uri).conditions(target, ledger).uploading(ledger.contents.bytes(content))
            }
            ModelCall::BeginUpload(target, mode) => {
                post("/uploads/parts", target, json!({"update": mode == ModelWriteMode::Update}))
            }
            ModelCall::Read(path, None) => get("/read", path, ""),
            ModelCall::Read(path, Some(version)) => get("/read", path, &format!("&version={version}")),
            ModelCall::Stat(path) => get("/stat", path, ""),
            ModelCall::List(path) => get("/list", path, ""),
            ModelCall::ListVersions(path) => get("/versions", path, ""),
            ModelCall::ListTrash => Self::new(Method::GET, format!("/trash?limit={PAGE}")),
            ModelCall::MakeFolder(path) => post("/mkdir", path.into(), json!({})),
            ModelCall::Move { from, to } => {
                let body = json!({"from": from.path.to_string(), "to": to.to_string(), "owner": owner});
                Self::post("/move", &body).conditions(from, ledger)
            }
            ModelCall::Copy { from, to, replace } => {
                post("/copy", from, json!({"to": to.to_string(), "to_owner": owner, "replace": replace}))
            }
            ModelCall::Delete { target, recursive, permanently } => {
                post("/delete", target, json!({"recursive": recursive, "permanently": permanently}))
            }
            ModelCall::RestoreVersion(target, version) => {
                post("/versions/restore", target, json!({"version": version}))
            }
            ModelCall::RestoreTrashed { id, to } => {
                Self::post("/trash/restore", &json!({"file_id": id, "to": to.map(|to| to.to_string())}))
            }
            ModelCall::EmptyTrash(None) => Self::post("/trash/empty", &json!({})),
            ModelCall::EmptyTrash(Some(id)) => Self::post("/trash/empty", &json!({"file_id": id})),
            ModelCall::Lock { path, ttl, deep, .. } => {
                let depth = if deep { "infinity" } else { "0" };
                post("/lock", path.into(), json!({"ttl_ms": ttl.as_millis(), "depth": depth}))
            }
            ModelCall::Renew(token, ttl) => {
                Self::post("/renew", &json!({"lock_token": ledger.tokens[&token], "ttl_ms": ttl.as_millis()}))
            }
            ModelCall::Unlock(token) => Self::post("/unlock", &json!({"lock_token": ledger.tokens[&token]})),
            ModelCall::BreakLock(path) => post("/locks/break", path.into(), json!({})),
            ModelCall::Share(path, user, permission) => {
                let permission = if permission == ModelPermission::Write { "write" } else { "read" };
                post("/share", path.into(), json!({"username": format!("{user:?}"), "permission": permission}))
            }
            ModelCall::Unshare(path, user) => post("/unshare", path.into(), json!({"username": format!("{user:?}")})),
            ModelCall::LogOut => Self::post("/logout", &json!({})),
            ModelCall::Checkpoint | ModelCall::RollBack | ModelCall::RaiseFloor(_) => {
                unreachable!("{call:?} is not a request")
            }
        }
    }
}

/// The name under which a call is counted.
pub(super) const fn kind(call: ModelCall) -> &'static str {
    match call {
        ModelCall::Write(_, ModelWriteMode::Update, _) => "update",
        ModelCall::Write(..) => "write",
        ModelCall::BeginUpload(..) => "begin upload",
        ModelCall::Read(_, None) => "read",
        ModelCall::Read(_, Some(_)) => "read version",
        ModelCall::Stat(_) => "stat",
        ModelCall::List(_) => "list",
        ModelCall::MakeFolder(_) => "mkdir",
        ModelCall::Move { to, .. } if to.is_file() => "move",
        ModelCall::Move { .. } => "move folder",
        ModelCall::Copy { .. } => "copy",
        ModelCall::Delete { .. } => "delete",
        ModelCall::ListVersions(_) => "list versions",
        ModelCall::RestoreVersion(..) => "restore version",
        ModelCall::ListTrash => "list trash",
        ModelCall::RestoreTrashed { .. } => "restore from trash",
        ModelCall::EmptyTrash(_) => "empty trash",
        ModelCall::Lock { .. } => "lock",
        ModelCall::Renew(..) => "renew",
        ModelCall::Unlock(_) => "unlock",
        ModelCall::BreakLock(_) => "break lock",
        ModelCall::Share(..) => "share",
        ModelCall::Unshare(..) => "unshare",
        ModelCall::LogOut => "logout",
        ModelCall::Checkpoint | ModelCall::RollBack | ModelCall::RaiseFloor(_) => "rollback",
    }
}
