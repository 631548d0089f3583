//! LOCK, UNLOCK and `lockdiscovery`. Locks belong to the directory service, so every API respects them. A lock is
//! exclusive or shared, and covers a file, a directory, or a directory with everything below it.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::body::text;
use super::change::check_parent;
use super::conditions::{MatchedConditions, lock_state, proof_of, token_url};
use super::error::{DavError, DavResult};
use super::request::{DavDepth, depth};
use super::url::DavPath;
use super::xml;
use crate::markup::escaped;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{LockParams, LockToken};
use ringmaster_domain::FilePath;
use ringmaster_domain::response::LockStat;
use ringmaster_protocol::problem::Code;

const LOCK_TOKEN: HeaderName = HeaderName::from_static("lock-token");
/// The maximum lock timeout, also granted if the client requests none or an infinite one. Clients refresh a lock before
/// it expires.
const MAX_TIMEOUT_SECS: u64 = 3600;
/// Maximum attempts to lock a path that other clients keep creating and deleting.
const MAX_ATTEMPTS: u32 = 4;

/// A lock as clients see it.
struct ActiveLockElement<'a> {
    depth: Option<ringmaster_domain::Depth>,
    shared: bool,
    /// The content of the `owner` element, as XML.
    owner: &'a str,
    seconds: u64,
    token: LockToken,
    root: String,
}

impl ActiveLockElement<'_> {
    fn element(&self) -> String {
        let depth = if self.depth == Some(ringmaster_domain::Depth::Infinity) { "infinity" } else { "0" };
        let scope = if self.shared { "shared" } else { "exclusive" };
        format!(
            "<D:activelock><D:locktype><D:write/></D:locktype><D:lockscope><D:{scope}/></D:lockscope>\
             <D:depth>{depth}</D:depth><D:owner>{}</D:owner><D:timeout>Second-{}</D:timeout>\
             <D:locktoken><D:href>{}</D:href></D:locktoken><D:lockroot><D:href>{}</D:href></D:lockroot></D:activelock>",
            self.owner,
            self.seconds,
            token_url(self.token),
            self.root
        )
    }

    fn response(&self, status: StatusCode) -> Response {
        let element = self.element();
        let xml = format!(
            "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n\
             <D:prop xmlns:D=\"DAV:\"><D:lockdiscovery>{element}</D:lockdiscovery></D:prop>\n"
        );
        let mut response = (status, xml).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml; charset=utf-8"));
        response
    }
}

/// Builds the value of `lockdiscovery` for an active lock. Only the lock's holder can use the token in it.
pub(super) fn lock_discovery(caller: &Caller, target: &DavPath, lock: &LockStat, path: &FilePath) -> String {
    let remaining_ms = lock.expires_at.0.saturating_sub(caller.node().clock.agreed_ms());
    // A lock acquired through another API has no owner description.
    let owner = if lock.note.is_empty() { escaped(&lock.owner) } else { xml::value(&lock.note) };
    ActiveLockElement {
        depth: lock.depth,
        shared: lock.shared,
        owner: &owner,
        seconds: remaining_ms / 1000,
        token: LockToken::of(caller, lock),
        root: target.href(path, lock.depth.is_some()),
    }
    .element()
}

pub(super) async fn lock(
    caller: &Caller,
    target: &DavPath,
    parts: &Parts,
    body: Body,
    matched: &MatchedConditions,
) -> DavResult {
    let seconds = timeout_secs(&parts.headers);
    let text = text(caller.node(), parts, body).await?;
    matched.require(caller, target, &parts.headers).await?;
    if text.trim().is_empty() {
        return renew(caller, target, seconds, matched).await;
    }
    let xml::DavLockInfo { owner, shared } = xml::lock_info(&text)?;
    let depth = match depth(&parts.headers)? {
        DavDepth::Zero => ringmaster_domain::Depth::Zero,
        DavDepth::Infinity => ringmaster_domain::Depth::Infinity,
        DavDepth::One => {
            let detail = "a directory is locked either alone or with all its contents: send Depth: 0 or infinity";
            return Err(ApiError::invalid(detail).into());
        }
    };
    let params = LockParams { ttl_ms: Some(seconds * 1000), depth, note: owner.clone(), shared };
    let (token, status, depth) = acquire(caller, target, &params).await?;
    // The entry may have changed between the first evaluation of the conditions and the commit of the lock.
    if status == StatusCode::OK
        && let Err(error) = matched.require(caller, target, &parts.headers).await
    {
        caller.unlock(proof_of(&token_url(token))).await?;
        return Err(error.into());
    }
    let root = target.href(target.path(), depth.is_some());
    let mut response = ActiveLockElement { depth, shared, owner: &owner, seconds, token, root }.response(status);
    let token_header = HeaderValue::from_str(&format!("<{}>", token_url(token))).map_err(ApiError::internal)?;
    response.headers_mut().insert(LOCK_TOKEN, token_header);
    Ok(response)
}

