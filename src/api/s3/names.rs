//! Maps buckets and keys to paths, and back. No two keys share a path.
//!
//! A bucket is a directory at the root of its owner's tree, and a key is the path below it. A key that ends in a slash
//! names a directory. A key that no path can represent is refused on writes and does not exist for reads.

use s3s::path::check_bucket_name;
use s3s::validation::NameValidation;
use s3s::{S3Error, S3Result, s3_error};

use ringmaster_domain::path::{MAX_COMPONENT_BYTES, MAX_COMPONENTS};
use ringmaster_domain::query::{EMPTY_SEGMENT, key_segment, stored_key};
use ringmaster_domain::{FilePath, is_bucket_name};

/// Applies Amazon's naming rules to a bucket created through the S3 API, so that every S3 client can use it.
pub(super) fn check_new(name: &str) -> S3Result<()> {
    if check_bucket_name(name) {
        return Ok(());
    }
    Err(s3_error!(
        InvalidBucketName,
        "a new bucket name must have 3 to 63 lower-case letters, digits, dots and dashes, start and end with a letter \
         or a digit, and not be an IP address"
    ))
}

/// Tells s3s which bucket names are valid.
pub(super) struct BucketNameValidator;

impl NameValidation for BucketNameValidator {
    fn validate_bucket_name(&self, name: &str) -> bool {
        is_bucket_name(name)
    }
}

/// The path of the file or directory that a key names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ObjectPath {
    pub(super) path: FilePath,
    /// The key ends in a slash.
    pub(super) is_directory: bool,
}

/// Returns the path of a bucket.
pub(super) fn bucket(name: &str) -> S3Result<FilePath> {
    if is_bucket_name(name) { FilePath::parse(name).map_err(|_| no_bucket()) } else { Err(no_bucket()) }
}

pub(super) fn no_bucket() -> S3Error {
    s3_error!(NoSuchBucket, "there is no such bucket: a bucket is a top-level directory in the scope of the access key")
}

/// Returns the path for writing an object.
///
/// # Errors
/// When no path can represent the key. The message says why.
pub(super) fn object(bucket: &str, key: &str) -> S3Result<ObjectPath> {
    if !is_bucket_name(bucket) {
        return Err(no_bucket());
    }
    check_segments(key).map_err(|reason| invalid_key(key, &reason))?;
    let stored = stored_key(key);
    let (rest, is_directory) = stored.strip_suffix('/').map_or((&*stored, false), |rest| (rest, true));
    let path = FilePath::parse(&format!("{bucket}/{rest}")).map_err(|error| invalid_key(key, error.0))?;
    Ok(ObjectPath { path, is_directory })
}

/// Explains the limits of paths in terms of keys.
fn check_segments(key: &str) -> Result<(), String> {
    let segments = || key.split_terminator('/');
    let reason = if key.chars().any(char::is_control) {
        "it has a control character: rename or exclude the file".to_owned()
    } else if segments().any(|segment| matches!(segment, "." | "..")) {
        "it has the segment . or ..: remove that segment".to_owned()
    } else if key.split_inclusive('/').any(|segment| segment.strip_suffix('/') == Some(EMPTY_SEGMENT)) {
        format!("the segment {EMPTY_SEGMENT} is reserved: rename it")
    } else if segments().any(|segment| segment.len() > MAX_COMPONENT_BYTES) {
        format!("a segment between slashes is longer than {MAX_COMPONENT_BYTES} bytes: shorten it")
    } else if segments().count() >= MAX_COMPONENTS {
        format!("it has more than {} segments: use fewer slashes", MAX_COMPONENTS - 1)
    } else {
        return Ok(());
    };
    Err(reason)
}

/// Returns the path for reading an object. A key that no path can represent is `NoSuchKey`.
pub(super) fn existing(bucket: &str, key: &str) -> S3Result<ObjectPath> {
    object(bucket, key).map_err(|error| match error.code() {
        s3s::S3ErrorCode::InvalidArgument => no_key(),
        _ => error,
    })
}

pub(super) fn no_key() -> S3Error {
    s3_error!(NoSuchKey, "there is no object with that key")
}

