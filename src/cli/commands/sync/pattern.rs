//! The syntax of one exclude pattern, and of a file of them.

use std::str::FromStr;

use glob::{MatchOptions, Pattern};

use crate::name_folding::composed;

/// `*` does not match a slash; `**` does.
const OPTIONS: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: false };
/// Maximum number of patterns that one pattern expands to. Each `{a,b}` list multiplies their number, and each of them
/// is tried on every name.
const MAX_ALTERNATIVES: usize = 1024;

/// A glob for a name at any depth or, if it has a slash, for a path below the source and the destination.
#[derive(Clone, Debug)]
pub(super) struct ExcludeGlob {
    /// The pattern as typed, and in Unicode normal form C if that differs.
    forms: Vec<Pattern>,
    is_path: bool,
}

impl ExcludeGlob {
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let plain = components(text).join("/");
        if plain.is_empty() {
            return Err("it matches nothing: write a name, or a path below FROM".to_owned());
        }
        let mut forms = vec![plain.clone(), composed(&plain).into_owned()];
        forms.dedup();
        let forms: Result<Vec<Pattern>, _> = forms.iter().map(|form| Pattern::new(form)).collect();
        // A trailing slash, as in `target/`, does not make it a path.
        Ok(Self { forms: forms.map_err(|error| error.to_string())?, is_path: text.trim_end_matches('/').contains('/') })
    }

    /// Whether it matches the entry at this relative path itself, as opposed to one of its parents.
    pub(super) fn matches(&self, path: &str) -> bool {
        let text = if self.is_path { path } else { path.rsplit('/').next().unwrap_or(path) };
        let matches = |text: &str| self.forms.iter().any(|form| form.matches_with(text, OPTIONS));
        matches(text) || (!text.is_ascii() && matches(&composed(text)))
    }
}

/// The names in a path, without `.` and empty ones.
pub(super) fn components(path: &str) -> Vec<&str> {
    path.split('/').filter(|name| !matches!(*name, "" | ".")).collect()
}

/// One `--exclude` argument, or one line of an `--exclude-from` file.
#[derive(Clone, Debug)]
pub(super) struct ExcludePattern {
    pub(super) text: String,
    /// The text itself, and the alternatives of its braces.
    pub(super) spellings: Vec<String>,
    pub(super) globs: Vec<ExcludeGlob>,
    /// Other interpretations that the user may have meant. They exclude nothing, but `sync` refuses to delete or
    /// overwrite entries that match them.
    pub(super) ambiguities: Vec<ExcludeGlob>,
}

impl FromStr for ExcludePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts: Vec<&str> = text.split([',', ';', '|', ' ']).filter(|part| !part.is_empty()).collect();
        if parts.len() > 1 && parts.iter().all(|part| part.starts_with("*.")) {
            return Err(format!("it is a list: give each pattern separately, or write {{{}}}", parts.join(",")));
        }
        // A shell loop over a file from Windows leaves a byte order mark and carriage returns.
        let clean = text.trim_start_matches('\u{feff}').trim_end_matches('\r');
        let mut spellings = alternatives(clean)?;
        let mut globs = spellings.iter().map(|spelling| ExcludeGlob::new(spelling)).collect::<Result<Vec<_>, _>>()?;
        // Also match the unprocessed text, because file names may contain braces and carriage returns.
        if spellings != [text]
            && let Ok(literal) = ExcludeGlob::new(text)
        {
            spellings.push(text.to_owned());
            globs.push(literal);
        }
        Ok(Self { text: text.to_owned(), spellings, globs, ambiguities: ambiguities(clean) })
    }
}

/// Expands `{a,b}` as a shell does. Braces without a comma, and those inside `[…]`, are ordinary characters.
fn alternatives(text: &str) -> Result<Vec<String>, String> {
    let (mut pending, mut done) = (vec![text.to_owned()], Vec::new());
    while let Some(text) = pending.pop() {
        match innermost_list(&text) {
            Some(marks) => {
                let (before, after) = (&text[..marks[0]], &text[marks[marks.len() - 1] + 1..]);
                pending.extend(marks.windows(2).map(|mark| format!("{before}{}{after}", &text[mark[0] + 1..mark[1]])));
            }
            None => done.push(text),
        }
        if pending.len() + done.len() > MAX_ALTERNATIVES {
            return Err(format!("its braces have more than {MAX_ALTERNATIVES} alternatives"));
        }
    }
    Ok(done)
}

/// Finds the `{a,b}` list whose closing brace comes first, and returns the byte offsets of its braces and commas.
fn innermost_list(text: &str) -> Option<Vec<usize>> {
    let (mut open, mut in_class) = (Vec::<Vec<usize>>::new(), false);
    for (at, char) in text.char_indices() {
        match char {
            '[' | ']' => in_class = char == '[',
            _ if in_class => {}
            '{' => open.push(vec![at]),
            ',' => open.last_mut().into_iter().for_each(|marks| marks.push(at)),
            '}' => {
                if let Some(mut marks) = open.pop().filter(|marks| marks.len() > 1) {
                    marks.push(at);
                    return Some(marks);
                }
            }
            _ => {}
        }
    }
    None
}

