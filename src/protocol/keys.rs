//! The JSON of the calls for access keys, by which programs act for a user. Unknown fields are refused.

use serde::{Deserialize, Serialize};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::sharing::SharePermission;
use ringmaster_types::AccessKey;

/// Encodes an access key and its secret for a link, in base64url.
pub fn encode_link(access_key: AccessKey, secret_key: &str) -> String {
    let secret = hex::decode(secret_key).unwrap_or_default();
    URL_SAFE_NO_PAD.encode([&access_key.0.to_be_bytes()[..], &secret].concat())
}

/// The access key and secret in a link; `None` if it is malformed.
pub fn decode_link(link: &str) -> Option<(AccessKey, String)> {
    let bytes = URL_SAFE_NO_PAD.decode(link).ok()?;
    let (access_key, secret) = bytes.split_first_chunk()?;
    Some((AccessKey(u128::from_be_bytes(*access_key)), hex::encode(secret)))
}

/// `POST /keys`. Without a file or directory, the key covers everything that its user can access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateKeyRequest {
    /// A label of 1 to 64 bytes.
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    /// A file or a directory, in the tree of `owner` where that is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    pub permission: SharePermission,
    /// RFC 3339. Without it the key is valid until it is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// The password that visitors of the link must enter. With this or `downloads`, the key works only as a link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// The link's download limit: 1 to 1,000,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downloads: Option<u32>,
}

/// `POST /keys` with all its options. Convert the basic request with `into`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KeyRequest {
    #[serde(flatten)]
    pub key: CreateKeyRequest,
    /// The key may also change bucket settings, delete versions and bypass governance. It needs write permission.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manage: bool,
    /// With `secret_key`, imports a key from another store: 3 to 128 letters, digits and `._-+=@~`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// 8 to 128 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<String>,
}

impl From<CreateKeyRequest> for KeyRequest {
    fn from(key: CreateKeyRequest) -> Self {
        Self { key, manage: false, access_key: None, secret_key: None }
    }
}

impl std::fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyRequest").field("name", &self.key.name).finish_non_exhaustive()
    }
}

/// An item of `GET /keys` with all its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyDetails {
    #[serde(flatten)]
    pub key: KeyInfo,
    /// See [`KeyRequest::manage`].
    #[serde(default)]
    pub manage: bool,
    /// Its creator chose its ID and its secret.
    #[serde(default)]
    pub imported: bool,
}

impl From<KeyInfo> for KeyDetails {
    fn from(key: KeyInfo) -> Self {
        Self { key, manage: false, imported: false }
    }
}

/// The full response to `GET /keys`. `KeyInfoList` parses the same response, but has fewer fields per key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyList {
    pub keys: Vec<KeyDetails>,
}

/// A new key. Its secret is shown only in this response.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateKeyResponse {
    pub access_key: String,
    pub secret_key: String,
    pub expires_at: Option<String>,
    /// The URL path of a public link to the bound entry; null if the key may write or is unbound.
    pub link: Option<String>,
}

impl std::fmt::Debug for CreateKeyResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MadeKey").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// The query of `GET /link/…`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuery {
    /// An entry in the linked folder, by its relative path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// The file name under which a browser saves the download. A folder is then sent as an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<String>,
}

/// The form of `POST /link/…`: every field may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkVisitForm {
    pub password: Option<String>,
    /// An id from the link's page. Requests with the same id count as one visitor.
    pub visitor: Option<String>,
}

/// A valid access key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInfo {
    pub access_key: String,
    pub name: String,
    pub permission: SharePermission,
    /// The entry to which the key is bound; null if the key covers everything that its user can access.
    pub file_id: Option<u64>,
    /// The path of that entry. Also null if it is inaccessible, as in the trash; the key can then access nothing.
    pub path: Option<String>,
    pub owner: Option<String>,
    pub created_at: String,
    /// The time of last use, accurate to a day.
    pub seen_at: Option<String>,
    pub expires_at: Option<String>,
    /// Whether its link asks for a password.
    pub password: bool,
    /// The link's download limit; null means unlimited.
    pub downloads: Option<u32>,
    /// The number of downloads so far.
    pub downloaded: u32,
}

/// A user's access keys, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInfoList {
    pub keys: Vec<KeyInfo>,
}
