//! Text in documents: XML for WebDAV, and pages for people.

use std::borrow::Cow;

/// Text as it stands in a document, also between quotes. What no document may have is left out.
pub(super) fn escaped(text: &str) -> Cow<'_, str> {
    if text.chars().all(|char| is_allowed(char) && !matches!(char, '<' | '>' | '&' | '"' | '\r')) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for char in text.chars().filter(|char| is_allowed(*char)) {
        match char {
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '&' => out.push_str("&amp;"),
            '"' => out.push_str("&quot;"),
            '\r' => out.push_str("&#13;"),
            char => out.push(char),
        }
    }
    Cow::Owned(out)
}

/// XML 1.0, section 2.2.
pub(super) fn is_allowed(char: char) -> bool {
    matches!(char, '\t' | '\n' | '\r' | ' '..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..)
}
