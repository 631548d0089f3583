//! Determines an upload's target from its query and its `Upload-Metadata` header.

use axum::http::HeaderMap;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::http::request::{check_new, file_ref, precondition};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::files::{StoreTarget, path_ref};
use ringmaster_domain::attributes::{NamedText, VersionAttributes};
use ringmaster_domain::terms::LockProof;
use ringmaster_protocol::uploads::{METADATA, UploadTargetQuery as Named};

/// The keys that have a meaning here. Their values are text; those of other keys may be binary.
const KEYS: [&str; 9] =
    ["path", "filename", "file_id", "owner", "update", "lock_token", "content_type", "filetype", "mtime"];
/// The longest header that is stored for `HEAD`, in bytes. The attributes of a file have 8 KiB in all.
const MAX_STORED_BYTES: usize = 4096;

/// `Upload-Metadata`: keys, each with a value in base64 or none.
pub(super) struct TusMetadata {
    /// The decoded values of the keys in [`KEYS`].
    values: Vec<(String, String)>,
    /// The header as it was sent, without the lock token, which is a secret.
    redacted: String,
}

impl TusMetadata {
    pub(super) fn read(headers: &HeaderMap) -> ApiResult<Self> {
        let invalid = || ApiError::invalid("Upload-Metadata is not valid: send `key base64,key base64`");
        let (mut values, mut redacted) = (Vec::<(String, String)>::new(), Vec::new());
        for line in headers.get_all(METADATA) {
            for pair in line.to_str().map_err(|_| invalid())?.split(',') {
                let (key, value) = pair.trim().split_once(' ').unwrap_or((pair.trim(), ""));
                let bytes = BASE64_STANDARD.decode(value.trim()).map_err(|_| invalid())?;
                // A stored header has no tabs, and a space in place of one would change the key.
                if key != "lock_token" && !key.contains('\t') {
                    redacted.push(pair);
                }
                if !KEYS.contains(&key) {
                    continue;
                }
                let value = String::from_utf8(bytes)
                    .map_err(|_| ApiError::invalid(format!("`{key}` in Upload-Metadata is not text: send UTF-8")))?;
                if values.iter().any(|(known, other)| known == key && *other != value) {
                    return Err(ApiError::invalid(format!("`{key}` has two values in Upload-Metadata: send one")));
                }
                values.push((key.to_owned(), value));
            }
        }
        Ok(Self { values, redacted: redacted.join(",").replace('\t', " ").trim().to_owned() })
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_str())
    }

    /// The headers to store with the upload, so that `HEAD` can return its metadata.
    pub(super) fn to_stored(&self) -> Vec<NamedText> {
        let fits = (1..=MAX_STORED_BYTES).contains(&self.redacted.len());
        fits.then(|| NamedText { name: METADATA.to_owned(), value: self.redacted.clone() }).into_iter().collect()
    }

    /// The header that [`Self::to_stored`] has stored.
    pub(super) fn stored(attributes: Option<&VersionAttributes>) -> Option<&str> {
        attributes?.headers.iter().find(|header| header.name == METADATA).map(|header| header.value.as_str())
    }

    pub(super) fn content_type(&self) -> &str {
        self.get("content_type").or_else(|| self.get("filetype")).unwrap_or_default()
    }

    /// Returns the query's target, or the metadata's if the query names none. Third-party clients send `filename`.
    pub(super) fn merged_target(&self, mut merged_target: Named) -> ApiResult<Named> {
        if merged_target.path.is_none() && merged_target.file_id.is_none() {
            merged_target.owner = merged_target.owner.or_else(|| self.get("owner").map(str::to_owned));
            merged_target.path = self.get("path").map(str::to_owned);
            if let Some(name) = self.get("filename").filter(|_| merged_target.path.is_none()) {
                merged_target.path = Some(format!("/{}", name.trim_start_matches('/')));
            }
            if let Some(id) = self.get("file_id").filter(|_| merged_target.path.is_none()) {
                let id = id.parse();
                merged_target.file_id =
                    Some(id.map_err(|_| ApiError::invalid("the file_id in Upload-Metadata is not a number"))?);
            }
        }
        merged_target.update |= self.get("update") == Some("true");
        Ok(merged_target)
    }
}

pub(super) fn target(query: &Named, headers: &HeaderMap, lock: Option<LockProof>) -> ApiResult<StoreTarget> {
    if query.update {
        return Ok(StoreTarget::Version { file: file_ref(&query.file())?, precondition: precondition(headers)?, lock });
    }
    check_new(headers)?;
    if query.file_id.is_some() {
        return Err(ApiError::invalid("a new file is identified by its path: omit file_id, or send update=true"));
    }
    let path = query.path.as_deref().ok_or_else(|| {
        ApiError::invalid("no path is specified: send path=… in the query, or `path` or `filename` in Upload-Metadata")
    })?;
    Ok(StoreTarget::New(path_ref(path, query.owner.as_deref())?))
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;
    use ringmaster_testkit::fuzz::try_bytes;

    fn read(value: &[u8]) -> Option<TusMetadata> {
        let value = HeaderValue::from_bytes(value).ok()?;
        let name = HeaderName::from_bytes(METADATA.as_bytes()).expect("a name");
        TusMetadata::read(&HeaderMap::from_iter([(name, value)])).ok()
    }

    #[test]
    fn fuzz_upload_metadata() {
        let valid = ["filename aG9saWRheS5tcDQ=,filetype dmlkZW8vbXA0,is_confidential", "path L2E=, update dHJ1ZQ=="];
        try_bytes(&valid, |bytes| {
            let Some(metadata) = read(bytes) else { return };
            drop(metadata.merged_target(Named::default()));
            let again = read(metadata.redacted.as_bytes()).expect("what is stored can be read");
            assert_eq!((again.get("path"), again.get("lock_token")), (metadata.get("path"), None));
        });
    }

    #[test]
    fn a_key_with_a_tab_is_accepted_but_not_stored() {
        let metadata = read(b"lock_token\tsecret,file\tname L2I=,\tpath L2E=").expect("tus allows tabs in keys");
        assert_eq!((metadata.get("path"), metadata.redacted.as_str()), (Some("/a"), "path L2E="));
    }

    #[test]
    fn only_known_keys_must_be_text_and_unambiguous() {
        let metadata = read(b"hash /w==, lock_token c2VjcmV0,path L2E=").expect("binary values are allowed");
        assert_eq!((metadata.get("path"), metadata.get("lock_token")), (Some("/a"), Some("secret")));
        assert_eq!(metadata.redacted, "hash /w==,path L2E=");
        assert!(read(b"path /w==").is_none() && read(b"path L2E=,path L2I=").is_none());
    }
}
