//! A minimal Rust parser that finds the names a file uses. It skips comments, literals and inline test modules, and
//! expands `use` trees.

use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    Word(String),
    Punctuation(char),
}

pub(crate) struct SourceFile {
    /// The path below `src`, with slashes.
    pub(crate) name: String,
    /// The module path, starting with the crate's folder: `["domain", "apply"]`.
    pub(crate) module: Vec<String>,
    pub(crate) lines: usize,
    /// Whether the file starts with a `//!` comment.
    pub(crate) has_description: bool,
    pub(crate) tokens: Vec<Token>,
    /// The line of each token, from 1.
    token_lines: Vec<usize>,
}

/// A Rust path that occurs in a file, with its line.
pub(crate) struct PathUse {
    pub(crate) path: Vec<String>,
    pub(crate) line: usize,
}

/// Every file below `folder`, sorted.
pub(crate) fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a readable folder").map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Every `.rs` file below `root`.
pub(crate) fn read(root: &Path) -> Vec<SourceFile> {
    let parse = |path: PathBuf| {
        let name = path.strip_prefix(root).expect("below the root").to_str().expect("UTF-8");
        SourceFile::parse(name, &std::fs::read_to_string(&path).expect("a readable source"))
    };
    files_below(root).into_iter().filter(|path| path.extension().is_some_and(|end| end == "rs")).map(parse).collect()
}

impl SourceFile {
    pub(crate) fn parse(name: &str, text: &str) -> Self {
        let stem = name.strip_suffix(".rs").expect("a source");
        let mut module: Vec<String> = stem.split('/').map(str::to_owned).collect();
        if module.last().is_some_and(|last| last == "mod" || last == "lib") {
            module.pop();
        }
        let (tokens, token_lines) = without_inline_tests(tokens(text)).into_iter().unzip();
        Self {
            name: name.to_owned(),
            module,
            lines: text.lines().count(),
            has_description: text.starts_with("//! "),
            tokens,
            token_lines,
        }
    }

    /// Whether the file as a whole is a test, as `domain/apply/tests.rs` is.
    pub(crate) fn is_test(&self) -> bool {
        self.module.iter().any(|part| part == "tests" || part.ends_with("_tests"))
    }

    /// The lines that contain `word` as a token.
    pub(crate) fn lines_with(&self, word: &str) -> Vec<usize> {
        let found = self.tokens.iter().zip(&self.token_lines).filter(|(token, _)| token.is(word));
        found.map(|(_, line)| *line).collect()
    }

    /// The inline modules, by name and line.
    pub(crate) fn inline_modules(&self) -> Vec<(&str, usize)> {
        let pairs = self.tokens.windows(2).zip(&self.token_lines);
        let modules = pairs.filter(|(pair, _)| pair[0].is("mod"));
        modules
            .filter_map(|(pair, line)| match &pair[1] {
                Token::Word(name) => Some((name.as_str(), *line)),
                Token::Punctuation(_) => None,
            })
            .collect()
    }

    /// The file's paths into its own crate, in the form of `module`.
    pub(crate) fn paths(&self) -> Vec<PathUse> {
        self.paths_from(|word| match word {
            "crate" => Some(self.module.iter().take(1).cloned().collect()),
            "super" => Some(self.module[..self.module.len().saturating_sub(1)].to_vec()),
            "self" => Some(self.module.clone()),
            _ => None,
        })
    }

    /// The file's paths that start with the crate `name`.
    pub(crate) fn paths_into(&self, name: &str) -> Vec<PathUse> {
        self.paths_from(|word| (word == name).then(|| vec![name.to_owned()]))
    }

    fn paths_from(&self, start_of: impl Fn(&str) -> Option<Vec<String>>) -> Vec<PathUse> {
        let mut found = Vec::new();
        let mut at = 0;
        while at < self.tokens.len() {
            let Token::Word(word) = &self.tokens[at] else {
                at += 1;
                continue;
            };
            // Only the first segment of a path determines its root.
            let first = at < 2 || !self.separator(at - 2);
            let Some(start) = start_of(word).filter(|_| first) else {
                at += 1;
                continue;
            };
            at += 1;
            if self.separator(at) {
                self.tree(&mut at, start, &mut found);
            }
        }
        found
    }

    fn separator(&self, at: usize) -> bool {
        self.tokens.get(at) == Some(&Token::Punctuation(':'))
            && self.tokens.get(at + 1) == Some(&Token::Punctuation(':'))
    }

