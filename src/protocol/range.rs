//! Byte ranges in the notation of RFC 9110, section 14.

use std::ops::Range;

/// One requested range. The API, the file servers and the command line share its parser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpByteRange {
    /// From `first` to `last` inclusive, or to the end.
    From { first: u64, last: Option<u64> },
    /// This many bytes at the end.
    Last(u64),
}

impl HttpByteRange {
    /// Parses `FIRST-LAST`, `FIRST-` or `-COUNT`. A number above `u64::MAX` reads as `u64::MAX`: no file is that long.
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once('-')? {
            ("", count) => Some(Self::Last(number(count)?)),
            (first, "") => Some(Self::From { first: number(first)?, last: None }),
            (first, last) => {
                let (first, last) = (number(first)?, number(last)?);
                (first <= last).then_some(Self::From { first, last: Some(last) })
            }
        }
    }

    /// Parses a `Range` header. Returns `None` for a header that RFC 9110 allows a server to ignore: an invalid one,
    /// another unit than bytes, or several ranges.
    pub fn of_header(header: &str) -> Option<Self> {
        let (unit, set) = header.split_once('=')?;
        // An HTTP list may have empty elements.
        let mut ranges = set.split(',').map(|part| part.trim_matches([' ', '\t'])).filter(|part| !part.is_empty());
        let range = Self::parse(ranges.next()?)?;
        (unit.trim().eq_ignore_ascii_case("bytes") && ranges.next().is_none()).then_some(range)
    }

    /// The selected bytes of a file of `size` bytes, or `None` if there are none.
    pub fn within(self, size: u64) -> Option<Range<u64>> {
        let bytes = match self {
            Self::From { first, last } => first..last.map_or(size, |last| last.saturating_add(1).min(size)),
            Self::Last(count) => size.saturating_sub(count)..size,
        };
        (!bytes.is_empty()).then_some(bytes)
    }
}

/// Digits only: `str::parse` would also accept a sign.
fn number(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().unwrap_or(u64::MAX))
}
