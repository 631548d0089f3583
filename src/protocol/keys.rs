//! The JSON of the calls for access keys, by which programs act for a user. Unknown fields are refused.

use serde::{Deserialize, Serialize};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::sharing::SharePermission;
use ringmaster_types::AccessKey;

/// Both halves of a key as a link has them, in base64url.
pub fn link_of(access_key: AccessKey, secret_key: &str) -> String {
    let secret = hex::decode(secret_key).unwrap_or_default();
    URL_SAFE_NO_PAD.encode([&access_key.0.to_be_bytes()[..], &secret].concat())
}

/// The key that a link has; nothing where it is none.
pub fn key_of(link: &str) -> Option<(AccessKey, String)> {
    let bytes = URL_SAFE_NO_PAD.decode(link).ok()?;
    let (access_key, secret) = bytes.split_first_chunk()?;
    Some((AccessKey(u128::from_be_bytes(*access_key)), hex::encode(secret)))
}

/// `POST /keys`. Where no file or directory is named the key reaches all that its user does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MakeKey {
    /// What the key is for, in 1 to 64 bytes.
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    /// A file or a directory, in the tree of `owner` where that is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    pub permission: SharePermission,
    /// RFC 3339; a key without an end holds until it is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Whoever follows the link has to know it. With this or the next one the key opens nothing but its link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// How many downloads the link has: 1 to 1,000,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downloads: Option<u32>,
}

/// `POST /keys` with all its options. Start from a [`MakeKey`] with `into`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KeyRequest {
    #[serde(flatten)]
    pub key: MakeKey,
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

impl From<MakeKey> for KeyRequest {
    fn from(key: MakeKey) -> Self {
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

/// The response to `GET /keys`, of which [`Keys`] reads a part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyList {
    pub keys: Vec<KeyDetails>,
}

/// A key, at the only time that its secret is shown.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeKey {
    pub access_key: String,
    pub secret_key: String,
    pub expires_at: Option<String>,
    /// The path of a url that opens what the key is bound to, for whoever has it; null where it may write, or is bound to
    /// nothing.
    pub link: Option<String>,
}

impl std::fmt::Debug for MadeKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MadeKey").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// The query of `GET /link/…`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuery {
    /// What of the folder, by its path in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// The name under which a browser is to keep it; a folder is an archive then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<String>,
}

/// The form of `POST /link/…`: every field may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Visit {
    pub password: Option<String>,
    /// What the link's page has in it: the same one again is the same visitor.
    pub visitor: Option<String>,
}

/// One that holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInfo {
    pub access_key: String,
    pub name: String,
    pub permission: SharePermission,
    /// What it is bound to; null where it reaches all that its user does.
    pub file_id: Option<u64>,
    /// Where that is; null also where it is out of reach, as in the trash: then the key reaches nothing.
    pub path: Option<String>,
    pub owner: Option<String>,
    pub created_at: String,
    /// When it was used last, to the day.
    pub seen_at: Option<String>,
    pub expires_at: Option<String>,
    /// Whether its link asks for a password.
    pub password: bool,
    /// How many downloads its link has; null for any number.
    pub downloads: Option<u32>,
    /// How many of them are used up.
    pub downloaded: u32,
}

/// The newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    pub keys: Vec<KeyInfo>,
}
