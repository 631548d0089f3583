//! What is passed over on both sides.

use std::str::FromStr;

use glob::{MatchOptions, Pattern};

/// `*` does not reach over a slash, `**` does.
const OPTIONS: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: false };

/// One pattern: of a name, or where it has a slash, of the path below SRC.
#[derive(Clone, Debug)]
pub(crate) struct Exclude {
    pattern: Pattern,
    of_path: bool,
}

impl FromStr for Exclude {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // `target/` is the directory of that name.
        let plain = text.strip_suffix('/').unwrap_or(text);
        if plain.is_empty() {
            return Err("it matches nothing: write a name, or a path below SRC".to_owned());
        }
        let pattern = Pattern::new(plain.strip_prefix('/').unwrap_or(plain)).map_err(|error| error.to_string())?;
        Ok(Self { pattern, of_path: plain.contains('/') })
    }
}

impl Exclude {
    /// What is below a directory that matches is never asked for.
    pub(super) fn matches(&self, names: &[String]) -> bool {
        if self.of_path {
            return self.pattern.matches_with(&names.join("/"), OPTIONS);
        }
        names.last().is_some_and(|name| self.pattern.matches_with(name, OPTIONS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_matches_anywhere_and_a_path_where_it_is() {
        let matches = |pattern: &str, path: &str| {
            let names: Vec<String> = path.split('/').map(str::to_owned).collect();
            pattern.parse::<Exclude>().expect("a pattern").matches(&names)
        };
        for (pattern, path) in [
            ("*.tmp", "a/b.tmp"),
            (".git", "a/.git"),
            ("target/", "target"),
            ("/a", "a"),
            ("a/*", "a/b"),
            ("**/x", "a/b/x"),
        ] {
            assert!(matches(pattern, path), "{pattern} {path}");
        }
        for (pattern, path) in [("*.tmp", "a.tmp/b"), ("/a", "b/a"), ("a/*", "a/b/c"), ("a/*", "b/a/c"), ("A", "a")] {
            assert!(!matches(pattern, path), "{pattern} {path}");
        }
        for pattern in ["", "/", "[a"] {
            assert!(pattern.parse::<Exclude>().is_err(), "{pattern}");
        }
    }
}
