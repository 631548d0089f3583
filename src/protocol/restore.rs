//! The JSON of `/restore/…`, which fills a new cluster from a backup. These calls take the cluster secret, since such a
//! cluster has no admin yet.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use ringmaster_types::SecretId;
use ringmaster_types::WrappedKey;

/// `GET /restore`: whether a cluster can be restored, is being restored, or was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreStatusResponse {
    pub state: RestoreStateName,
    /// SHA-256 of the index of the backup, where there is one.
    pub backup: Option<String>,
    pub cluster_id: String,
    pub cluster_name: String,
    /// The version of the cluster's tables: rows of a newer one cannot be restored into it.
    pub schema_version: u64,
    /// The numbers of rows restored so far; absent if no restore has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub came: Option<RestoredRowCounts>,
    /// The key that encrypts the secrets of access keys. Absent if the cluster has only just started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_key: Option<WrappedKeyInfo>,
}

/// The cluster's data key, wrapped by the cluster secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKeyInfo {
    /// The id of the cluster secret that unwraps the key.
    pub secret: String,
    /// Base64.
    pub sealed: String,
}

impl WrappedKeyInfo {
    pub fn of(wrapped: &WrappedKey) -> Self {
        Self { secret: wrapped.by.to_string(), sealed: BASE64_STANDARD.encode(&wrapped.sealed) }
    }

    /// Decodes the key; `None` if it is malformed.
    pub fn read(&self) -> Option<WrappedKey> {
        Some(WrappedKey { by: SecretId::parse(&self.secret)?, sealed: BASE64_STANDARD.decode(&self.sealed).ok()? })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredRowCounts {
    pub entries: u64,
    pub users: u64,
    pub grants: u64,
    pub contents: u64,
    pub versions: u64,
    pub trash: u64,
    pub retentions: u64,
    pub properties: u64,
    pub keys: u64,
    pub groups: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreStateName {
    /// No account has ever been created.
    New,
    Restoring,
    Restored,
    /// The cluster has its own users.
    InUse,
}

/// `POST /restore/rows`: at most 200 rows of the index. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreRowsRequest {
    pub backup: String,
    pub rows: Vec<EncodedRow>,
    /// Cluster time of the backup.
    pub taken_at: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncodedRow {
    pub table: String,
    /// The key and the value are in Base64.
    pub key: String,
    pub value: String,
}

/// `POST /restore/missing`: finds which of at most 1,000 contents have not been restored yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContentIdList {
    pub content_ids: Vec<String>,
}

/// The query of `PUT /restore/content`, whose body is the content's bytes. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreContentQuery {
    pub backup: String,
    pub content_id: String,
    /// Its row of `contents`, in URL-safe base64 without padding.
    pub row: String,
}

/// `POST /restore/done`: puts the cluster into service if the restored rows match these counts. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreDoneRequest {
    pub backup: String,
    pub entries: u64,
    pub users: u64,
    pub grants: u64,
    pub contents: u64,
    pub versions: u64,
    pub trash: u64,
    /// Retention rules and the rows of bucket settings.
    pub retentions: u64,
    /// Properties of files and directories.
    pub properties: u64,
    /// Access keys whose secrets the new cluster can read.
    pub keys: u64,
    pub groups: u64,
}
