//! Modification dates and date conditions (RFC 9110, sections 8.8.2 and 13.1.3). Dates have a resolution of one second,
//! so an ETag takes precedence when both are sent.

use std::time::{Duration, UNIX_EPOCH};

use axum::http::{HeaderMap, header};

use super::condition::ConditionOutcome;
use ringmaster_domain::WallTime;
use ringmaster_protocol::api::MTIME;

/// The end of the year 9999, the last second that an HTTP date can express.
const LAST_SECOND: u64 = 253_402_300_799;

/// Returns the modification time that the client sent. A malformed value is ignored, because it does not affect the
/// content.
pub(crate) fn mtime(headers: &HeaderMap) -> Option<WallTime> {
    headers.get(MTIME).and_then(|value| parse_seconds(value.to_str().ok()?))
}

/// Parses seconds since the Unix epoch, with an optional fraction.
pub(crate) fn parse_seconds(text: &str) -> Option<WallTime> {
    let (seconds, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
    let millis: String = fraction.chars().chain("000".chars()).take(3).collect();
    let (seconds, millis): (u64, u64) = (seconds.parse().ok()?, millis.parse().ok()?);
    seconds.checked_mul(1000)?.checked_add(millis).map(WallTime)
}

/// The value of `Last-Modified`.
pub(crate) fn http_date(at: WallTime) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs((at.0 / 1000).min(LAST_SECOND)))
}

/// Evaluates the date conditions of a read. `by_tag` is the outcome of its ETag conditions. An invalid date is ignored,
/// as the RFC requires.
pub(crate) fn evaluate(headers: &HeaderMap, by_tag: ConditionOutcome, modified_at: WallTime) -> ConditionOutcome {
    let date = |name| headers.get(name).and_then(|value| parse(value.to_str().ok()?));
    let changed_since = |seconds: u64| modified_at.0 / 1000 > seconds;
    if by_tag != ConditionOutcome::Proceed {
        return by_tag;
    }
    if !headers.contains_key(header::IF_MATCH) && date(header::IF_UNMODIFIED_SINCE).is_some_and(changed_since) {
        return ConditionOutcome::Failed;
    }
    // Require an equal date, not merely a later one. If an older file is moved to this path, the content changes
    // although its date goes back.
    let unchanged = date(header::IF_MODIFIED_SINCE) == Some(modified_at.0 / 1000);
    if !headers.contains_key(header::IF_NONE_MATCH) && unchanged {
        ConditionOutcome::NotModified
    } else {
        ConditionOutcome::Proceed
    }
}

/// The date of `If-Unmodified-Since` in seconds since the Unix epoch. An invalid date is ignored (RFC 9110, section
/// 13.1.4).
pub(crate) fn unmodified_since(headers: &HeaderMap) -> Option<u64> {
    parse(headers.get(header::IF_UNMODIFIED_SINCE)?.to_str().ok()?)
}

/// Seconds since the Unix epoch, from any of the three date formats of RFC 9110.
fn parse(text: &str) -> Option<u64> {
    Some(httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    const AT: WallTime = WallTime(784_111_777_999);
    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";

    fn of(pairs: &[(HeaderName, &str)], by_tag: ConditionOutcome) -> ConditionOutcome {
        let pairs = pairs.iter().map(|(name, value)| (name.clone(), value.parse().expect("a value")));
        evaluate(&pairs.collect(), by_tag, AT)
    }

    #[test]
    fn dates_have_second_precision() {
        assert_eq!(http_date(AT), DATE);
        assert_eq!(parse(DATE), Some(784_111_777));
        assert_eq!(parse("Sunday, 06-Nov-94 08:49:37 GMT"), Some(784_111_777));
        assert_eq!(http_date(WallTime(u64::MAX)), "Fri, 31 Dec 9999 23:59:59 GMT");
    }

    #[test]
    fn seconds_are_read_with_and_without_a_fraction() {
        assert_eq!(parse_seconds("12"), Some(WallTime(12_000)));
        assert_eq!(parse_seconds(" 12.5"), Some(WallTime(12_500)));
        assert_eq!(parse_seconds("12.123456789"), Some(WallTime(12_123)));
        for text in ["", "now", "-1", "1e9", "99999999999999999999", "1.x"] {
            assert_eq!(parse_seconds(text), None, "{text}");
        }
    }

    #[test]
    fn etag_conditions_override_date_conditions() {
        use header::{IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
        let before = "Sun, 06 Nov 1994 08:49:36 GMT";
        assert_eq!(of(&[], ConditionOutcome::Proceed), ConditionOutcome::Proceed);
        assert_eq!(of(&[(IF_MODIFIED_SINCE, DATE)], ConditionOutcome::Proceed), ConditionOutcome::NotModified);
        assert_eq!(of(&[(IF_MODIFIED_SINCE, before)], ConditionOutcome::Proceed), ConditionOutcome::Proceed);
        assert_eq!(
            of(&[(IF_MODIFIED_SINCE, "Sun, 06 Nov 1994 08:49:38 GMT")], ConditionOutcome::Proceed),
            ConditionOutcome::Proceed
        );
        assert_eq!(of(&[(IF_MODIFIED_SINCE, "yesterday")], ConditionOutcome::Proceed), ConditionOutcome::Proceed);
        assert_eq!(
            of(&[(IF_MODIFIED_SINCE, DATE), (IF_NONE_MATCH, "\"1-1\"")], ConditionOutcome::Proceed),
            ConditionOutcome::Proceed
        );
        assert_eq!(of(&[(IF_UNMODIFIED_SINCE, before)], ConditionOutcome::Proceed), ConditionOutcome::Failed);
        assert_eq!(of(&[(IF_UNMODIFIED_SINCE, DATE)], ConditionOutcome::Proceed), ConditionOutcome::Proceed);
        assert_eq!(
            of(&[(IF_UNMODIFIED_SINCE, before), (IF_MATCH, "*")], ConditionOutcome::Proceed),
            ConditionOutcome::Proceed
        );
        assert_eq!(of(&[(IF_MODIFIED_SINCE, before)], ConditionOutcome::NotModified), ConditionOutcome::NotModified);
    }

    #[test]
    fn fuzz_dates() {
        ringmaster_testkit::fuzz::try_text(&[DATE, "12.5", "Fri, 31 Dec 9999 23:59:59 GMT"], |text| {
            if let Some(at) = parse(text) {
                assert_eq!(parse(&http_date(WallTime(at * 1000))), Some(at));
            }
            drop(parse_seconds(text).map(http_date));
        });
    }
}