/// Returns the globs that the text could mean in other programs, where quotes, backslashes, commas, `[^` or a trailing
/// `#` comment are syntax. `sync` gives them no such meaning.
fn ambiguities(text: &str) -> Vec<ExcludeGlob> {
    let mut readings = vec![
        text.trim().trim_matches(['"', '\'']).to_owned(),
        text.replace('\\', "/"),
        text.replace('\\', ""),
        text.replace("[^", "[!"),
    ];
    readings.extend(text.split_once(" #").map(|(before, _)| before.trim().to_owned()));
    if !text.contains(['{', '[']) {
        readings.extend(text.split(',').map(|part| part.trim().to_owned()));
    }
    readings.retain(|reading| reading != text && !reading.trim_matches('*').is_empty());
    readings.iter().filter_map(|reading| ExcludeGlob::new(reading).ok()).collect()
}

/// Parses a file with one pattern per line. Empty lines and those that start with `#` or `;` are skipped.
///
/// # Errors
/// Names the first line that is not a pattern.
pub(super) fn parse_list(text: &str) -> Result<Vec<ExcludePattern>, String> {
    let mut patterns = Vec::new();
    let separator = if text.contains('\n') { '\n' } else { '\r' };
    for (line, number) in text.split(separator).zip(1_usize..) {
        let line = line.strip_suffix('\r').unwrap_or(line);
        // Carriage returns that remain belong to the name, as in macOS's `Icon\r`.
        let line = line.trim_matches(|char: char| char != '\r' && (char.is_whitespace() || char == '\u{feff}'));
        if line.trim().is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let parsed = if line.starts_with('!') || line.starts_with("+ ") {
            Err("include rules are not supported; start with ? to match that character".to_owned())
        } else {
            // `- PATTERN` is rsync's exclude rule.
            line.strip_prefix("- ").unwrap_or(line).parse::<ExcludePattern>()
        };
        patterns.push(parsed.map_err(|reason| format!("line {number}, {line:?}: {reason}"))?);
    }
    Ok(patterns)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the pattern excludes the path, and whether another reading of it would.
    fn verdict(pattern: &str, path: &str) -> (bool, bool) {
        let exclude: ExcludePattern = pattern.parse().expect(pattern);
        let any = |globs: &[ExcludeGlob]| globs.iter().any(|glob| glob.matches(path));
        (any(&exclude.globs), any(&exclude.ambiguities))
    }

    #[test]
    fn names_match_at_any_depth_and_paths_are_anchored() {
        for (pattern, path) in [
            ("*.tmp", "a/b.tmp"),
            (".git", "a/.git"),
            ("target/", "a/target"),
            ("/a", "a"),
            ("./a", "a"),
            ("./a//b/./", "a/b"),
            ("a/*", "a/b"),
            ("**/x", "a/b/x"),
            ("*.{tmp,log}", "a/b.log"),
            ("{a,b/{c,d}}", "b/d"),
            ("{a,b}", "{a,b}"),
            ("{a}", "{a}"),
            ("\u{feff}a\r", "a"),
            ("Icon\r", "Icon\r"),
            ("caf\u{e9}", "cafe\u{301}"),
            ("cafe\u{301}", "caf\u{e9}"),
            ("Smith, J*", "Smith, John"),
        ] {
            assert!(verdict(pattern, path).0, "{pattern} {path}");
        }
        for (pattern, path) in
            [("*.tmp", "a.tmp/b"), ("./a", "b/a"), ("a/*", "a/b/c"), ("a/*", "b/a/c"), ("A", "a"), ("*,v", "a")]
        {
            assert_eq!(verdict(pattern, path), (false, false), "{pattern} {path}");
        }
    }

    #[test]
    fn refuses_patterns_that_cannot_match() {
        for pattern in ["", "/", ".", "./", "[a", "*.tmp,*.log", "*.tmp *.log", "{a,b}".repeat(11).as_str()] {
            assert!(pattern.parse::<ExcludePattern>().is_err(), "{pattern}");
        }
    }

    #[test]
    fn foreign_syntax_is_ambiguous() {
        for (pattern, path) in
            [("a, b", "b"), ("a\\b", "a/b"), ("a\\ b", "a b"), ("'a'", "a"), ("a ", "a"), ("a # b", "a"), ("[^a]", "b")]
        {
            assert_eq!(verdict(pattern, path), (false, true), "{pattern} {path}");
        }
    }

    #[test]
    fn parses_lists_with_any_line_ending() {
        for text in ["a\nb c", "# x\r\n\r\n  a\u{a0}\r\n; y\r\n- b c\t\r\n", "a\rb c\r"] {
            let patterns: Vec<String> = parse_list(text).expect(text).into_iter().map(|it| it.text).collect();
            assert_eq!(patterns, ["a", "b c"]);
        }
        for text in ["a\n!b", "a\n+ b", "a\n[b"] {
            assert!(parse_list(text).expect_err(text).starts_with("line 2"));
        }
    }
}
