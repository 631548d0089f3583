//! Resumable and multipart uploads: the headers of tus 1.0.0, and the related JSON. As in `api`: a field may be added;
//! none changes its meaning.

use serde::{Deserialize, Serialize};

use super::api::{FileSelector, ReplicaInfo};

/// The supported version of tus.
pub const VERSION: &str = "1.0.0";
pub const RESUMABLE: &str = "tus-resumable";
pub const SUPPORTED: &str = "tus-version";
pub const EXTENSIONS: &str = "tus-extension";
pub const MAX_SIZE: &str = "tus-max-size";
pub const OFFSET: &str = "upload-offset";
pub const LENGTH: &str = "upload-length";
pub const DEFER_LENGTH: &str = "upload-defer-length";
pub const METADATA: &str = "upload-metadata";
pub const EXPIRES: &str = "upload-expires";
/// The content type of a `PATCH`.
pub const OFFSET_OCTETS: &str = "application/offset+octet-stream";
/// The header with the id of the file that an upload has become.
pub const FILE_ID: &str = "ringmaster-file-id";
/// In the response to `HEAD`: the node accepts extents of up to this size with [`HASH_STATE`].
pub const EXTENT_BYTES: &str = "ringmaster-extent-bytes";
/// In a `PATCH` that may arrive before the upload has reached its offset: the intermediate hash value of SHA-256 at
/// that offset, as 64 hexadecimal digits.
pub const HASH_STATE: &str = "ringmaster-hash-state";

/// The query of `POST /uploads`: the upload's destination. Omitted fields may be sent in `Upload-Metadata`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadTargetQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Writes the next version of an existing file instead of a new file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update: bool,
}

impl UploadTargetQuery {
    pub fn file(&self) -> FileSelector {
        FileSelector { file_id: self.file_id, path: self.path.clone(), owner: self.owner.clone() }
    }
}

/// An unfinished upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadInfo {
    pub upload_id: String,
    /// The next byte to be sent.
    pub offset: u64,
    /// The total size; null if it is not known yet.
    pub length: Option<u64>,
    /// The number of bytes that are stored in extents.
    pub stored: u64,
    /// The SHA-256 of the stored bytes. A client compares it with its local file before it resumes.
    pub sha256: String,
    pub content_type: String,
    /// The destination: the path of a new file, or the file to update.
    pub path: Option<String>,
    pub owner: Option<String>,
    pub file_id: Option<u64>,
    /// The upload becomes the next version of an existing file.
    pub update: bool,
    /// The number of parts of a multipart upload. `offset` is then their total size.
    pub parts: Option<u64>,
    /// If this upload carries a large part, the id of its multipart upload.
    pub part_of: Option<String>,
    pub expires_at: String,
}

/// `GET /uploads`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UploadList {
    pub uploads: Vec<UploadInfo>,
    pub next_cursor: Option<String>,
}

/// `POST /uploads/finish`: turns a fully received upload into a file. A destination given here overrides the original
/// one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FinishUploadRequest {
    pub upload_id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

/// `POST /uploads/parts`: begins a multipart upload. The destination is given as for `POST /uploads`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BeginPartsRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub content_type: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

/// An unfinished multipart upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MultipartUploadInfo {
    pub upload_id: String,
    /// The number of parts that have not been assembled yet.
    pub parts: u64,
    /// The total size of all parts.
    pub bytes: u64,
    /// The upload is being completed, so its list of parts is final.
    pub completing: bool,
    pub content_type: String,
    /// The destination: the path of a new file, or the file to update.
    pub path: Option<String>,
    pub owner: Option<String>,
    pub file_id: Option<u64>,
    pub update: bool,
    pub expires_at: String,
}

/// One part: the response to `PUT /uploads/parts/{upload_id}`, and an item of the listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartInfo {
    pub part: u32,
    pub size: u64,
    pub sha256: String,
    /// Present only in the listing.
    pub put_at: Option<String>,
}

/// `GET /uploads/parts/{upload_id}`: a page of parts, sorted by number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartListResponse {
    pub upload: MultipartUploadInfo,
    pub parts: Vec<PartInfo>,
    pub next_cursor: Option<String>,
}

/// A part in a completion request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartReference {
    pub part: u32,
    /// The digest from the response to the part's upload.
    pub sha256: String,
}

/// `POST /uploads/parts/{upload_id}/complete`: assembles these parts into a file. A destination given here overrides
/// the original one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompletePartsRequest {
    #[serde(default)]
    pub parts: Vec<PartReference>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

/// One extent of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtentInfo {
    pub offset: u64,
    pub size: u64,
    pub sha256: String,
    pub replicas: Vec<ReplicaInfo>,
}

/// `GET /extents`, in the order of the file's bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtentList {
    pub extents: Vec<ExtentInfo>,
    pub next_cursor: Option<String>,
}
