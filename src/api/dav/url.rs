//! Converts between WebDAV URLs and entry paths.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::path_ref;
use ringmaster_domain::FilePath;
use ringmaster_domain::terms::{FileRef, PathRef};

const OWN_PREFIX: &str = "/dav";
const SHARED_PREFIX: &str = "/shared/";
/// The bytes to percent-encode: all but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The path that a WebDAV URL names. The entry need not exist.
#[derive(Clone, Debug)]
pub(super) struct DavPath {
    at: PathRef,
    /// The path as the client spelled it. It differs from `at` only in Unicode normal form.
    requested: FilePath,
}

impl PartialEq for DavPath {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at
    }
}

/// Splits a URL from a header into its scheme and authority, if it has them, and its path. Unlike a URI parser this
/// accepts raw spaces and UTF-8 in the path, which some clients send.
pub(super) fn split(url: &str) -> (Option<(&str, &str)>, &str) {
    match url.split_once("://").filter(|_| !url.starts_with('/')) {
        Some((scheme, rest)) => {
            let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            (Some((scheme, authority)), path)
        }
        None => (None, url),
    }
}

impl DavPath {
    /// The entry that the path of a URL names. Repeated slashes and a trailing slash make no difference.
    ///
    /// # Errors
    /// When it is not a valid path in a tree.
    pub(super) fn of(url: &str) -> ApiResult<Self> {
        let (owner, rest) = match url.strip_prefix(SHARED_PREFIX) {
            Some(rest) => {
                let rest = rest.trim_start_matches('/');
                let (owner, rest) = rest.split_once('/').unwrap_or((rest, ""));
                (Some(decoded(owner)?), rest)
            }
            None => {
                let rest = url.strip_prefix(OWN_PREFIX).filter(|rest| rest.is_empty() || rest.starts_with('/'));
                (
                    None,
                    rest.ok_or_else(|| ApiError::invalid("this is not a WebDAV URL: the path must start with /dav/"))?,
                )
            }
        };
        let path = decoded(rest)?;
        let names: Vec<&str> = path.split('/').filter(|name| !name.is_empty()).collect();
        path_ref(&format!("/{}", names.join("/")), owner.as_deref()).map(Self::from_ref)
    }

    fn from_ref(at: PathRef) -> Self {
        Self { requested: at.path.clone(), at }
    }

    /// The root of another user's tree.
    pub(super) fn root_of(owner: &str) -> Self {
        Self::from_ref(PathRef { owner: Some(owner.to_owned()), path: FilePath::default() })
    }

    /// Converts the path's names to the Unicode normal form in which they are stored. macOS sends NFD, whichever form a
    /// listing returned.
    pub(super) async fn resolved(mut self, caller: &Caller) -> ApiResult<Self> {
        self.at.path = caller.stored_spelling(self.at()).await?;
        Ok(self)
    }

    /// For a rename that only changes the normal form of the last name: the destination as the client spelled it.
    pub(super) fn respelling(&self, source: &Self) -> ApiResult<Option<Self>> {
        let name =
            self.requested.components().last().filter(|name| Some(*name) != source.requested.components().last());
        let (Some(parent), Some(name)) = (self.parent()?, name) else { return Ok(None) };
        Ok(Some(parent.child(name)?).filter(|respelled| respelled != source))
    }

    /// The owner of the tree. `None` for the caller's own tree at `/dav/`, and empty for `/shared/` itself.
    pub(super) fn owner(&self) -> Option<&str> {
        self.at.owner.as_deref()
    }

    pub(super) fn at(&self) -> PathRef {
        self.at.clone()
    }

    pub(super) const fn path(&self) -> &FilePath {
        &self.at.path
    }

    pub(super) fn file(&self) -> FileRef {
        FileRef::Path(self.at())
    }

    fn with_path(&self, path: &str) -> ApiResult<Self> {
        Ok(Self::from_ref(PathRef { owner: self.at.owner.clone(), path: FilePath::parse(path)? }))
    }