/// Locks the entry at `target`. If there is none, creates an empty file together with its lock.
async fn acquire(
    caller: &Caller,
    target: &DavPath,
    params: &LockParams,
) -> Result<(LockToken, StatusCode, Option<ringmaster_domain::Depth>), DavError> {
    for _ in 0..MAX_ATTEMPTS {
        match caller.stat(target.file()).await {
            Ok(stat) => {
                let (token, _) = caller.lock(target.file(), params.clone()).await?;
                return Ok((token, StatusCode::OK, stat.content.is_none().then_some(params.depth)));
            }
            Err(error) if error.code == Code::NotFound => check_parent(caller, target).await?,
            Err(error) => return Err(error.into()),
        }
        match caller.lock_new(target.at(), params.clone()).await {
            Ok(token) => return Ok((token, StatusCode::CREATED, None)),
            // Another client created the entry after the lookup.
            Err(error) if error.code == Code::AlreadyExists => {}
            Err(error) => return Err(error.into()),
        }
    }
    let detail = "the resource kept changing and was not locked: try again";
    Err(DavError::new(StatusCode::CONFLICT, Code::AlreadyExists, detail))
}

/// Handles a LOCK without a body, which refreshes an existing lock.
async fn renew(caller: &Caller, target: &DavPath, seconds: u64, matched: &MatchedConditions) -> DavResult {
    let Some(held) = &matched.lock else {
        let detail = "to refresh a lock, send its token in the If header; to create one, send a lockinfo body";
        return Err(ApiError::invalid(detail).into());
    };
    caller.renew(held.proof, Some(seconds * 1000)).await?;
    let owner = xml::value(&held.lock.note);
    let (depth, token) = (held.lock.depth, LockToken::of(caller, &held.lock));
    let root = target.href(&held.path, depth.is_some());
    Ok(ActiveLockElement { depth, shared: held.lock.shared, owner: &owner, seconds, token, root }
        .response(StatusCode::OK))
}

/// Handles UNLOCK. The request must name the lock's token and a resource that the lock covers.
pub(super) async fn unlock(
    caller: &Caller,
    target: &DavPath,
    headers: &HeaderMap,
    matched: &MatchedConditions,
) -> DavResult {
    matched.require(caller, target, headers).await?;
    let token = headers.get(LOCK_TOKEN).and_then(|value| value.to_str().ok());
    let token = token.and_then(|token| token.trim().strip_prefix('<')?.strip_suffix('>'));
    let token = token.ok_or_else(|| ApiError::invalid("the Lock-Token header is missing: send Lock-Token: <urn:…>"))?;
    let proof = proof_of(token);
    if lock_state(caller, target).await?.locks.iter().all(|lock| lock.proof != proof) {
        let detail = "the resource is not locked, or the lock token does not match: check lockdiscovery with PROPFIND";
        return Err(DavError::new(StatusCode::CONFLICT, Code::Locked, detail));
    }
    let to_forbidden = |error| DavError::remap(error, Code::Locked, StatusCode::FORBIDDEN);
    caller.unlock(proof).await.map_err(to_forbidden)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns the first valid duration in the `Timeout` header, limited to `MAX_TIMEOUT_SECS`.
fn timeout_secs(headers: &HeaderMap) -> u64 {
    let header_value = headers.get("timeout").and_then(|value| value.to_str().ok()).unwrap_or("");
    let requested = header_value.split(',').find_map(|one| one.trim().strip_prefix("Second-")?.parse::<u64>().ok());
    requested.unwrap_or(MAX_TIMEOUT_SECS).clamp(1, MAX_TIMEOUT_SECS)
}
