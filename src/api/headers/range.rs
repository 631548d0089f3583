//! The `Range` header (RFC 9110, section 14).

use std::ops::Range;

use ringmaster_protocol::range::HttpByteRange;

/// The bytes of a file to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RangeSelection {
    /// The entire file, with 200.
    Full,
    /// These bytes, with 206. Never empty.
    Part(Range<u64>),
    /// The range is outside the file: 416 with `Content-Range: bytes */size`.
    Unsatisfiable,
}

/// Reads a `Range` header against the `size` of the file in bytes.
///
/// A header that is invalid, uses another unit than bytes, or has several ranges is ignored, as RFC 9110 allows, and
/// the entire file is sent. Multipart responses are not worth supporting: clients that resume or read in parallel send
/// one range at a time.
pub(crate) fn select_range(header: &str, size: u64) -> RangeSelection {
    match HttpByteRange::of_header(header) {
        None => RangeSelection::Full,
        Some(HttpByteRange::Last(1..)) if size == 0 => RangeSelection::Full,
        Some(range) => range.within(size).map_or(RangeSelection::Unsatisfiable, RangeSelection::Part),
    }
}

/// The value of `Content-Range` for a 206.
pub(crate) fn content_range(part: &Range<u64>, size: u64) -> String {
    format!("bytes {}-{}/{size}", part.start, part.end.saturating_sub(1))
}

/// The value of `Content-Range` for a 416.
pub(crate) fn unsatisfied_range(size: u64) -> String {
    format!("bytes */{size}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_range_is_served() {
        for (header, part) in [
            ("bytes=0-0", 0..1),
            ("bytes=0-99", 0..100),
            ("bytes=0-100", 0..100),
            ("bytes=99-", 99..100),
            ("bytes=10-19", 10..20),
            ("Bytes=10-19", 10..20),
            ("bytes= 10-19 , ", 10..20),
            ("bytes=,10-19", 10..20),
            ("bytes=-1", 99..100),
            ("bytes=-100", 0..100),
            ("bytes=-101", 0..100),
            ("bytes=5-99999999999999999999999999", 5..100),
            ("bytes=-99999999999999999999999999", 0..100),
            ("bytes=18446744073709551615-", 0..0),
        ] {
            let expected = if part.is_empty() { RangeSelection::Unsatisfiable } else { RangeSelection::Part(part) };
            assert_eq!(select_range(header, 100), expected, "{header}");
        }
    }

    #[test]
    fn a_range_outside_the_file_is_not_satisfiable() {
        for (header, size) in
            [("bytes=100-", 100), ("bytes=100-200", 100), ("bytes=-0", 100), ("bytes=0-", 0), ("bytes=0-0", 0)]
        {
            assert_eq!(select_range(header, size), RangeSelection::Unsatisfiable, "{header}");
        }
    }

    #[test]
    fn ignores_invalid_or_multiple_ranges() {
        for header in [
            "",
            "bytes",
            "bytes=",
            "bytes=,",
            "bytes=-",
            "bytes=a-b",
            "bytes=5-4",
            "bytes=+1-2",
            "bytes=1 - 2",
            "bytes=0-1,5-6",
            "lines=0-1",
            "bytes=--5",
            "bytes=1-2-3",
            "bytes=0x1-2",
            "0-5",
        ] {
            assert_eq!(select_range(header, 100), RangeSelection::Full, "{header}");
        }
        assert_eq!(select_range("bytes=-5", 0), RangeSelection::Full, "the last five bytes of nothing are nothing");
    }

    #[test]
    fn formats_content_range() {
        assert_eq!(content_range(&(10..20), 100), "bytes 10-19/100");
        assert_eq!(unsatisfied_range(100), "bytes */100");
    }

    #[test]
    fn fuzz_ranges() {
        ringmaster_testkit::fuzz::try_text(
            &["bytes=0-9", "bytes=-5", "bytes=3-", "bytes=0-18446744073709551615"],
            |text| {
                for size in [0, 1, 100, u64::MAX] {
                    if let RangeSelection::Part(range) = select_range(text, size) {
                        assert!(range.start < range.end && range.end <= size);
                        let written = format!("bytes={}-{}", range.start, range.end - 1);
                        assert_eq!(select_range(&written, size), RangeSelection::Part(range));
                    }
                }
            },
        );
    }
}
