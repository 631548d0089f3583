//! `~` in paths that no shell has expanded: in configuration files, in the environment and in `--flag=~/x`.

use std::path::{Path, PathBuf};

/// Replaces a leading `~` with the home directory.
///
/// `literal` is the location of `path` without expansion. If it exists it is returned, so that data in a folder named
/// `~` stays in use.
///
/// # Errors
/// For `~USER/…`, and when the home directory is unknown.
pub fn expand_home(path: &Path, literal: PathBuf) -> Result<PathBuf, String> {
    expand(path, literal, std::env::home_dir())
}

fn expand(path: &Path, literal: PathBuf, home: Option<PathBuf>) -> Result<PathBuf, String> {
    let Some(text) = path.to_str().and_then(|text| text.strip_prefix('~')) else { return Ok(literal) };
    if literal.symlink_metadata().is_ok() {
        return Ok(literal);
    }
    let rest = match text.split_once('/') {
        None if text.is_empty() => "",
        Some(("", rest)) => rest.trim_start_matches('/'),
        Some((user, rest)) => {
            let first = literal.ancestors().nth(Path::new(rest).iter().filter(|name| *name != ".").count());
            if first.is_some_and(Path::exists) {
                return Ok(literal);
            }
            return Err(format!(
                "~{user} is not expanded: write the full path, or ./~{user} for a folder of that name"
            ));
        }
        // A file such as `~notes.txt`.
        None => return Ok(literal),
    };
    let home = home.filter(|home| home.is_absolute());
    Ok(home.ok_or("~ cannot be expanded, because HOME is not set to an absolute path: write the full path")?.join(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expands_a_tilde_unless_the_literal_path_exists() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |path: &str| dir.path().join(path);
        let expanded = |path: &str| expand(Path::new(path), at(path), Some(at("home")));
        assert_eq!(expanded("~"), Ok(at("home")));
        assert_eq!(expanded("~//data"), Ok(at("home/data")));
        assert!(expanded("~ann/data").expect_err("refused").contains("~ann"));
        assert!(expand(Path::new("~/data"), at("~/data"), None).expect_err("refused").contains("HOME"));
        for folder in ["~/data", "~ann"] {
            std::fs::create_dir_all(at(folder)).expect("made");
        }
        for path in ["~/data", "~ann/new", "~notes.txt", "./~/x", "a/~"] {
            assert_eq!(expanded(path), Ok(at(path)), "{path}");
        }
    }
}