fn invalid_key(key: &str, reason: &str) -> S3Error {
    s3_error!(InvalidArgument, "the key \"{}\" cannot be stored: {reason}", key.escape_debug())
}

/// The key of the file at `path`, if that is in the bucket.
pub(super) fn key(bucket: &FilePath, path: &FilePath) -> Option<String> {
    let (name, directories) = path.components().strip_prefix(bucket.components())?.split_last()?;
    let segments = directories.iter().map(|directory| key_segment(directory));
    Some(segments.chain([name.as_str()]).collect::<Vec<_>>().join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(key: &str) -> String {
        object("photos", key).expect_err("it fits nowhere").code().as_str().to_owned()
    }

    #[test]
    fn a_key_is_a_path_below_its_bucket() {
        let file = object("photos", "2026/june.jpg").expect("a path");
        assert_eq!((file.path.to_string().as_str(), file.is_directory), ("/photos/2026/june.jpg", false));
        let directory = object("photos", "2026/").expect("a path");
        assert_eq!((directory.path.to_string().as_str(), directory.is_directory), ("/photos/2026", true));
        let bucket = bucket("photos").expect("a path");
        assert_eq!(key(&bucket, &file.path).as_deref(), Some("2026/june.jpg"));
        assert_eq!(key(&file.path, &bucket), None);
    }

    #[test]
    fn refuses_keys_that_no_path_represents() {
        for (key, reason) in [
            ("a/../b", ". or .."),
            (".", ". or .."),
            ("a/./", ". or .."),
            ("x".repeat(256).as_str(), "255 bytes"),
            ("Icon\r", "control character"),
            ("a\tb", "control character"),
            (format!("{EMPTY_SEGMENT}/a").as_str(), "reserved"),
            ("d/".repeat(128).as_str(), "127 segments"),
            ("/".repeat(128).as_str(), "127 segments"),
        ] {
            assert_eq!(code(key), "InvalidArgument", "{key}");
            assert_eq!(existing("photos", key).expect_err("it is nowhere").code().as_str(), "NoSuchKey", "{key}");
            let error = object("photos", key).expect_err("it fits nowhere");
            assert!(error.message().is_some_and(|message| message.contains(reason)), "{error}");
        }
        assert!(object("photos", &"d/".repeat(127)).is_ok());
    }

    #[test]
    fn empty_segments_give_distinct_objects() {
        let keys = ["a", "/a", "//a", "a/", "a//", "/", "//", "a/b", "a//b", "/a/b", EMPTY_SEGMENT];
        let objects = keys.map(|key| object("photos", key).expect("a path"));
        for (number, object) in objects.iter().enumerate() {
            assert!(!objects[..number].contains(object), "{}", keys[number]);
        }
    }

    #[test]
    fn only_new_buckets_need_strict_names() {
        for name in ["photos", "Photos_2026", "a", ".hidden", &"x".repeat(255)] {
            assert!(is_bucket_name(name), "{name}");
        }
        for name in ["", ".", "..", "my photos", "fotos-für-alle", "a/b"] {
            assert!(!is_bucket_name(name), "{name}");
            assert_eq!(bucket(name).expect_err("no bucket").code().as_str(), "NoSuchBucket", "{name}");
        }
        assert!(check_new("photos-2026").is_ok());
        for name in ["Photos", "ab", "a..b", "10.0.0.1", "-a-"] {
            assert_eq!(check_new(name).expect_err("no name").code().as_str(), "InvalidBucketName", "{name}");
        }
    }

    #[test]
    fn fuzz_every_accepted_key_is_recovered_from_its_path() {
        ringmaster_testkit::fuzz::try_text(&["2026/june.jpg", "2026/", "/2026//june.jpg"], |text| {
            // The key of a folder is checked through a file in it.
            let file = if text.ends_with('/') { format!("{text}x") } else { text.to_owned() };
            if let Ok(object) = object("photos", &file) {
                assert_eq!(key(&bucket("photos").expect("a path"), &object.path), Some(file));
            }
            drop((bucket(text), check_new(text), object("photos", text)));
        });
    }
}
