//! Escapes invisible characters in names for display.
//!
//! Users choose names freely, and invisible characters can disguise them. A direction override makes
//! `invoice\u{202e}fdp.exe` appear to end in `pdf`, and a zero-width character makes two names look the same. The web
//! page has the same list of characters (`base/preact.js`).

use std::borrow::Cow;

/// Escapes control and invisible characters.
pub fn escape_name(name: &str) -> Cow<'_, str> {
    escape_with(name, char::is_control, |char, out| out.extend(char.escape_default()))
}

/// As `escape_name`, but keeps line feeds and tabs.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    let is_control = |char: char| char.is_control() && !matches!(char, '\n' | '\t');
    escape_with(text, is_control, |char, out| out.extend(char.escape_default()))
}

/// Escapes invisible characters in JSON. They occur only in strings, so the value is unchanged.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    escape_with(
        json,
        |_| false,
        |char, out| {
            for unit in char.encode_utf16(&mut [0; 2]) {
                out.push_str(&format!("\\u{unit:04x}"));
            }
        },
    )
}

fn escape_with(text: &str, is_control: impl Fn(char) -> bool, write: impl Fn(char, &mut String)) -> Cow<'_, str> {
    // `out` holds the text before the offset `copied`.
    let (mut out, mut copied, mut before) = (String::new(), 0, ' ');
    for (at, char) in text.char_indices() {
        if is_control(char) || is_hidden(char, before) {
            out.push_str(&text[copied..at]);
            write(char, &mut out);
            copied = at + char.len_utf8();
        }
        before = char;
    }
    if copied == 0 {
        return text.into();
    }
    out.push_str(&text[copied..]);
    out.into()
}

/// Whether a character is invisible or changes the text direction. `before` is the preceding character.
fn is_hidden(char: char, before: char) -> bool {
    match char {
        // Joiners combine emoji, and are a normal part of Arabic and Indic scripts.
        '\u{200c}' | '\u{200d}' => !is_joined(before),
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{180e}' | '\u{200b}' | '\u{200e}'
        | '\u{200f}' => true,
        '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{feff}' | '\u{ffa0}' => true,
        '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}' => true,
        _ => false,
    }
}

fn is_joined(before: char) -> bool {
    matches!(before, '\u{620}'..='\u{109f}' | '\u{2600}'..='\u{27bf}' | '\u{fe0f}' | '\u{1f000}'..='\u{1faff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_invisible_characters() {
        for (name, escaped) in [
            ("invoice\u{202e}fdp.exe", "invoice\\u{202e}fdp.exe"),
            ("pay\u{200b}roll", "pay\\u{200b}roll"),
            ("pay\u{200d}roll", "pay\\u{200d}roll"),
            ("\u{feff}a\u{2067}b", "\\u{feff}a\\u{2067}b"),
            ("a\u{1b}[2Jb\n", "a\\u{1b}[2Jb\\n"),
        ] {
            assert_eq!(escape_name(name), escaped);
        }
        let json = serde_json::to_string("a\u{202e}\u{e0041}").expect("a text");
        let escaped = escape_json(&json);
        assert_eq!(escaped, r#""a\u202e\udb40\udc41""#);
        assert_eq!(serde_json::from_str::<String>(&escaped).expect("JSON"), "a\u{202e}\u{e0041}");
        assert_eq!(escape_lines("a\u{202e}\n\tb\r\n"), "a\\u{202e}\n\tb\\r\n");
    }

    #[test]
    fn leaves_international_names_unchanged() {
        for name in ["größe 1", "Привет", "你好", "می\u{200c}خواهم", "👩\u{200d}👧", "❤\u{fe0f}\u{200d}🔥", "שלום"]
        {
            assert!(matches!(escape_name(name), Cow::Borrowed(_)), "{name}");
        }
    }
}
