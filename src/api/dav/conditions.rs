//! The header `If` (RFC 4918, section 10.4): lists of conditions, of which one has to hold, and by which clients show the tokens
//! of their locks.
//!
//! What holds is looked up before the change, and the list that held goes into its commit: the token that the client relies on,
//! and the version that it has seen. So nothing can come between.

use axum::http::{HeaderMap, StatusCode, Uri};

use super::error::Refusal;
use super::url::Place;
use crate::headers::condition::ETag;
use crate::http::request::precondition;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::LockToken;
use ringmaster_domain::query::{Standing, StandingLock};
use ringmaster_domain::terms::{LockProof, Precondition, Replace};
use ringmaster_protocol::problem::Code;

/// What tokens begin with here; what follows is the token as other doors tell it.
const TOKEN: &str = "urn:ringmaster:lock:";
/// More lists than any client has reason to send. Each may be about another entry, which is then looked for.
const MOST_LISTS: usize = 32;

pub(super) fn token_url(token: LockToken) -> String {
    format!("{TOKEN}{token}")
}

/// What a token shows. One that is not of this door opens nothing.
pub(super) fn proof_of(url: &str) -> LockProof {
    LockToken::proof_of(url.strip_prefix(TOKEN).unwrap_or(""))
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct List<'a> {
    /// The url of what it is about, where that is not what the request names.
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
    /// It is locked, and this is the lock's token.
    Locked(&'a str),
    /// The file is at this version: an entity tag with its quotes.
    Tagged(&'a str),
}

/// What a request has shown.
#[derive(Debug, Default)]
pub(super) struct Shown {
    /// The lock that the client relies on, on what the request names.
    pub(super) lock: Option<StandingLock>,
    /// The version that the client has seen.
    seen: Option<Precondition>,
    /// Whether the request names a file that is there.
    file: bool,
}

impl Shown {
    pub(super) fn proof(&self) -> Option<LockProof> {
        self.lock.as_ref().map(|lock| lock.proof)
    }

    /// The version that the client has seen, by `If-Match` or by `If`.
    pub(super) fn precondition(&self, headers: &HeaderMap) -> ApiResult<Option<Precondition>> {
        Ok(precondition(headers)?.or_else(|| self.seen.clone()))
    }

    /// What takes the place of a file that is there; a new one comes under no lock of its own.
    pub(super) fn replace(&self, headers: &HeaderMap) -> ApiResult<Replace> {
        Ok(Replace { precondition: self.precondition(headers)?, lock: self.proof().filter(|_| self.file) })
    }
}

/// Checks the conditions of a request, and has its caller show the tokens in them.
pub(super) async fn check(caller: Caller, place: &Place, headers: &HeaderMap) -> Result<(Caller, Shown), Refusal> {
    let Some(value) = headers.get("if") else { return Ok((caller, Shown::default())) };
    let lists = value.to_str().ok().and_then(parse);
    let lists = lists.ok_or_else(|| {
        ApiError::invalid(
            "the header If is not valid: send lists of lock tokens in <> and ETags in [], each list in ()",
        )
    })?;
    let tokens = lists.iter().flat_map(|list| &list.conditions).filter_map(|condition| match condition.is {
        State::Locked(token) => Some(proof_of(token)),
        State::Tagged(_) => None,
    });
    let caller = caller.showing(tokens);
    for list in &lists {
        let about = match list.about {
            None => Some(place.clone()),
            Some(url) => url.parse::<Uri>().ok().and_then(|uri| Place::of(uri.path()).ok()),
        };
        let standing = match &about {
            Some(about) => standing(&caller, about).await?,
            None => Standing::default(),
        };
        if list.holds(&standing) {
            let is_own = about.as_ref() == Some(place);
            return Ok((caller, if is_own { list.shown(standing) } else { Shown::default() }));
        }
    }
    Err(Refusal::new(
        StatusCode::PRECONDITION_FAILED,
        Code::VersionConflict,
        "no list of the header If holds: the lock has ended or is another one, or the file has changed; read it again, and lock it \
         anew",
    ))
}

/// What holds at a place. What is not there, or not to be seen, is neither locked nor at any version.
pub(super) async fn standing(caller: &Caller, place: &Place) -> ApiResult<Standing> {
    match caller.standing(place.at()).await {
        Err(error) if matches!(error.code, Code::NotFound | Code::Forbidden) => Ok(Standing::default()),
        standing => standing,
    }
}

impl List<'_> {
    fn holds(&self, standing: &Standing) -> bool {
        let tag = standing.etag.map(|tag| ETag { file_id: tag.file_id, version: tag.version }.to_string());
        self.conditions.iter().all(|condition| {
            let is = match condition.is {
                State::Locked(token) => standing.lock.as_ref().is_some_and(|lock| lock.proof == proof_of(token)),
                State::Tagged(wanted) => tag.as_deref() == Some(wanted),
            };
            is != condition.not
        })
    }

    /// What of a list that holds has to hold in the commit as well.
    fn shown(&self, standing: Standing) -> Shown {
        let says = |state: fn(State<'_>) -> bool| self.conditions.iter().any(|it| !it.not && state(it.is));
        let tag = standing.etag.filter(|_| says(|state| matches!(state, State::Tagged(_))));
        Shown {
            lock: standing.lock.filter(|_| says(|state| matches!(state, State::Locked(_)))),
            file: standing.etag.is_some(),
            seen: tag.map(|tag| Precondition { exists: false, one_of: vec![tag] }),
        }
    }
}

/// Nothing where it is not valid.
fn parse(text: &str) -> Option<Vec<List<'_>>> {
    let (mut rest, mut about, mut lists) = (text.trim(), None, Vec::new());
    while !rest.is_empty() {
        if let Some(tagged) = rest.strip_prefix('<') {
            // Either all lists are about something that is named, or none.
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
