//! The HTTP request for each call.

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::ledger::Ledger;
use ringmaster_history::operation::{Call, Mode, Path, Permission, Target, User};
use ringmaster_protocol::api::{IDEMPOTENCY_KEY, LOCK_TOKEN};

/// The largest page of a listing. No listing of a run needs a second one.
pub(super) const PAGE: u32 = 1000;

/// A request that can be sent to any node, any number of times.
#[derive(Clone)]
pub(super) struct Request {
    pub method: Method,
    /// The path and the query.
    pub uri: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
    /// The body is part of a file, and not JSON.
    pub is_upload: bool,
}

impl Request {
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

    pub(super) fn keyed(self, ledger: &mut Ledger) -> Self {
        self.header(IDEMPOTENCY_KEY, format!("key-{}", ledger.number()))
    }

    pub(super) fn has_key(&self) -> bool {
        self.headers.iter().any(|(name, _)| *name == IDEMPOTENCY_KEY)
    }

    /// Adds the target's `If-Match` and `Lock-Token`.
    pub(super) fn conditions(mut self, target: Target, ledger: &Ledger) -> Self {
        self.headers.extend(target.if_match.map(|etag| ("if-match", format!("{etag:?}"))));
        self.headers.extend(target.token.map(|token| (LOCK_TOKEN, ledger.tokens[&token].clone())));
        self
    }

    /// The single request that makes a call in the tree of `owner`. An upload that it begins is a multipart one.
    pub(super) fn of(call: Call, owner: User, ledger: &Ledger) -> Self {
        let owner = format!("{owner:?}");
        let query = |route: &str, path: Path, more: &str| format!("{route}?path={path}&owner={owner}{more}");
        let get = |route, path, more: &str| Self::new(Method::GET, query(route, path, more));
        let post = |route: &str, target: Target, mut body: Value| {
            (body["path"], body["owner"]) = (target.path.to_string().into(), owner.as_str().into());
            Self::post(route, &body).conditions(target, ledger)
        };
        match call {
            Call::Write(target, mode, content) => {
                let uri = match mode {
                    Mode::Create => query("/write", target.path, ""),
                    Mode::CreateOrUpdate => query("/write", target.path, "&replace=true"),
                    Mode::Update => query("/update", target.path, ""),
                };
                Self::new(Method::PUT, uri).conditions(target, ledger).uploading(ledger.contents.bytes(content))
            }
            Call::BeginUpload(target, mode) => post("/uploads/parts", target, json!({"update": mode == Mode::Update})),
            Call::Read(path, None) => get("/read", path, ""),
            Call::Read(path, Some(version)) => get("/read", path, &format!("&version={version}")),
            Call::Stat(path) => get("/stat", path, ""),
            Call::List(path) => get("/list", path, ""),
            Call::ListVersions(path) => get("/versions", path, ""),
            Call::ListTrash => Self::new(Method::GET, format!("/trash?limit={PAGE}")),
            Call::MakeFolder(path) => post("/mkdir", path.into(), json!({})),
            Call::Move { from, to } => {
                let body = json!({"from": from.path.to_string(), "to": to.to_string(), "owner": owner});
                Self::post("/move", &body).conditions(from, ledger)
            }
            Call::Copy { from, to, replace } => {
                post("/copy", from, json!({"to": to.to_string(), "to_owner": owner, "replace": replace}))
            }
            Call::Delete { target, recursive, permanently } => {
                post("/delete", target, json!({"recursive": recursive, "permanently": permanently}))
            }
            Call::RestoreVersion(target, version) => post("/versions/restore", target, json!({"version": version})),
            Call::RestoreTrashed { id, to } => {
                Self::post("/trash/restore", &json!({"file_id": id, "to": to.map(|to| to.to_string())}))
            }
            Call::EmptyTrash(None) => Self::post("/trash/empty", &json!({})),
            Call::EmptyTrash(Some(id)) => Self::post("/trash/empty", &json!({"file_id": id})),
            Call::Lock { path, ttl, deep, .. } => {
                let depth = if deep { "infinity" } else { "0" };
                post("/lock", path.into(), json!({"ttl_ms": ttl.as_millis(), "depth": depth}))
            }
            Call::Renew(token, ttl) => {
                Self::post("/renew", &json!({"lock_token": ledger.tokens[&token], "ttl_ms": ttl.as_millis()}))
            }
            Call::Unlock(token) => Self::post("/unlock", &json!({"lock_token": ledger.tokens[&token]})),
            Call::BreakLock(path) => post("/locks/break", path.into(), json!({})),
            Call::Share(path, user, permission) => {
                let permission = if permission == Permission::Write { "write" } else { "read" };
                post("/share", path.into(), json!({"username": format!("{user:?}"), "permission": permission}))
            }
            Call::Unshare(path, user) => post("/unshare", path.into(), json!({"username": format!("{user:?}")})),
            Call::LogOut => Self::post("/logout", &json!({})),
            Call::Checkpoint | Call::RollBack | Call::RaiseFloor(_) => unreachable!("{call:?} is not a request"),
        }
    }
}

/// The name under which a call is counted.
pub(super) const fn kind(call: Call) -> &'static str {
    match call {
        Call::Write(_, Mode::Update, _) => "update",
        Call::Write(..) => "write",
        Call::BeginUpload(..) => "begin upload",
        Call::Read(_, None) => "read",
        Call::Read(_, Some(_)) => "read version",
        Call::Stat(_) => "stat",
        Call::List(_) => "list",
        Call::MakeFolder(_) => "mkdir",
        Call::Move { to, .. } if to.is_file() => "move",
        Call::Move { .. } => "move folder",
        Call::Copy { .. } => "copy",
        Call::Delete { .. } => "delete",
        Call::ListVersions(_) => "list versions",
        Call::RestoreVersion(..) => "restore version",
        Call::ListTrash => "list trash",
        Call::RestoreTrashed { .. } => "restore from trash",
        Call::EmptyTrash(_) => "empty trash",
        Call::Lock { .. } => "lock",
        Call::Renew(..) => "renew",
        Call::Unlock(_) => "unlock",
        Call::BreakLock(_) => "break lock",
        Call::Share(..) => "share",
        Call::Unshare(..) => "unshare",
        Call::LogOut => "logout",
        Call::Checkpoint | Call::RollBack | Call::RaiseFloor(_) => "rollback",
    }
}
