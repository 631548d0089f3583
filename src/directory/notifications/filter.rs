//! The key filter of a notification rule.
//!
//! Amazon expects URL-encoded filter values. MinIO takes them literally, and lets `*` stand for any text. Both readings
//! match.

use ringmaster_domain::rows::NotificationRule;

pub(super) struct KeyFilter {
    prefixes: [Segments; 2],
    suffixes: [Segments; 2],
}

/// The texts between the wildcards of a value. There is at least one.
type Segments = Vec<String>;

impl KeyFilter {
    pub(super) fn of(rule: &NotificationRule) -> Self {
        Self::new(&rule.prefix, &rule.suffix)
    }

    fn new(prefix: &str, suffix: &str) -> Self {
        Self { prefixes: interpretations(prefix), suffixes: interpretations(suffix) }
    }

    /// Never backtracks: each segment is searched once, from where the previous one ended.
    pub(super) fn matches(&self, key: &str) -> bool {
        let starts = |segments: &Segments| {
            let (first, others) = segments.split_first()?;
            let rest = key.strip_prefix(first.as_str())?;
            others.iter().try_fold(rest, |rest, segment| Some(rest.split_once(segment.as_str())?.1))
        };
        let ends = |segments: &Segments| {
            let (last, others) = segments.split_last()?;
            let rest = key.strip_suffix(last.as_str())?;
            others.iter().try_rfold(rest, |rest, segment| Some(rest.rsplit_once(segment.as_str())?.0))
        };
        self.prefixes.iter().find_map(starts).is_some() && self.suffixes.iter().find_map(ends).is_some()
    }
}

/// The value as written, and decoded. It is split first, so `%2A` is a literal asterisk.
fn interpretations(value: &str) -> [Segments; 2] {
    let mut segments: Vec<&str> = value.split('*').collect();
    segments.dedup_by(|one, other| one.is_empty() && other.is_empty());
    [segments.iter().copied().map(str::to_owned).collect(), segments.into_iter().map(decode).collect()]
}

fn decode(text: &str) -> String {
    let pair = format!("={}", text.replace('&', "%26"));
    url::form_urlencoded::parse(pair.as_bytes()).map(|(_, value)| value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_match_literally_decoded_and_with_wildcards() {
        for (prefix, suffix, selected, other) in [
            ("year%3D2026/", "", "year=2026/a", "year=2027/a"),
            ("year%3D2026/", "", "year%3D2026/a", "x/year=2026/a"),
            ("my+docs/", "%C3%BC", "my docs/ü", "my docs/u"),
            ("c++/", "100%", "c++/100%", "c+/100%"),
            ("a=b&c+d", "", "a=b&c d", "a=b"),
            ("u/*/in/", "", "u/ann/x/in/a", "u/in/a"),
            ("***a***", "", "bab", "bbb"),
            ("*", "-*.jpg", "a-1.jpg", "a.jpg-"),
            ("a%2A", "", "a*b", "ab"),
            ("ab", "bc", "abc", "abd"),
        ] {
            let filter = KeyFilter::new(prefix, suffix);
            assert!(filter.matches(selected) && !filter.matches(other), "{prefix} {suffix}");
        }
    }
}
