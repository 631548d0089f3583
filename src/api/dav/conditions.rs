//! The `If` header (RFC 4918, section 10.4). It contains lists of conditions, one of which must be true. Clients also
//! submit their lock tokens in it.
//!
//! The conditions are evaluated before the change. The commit checks the lock token and the version of the matching
//! list again, so no other change can intervene.

use axum::http::{HeaderMap, StatusCode};

use super::error::Refusal;
use super::live::modified_at;
use super::url::{Place, split};
use crate::headers::condition::{ETag, Expected};
use crate::http::conditional::expected_dated;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::LockToken;
use ringmaster_domain::query::{Standing, StandingLock};
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{Etag, LockProof, Precondition, Replace};
use ringmaster_protocol::problem::Code;

/// The prefix of a WebDAV lock token. The remainder is the token as the other APIs report it.
const TOKEN: &str = "urn:ringmaster:lock:";
/// More lists than any client has reason to send. Each list may cost the lookup of another entry.
const MOST_LISTS: usize = 32;

pub(super) fn token_url(token: LockToken) -> String {
    format!("{TOKEN}{token}")
}

/// Converts a token URL to a lock proof. A token without the WebDAV prefix matches no lock.
pub(super) fn proof_of(url: &str) -> LockProof {
    LockToken::proof_of(url.strip_prefix(TOKEN).unwrap_or(""))
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct List<'a> {
    /// The URL of the resource that the list applies to. `None` means the request's target.
    about: Option<&'a str>,
    conditions: Vec<Condition<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Condition<'a> {
    not: bool,
    is: State<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State<'a> {
    /// The resource is locked with this token.
    Locked(&'a str),
    /// The file is at this version: an entity tag with its quotes.
    Tagged(&'a str),
}

/// The conditions of the matching `If` list, which the commit must check again.
#[derive(Debug, Default)]
pub(super) struct Shown {
    /// The lock on the request's target that the client relies on.
    pub(super) lock: Option<StandingLock>,
    /// The file that the list was about, and the version at which its ETag conditions held.
    seen: Option<(Place, Etag)>,
    /// Whether the request's target is an existing file.
    file: bool,
}

impl Shown {
    pub(super) fn proof(&self) -> Option<LockProof> {
        self.lock.as_ref().map(|lock| lock.proof)
    }

    /// The lock that a write relies on. A new file has no lock of its own.
    pub(super) fn proof_of_file(&self) -> Option<LockProof> {
        self.proof().filter(|_| self.file)
    }

    fn seen_at(&self, place: &Place) -> Option<Etag> {
        self.seen.as_ref().filter(|(about, _)| about == place).map(|(_, tag)| *tag)
    }

    /// Returns the state that the commit requires of the request's target, according to `If` and the HTTP conditional
    /// headers.
    pub(super) async fn expected(&self, caller: &Caller, place: &Place, headers: &HeaderMap) -> ApiResult<Expected> {
        let expected = expected_dated(caller, &place.file(), headers, modified_at).await?;
        Ok(match self.seen_at(place) {
            Some(tag) => expected.and_version(tag),
            None => expected,
        })
    }

    /// Evaluates the same conditions now, for a method whose command cannot carry them.
    pub(super) async fn require(&self, caller: &Caller, place: &Place, headers: &HeaderMap) -> ApiResult<()> {
        let expected = self.expected(caller, place, headers).await?;
        if expected == Expected::Anything || expected.holds(look(caller, place).await?.as_ref()) {
            return Ok(());
        }
        Err(Expected::failed())
    }

    /// Returns the conditions that a copy or a move requires of its destination.
    pub(super) fn replacing(&self, destination: &Place) -> Replace {
        let precondition = self.seen_at(destination).map(|tag| Precondition { exists: false, one_of: vec![tag] });
        Replace { precondition, lock: None }
    }
}

/// Returns the entry at `target`, or `None` if it is missing or hidden from the caller.
pub(super) async fn look(caller: &Caller, place: &Place) -> ApiResult<Option<Stat>> {
    match caller.stat(place.file()).await {
        Ok(stat) => Ok(Some(stat)),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Evaluates the `If` header, and attaches its lock tokens to the caller.
pub(super) async fn check(caller: Caller, place: &Place, headers: &HeaderMap) -> Result<(Caller, Shown), Refusal> {
    let Some(value) = headers.get("if") else { return Ok((caller, Shown::default())) };
    let lists = std::str::from_utf8(value.as_bytes()).ok().and_then(parse);
    let lists = lists.ok_or_else(|| {
        ApiError::invalid(
            "the If header is not valid: send lists of lock tokens in <> and ETags in [], each list in ()",
        )
    })?;
    for list in &lists {
        let about = match list.about.map(|url| Place::of(split(url).1)) {
            None => Some(place.clone()),
            Some(Ok(about)) => Some(about.resolved(&caller).await?),
            Some(Err(_)) => None,
        };
        let standing = match &about {
            Some(about) => standing(&caller, about).await?,
            None => Standing::default(),
        };
        if list.holds(&standing) {
            let tokens = tokens_to_show(&caller, &lists, list, &standing).await?;
            let caller = caller.showing(tokens);
            return Ok((caller, about.map_or_else(Shown::default, |about| list.shown(standing, about, place))));
        }
    }
    Err(Refusal::new(
        StatusCode::PRECONDITION_FAILED,
        Code::VersionConflict,
        "no condition in the If header is met, because the lock or the file has changed: read the file again, and lock \
         it again",
    ))
}

/// Returns the tokens whose locks must last until the commit: those that the matching list confirmed, and any others
/// that are still valid. Another list or a `Not` may name a released lock without failing the request.
async fn tokens_to_show(
    caller: &Caller,
    lists: &[List<'_>],
    holding: &List<'_>,
    standing: &Standing,
) -> ApiResult<Vec<LockProof>> {
    let is_confirmed = |token: &LockProof| {
        holding.tokens().any(|named| named == *token) && standing.locks.iter().any(|lock| lock.proof == *token)
    };
    let (mut tokens, others): (Vec<_>, Vec<_>) = lists.iter().flat_map(List::tokens).partition(is_confirmed);
    if !others.is_empty() {
        tokens.extend(caller.held_tokens(others).await?);
    }
    Ok(tokens)
}

/// Returns the locks and the ETag at `target`. A missing or inaccessible entry has neither.
pub(super) async fn standing(caller: &Caller, place: &Place) -> ApiResult<Standing> {
    match caller.standing(place.at()).await {
        Err(error) if matches!(error.code, Code::NotFound | Code::Forbidden) => Ok(Standing::default()),
        standing => standing,
    }
}

impl List<'_> {
    fn tokens(&self) -> impl Iterator<Item = LockProof> {
        self.conditions.iter().filter_map(|condition| match condition.is {
            State::Locked(token) => Some(proof_of(token)),
            State::Tagged(_) => None,
        })
    }

    fn holds(&self, standing: &Standing) -> bool {
        let tag = standing.etag.map(|tag| ETag { file_id: tag.file_id, version: tag.version }.to_string());
        self.conditions.iter().all(|condition| {
            let is = match condition.is {
                State::Locked(token) => standing.locks.iter().any(|lock| lock.proof == proof_of(token)),
                State::Tagged(wanted) => tag.as_deref() == Some(wanted),
            };
            is != condition.not
        })
    }

    /// Extracts the conditions of a matching list that the commit must check again.
    fn shown(&self, standing: Standing, about: Place, target: &Place) -> Shown {
        let is_target = about == *target;
        let names = |lock: &StandingLock| {
            let is_token = |is| matches!(is, State::Locked(token) if proof_of(token) == lock.proof);
            is_target && self.conditions.iter().any(|it| !it.not && is_token(it.is))
        };
        let has_tag = self.conditions.iter().any(|it| matches!(it.is, State::Tagged(_)));
        Shown {
            lock: standing.locks.into_iter().find(names),
            file: is_target && standing.etag.is_some(),
            seen: standing.etag.filter(|_| has_tag).map(|tag| (about, tag)),
        }
    }
}

/// Parses the value of an `If` header. Returns `None` if it is invalid.
fn parse(text: &str) -> Option<Vec<List<'_>>> {
    let (mut rest, mut about, mut lists) = (text.trim(), None, Vec::new());
    while !rest.is_empty() {
        if let Some(tagged) = rest.strip_prefix('<') {
            // Either every list has a resource tag, or none has.
            if about.is_none() && !lists.is_empty() {
                return None;
            }
            let (url, after) = tagged.split_once('>')?;
            about = Some(url);
            rest = after.trim_start();
        }
        let (conditions, after) = conditions(rest.strip_prefix('(')?)?;
        lists.push(List { about, conditions });
        if lists.len() > MOST_LISTS {
            return None;
        }
        rest = after.trim_start();
    }
    (!lists.is_empty()).then_some(lists)
}

fn conditions(text: &str) -> Option<(Vec<Condition<'_>>, &str)> {
    let (mut rest, mut found) = (text.trim_start(), Vec::new());
    loop {
        if let Some(after) = rest.strip_prefix(')') {
            return (!found.is_empty()).then_some((found, after));
        }
        let word = rest.get(..3).is_some_and(|word| word.eq_ignore_ascii_case("not"));
        if word {
            rest = rest[3..].trim_start();
        }
        let is = if let Some(token) = rest.strip_prefix('<') {
            let (token, after) = token.split_once('>')?;
            rest = after;
            State::Locked(token)
        } else {
            // A tag may have any bracket between its quotes.
            let tag = rest.strip_prefix('[')?;
            let end = tag.find('"')? + 1;
            let end = end + tag[end..].find('"')? + 1;
            rest = tag[end..].strip_prefix(']')?;
            State::Tagged(&tag[..end])
        };
        found.push(Condition { not: word, is });
        rest = rest.trim_start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    fn list<'a>(about: Option<&'a str>, conditions: &[(bool, State<'a>)]) -> List<'a> {
        List { about, conditions: conditions.iter().map(|(not, is)| Condition { not: *not, is: *is }).collect() }
    }

    #[test]
    fn lists_are_read_as_the_standard_has_them() {
        use State::{Locked, Tagged};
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
    fn conditions_that_are_bent() {
        let valid = ["(<urn:a> [\"1-2\"]) (Not <urn:b>)", "<http://n/dav/x> (<urn:a>) </dav/y>([\"]>)\"])"];
        let written = |list: &List<'_>| {
            let about = list.about.map(|about| format!("<{about}>")).unwrap_or_default();
            let conditions = list.conditions.iter().map(|condition| {
                let not = if condition.not { "Not " } else { "" };
                match condition.is {
                    State::Locked(token) => format!("{not}<{token}>"),
                    State::Tagged(tag) => format!("{not}[{tag}]"),
                }
            });
            format!("{about}({})", conditions.collect::<String>())
        };
        try_text(&valid, |text| {
            if let Some(lists) = parse(text) {
                assert_eq!(parse(&lists.iter().map(written).collect::<String>()), Some(lists));
            }
        });
    }
}
