use http::HeaderValue;

use super::*;
use ringmaster_domain::terms::{Etag, Precondition};

const CURRENT: ETag = ETag { file_id: FileId(5), version: Version(3) };

fn conditions(lines: &[(HeaderName, &str)]) -> Result<RequestConditions, InvalidConditionHeader> {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.append(name, HeaderValue::from_str(value).expect("a header value"));
    }
    RequestConditions::of(&headers)
}

fn one_of(tags: &[(u64, u64)]) -> Option<ExpectedEntry> {
    let etag = |(file, version): &(u64, u64)| Etag { file_id: FileId(*file), version: Version(*version) };
    Some(ExpectedEntry::Present(Precondition { exists: false, one_of: tags.iter().map(etag).collect() }))
}

fn if_match(value: &str) -> RequestConditions {
    conditions(&[(IF_MATCH, value)]).expect(value)
}

fn if_none_match(value: &str) -> RequestConditions {
    conditions(&[(IF_NONE_MATCH, value)]).expect(value)
}

#[test]
fn a_tag_names_file_and_version() {
    assert_eq!(CURRENT.to_string(), "\"5-3\"");
}

#[test]
fn if_match_compares_strongly() {
    for value in ["\"5-3\"", "\"5-2\", \"5-3\"", " \"x\" ,, \"5-3\" ,", "*", "\"a,b\",\"5-3\""] {
        assert_eq!(if_match(value).evaluate(Some(CURRENT), false), ConditionOutcome::Proceed, "{value}");
        assert_eq!(if_match(value).evaluate(Some(CURRENT), true), ConditionOutcome::Proceed, "{value}");
        assert_eq!(if_match(value).evaluate(None, false), ConditionOutcome::Failed, "{value}");
    }
    for value in ["W/\"5-3\"", "\"5-2\"", "\"4-3\"", "\"\"", "\"05-3\"", "\"+5-3\"", "\"5-3-\"", "\"5-3,\""] {
        assert_eq!(if_match(value).evaluate(Some(CURRENT), false), ConditionOutcome::Failed, "{value}");
        assert_eq!(if_match(value).evaluate(Some(CURRENT), true), ConditionOutcome::Failed, "{value}");
    }
}

#[test]
fn if_none_match_compares_weakly() {
    for value in ["\"5-3\"", "W/\"5-3\"", "*", "\"1-1\", W/\"5-3\""] {
        assert_eq!(if_none_match(value).evaluate(Some(CURRENT), true), ConditionOutcome::NotModified, "{value}");
        assert_eq!(if_none_match(value).evaluate(Some(CURRENT), false), ConditionOutcome::Failed, "{value}");
        assert_eq!(if_none_match(value).evaluate(None, false), ConditionOutcome::Proceed, "{value}");
    }
    assert_eq!(if_none_match("\"5-2\"").evaluate(Some(CURRENT), true), ConditionOutcome::Proceed);
}

#[test]
fn if_match_is_decided_first() {
    let both = conditions(&[(IF_MATCH, "\"5-2\""), (IF_NONE_MATCH, "\"5-3\"")]).expect("valid");
    assert_eq!(both.evaluate(Some(CURRENT), true), ConditionOutcome::Failed);
}

#[test]
fn several_lines_are_one_list() {
    let two = conditions(&[(IF_MATCH, "\"5-2\""), (IF_MATCH, "\"5-3\"")]).expect("valid");
    assert_eq!(two.evaluate(Some(CURRENT), false), ConditionOutcome::Proceed);
    assert_eq!(two.expected(None), one_of(&[(5, 2), (5, 3)]));
}

