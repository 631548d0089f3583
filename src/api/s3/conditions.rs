//! Rewrites the conditional headers of RFC 9110, section 13, into the narrower forms that s3s parses.

use std::time::{Duration, UNIX_EPOCH};

use http::{HeaderMap, HeaderValue, Method};
use jiff::fmt::rfc2822::DateTimeParser;
use s3s::dto::{ETagCondition, Timestamp, TimestampFormat};
use s3s::{S3Result, s3_error};

/// The headers with entity tags, and whether they use the weak comparison.
const ETAG_HEADERS: [(&str, bool); 4] = [
    ("if-match", false),
    ("if-none-match", true),
    ("x-amz-copy-source-if-match", false),
    ("x-amz-copy-source-if-none-match", true),
];
/// The headers with a date, and whether an invalid date is ignored, as the RFC demands. Otherwise it is passed on to
/// s3s, which refuses the request.
const DATE_HEADERS: [(&str, bool); 4] = [
    ("if-modified-since", true),
    ("if-unmodified-since", true),
    ("x-amz-copy-source-if-modified-since", false),
    ("x-amz-copy-source-if-unmodified-since", false),
];

/// Leaves at most one line for each condition: `*`, the tags that could match as `"a,b"`, or an IMF-fixdate.
pub(super) fn normalize(method: &Method, headers: &mut HeaderMap) {
    for (name, weak) in ETAG_HEADERS {
        let lines: Vec<_> = headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
        if lines.is_empty() {
            continue;
        }
        let list = lines.join(",");
        // SDKs send an empty header for an option that is not set, so it is removed. The exception is an empty
        // `If-Match` on a write, which is kept and makes the write fail.
        let is_unset = list.is_empty() && (weak || method.is_safe());
        let value = HeaderValue::from_str(&candidates(&list, weak)).unwrap_or(HeaderValue::from_static("\"\""));
        if is_unset {
            headers.remove(name);
        } else {
            headers.insert(name, value);
        }
    }
    for (name, ignore_invalid) in DATE_HEADERS {
        let mut lines = headers.get_all(name).iter();
        let Some(first) = lines.next() else { continue };
        let date = if lines.next().is_none() { date(first) } else { None };
        if let Some(date) = date {
            headers.insert(name, date);
        } else if ignore_invalid {
            headers.remove(name);
        }
    }
}

/// The normalized `If-Match` and `If-None-Match` of a write for which s3s has no such fields.
pub(super) fn of_destination(headers: &HeaderMap) -> S3Result<(Option<ETagCondition>, Option<ETagCondition>)> {
    let parse = |name: &str| {
        let parsed = headers.get(name).map(|value| ETagCondition::parse_http_header(value.as_bytes()));
        parsed.transpose().map_err(|_| s3_error!(InvalidArgument, "{name} must be an ETag or *"))
    };
    Ok((parse("if-match")?, parse("if-none-match")?))
}

/// Reduces a list of ETags to those that could match an object, joined as one quoted value, or to `*`. Like Amazon,
/// this accepts tags without quotes.
fn candidates(mut list: &str, weak: bool) -> String {
    let mut tags = Vec::new();
    loop {
        list = list.trim_start_matches([' ', '\t', ',']);
        if list.is_empty() {
            return format!("\"{}\"", tags.join(","));
        }
        let (is_weak, item) = list.strip_prefix("W/").map_or((false, list), |item| (true, item));
        let (tag, rest) = match item.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => item.split_once(',').unwrap_or((item, "")),
        };
        list = rest;
        let tag = tag.trim();
        // Some releases of minio-go put the wildcard in quotes.
        if tag == "*" && !is_weak {
            return "*".to_owned();
        }
        if (weak || !is_weak) && tag.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            tags.push(tag);
        }
    }
}

/// Reads the three formats of RFC 9110, and dates with a numeric zone.
fn date(value: &HeaderValue) -> Option<HeaderValue> {
    let text = value.to_str().ok()?;
    if Timestamp::parse(TimestampFormat::HttpDate, text).is_ok() {
        return Some(value.clone());
    }
    let with_zone = || {
        let seconds = DateTimeParser::new().parse_timestamp(text).ok()?.as_second();
        // httpdate panics before 1970, and no object is that old.
        Some(UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    };
    let time = httpdate::parse_http_date(text).ok().or_else(with_zone)?;
    HeaderValue::from_str(&httpdate::fmt_http_date(time)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATE: &str = "Sun, 06 Nov 1994 08:49:37 GMT";

    fn normalized(method: &Method, name: &'static str, lines: &[&str]) -> Option<String> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(name, HeaderValue::from_str(line).ok()?);
        }
        normalize(method, &mut headers);
        headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
    }

    #[test]
    fn lists_keep_the_tags_that_can_match() {
        let put = |name, lines: &[&str]| normalized(&Method::PUT, name, lines);
        assert_eq!(put("if-match", &["\"a\", W/\"b\"", "c-2"]).as_deref(), Some("\"a,c-2\""));
        assert_eq!(put("if-none-match", &["\"a\", W/\"b\""]).as_deref(), Some("\"a,b\""));
        assert_eq!(put("if-match", &["\"x,a\", \"ü\""]).as_deref(), Some("\"\""));
        assert_eq!(put("if-none-match", &["\"*\""]).as_deref(), Some("*"));
        assert_eq!(put("if-match", &[""]).as_deref(), Some("\"\""));
        assert_eq!(put("if-none-match", &[""]), None);
        assert_eq!(normalized(&Method::GET, "if-match", &[""]), None);
    }

    #[test]
    fn dates_are_read_in_every_format_and_ignored_when_invalid() {
        let get = |lines: &[&str]| normalized(&Method::GET, "if-modified-since", lines);
        for text in
            [DATE, "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994", "Sun, 6 Nov 1994 09:49:37 +0100"]
        {
            assert_eq!(get(&[text]).as_deref(), Some(DATE), "{text}");
        }
        assert_eq!(get(&["yesterday"]), None);
        assert_eq!(get(&[DATE, DATE]), None);
    }

    #[test]
    fn fuzz_s3s_parses_whatever_remains_of_malformed_conditions() {
        ringmaster_testkit::fuzz::try_text(&["\"a\", W/\"b\", c", "Sun, 6 Nov 1994 09:49:37 +0100"], |text| {
            if let Some(tags) = normalized(&Method::PUT, "if-match", &[text]) {
                assert!(tags.parse::<s3s::dto::ETagCondition>().is_ok(), "{tags}");
            }
            if let Some(date) = normalized(&Method::GET, "if-modified-since", &[text]) {
                assert!(Timestamp::parse(TimestampFormat::HttpDate, &date).is_ok(), "{date}");
            }
        });
    }
}