    /// Parses the path or `use` tree that continues `prefix`. `at` starts at the `::` and ends after the tree.
    fn tree(&self, at: &mut usize, mut prefix: Vec<String>, found: &mut Vec<PathUse>) {
        let line = self.token_lines[at.saturating_sub(1)];
        while self.separator(*at) {
            *at += 2;
            match self.tokens.get(*at) {
                Some(Token::Word(word)) => {
                    *at += 1;
                    match word.as_str() {
                        "super" => drop(prefix.pop()),
                        _ => prefix.push(word.clone()),
                    }
                }
                Some(Token::Punctuation('{')) => {
                    *at += 1;
                    while !matches!(self.tokens.get(*at), None | Some(Token::Punctuation('}'))) {
                        match &self.tokens[*at] {
                            Token::Word(word) => {
                                let mut branch = prefix.clone();
                                if word != "self" {
                                    branch.push(word.clone());
                                }
                                *at += 1;
                                self.tree(at, branch, found);
                            }
                            Token::Punctuation(_) => *at += 1,
                        }
                    }
                    *at += 1;
                    return;
                }
                _ => break,
            }
        }
        found.push(PathUse { path: prefix, line });
    }
}

impl Token {
    fn is(&self, word: &str) -> bool {
        matches!(self, Self::Word(found) if found == word)
    }
}

/// Leaves out `#[cfg(test)] mod name { … }`.
fn without_inline_tests(placed: Vec<(Token, usize)>) -> Vec<(Token, usize)> {
    let tokens: Vec<Token> = placed.iter().map(|(token, _)| token.clone()).collect();
    let marker: Vec<Token> = self::tokens("#[cfg(test)]").into_iter().map(|(token, _)| token).collect();
    let mut retained = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while at < tokens.len() {
        let is_module = tokens[at..].starts_with(&marker)
            && tokens.get(at + marker.len()) == Some(&Token::Word("mod".into()))
            && tokens.get(at + marker.len() + 2) == Some(&Token::Punctuation('{'));
        if !is_module {
            retained.push(placed[at].clone());
            at += 1;
            continue;
        }
        at += marker.len() + 3;
        let mut depth = 1;
        while depth > 0 && at < tokens.len() {
            match tokens[at] {
                Token::Punctuation('{') => depth += 1,
                Token::Punctuation('}') => depth -= 1,
                _ => {}
            }
            at += 1;
        }
    }
    retained
}

/// The tokens, each with its line.
fn tokens(text: &str) -> Vec<(Token, usize)> {
    let chars: Vec<char> = text.chars().collect();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    let (mut at, mut line) = (0, 1);
    while at < chars.len() {
        let rest = &chars[at..];
        let length = match rest {
            ['/', '/', ..] => rest.iter().position(|c| *c == '\n').unwrap_or(rest.len()),
            ['/', '*', ..] => block_comment(rest),
            ['"', ..] => quoted(rest),
            ['\'', '\\', ..] => 3 + rest[3..].iter().position(|c| *c == '\'').unwrap_or(0) + 1,
            ['\'', _, '\'', ..] => 3,
            ['\'', ..] => 1,
            [first, ..] if is_word(*first) => {
                let length = rest.iter().position(|c| !is_word(*c)).unwrap_or(rest.len());
                let word: String = rest[..length].iter().collect();
                match raw_string(&word, &rest[length..]) {
                    Some(body) => length + body,
                    None => {
                        tokens.push((Token::Word(word), line));
                        length
                    }
                }
            }
            [first, ..] => {
                if !first.is_whitespace() {
                    tokens.push((Token::Punctuation(*first), line));
                }
                1
            }
            [] => unreachable!("the loop ends before"),
        };
        line += rest.iter().take(length).filter(|c| **c == '\n').count();
        at += length;
    }
    tokens
}

fn block_comment(text: &[char]) -> usize {
    let (mut depth, mut at) = (0_usize, 0);
    while at < text.len() {
        match &text[at..] {
            ['/', '*', ..] => (depth, at) = (depth + 1, at + 2),
            ['*', '/', ..] => {
                (depth, at) = (depth - 1, at + 2);
                if depth == 0 {
                    return at;
                }
            }
            _ => at += 1,
        }
    }
    at
}

fn quoted(text: &[char]) -> usize {
    let mut at = 1;
    while at < text.len() {
        match text[at] {
            '\\' => at += 2,
            '"' => return at + 1,
            _ => at += 1,
        }
    }
    at
}

/// The length of a raw string after its prefix `word`, or `None` if this is no raw string.
fn raw_string(word: &str, rest: &[char]) -> Option<usize> {
    if !matches!(word, "r" | "br" | "cr") {
        return None;
    }
    let hashes = rest.iter().take_while(|c| **c == '#').count();
    (rest.get(hashes) == Some(&'"')).then_some(())?;
    let end: Vec<char> = std::iter::once('"').chain(std::iter::repeat_n('#', hashes)).collect();
    let body = &rest[hashes + 1..];
    let length = body.windows(end.len()).position(|window| window == end).unwrap_or(body.len());
    Some(hashes + 1 + length + end.len())
}
