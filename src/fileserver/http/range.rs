//! `Range` headers (RFC 9110, section 14). Only single byte ranges are supported.

use std::ops::Range;

use axum::http::{HeaderMap, header};
use ringmaster_protocol::range::HttpByteRange;

/// The range that a request asks for, or `None` for the whole blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RequestedBlobRange(Option<HttpByteRange>);

/// The range lies outside the blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UnsatisfiableBlobRange {
    pub(super) size: u64,
}

impl RequestedBlobRange {
    pub(super) const FULL: Self = Self(None);

    pub(super) fn parse(headers: &HeaderMap) -> Self {
        Self(headers.get(header::RANGE).and_then(|value| HttpByteRange::of_header(value.to_str().ok()?)))
    }

    /// The requested bytes of a blob of `size` bytes.
    pub(super) fn within(&self, size: u64) -> Result<Range<u64>, UnsatisfiableBlobRange> {
        self.0.map_or(Ok(0..size), |range| range.within(size).ok_or(UnsatisfiableBlobRange { size }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> RequestedBlobRange {
        let mut headers = HeaderMap::new();
        headers.insert(header::RANGE, text.parse().expect("a header value"));
        RequestedBlobRange::parse(&headers)
    }

    #[test]
    fn parses_single_ranges_and_ignores_others() {
        assert_eq!(parse("bytes=0-0").within(10), Ok(0..1));
        assert_eq!(parse("bytes=3-").within(10), Ok(3..10));
        assert_eq!(parse("bytes=3-99").within(10), Ok(3..10));
        assert_eq!(parse("bytes=-4").within(10), Ok(6..10));
        assert_eq!(parse("bytes=-40").within(10), Ok(0..10));
        assert_eq!(parse("bytes=10-").within(10), Err(UnsatisfiableBlobRange { size: 10 }));
        assert_eq!(parse("bytes=-0").within(10), Err(UnsatisfiableBlobRange { size: 10 }));
        assert_eq!(parse("bytes=0-").within(0), Err(UnsatisfiableBlobRange { size: 0 }));
        assert_eq!(parse("bytes=0-18446744073709551615").within(10), Ok(0..10));
        for ignored in ["bytes=5-4", "bytes=1-2,4-5", "lines=1-2", "bytes=", "bytes=-", "bytes=+1-2", "bytes=a-b"] {
            assert_eq!(parse(ignored), RequestedBlobRange::FULL, "{ignored}");
        }
    }

    #[test]
    fn fuzz_ranges() {
        ringmaster_testkit::fuzz::try_text(&["bytes=0-9", "bytes=-5", "bytes=3-"], |text| {
            let Ok(value) = text.parse() else { return };
            let requested = RequestedBlobRange::parse(&HeaderMap::from_iter([(header::RANGE, value)]));
            for size in [0, 1, 100, u64::MAX] {
                if let Ok(range) = requested.within(size) {
                    assert!(range.start <= range.end && range.end <= size);
                }
            }
        });
    }
}
