//! Entity tags and the conditional headers (RFC 9110, sections 8.8.3 and 13).
//!
//! A file's tag is `"file_id-version"`, because version numbers repeat when a file is deleted and recreated. The tag is
//! always strong, since a version's bytes never change.

mod change;

use std::fmt;

use http::HeaderMap;
use http::header::{HeaderName, IF_MATCH, IF_NONE_MATCH, IF_RANGE};

pub(crate) use change::ExpectedEntry;
use ringmaster_domain::{FileId, Version};

/// More tags in one list than any client has reason to send.
const MAX_TAGS: usize = 64;

/// The tag of one version of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ETag {
    pub(crate) file_id: FileId,
    pub(crate) version: Version,
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}-{}\"", self.file_id, self.version)
    }
}

/// A tag as a client sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientETag {
    pub(crate) weak: bool,
    /// The text between the quotes.
    pub(crate) opaque: String,
}

impl ClientETag {
    /// Compares with `current` by the weak comparison: `W/"1"` and `"1"` are equal.
    fn matches_weakly(&self, current: ETag) -> bool {
        self.parsed() == Some(current)
    }

    fn parsed(&self) -> Option<ETag> {
        let (file, version) = self.opaque.split_once('-')?;
        let tag = ETag { file_id: FileId(file.parse().ok()?), version: Version(version.parse().ok()?) };
        // Accept only the exact format that `Display` writes, without a plus sign or leading zeros.
        (tag.to_string().trim_matches('"') == self.opaque).then_some(tag)
    }
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ETagCondition {
    /// `*`
    Any,
    List(Vec<ClientETag>),
}

/// A malformed conditional header. It is rejected, not ignored, because the client relies on it to prevent some
/// requests.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {0} header is not valid: send * or a list of entity tags in double quotes")]
pub(crate) struct InvalidConditionHeader(pub(crate) &'static str);

/// The conditions of one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestConditions {
    pub(crate) if_match: Option<ETagCondition>,
    pub(crate) if_none_match: Option<ETagCondition>,
}

/// The result of evaluating a request's conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConditionOutcome {
    Proceed,
    /// 304, for `GET` and `HEAD`.
    NotModified,
    /// 412.
    Failed,
}

impl RequestConditions {
    /// Parses the ETag conditions. The `dates` module handles date conditions.
    ///
    /// # Errors
    /// When a header is not valid.
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, InvalidConditionHeader> {
        Ok(Self {
            if_match: tags(headers, &IF_MATCH, "If-Match")?,
            if_none_match: tags(headers, &IF_NONE_MATCH, "If-None-Match")?,
        })
    }

    /// Evaluates the conditions in the order of RFC 9110, section 13.2.2. `current` is `None` if the file does not
    /// exist. `is_read` is true for `GET` and `HEAD`.
    pub(crate) fn evaluate(&self, current: Option<ETag>, is_read: bool) -> ConditionOutcome {
        let strong = |tag: &ClientETag| !tag.weak && current.is_some_and(|current| tag.matches_weakly(current));
        let weak = |tag: &ClientETag| current.is_some_and(|current| tag.matches_weakly(current));
        let matches = match &self.if_match {
            None => true,
            Some(ETagCondition::Any) => current.is_some(),
            Some(ETagCondition::List(list)) => list.iter().any(strong),
        };
        if !matches {
            return ConditionOutcome::Failed;
        }
        let excluded = match &self.if_none_match {
            None => false,
            Some(ETagCondition::Any) => current.is_some(),
            Some(ETagCondition::List(list)) => list.iter().any(weak),
        };
        match (excluded, is_read) {
            (false, _) => ConditionOutcome::Proceed,
            (true, true) => ConditionOutcome::NotModified,
            (true, false) => ConditionOutcome::Failed,
        }
    }
}

/// Whether the `Range` header applies: `If-Range` must be absent or equal the current tag. A date never matches,
/// because two versions written in the same second share it.
pub(crate) fn range_applies(headers: &HeaderMap, current: ETag) -> bool {
    let mut values = headers.get_all(IF_RANGE).iter();
    match (values.next(), values.next()) {
        (None, _) => true,
        (Some(value), None) => value.to_str().is_ok_and(|value| value.trim() == current.to_string()),
        (Some(_), Some(_)) => false,
    }
}

fn tags(
    headers: &HeaderMap,
    name: &HeaderName,
    display_name: &'static str,
) -> Result<Option<ETagCondition>, InvalidConditionHeader> {
    let mut lines = headers.get_all(name).iter().peekable();
    if lines.peek().is_none() {
        return Ok(None);
    }
    let mut found = Vec::new();
    let mut any = false;
    for line in lines {
        let line = String::from_utf8_lossy(line.as_bytes());
        let line = line.trim();
        if line == "*" {
            any = true;
        } else {
            list(line, &mut found).ok_or(InvalidConditionHeader(display_name))?;
        }
    }
    match (any, found.is_empty()) {
        (true, true) => Ok(Some(ETagCondition::Any)),
        (false, _) => Ok(Some(ETagCondition::List(found))),
        (true, false) => Err(InvalidConditionHeader(display_name)),
    }
}

/// Reads `#entity-tag`. A comma may stand inside the quotes, so the list cannot just be split.
///
/// A word without quotes is read as if it had them: Joplin sends `If-None-Match: JoplinIgnore-1` with every change.
fn list(mut rest: &str, into: &mut Vec<ClientETag>) -> Option<()> {
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        if rest.is_empty() {
            return Some(());
        }
        let (weak, quoted) = rest.strip_prefix("W/").map_or((false, rest), |rest| (true, rest));
        let (opaque, after) = match quoted.strip_prefix('"') {
            Some(inside) => inside.split_once('"')?,
            None => {
                let word = quoted.split_at(quoted.find([' ', '\t', ',']).unwrap_or(quoted.len()));
                // These are more likely a mistyped `*` or quote than part of a tag.
                (!word.0.is_empty() && !word.0.contains(['*', '\''])).then_some(word)?
            }
        };
        let valid = opaque.bytes().all(|byte| byte == 0x21 || (0x23..=0x7e).contains(&byte) || byte >= 0x80);
        rest = after.trim_start_matches([' ', '\t']);
        if !valid || into.len() >= MAX_TAGS || !(rest.is_empty() || rest.starts_with(',')) {
            return None;
        }
        into.push(ClientETag { weak, opaque: opaque.to_owned() });
    }
}

#[cfg(test)]
mod tests;