    /// Whether the path is in the caller's own tree.
    pub(super) const fn is_own(&self) -> bool {
        self.at.owner.is_none()
    }

    /// The parent directory, or `None` for a root.
    pub(super) fn parent(&self) -> ApiResult<Option<Self>> {
        match self.at.path.split_last() {
            Some((ancestors, _)) => self.with_path(&format!("/{}", ancestors.join("/"))).map(Some),
            None => Ok(None),
        }
    }

    pub(super) fn child(&self, name: &str) -> ApiResult<Self> {
        self.with_path(&format!("{}/{name}", self.at.path.to_string().trim_end_matches('/')))
    }

    /// Whether this path equals `other` or lies below it.
    pub(super) fn is_within(&self, other: &Self) -> bool {
        self.at.owner == other.at.owner && self.path().components().starts_with(other.path().components())
    }

    /// The URL path of an entry of the same tree, with a trailing slash for a directory. Components shared with `self`
    /// keep the client's spelling, because clients find a listing's own row by comparing it with their request.
    pub(super) fn href(&self, path: &FilePath, is_directory: bool) -> String {
        let mut href = match self.owner() {
            Some("") => return SHARED_PREFIX.to_owned(),
            Some(owner) => format!("{SHARED_PREFIX}{}", utf8_percent_encode(owner, ENCODED)),
            None => OWN_PREFIX.to_owned(),
        };
        let common = path.components().iter().zip(self.path().components()).take_while(|(a, b)| a == b).count();
        for component in self.requested.components().iter().take(common).chain(&path.components()[common..]) {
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
        decoded.map_err(|_| ApiError::invalid("the URL is not UTF-8: percent-encode the UTF-8 bytes of names"))?;
    Ok(decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    #[test]
    fn maps_urls_to_canonical_hrefs() {
        for (url, href, is_directory) in [
            ("/dav", "/dav/", true),
            ("/dav/", "/dav/", true),
            ("/dav/a%20b/c%C3%A9", "/dav/a%20b/c%C3%A9", false),
            ("/dav/a%20b/", "/dav/a%20b/", true),
            ("/dav/a%2fb", "/dav/a/b", false),
            ("/dav//a//b//", "/dav/a/b/", true),
            ("/shared/", "/shared/", true),
            ("/shared/ann", "/shared/ann/", true),
            ("/shared/ann%40x/photos/", "/shared/ann%40x/photos/", true),
        ] {
            let place = DavPath::of(url).expect(url);
            assert_eq!(place.href(place.path(), is_directory), href, "{url}");
        }
        for url in ["/davy/a", "/dav/../b", "/dav/%ff", "/write"] {
            assert!(DavPath::of(url).is_err(), "{url}");
        }
    }

    #[test]
    fn path_is_within_itself_and_its_ancestors() {
        let place = |url: &str| DavPath::of(url).expect("a place");
        assert!(place("/dav/a/b").is_within(&place("/dav/a")) && place("/dav/a").is_within(&place("/dav/a/")));
        assert!(!place("/dav/ab").is_within(&place("/dav/a")) && !place("/shared/x/a/b").is_within(&place("/dav/a")));
        assert_eq!(place("/dav/a/b").parent().expect("valid"), Some(place("/dav/a")));
        assert_eq!(place("/dav/a").parent().expect("valid"), Some(place("/dav/")));
        assert_eq!(place("/dav/").parent().expect("valid"), None);
        assert_eq!(place("/dav/").child("a").expect("valid"), place("/dav/a"));
    }

    #[test]
    fn fuzz_urls() {
        try_text(&["/dav/a%20b/c%C3%A9", "/shared/ann%40x/photos/"], |url| {
            if let Ok(place) = DavPath::of(url) {
                assert_eq!(DavPath::of(&place.href(place.path(), false)).ok(), Some(place));
            }
        });
    }
}
