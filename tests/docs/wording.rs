//! Checks that text for users has none of the retired terms.

use crate::pages::{files, page, pages};

/// Retired terms and their replacements. Words that also have a standard use, such as "answer", are left to reviewers.
const RETIRED: &[(&[&str], &str)] = &[
    (&["for good"], "permanently"),
    (&["in hand"], "in flight"),
    (&["mend", "mends", "mended"], "repair"),
    (&["believe", "believes", "believed"], "trust"),
    (&["stranger", "strangers"], "unauthenticated client"),
    (&["break off", "breaks off", "broke off", "broken off"], "interrupted"),
    (&["held up"], "blocked"),
    (&["level out", "levels out"], "rebalance"),
    (&["went back in time"], "rolled back"),
    (&["issuer of logins"], "identity provider"),
    (&["in good order"], "cleanly"),
    (&["planted"], "injected"),
];

/// The retired terms in `text`, with their replacements. A part of an identifier such as `in_hand` does not count.
fn retired_terms(text: &str) -> Vec<String> {
    let words: Vec<_> = text.split(|c: char| c.is_whitespace() || c == '\\').filter(|word| !word.is_empty()).collect();
    let text = words.join(" ").to_lowercase();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let occurs = |term: &str| {
        let is_alone = |at: usize| !text[..at].ends_with(is_word) && !text[at + term.len()..].starts_with(is_word);
        text.match_indices(term).any(|(at, _)| is_alone(at))
    };
    let mut found = Vec::new();
    for (terms, replacement) in RETIRED {
        found.extend(terms.iter().filter(|term| occurs(term)).map(|term| format!("\"{term}\" (write: {replacement})")));
    }
    found
}

/// The length in bytes of the string literal at the start of `source`, which begins with a quotation mark.
fn quoted_length(source: &str) -> usize {
    let (bytes, mut at) = (source.as_bytes(), 1);
    while at < bytes.len() && bytes[at] != b'"' {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    source.len().min(at + 1)
}

/// The string literals of a Rust file that are phrases, except those in `expect` and in the test module at its end.
fn phrases(source: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(first) = source[at..].chars().next() {
        let rest = &source[at..];
        if rest.starts_with("#[cfg(test)]\nmod tests {") {
            break;
        }
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("'\"'") || rest.starts_with("'\\\"'") {
            3
        } else if let Some(raw) = rest.strip_prefix("r#\"") {
            raw.find("\"#").map_or(rest.len(), |end| end + 5)
        } else if first == '"' {
            quoted_length(rest)
        } else {
            first.len_utf8()
        };
        let is_literal = first == '"' || rest.starts_with("r#\"");
        if is_literal && rest[..length].contains(' ') && !source[..at].trim_end().ends_with("expect(") {
            found.push(&rest[..length]);
        }
        at += length;
    }
    found
}

/// Whether users can see the strings of this file. Those of the old state machine in `legacy` are stored, not shown.
fn is_product_code(name: &str) -> bool {
    let is_test = name.trim_end_matches(".rs").split('/').any(|part| part == "tests" || part.ends_with("_tests"));
    !is_test && !["src/harness/", "src/testkit/", "src/legacy/machine/"].iter().any(|start| name.starts_with(start))
}

#[test]
fn text_for_users_has_no_retired_terms() {
    let mut wrong = Vec::new();
    let mut check = |name: &str, text: &str| {
        wrong.extend(retired_terms(text).into_iter().map(|term| format!("{name}: {term}")));
    };
    let labels = files("src/api/web/page/words", ".js");
    for name in pages().into_iter().chain(labels).chain(["docs/openapi.json".to_owned()]) {
        check(&name, &page(&name));
    }
    for name in files("src", ".rs").into_iter().filter(|name| is_product_code(name)) {
        for phrase in phrases(&page(&name)) {
            check(&name, phrase);
        }
    }
    assert!(wrong.is_empty(), "replace these retired terms:\n{}", wrong.join("\n"));
}

#[test]
fn finds_terms_only_as_words() {
    assert_eq!(retired_terms("It is deleted For \\\n    good."), ["\"for good\" (write: permanently)"]);
    assert!(retired_terms("we recommend ringmaster_strangers_total, also in handlers").is_empty());
}

#[test]
fn finds_phrases_only_in_product_literals() {
    let source = "// \"a comment\"\nf('\"', \"a \\\" b\", \"word\", r#\"c \"d\"\"#).expect(\"e f\");\n\
                  #[cfg(test)]\nmod tests { \"g h\" }";
    assert_eq!(phrases(source), ["\"a \\\" b\"", "r#\"c \"d\"\"#"]);
}