#[test]
fn conditions_are_translated_for_the_commit_where_possible() {
    assert_eq!(RequestConditions::default().expected(None), Some(ExpectedEntry::Anything));
    let exists = Some(ExpectedEntry::Present(Precondition { exists: true, one_of: Vec::new() }));
    assert_eq!(if_match("*").expected(Some(1)), exists, "If-Match overrides the date");
    assert_eq!(if_match("\"abc\", W/\"5-3\"").expected(None), one_of(&[]));
    assert_eq!(if_match("").expected(None), one_of(&[]));
    assert_eq!(if_none_match("*").expected(Some(1)), Some(ExpectedEntry::Absent));
    for foreign in ["JoplinIgnore-1", "\"x\", W/\"y\"", ""] {
        assert_eq!(if_none_match(foreign).expected(None), Some(ExpectedEntry::Anything), "{foreign}");
    }
    let both = |excluded| conditions(&[(IF_MATCH, "\"5-2\", \"5-3\""), (IF_NONE_MATCH, excluded)]).expect("valid");
    assert_eq!(both("W/\"5-3\"").expected(None), one_of(&[(5, 2)]));
    assert_eq!(both("*").expected(None), one_of(&[]));
    assert_eq!(if_none_match("\"5-3\"").expected(None), None);
    assert_eq!(RequestConditions::default().expected(Some(1)), None);
}

#[test]
fn a_tag_without_quotes_is_still_compared() {
    assert_eq!(if_match("x, 5-3").evaluate(Some(CURRENT), false), ConditionOutcome::Proceed);
    assert_eq!(if_match("5-2").evaluate(Some(CURRENT), false), ConditionOutcome::Failed);
    assert_eq!(if_none_match("5-3").evaluate(Some(CURRENT), false), ConditionOutcome::Failed);
}

#[test]
fn a_version_from_the_if_header_narrows_the_other_conditions() {
    let seen = Etag { file_id: FileId(5), version: Version(3) };
    let narrowed = |read: RequestConditions| read.expected(None).map(|expected| expected.and_version(seen));
    assert_eq!(narrowed(if_match("*")), one_of(&[(5, 3)]));
    assert_eq!(narrowed(if_match("\"5-2\"")), one_of(&[]));
    assert_eq!(narrowed(if_none_match("*")), one_of(&[]));
}

#[test]
fn rejects_invalid_conditions() {
    for value in ["5-3\"", "\"5-3", "\"5-3\" \"5-4\"", "w/\"5-3\"", "*, \"5-3\"", "'5-3'", "\"a b\"", "a b", "W/"] {
        assert_eq!(conditions(&[(IF_MATCH, value)]), Err(InvalidConditionHeader("If-Match")), "{value}");
        assert_eq!(conditions(&[(IF_NONE_MATCH, value)]), Err(InvalidConditionHeader("If-None-Match")), "{value}");
    }
    let many = vec!["\"1-1\""; MAX_TAGS + 1].join(",");
    assert!(conditions(&[(IF_MATCH, &many)]).is_err());
    assert!(conditions(&[(IF_MATCH, &many[6..])]).is_ok());
}

#[test]
fn if_range_matches_only_the_current_etag() {
    let mut headers = HeaderMap::new();
    assert!(range_applies(&headers, CURRENT));
    for (value, applies) in [
        ("\"5-3\"", true),
        ("W/\"5-3\"", false),
        ("\"5-2\"", false),
        ("*", false),
        ("Wed, 21 Oct 2015 07:28:00 GMT", false),
    ] {
        headers.insert(IF_RANGE, HeaderValue::from_static(value));
        assert_eq!(range_applies(&headers, CURRENT), applies, "{value}");
    }
}

#[test]
fn fuzz_etags() {
    ringmaster_testkit::fuzz::try_bytes(&["\"5-3\", W/\"5-2\"", "*"], |bytes| {
        let Ok(value) = HeaderValue::from_bytes(bytes) else { return };
        let headers =
            HeaderMap::from_iter([(IF_MATCH, value.clone()), (IF_NONE_MATCH, value.clone()), (IF_RANGE, value)]);
        range_applies(&headers, CURRENT);
        let Ok(read) = RequestConditions::of(&headers) else { return };
        read.evaluate(Some(CURRENT), true);
        read.expected(None);
        if let Some(ETagCondition::List(tags)) = &read.if_match {
            let written = tags.iter().map(|tag| format!("{}\"{}\"", if tag.weak { "W/" } else { "" }, tag.opaque));
            assert_eq!(if_match(&written.collect::<Vec<_>>().join(", ")).if_match, read.if_match);
        }
    });
}
