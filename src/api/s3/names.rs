//! Buckets and keys as places in a tree, and back.
//!
//! A bucket is a directory at the root of its owner's tree, and a key the path below it. A key that ends in a slash names a
//! directory, which S3's clients put there as an object without bytes. What a tree cannot hold is refused when it is put,
//! and is not there for whoever asks for it.

use s3s::path::check_bucket_name;
use s3s::validation::NameValidation;
use s3s::{S3Error, S3Result, s3_error};

use ringmaster_domain::{FilePath, PathError};

/// Which directories at the root of a tree are buckets: whatever they were made by, their names have to stand in a url
/// without being encoded.
pub(super) fn is_bucket(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    !matches!(name, "" | "." | "..") && name.len() <= 255 && name.bytes().all(plain)
}

/// S3's own rules for names, for buckets that are made through it: other clients than the one that made it must be able to
/// use it.
pub(super) fn check_new(name: &str) -> S3Result<()> {
    if check_bucket_name(name) {
        return Ok(());
    }
    Err(s3_error!(
        InvalidBucketName,
        "a new bucket's name has 3 to 63 small letters, digits, dots and dashes, begins and ends with a letter or a digit, and \
         is no IP address"
    ))
}

/// Tells s3s which names may be those of buckets.
pub(super) struct Buckets;

impl NameValidation for Buckets {
    fn validate_bucket_name(&self, name: &str) -> bool {
        is_bucket(name)
    }
}

/// What a key names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Object {
    pub(super) path: FilePath,
    /// The key ends in a slash.
    pub(super) is_directory: bool,
}

/// The place of a bucket.
pub(super) fn bucket(name: &str) -> S3Result<FilePath> {
    if is_bucket(name) { FilePath::parse(name).map_err(|error| unfit(name, &error)) } else { Err(no_bucket()) }
}

pub(super) fn no_bucket() -> S3Error {
    s3_error!(
        NoSuchBucket,
        "there is no such bucket: a bucket is a directory at the root of the tree that the access key is for"
    )
}

/// The place of an object that is to be made.
///
/// # Errors
/// When a tree cannot hold it. The message says why.
pub(super) fn object(bucket: &str, key: &str) -> S3Result<Object> {
    if !is_bucket(bucket) {
        return Err(no_bucket());
    }
    let (rest, is_directory) = key.strip_suffix('/').map_or((key, false), |rest| (rest, true));
    let path = FilePath::parse(&format!("{bucket}/{rest}")).map_err(|error| unfit(key, &error))?;
    Ok(Object { path, is_directory })
}

/// The place of an object that is there already, if it can be.
pub(super) fn existing(bucket: &str, key: &str) -> S3Result<Object> {
    object(bucket, key).map_err(|error| match error.code() {
        s3s::S3ErrorCode::InvalidArgument => no_key(),
        _ => error,
    })
}

pub(super) fn no_key() -> S3Error {
    s3_error!(NoSuchKey, "there is no object of that key")
}

fn unfit(key: &str, error: &PathError) -> S3Error {
    s3_error!(InvalidArgument, "the key \"{}\" cannot be a path in a tree of files: {error}", key.escape_debug())
}

/// The key of what is at `path`, below a bucket.
pub(super) fn key(bucket: &FilePath, path: &FilePath) -> Option<String> {
    let below = path.components().strip_prefix(bucket.components())?;
    Some(below.join("/"))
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
    fn what_a_tree_cannot_hold_is_refused_and_is_not_there() {
        for key in ["a//b", "/a", "a/../b", ".", "..", "a/./b", "//", "a//", &"x".repeat(256), "a\u{7}b"] {
            assert_eq!(code(key), "InvalidArgument", "{key}");
            assert_eq!(existing("photos", key).expect_err("it is nowhere").code().as_str(), "NoSuchKey", "{key}");
        }
        let message = object("photos", "a//b").expect_err("it fits nowhere").message().map(str::to_owned);
        assert!(message.is_some_and(|message| message.contains("empty component")));
    }

    #[test]
    fn any_directory_with_a_plain_name_is_a_bucket_but_new_ones_keep_the_rules() {
        for name in ["photos", "Photos_2026", "a", ".hidden", &"x".repeat(255)] {
            assert!(is_bucket(name), "{name}");
        }
        for name in ["", ".", "..", "my photos", "fotos-für-alle", "a/b"] {
            assert!(!is_bucket(name), "{name}");
            assert_eq!(bucket(name).expect_err("no bucket").code().as_str(), "NoSuchBucket", "{name}");
        }
        assert!(check_new("photos-2026").is_ok());
        for name in ["Photos", "ab", "a..b", "10.0.0.1", "-a-"] {
            assert_eq!(check_new(name).expect_err("no name").code().as_str(), "InvalidBucketName", "{name}");
        }
    }

    #[test]
    fn keys_that_are_bent() {
        ringmaster_testkit::fuzz::try_text(&["2026/june.jpg", "2026/"], |text| {
            if let Ok(object) = object("photos", text) {
                let bucket = bucket("photos").expect("a path");
                let slash = if object.is_directory { "/" } else { "" };
                assert_eq!(key(&bucket, &object.path).map(|key| key + slash).as_deref(), Some(text));
            }
            drop((bucket(text), check_new(text)));
        });
    }
}
