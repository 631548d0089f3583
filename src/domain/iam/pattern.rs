//! Wildcard patterns. Matching never backtracks: the text before the first `*` and after the last is compared in place,
//! and each segment between two is searched once, from where the previous one ended.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::rows::{PatternPart, PolicyPattern};

/// Which characters of a policy's string are special.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PatternSyntax {
    pub wildcards: bool,
    /// `${...}`, which the language has since version 2012-10-17.
    pub variables: bool,
}

/// The values of the policy variables. An anonymous request has none, and matches no pattern that uses one.
pub(super) struct PolicyVariables<'a> {
    pub(super) name: &'a str,
    pub(super) id: String,
}

/// The cost that a variable adds to [`search_cost`].
const VARIABLE_COST: usize = 8;

/// Returns `None` for an unknown or unterminated variable.
pub fn compile_pattern(text: &str, syntax: PatternSyntax) -> Option<PolicyPattern> {
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some(first) = rest.chars().next() {
        rest = &rest[first.len_utf8()..];
        let part = match first {
            '*' if syntax.wildcards => PatternPart::AnyText,
            '?' if syntax.wildcards => PatternPart::AnyCharacter,
            '$' if syntax.variables && rest.starts_with('{') => {
                let (name, after) = rest[1..].split_once('}')?;
                rest = after;
                match name.to_ascii_lowercase().as_str() {
                    "aws:username" => PatternPart::UserName,
                    "aws:userid" => PatternPart::UserId,
                    "*" | "?" | "$" => PatternPart::Text(name.to_owned()),
                    _ => return None,
                }
            }
            _ => PatternPart::Text(first.to_string()),
        };
        match (parts.last_mut(), part) {
            (Some(PatternPart::Text(before)), PatternPart::Text(more)) => before.push_str(&more),
            (Some(PatternPart::AnyText), PatternPart::AnyText) => {}
            (_, part) => parts.push(part),
        }
    }
    Some(PolicyPattern { parts })
}

/// Whether the bucket part of a resource, which is the text before its first slash, can stand for this bucket.
pub fn may_match_bucket(pattern: &PolicyPattern, bucket: &str) -> bool {
    let widen = |part: &PatternPart| match part {
        PatternPart::UserName | PatternPart::UserId => PatternPart::AnyText,
        other => other.clone(),
    };
    matches(&PolicyPattern { parts: pattern.parts.iter().map(widen).collect() }, bucket, None)
}

pub(super) fn matches(pattern: &PolicyPattern, text: &str, variables: Option<&PolicyVariables<'_>>) -> bool {
    PatternMatcher { variables, searches: &SearchCache::default() }.matches(pattern, text)
}

/// The last searches of each pattern, for one policy and one requester. It never changes a result.
///
/// A search finds the earliest position by which the segments between the pattern's first and last `*` have all
/// matched. That position also gives the result for every prefix of the text. So one search serves all actions on one
/// key, and all folders of one path if the deepest is evaluated first.
#[derive(Default)]
pub(crate) struct SearchCache(RefCell<BTreeMap<*const PatternPart, Vec<CachedSearch>>>);

struct CachedSearch {
    text: String,
    end: Option<usize>,
}

/// Enough for the source and the target of a move, and their folders.
const SEARCHES_PER_PATTERN: usize = 4;

/// Shorter texts, such as the names of actions, are searched again.
pub(super) const MIN_CACHED_BYTES: usize = 48;

pub(super) struct PatternMatcher<'a> {
    pub(super) variables: Option<&'a PolicyVariables<'a>>,
    pub(super) searches: &'a SearchCache,
}

impl PatternMatcher<'_> {
    pub(super) fn matches(&self, pattern: &PolicyPattern, text: &str) -> bool {
        let (mut segments, variables) = (segments(pattern), self.variables);
        let Some(rest) = segments.next().and_then(|first| strip_start(first, text, variables)) else { return false };
        let Some(last) = segments.next_back() else { return rest.is_empty() };
        let Some(text) = strip_end(last, rest, variables) else { return false };
        let mut inner = segments.peekable();
        let is_cheap = inner.peek().is_none() || text.len() < MIN_CACHED_BYTES;
        let mut search = || inner.try_fold(text, |rest, segment| skip_past(segment, rest, variables));
        if is_cheap {
            return search().is_some();
        }
        let mut searches = self.searches.0.borrow_mut();
        let searches = searches.entry(pattern.parts.as_ptr()).or_default();
        if let Some(known) = searches.iter().find(|known| known.text.starts_with(text)) {
            return known.end.is_some_and(|end| end <= text.len());
        }
        let end = search().map(|rest| text.len() - rest.len());
        searches.truncate(SEARCHES_PER_PATTERN - 1);
        searches.insert(0, CachedSearch { text: text.to_owned(), end });
        end.is_some()
    }
}

/// The most comparisons that [`PatternMatcher::matches`] makes per character of the text. It is 0 for a pattern with at
/// most one `*`.
pub(super) fn search_cost(pattern: &PolicyPattern) -> usize {
    let part_cost = |part: &PatternPart| match part {
        PatternPart::Text(text) => text.len(),
        PatternPart::AnyText | PatternPart::AnyCharacter => 1,
        PatternPart::UserName | PatternPart::UserId => VARIABLE_COST,
    };
    let mut inner = segments(pattern);
    inner.next();
    inner.next_back();
    let costs = inner.map(|segment| match segment {
        [PatternPart::Text(_)] => 1,
        _ => segment.iter().map(part_cost).sum(),
    });
    costs.max().unwrap_or(0)
}

fn segments(pattern: &PolicyPattern) -> impl DoubleEndedIterator<Item = &[PatternPart]> {
    pattern.parts.split(|part| matches!(part, PatternPart::AnyText))
}

fn literal<'a>(part: &'a PatternPart, variables: Option<&'a PolicyVariables<'_>>) -> Option<&'a str> {
    match part {
        PatternPart::Text(text) => Some(text),
        PatternPart::UserName => variables.map(|variables| variables.name),
        PatternPart::UserId => variables.map(|variables| variables.id.as_str()),
        PatternPart::AnyText | PatternPart::AnyCharacter => None,
    }
}

fn strip_start<'t>(segment: &[PatternPart], text: &'t str, variables: Option<&PolicyVariables<'_>>) -> Option<&'t str> {
    segment.iter().try_fold(text, |rest, part| match part {
        PatternPart::AnyCharacter => rest.strip_prefix(|_: char| true),
        _ => rest.strip_prefix(literal(part, variables)?),
    })
}

fn strip_end<'t>(segment: &[PatternPart], text: &'t str, variables: Option<&PolicyVariables<'_>>) -> Option<&'t str> {
    segment.iter().try_rfold(text, |rest, part| match part {
        PatternPart::AnyCharacter => rest.strip_suffix(|_: char| true),
        _ => rest.strip_suffix(literal(part, variables)?),
    })
}

/// The text after the first occurrence of a segment.
fn skip_past<'t>(segment: &[PatternPart], text: &'t str, variables: Option<&PolicyVariables<'_>>) -> Option<&'t str> {
    match segment {
        [] => Some(text),
        // The standard library searches in linear time.
        [PatternPart::Text(needle)] => text.split_once(needle.as_str()).map(|(_, after)| after),
        _ => text.char_indices().find_map(|(at, _)| strip_start(segment, &text[at..], variables)),
    }
}
