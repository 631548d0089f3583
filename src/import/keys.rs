//! Checks which S3 keys a directory tree can store, and orders them so that their histories do not collide.

use std::ops::Bound;

use crate::error::{ImportError, Result};
use crate::listing::{ListedS3Version, VersionListing, versions_of};
use ringmaster_domain::FilePath;
use ringmaster_domain::query::{EMPTY_SEGMENT, stored_key};

const MAX_KEY_BYTES: usize = 1024;

pub(crate) fn is_live(versions: &[ListedS3Version]) -> bool {
    versions.last().is_some_and(|latest| !latest.is_marker)
}

fn below<'a>(source: &'a VersionListing, key: &str) -> impl Iterator<Item = &'a Vec<ListedS3Version>> + use<'a> {
    let (prefix, is_file) = (format!("{key}/"), !key.ends_with('/'));
    let following = source.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    following.take_while(move |(other, _)| is_file && other.starts_with(&prefix)).map(|(_, versions)| versions)
}

pub(crate) fn check(bucket: &str, key: &str, source: &VersionListing) -> Result<()> {
    let (versions, stored) = (versions_of(source, key), stored_key(key));
    let reason = if key.is_empty() || key.len() > MAX_KEY_BYTES {
        "a key has 1 to 1,024 bytes"
    } else if key.chars().any(char::is_control) {
        "it has a control character"
    } else if key.split_inclusive('/').any(|segment| segment.strip_suffix('/') == Some(EMPTY_SEGMENT)) {
        "it has a reserved segment"
    } else if let Err(error) = FilePath::parse(&format!("{bucket}/{}", stored.strip_suffix('/').unwrap_or(&stored))) {
        error.0
    } else if key.ends_with('/') && versions.iter().any(|version| version.size > 0) {
        "it ends in a slash, but has content"
    } else if is_live(versions) && below(source, key).any(|versions| is_live(versions)) {
        "other keys use it as a folder"
    } else {
        return Ok(());
    };
    Err(ImportError::Unsupported(format!(
        "the key cannot be stored ({reason}): rename it at the source, or use --exclude"
    )))
}

/// Returns the stage in which a key is imported; lower stages run first. A directory tree cannot hold the files `a` and
/// `a/b` at once, and copying the history of a deleted key makes it exist for a moment. Deleted keys therefore come
/// before existing ones. Those that are also the folder of another key come first, one depth at a time.
pub(crate) fn stage(key: &str, source: &VersionListing) -> usize {
    match versions_of(source, key) {
        [] => 0,
        versions if is_live(versions) => usize::MAX,
        _ if below(source, key).next().is_some() => key.split('/').count(),
        _ => usize::MAX - 1,
    }
}
