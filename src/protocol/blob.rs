//! The requests and responses of a file server's blob API.
//!
//! | call | capability | response |
//! |---|---|---|
//! | `PUT /blobs/{blob_id}?copy_id=C`, the bytes | `Put` | 201 [`BlobReceipt`]; 200 if that copy already exists |
//! | `POST /blobs`, small copies as in [`batch`](super::batch) | `PutBatch` | 200, one result per copy |
//! | `POST /blobs/read`, small parts as in [`batch`](super::batch) | `GetBatch` | 200, the bytes of each |
//! | `POST /blobs/delete`, copies as in [`batch`](super::batch) | `DeleteBatch` | 200, one result per copy |
//! | `GET /blobs/{blob_id}`, optional `Range: bytes=a-b` | `Get` | 200 or 206, the bytes, and the [`headers`] |
//! | `HEAD /blobs/{blob_id}` | `Head` | 200, `Content-Length` and the [`headers`], which form a receipt |
//! | `DELETE /blobs/{blob_id}?copy_id=C` | `Delete` | 204, even if that copy does not exist |
//! | `POST /blobs/{blob_id}/copy`, [`CopyBlobRequest`] | `Copy` | 201 or 200 [`BlobReceipt`] |
//! | `POST /blobs/{blob_id}/verify?copy_id=C`, optional `bytes_per_second` | `Verify` | 200 [`BlobReceipt`] if intact |
//! | `POST /scrub` | `Scrub` | 202: a full scrub is running |
//! | `GET /blobs?after=B&limit=N` | `Inventory` | 200 [`InventoryPage`] |
//!
//! A `PUT` may be chunked and end with [`BlobDigests`] in HTTP trailers, which it announces in the `Trailer` header.
//! The server then compares the CRC and records the SHA-256 without computing it. An earlier release ignores the
//! trailers and computes the SHA-256 itself. Either way the sender compares the receipt, so it need not know the
//! server's release.

use serde::{Deserialize, Serialize};

use ringmaster_types::{BlobId, ClusterId, CopyId, Epoch, ServerId, Sha256, parse_sha256};

/// Response headers of `GET` and `HEAD`, which identify the server and the copy.
pub mod headers {
    pub const CLUSTER_ID: &str = "ringmaster-cluster-id";
    pub const SERVER_ID: &str = "ringmaster-server-id";
    pub const EPOCH: &str = "ringmaster-epoch";
    pub const COPY_ID: &str = "ringmaster-copy-id";
    pub const SHA256: &str = "ringmaster-sha256";
    /// The CRC of the body, as eight hexadecimal digits. A `PUT` sends it as a trailer, together with [`SHA256`].
    pub const CRC: &str = "ringmaster-crc";
    /// The size of the body of a `PUT` with trailers, which cannot have a `Content-Length`.
    pub const LENGTH: &str = "ringmaster-length";
    /// The `code` of an error, for responses that have no body.
    pub const CODE: &str = "ringmaster-code";
    /// Why the server's disk refuses writes, in a response that failed for that reason.
    pub const REFUSAL: &str = "ringmaster-refusal";
}

/// The most items of one inventory page.
pub const MAX_INVENTORY_ITEMS: usize = 1000;

/// The digests that the sender of a blob has computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobDigests {
    pub sha256: Sha256,
    /// Computed by [`BlobCrc`](ringmaster_platform::crc::BlobCrc).
    pub crc: u32,
}

impl BlobDigests {
    /// The names and values of the trailers.
    pub fn trailers(self) -> [(&'static str, String); 2] {
        [(headers::SHA256, self.sha256.to_string()), (headers::CRC, format!("{:08x}", self.crc))]
    }

    /// `None` if a trailer is missing or malformed.
    pub fn from_trailers<'a>(value_of: impl Fn(&'static str) -> Option<&'a str>) -> Option<Self> {
        let crc = hex::decode(value_of(headers::CRC)?).ok()?.try_into().ok()?;
        Some(Self { sha256: parse_sha256(value_of(headers::SHA256)?)?, crc: u32::from_be_bytes(crc) })
    }
}

/// A file server's confirmation that a copy is durable on its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobReceipt {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub copy_id: CopyId,
    pub size: u64,
    pub sha256: Sha256,
}

/// Asks a file server to fetch a blob from another one. It carries no address: the server knows the others'
/// addresses from the directory alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopyBlobRequest {
    pub source_server_id: ServerId,
    /// A `Get` capability for the blob on the source.
    pub source_capability: String,
    /// The id of the copy to be made.
    pub copy_id: CopyId,
    pub size: u64,
    pub sha256: Sha256,
    /// The rate limit of the transfer; unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Copies of the blob that are listed for deletion. The new copy may replace any of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<CopyId>,
}

/// The query of `verify`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VerifyQuery {
    pub copy_id: CopyId,
    /// The rate limit of the read; unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

/// The query of `PUT` and `DELETE`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyIdQuery {
    pub copy_id: CopyId,
}

/// The query of an inventory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct InventoryQuery {
    /// Only blobs with larger ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<BlobId>,
    /// At most [`MAX_INVENTORY_ITEMS`], which is also the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
}

/// A page of a server's blobs, in ascending order of their ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryPage {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub items: Vec<InventoryItem>,
    /// The `after` of the next page; `None` on the last page.
    pub next: Option<BlobId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryItem {
    pub blob_id: BlobId,
    /// The actual size of the data file.
    pub size: u64,
    /// `None` if the copy's record is damaged or lost, so that the copy cannot be served.
    pub copy: Option<InventoryCopy>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryCopy {
    pub copy_id: CopyId,
    pub size: u64,
    pub sha256: Sha256,
    /// Milliseconds since the Unix epoch by the file server's wall clock.
    pub stored_at_wall_ms: u64,
}
