//! The `If` header (RFC 4918, section 10.4). It contains lists of conditions, one of which must be true. Clients also
//! submit their lock tokens in it.
//!
//! The conditions are evaluated before the change. The commit checks the lock token and the version of the matching
//! list again, so no other change can intervene.

use axum::http::{HeaderMap, StatusCode};

use super::error::DavError;
use super::live::modified_at;
use super::url::{DavPath, split};
use crate::headers::condition::{ETag, ExpectedEntry};
use crate::http::conditional::expected_dated;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::LockToken;
use ringmaster_domain::query::{ActiveLock, PathLockState};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{Etag, LockProof, Precondition, ReplaceConditions};
use ringmaster_protocol::problem::Code;

/// The prefix of a WebDAV lock token. The remainder is the token as the other APIs report it.
const TOKEN_PREFIX: &str = "urn:ringmaster:lock:";
/// More lists than any client has reason to send. Each list may cost the lookup of another entry.
const MAX_LISTS: usize = 32;

pub(super) fn token_url(token: LockToken) -> String {
    format!("{TOKEN_PREFIX}{token}")
}

/// Converts a token URL to a lock proof. A token without the WebDAV prefix matches no lock.
pub(super) fn proof_of(url: &str) -> LockProof {
    LockToken::proof_of(url.strip_prefix(TOKEN_PREFIX).unwrap_or(""))
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct IfList<'a> {
    /// The URL of the resource that the list applies to. `None` means the request's target.
    resource: Option<&'a str>,
    conditions: Vec<IfCondition<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct IfCondition<'a> {
    not: bool,
    predicate: IfPredicate<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IfPredicate<'a> {
    /// The resource is locked with this token.
    Locked(&'a str),
    /// The file is at this version: an entity tag with its quotes.
    Tagged(&'a str),
}

/// The conditions of the matching `If` list, which the commit must check again.
#[derive(Debug, Default)]
pub(super) struct MatchedConditions {
    /// The lock on the request's target that the client relies on.
    pub(super) lock: Option<ActiveLock>,
    /// The file that the list was about, and the version at which its ETag conditions held.
    matched_etag: Option<(DavPath, Etag)>,
    /// Whether the request's target is an existing file.
    is_file: bool,
}

impl MatchedConditions {
    pub(super) fn proof(&self) -> Option<LockProof> {
        self.lock.as_ref().map(|lock| lock.proof)
    }

    /// The lock that a write relies on. A new file has no lock of its own.
    pub(super) fn proof_of_file(&self) -> Option<LockProof> {
        self.proof().filter(|_| self.is_file)
    }

    fn etag_at(&self, target: &DavPath) -> Option<Etag> {
        self.matched_etag.as_ref().filter(|(resource, _)| resource == target).map(|(_, tag)| *tag)
    }

    /// Returns the state that the commit requires of the request's target, according to `If` and the HTTP conditional
    /// headers.
    pub(super) async fn expected(
        &self,
        caller: &Caller,
        target: &DavPath,
        headers: &HeaderMap,
    ) -> ApiResult<ExpectedEntry> {
        let expected = expected_dated(caller, &target.file(), headers, modified_at).await?;
        Ok(match self.etag_at(target) {
            Some(tag) => expected.and_version(tag),
            None => expected,
        })
    }

    /// Evaluates the same conditions now, for a method whose command cannot carry them.
    pub(super) async fn require(&self, caller: &Caller, target: &DavPath, headers: &HeaderMap) -> ApiResult<()> {
        let expected = self.expected(caller, target, headers).await?;
        if expected == ExpectedEntry::Anything || expected.holds(try_stat(caller, target).await?.as_ref()) {
            return Ok(());
        }
        Err(ExpectedEntry::failed())
    }

    /// Returns the conditions that a copy or a move requires of its destination.
    pub(super) fn replacing(&self, destination: &DavPath) -> ReplaceConditions {
        let precondition = self.etag_at(destination).map(|tag| Precondition { exists: false, one_of: vec![tag] });
        ReplaceConditions { precondition, lock: None }
    }
}

/// Returns the entry at `target`, or `None` if it is missing or hidden from the caller.
pub(super) async fn try_stat(caller: &Caller, target: &DavPath) -> ApiResult<Option<Stat>> {
    match caller.stat(target.file()).await {
        Ok(stat) => Ok(Some(stat)),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Evaluates the `If` header, and attaches its lock tokens to the caller.
pub(super) async fn check(
    caller: Caller,
    target: &DavPath,
    headers: &HeaderMap,
) -> Result<(Caller, MatchedConditions), DavError> {
    let Some(value) = headers.get("if") else { return Ok((caller, MatchedConditions::default())) };
    let lists = std::str::from_utf8(value.as_bytes()).ok().and_then(parse);
    let lists = lists.ok_or_else(|| {
        ApiError::invalid(
            "the If header is not valid: send lists of lock tokens in <> and ETags in [], each list in ()",
        )
    })?;
    for list in &lists {
        let resource = match list.resource.map(|url| DavPath::of(split(url).1)) {
            None => Some(target.clone()),
            Some(Ok(resource)) => Some(resource.resolved(&caller).await?),
            Some(Err(_)) => None,
        };
        let state = match &resource {
            Some(resource) => lock_state(&caller, resource).await?,
            None => PathLockState::default(),
        };
        if list.holds(&state) {
            let tokens = tokens_to_submit(&caller, &lists, list, &state).await?;
            let caller = caller.with_lock_tokens(tokens);
            return Ok((
                caller,
                resource.map_or_else(MatchedConditions::default, |resource| list.to_matched(state, resource, target)),
            ));
        }
    }
    Err(DavError::new(
        StatusCode::PRECONDITION_FAILED,
        Code::VersionConflict,
        "no condition in the If header is met, because the lock or the file has changed: read the file again, and lock \
         it again",
    ))
}

/// Returns the tokens whose locks must last until the commit: those that the matching list confirmed, and any others
/// that are still valid. Another list or a `Not` may name a released lock without failing the request.
async fn tokens_to_submit(
    caller: &Caller,
    lists: &[IfList<'_>],
    matching: &IfList<'_>,
    state: &PathLockState,
) -> ApiResult<Vec<LockProof>> {
    let is_confirmed = |token: &LockProof| {
        matching.tokens().any(|named| named == *token) && state.locks.iter().any(|lock| lock.proof == *token)
    };
    let (mut tokens, others): (Vec<_>, Vec<_>) = lists.iter().flat_map(IfList::tokens).partition(is_confirmed);
    if !others.is_empty() {
        tokens.extend(caller.held_tokens(others).await?);
    }
    Ok(tokens)
}

/// Returns the locks and the ETag at `target`. A missing or inaccessible entry has neither.
pub(super) async fn lock_state(caller: &Caller, target: &DavPath) -> ApiResult<PathLockState> {
    match caller.path_state(target.at()).await {
        Err(error) if matches!(error.code, Code::NotFound | Code::Forbidden) => Ok(PathLockState::default()),
        lock_state => lock_state,
    }
}

impl IfList<'_> {
    fn tokens(&self) -> impl Iterator<Item = LockProof> {
        self.conditions.iter().filter_map(|condition| match condition.predicate {
            IfPredicate::Locked(token) => Some(proof_of(token)),
            IfPredicate::Tagged(_) => None,
        })
    }

    fn holds(&self, state: &PathLockState) -> bool {
        let tag = state.etag.map(|tag| ETag { file_id: tag.file_id, version: tag.version }.to_string());
        self.conditions.iter().all(|condition| {
            let is_true = match condition.predicate {
                IfPredicate::Locked(token) => state.locks.iter().any(|lock| lock.proof == proof_of(token)),
                IfPredicate::Tagged(wanted) => tag.as_deref() == Some(wanted),
            };
            is_true != condition.not
        })
    }

    /// Extracts the conditions of a matching list that the commit must check again.
    fn to_matched(&self, state: PathLockState, resource: DavPath, target: &DavPath) -> MatchedConditions {
        let is_target = resource == *target;
        let is_submitted = |lock: &ActiveLock| {
            let is_token = |predicate| matches!(predicate, IfPredicate::Locked(token) if proof_of(token) == lock.proof);
            is_target && self.conditions.iter().any(|it| !it.not && is_token(it.predicate))
        };
        let has_tag = self.conditions.iter().any(|it| matches!(it.predicate, IfPredicate::Tagged(_)));
        MatchedConditions {
            lock: state.locks.into_iter().find(is_submitted),
            is_file: is_target && state.etag.is_some(),
            matched_etag: state.etag.filter(|_| has_tag).map(|tag| (resource, tag)),
        }
    }
}

/// Parses the value of an `If` header. Returns `None` if it is invalid.
fn parse(text: &str) -> Option<Vec<IfList<'_>>> {
    let (mut rest, mut resource, mut lists) = (text.trim(), None, Vec::new());
    while !rest.is_empty() {
        if let Some(tagged) = rest.strip_prefix('<') {
            // Either every list has a resource tag, or none has.
            if resource.is_none() && !lists.is_empty() {
                return None;
            }
            let (url, after) = tagged.split_once('>')?;
            resource = Some(url);
            rest = after.trim_start();
        }
        let (conditions, after) = conditions(rest.strip_prefix('(')?)?;
        lists.push(IfList { resource, conditions });
        if lists.len() > MAX_LISTS {
            return None;
        }
        rest = after.trim_start();
    }
    (!lists.is_empty()).then_some(lists)
}

fn conditions(text: &str) -> Option<(Vec<IfCondition<'_>>, &str)> {
    let (mut rest, mut found) = (text.trim_start(), Vec::new());
    loop {
        if let Some(after) = rest.strip_prefix(')') {
            return (!found.is_empty()).then_some((found, after));
        }
        let negated = rest.get(..3).is_some_and(|negated| negated.eq_ignore_ascii_case("not"));
        if negated {
            rest = rest[3..].trim_start();
        }
        let predicate = if let Some(token) = rest.strip_prefix('<') {
            let (token, after) = token.split_once('>')?;
            rest = after;
            IfPredicate::Locked(token)
        } else {
            // A tag may have any bracket between its quotes.
            let tag = rest.strip_prefix('[')?;
            let end = tag.find('"')? + 1;
            let end = end + tag[end..].find('"')? + 1;
            rest = tag[end..].strip_prefix(']')?;
            IfPredicate::Tagged(&tag[..end])
        };
        found.push(IfCondition { not: negated, predicate });
        rest = rest.trim_start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    fn list<'a>(resource: Option<&'a str>, conditions: &[(bool, IfPredicate<'a>)]) -> IfList<'a> {
        IfList {
            resource,
            conditions: conditions
                .iter()
                .map(|(not, predicate)| IfCondition { not: *not, predicate: *predicate })
                .collect(),
        }
    }

    #[test]
    fn parses_rfc_4918_lists() {
        use IfPredicate::{Locked, Tagged};
        let (a, b) = (Locked("urn:a"), Tagged("\"1-2\""));
        assert_eq!(parse("(<urn:a> [\"1-2\"])"), Some(vec![list(None, &[(false, a), (false, b)])]));
        assert_eq!(
            parse(" (Not <urn:a>)([\"1-2\"]) "),
            Some(vec![list(None, &[(true, a)]), list(None, &[(false, b)])])
        );
        let tagged = parse("<http://n/dav/x> (<urn:a>) (not [\"1-2\"]) </dav/y>([\"]>)\"])");
        let (x, y) = (Some("http://n/dav/x"), Some("/dav/y"));
        let lists = vec![list(x, &[(false, a)]), list(x, &[(true, b)]), list(y, &[(false, Tagged("\"]>)\""))])];
        assert_eq!(tagged, Some(lists));
        assert_eq!(parse("([W/\"1-2\"])"), Some(vec![list(None, &[(false, Tagged("W/\"1-2\""))])]));
        for wrong in
            ["", "()", "(<urn:a>", "<urn:a>", "(<urn:a>) </x> (<urn:b>)", "([1-2])", "(Not)", "(no <urn:a>)", "x"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
        assert_eq!(parse(&"(<a>)".repeat(100)), None, "too many");
    }

    #[test]
    fn fuzz_if_header() {
        let valid = ["(<urn:a> [\"1-2\"]) (Not <urn:b>)", "<http://n/dav/x> (<urn:a>) </dav/y>([\"]>)\"])"];
        let written = |list: &IfList<'_>| {
            let resource = list.resource.map(|resource| format!("<{resource}>")).unwrap_or_default();
            let conditions = list.conditions.iter().map(|condition| {
                let not = if condition.not { "Not " } else { "" };
                match condition.predicate {
                    IfPredicate::Locked(token) => format!("{not}<{token}>"),
                    IfPredicate::Tagged(tag) => format!("{not}[{tag}]"),
                }
            });
            format!("{resource}({})", conditions.collect::<String>())
        };
        try_text(&valid, |text| {
            if let Some(lists) = parse(text) {
                assert_eq!(parse(&lists.iter().map(written).collect::<String>()), Some(lists));
            }
        });
    }
}
