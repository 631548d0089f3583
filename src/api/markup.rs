//! Escapes text for XML and HTML.

use std::borrow::Cow;

/// Escapes text for use in an element or a double-quoted attribute. Characters that XML forbids are dropped.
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

/// Whether XML 1.0 (section 2.2) allows the character.
pub(super) fn is_allowed(char: char) -> bool {
    matches!(char, '\t' | '\n' | '\r' | ' '..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..)
}
