//! Empty segments of object keys, as in `/a` and `a//b`.
//!
//! A path has no empty components, so an empty segment is stored as a directory with a reserved name. Dropping the
//! segment instead would make `/a` and `a` one file.

use std::borrow::Cow;

/// The directory that stands for an empty segment: a dot and a fullwidth slash. It sorts behind nearly all other names
/// that start with a dot and before those that start with `0`, as `/` does, so listings stay in the order of their
/// keys.
pub const EMPTY_SEGMENT: &str = ".\u{ff0f}";

/// A key, or the beginning of one, with its empty segments replaced.
pub fn stored_key(key: &str) -> Cow<'_, str> {
    if !key.starts_with('/') && !key.contains("//") {
        return Cow::Borrowed(key);
    }
    let mut stored = String::new();
    for segment in key.split_inclusive('/') {
        if segment == "/" {
            stored.push_str(EMPTY_SEGMENT);
        }
        stored.push_str(segment);
    }
    Cow::Owned(stored)
}

/// The segment of a key that a directory stands for.
pub fn key_segment(directory: &str) -> &str {
    if directory == EMPTY_SEGMENT { "" } else { directory }
}
