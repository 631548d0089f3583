//! The `--range` option: `FIRST-LAST`, `FIRST-` or `-COUNT`, as in HTTP.

use ringmaster_client::ReadOptions;
use ringmaster_protocol::range::HttpByteRange;

/// Unlike a header, the option rejects empty ranges and numbers that overflow.
pub(super) fn parse(text: &str) -> Result<HttpByteRange, String> {
    let fits = text.split('-').all(|number| number.is_empty() || number.parse::<u64>().is_ok());
    HttpByteRange::parse(text)
        .filter(|range| {
            fits && !matches!(range, HttpByteRange::Last(0) | HttpByteRange::From { last: Some(u64::MAX), .. })
        })
        .ok_or_else(|| "expected a byte range such as 0-499, 500- or -500; the first byte is 0".to_owned())
}

/// The options that read `range` from a file with this size and ETag.
pub(super) fn read_options(range: HttpByteRange, size: u64, etag: Option<String>) -> ReadOptions {
    let (from, to) = match range {
        HttpByteRange::From { first, last } => (first, last.map(|last| last + 1)),
        HttpByteRange::Last(count) => (size.saturating_sub(count), None),
    };
    ReadOptions { from, to, if_match: etag, version: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_http_style_ranges() {
        assert_eq!(parse("0-499"), Ok(HttpByteRange::From { first: 0, last: Some(499) }));
        assert_eq!(parse("500-"), Ok(HttpByteRange::From { first: 500, last: None }));
        assert_eq!(parse("-500"), Ok(HttpByteRange::Last(500)));
        for text in ["", "-", "5", "5-4", "+1-2", "-0", "--5", "a-", "0-18446744073709551615"] {
            assert!(parse(text).is_err(), "{text:?}");
        }
        let read = read_options(HttpByteRange::Last(500), 300, None);
        assert_eq!((read.from, read.to), (0, None), "all of a smaller file");
    }
}
