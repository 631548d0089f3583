//! Urls, and the entries that they name.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::files::path_ref;
use ringmaster_domain::FilePath;
use ringmaster_domain::terms::{FileRef, PathRef};

const OWN: &str = "/dav";
const SHARED: &str = "/shared/";
/// What is written as it is (RFC 3986, unreserved).
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An entry, or where one may come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place(PathRef);

impl Place {
    /// What the path of a url names. A slash at its end makes no difference.
    ///
    /// # Errors
    /// When no tree can have it.
    pub(super) fn of(url: &str) -> ApiResult<Self> {
        let (owner, rest) = match url.strip_prefix(SHARED) {
            Some(rest) => {
                let (owner, rest) = rest.split_once('/').unwrap_or((rest, ""));
                (Some(decoded(owner)?), rest)
            }
            None => {
                let rest = url.strip_prefix(OWN).filter(|rest| rest.is_empty() || rest.starts_with('/'));
                (None, rest.ok_or_else(|| ApiError::invalid("this is no address of WebDAV: it begins with /dav/"))?)
            }
        };
        let path = decoded(rest)?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let path = path.strip_suffix('/').unwrap_or(path);
        path_ref(&format!("/{path}"), owner.as_deref()).map(Self)
    }

    pub(super) fn at(&self) -> PathRef {
        self.0.clone()
    }

    pub(super) const fn path(&self) -> &FilePath {
        &self.0.path
    }

    pub(super) fn file(&self) -> FileRef {
        FileRef::Path(self.at())
    }

    fn with(&self, path: &str) -> ApiResult<Self> {
        Ok(Self(PathRef { owner: self.0.owner.clone(), path: FilePath::parse(path)? }))
    }

    /// Whether it is in the tree of who asks.
    pub(super) const fn is_own(&self) -> bool {
        self.0.owner.is_none()
    }

    /// The directory that it is in; nothing for a root.
    pub(super) fn parent(&self) -> ApiResult<Option<Self>> {
        match self.0.path.split_last() {
            Some((above, _)) => self.with(&format!("/{}", above.join("/"))).map(Some),
            None => Ok(None),
        }
    }

    /// What is in it under that name.
    pub(super) fn child(&self, name: &str) -> ApiResult<Self> {
        self.with(&format!("{}/{name}", self.0.path.to_string().trim_end_matches('/')))
    }

    /// Whether it is that one, or somewhere below it.
    pub(super) fn is_within(&self, other: &Self) -> bool {
        self.0.owner == other.0.owner && self.0.path.components().starts_with(other.0.path.components())
    }

    /// The path of the url at which this door has an entry of the same tree. That of a directory ends in a slash.
    pub(super) fn href(&self, path: &FilePath, is_directory: bool) -> String {
        let mut href = match &self.0.owner {
            Some(owner) => format!("{SHARED}{}", utf8_percent_encode(owner, ENCODED)),
            None => OWN.to_owned(),
        };
        for component in path.components() {
            href.push('/');
            href.extend(utf8_percent_encode(component, ENCODED));
        }
        if is_directory {
            href.push('/');
        }
        href
    }
}

fn decoded(text: &str) -> ApiResult<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    let decoded =
        decoded.map_err(|_| ApiError::invalid("the url is not UTF-8: percent-encode the UTF-8 bytes of names"))?;
    Ok(decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    #[test]
    fn urls_and_entries_name_one_another() {
        for (url, href, is_directory) in [
            ("/dav", "/dav/", true),
            ("/dav/", "/dav/", true),
            ("/dav/a%20b/c%C3%A9", "/dav/a%20b/c%C3%A9", false),
            ("/dav/a%20b/", "/dav/a%20b/", true),
            ("/dav/a%2fb", "/dav/a/b", false),
            ("/shared/ann", "/shared/ann/", true),
            ("/shared/ann%40x/photos/", "/shared/ann%40x/photos/", true),
        ] {
            let place = Place::of(url).expect(url);
            assert_eq!(place.href(&place.0.path, is_directory), href, "{url}");
        }
        for url in ["/davy/a", "/dav/a//b", "/dav/../b", "/dav/%ff", "/write"] {
            assert!(Place::of(url).is_err(), "{url}");
        }
    }

    #[test]
    fn a_place_is_within_itself_and_what_is_above() {
        let place = |url: &str| Place::of(url).expect("a place");
        assert!(place("/dav/a/b").is_within(&place("/dav/a")) && place("/dav/a").is_within(&place("/dav/a/")));
        assert!(!place("/dav/ab").is_within(&place("/dav/a")) && !place("/shared/x/a/b").is_within(&place("/dav/a")));
        assert_eq!(place("/dav/a/b").parent().expect("valid"), Some(place("/dav/a")));
        assert_eq!(place("/dav/a").parent().expect("valid"), Some(place("/dav/")));
        assert_eq!(place("/dav/").parent().expect("valid"), None);
        assert_eq!(place("/dav/").child("a").expect("valid"), place("/dav/a"));
    }

    #[test]
    fn urls_that_are_bent() {
        try_text(&["/dav/a%20b/c%C3%A9", "/shared/ann%40x/photos/"], |url| {
            if let Ok(place) = Place::of(url) {
                assert_eq!(Place::of(&place.href(&place.0.path, false)).ok(), Some(place));
            }
        });
    }
}
