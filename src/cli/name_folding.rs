//! Local file systems that treat several spellings as one name: exFAT and SMB ignore case, HFS+ normalizes Unicode.
//!
//! A collision is detected only from the file system's behaviour: a name that is absent from a directory's listing, yet
//! exists. [`fold`] only finds the entry that the name resolves to. Inode numbers cannot do that, because FUSE file
//! systems give each spelling its own.

use std::borrow::Cow;
use std::path::Path;

use icu_normalizer::ComposingNormalizerBorrowed;

use super::error::CliError;

/// The text in Unicode normal form C.
pub(super) fn composed(text: &str) -> Cow<'_, str> {
    ComposingNormalizerBorrowed::new_nfc().normalize(text)
}

/// A key that is equal for names which some file system may treat as one.
pub(super) fn fold(name: &str) -> String {
    composed(name.trim_end_matches(['.', ' '])).to_lowercase().to_uppercase()
}

/// Whether the path leads to an entry. Links are not followed.
pub(super) async fn exists(path: &Path) -> bool {
    tokio::fs::symlink_metadata(path).await.is_ok()
}

/// The error for a path that exists although it was absent from its directory's listing.
pub(super) fn collision(path: &Path) -> CliError {
    CliError::refused(format!(
        "{} already exists: this file system treats it and another name as the same, or another program has \
         just created it",
        path.display()
    ))
    .hint("rename one of the names that differ only in case or in the encoding of accents, or use another disk")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folds_case_normal_forms_and_trailing_dots() {
        for (one, other) in [("Trip", "trip"), ("\u{c9}t\u{e9}", "e\u{301}te\u{301}"), ("a.", "A"), ("ς", "Σ")] {
            assert_eq!(fold(one), fold(other));
        }
        assert_ne!(fold("e"), fold("\u{e9}"));
    }
}
