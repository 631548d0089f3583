//! Makes text from an identity provider safe for logs and error messages.

/// The longest excerpt, without the ellipsis. Entra ID's descriptions, the longest in common use, state the cause in
/// this many bytes.
const MAX_EXCERPT_BYTES: usize = 400;

/// The beginning of `text` on one line, with control and other unprintable characters escaped.
pub fn excerpt(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        let before = shown.len();
        match character {
            '"' | '\'' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
        if shown.len() > MAX_EXCERPT_BYTES {
            shown.truncate(before);
            shown.push('…');
            break;
        }
    }
    shown
}

/// An [`excerpt`] of an OAuth error (RFC 6749, sections 4.1.2.1 and 5.2).
pub fn describe_error(error: &str, description: Option<&str>) -> String {
    match description {
        Some(description) if !description.is_empty() => excerpt(&format!("{error}: {description}")),
        _ => excerpt(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpts_are_bounded_and_escaped() {
        assert_eq!(describe_error("access_denied", Some("Jörg isn't assigned")), "access_denied: Jörg isn't assigned");
        assert_eq!(describe_error("access_denied", Some("")), "access_denied");
        assert_eq!(excerpt("a\r\nb\u{1b}[0m\u{202e}"), r"a\r\nb\u{1b}[0m\u{202e}");
        for filler in ["x", "ö", "\u{1b}"] {
            let shown = excerpt(&filler.repeat(10_000));
            assert!(shown.ends_with('…') && shown.len() <= MAX_EXCERPT_BYTES + '…'.len_utf8(), "{shown}");
        }
    }
}
