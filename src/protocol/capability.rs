//! Capabilities: short-lived, signed permissions for one call to one file server.
//!
//! A directory node mints them, because it alone knows who may do what; a file server only checks them. Sent as
//! `Authorization: Bearer`. The form is fixed-width binary under base64url, so that one capability has one spelling:
//!
//! ```text
//! version 1 | method 1 | cluster_id 16 | server_id 8 | present 1 | epoch 8 | blob_id 16 | max_bytes 8
//!   [| expiry 8 | signature 64]
//! ```
//!
//! A directory node that makes the call itself is authenticated by its certificate, and omits the last two fields, so
//! no clock is involved. A capability for another file server, which is to fetch a copy, has an expiry time and a
//! signature. File servers can verify such a capability, but cannot create one.
//!
//! Both sides use the cluster's agreed time (`directory/health/timekeeping.rs`), so the expiry check allows no extra
//! time for clock differences. A file server's view of that time lags by the response latency, at most a second, and
//! two nodes differ by a quarter of a second. A capability may outlive its expiry by that much.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::signature::{SIGNATURE_BYTES, SigningKey, verify};
use ringmaster_types::{BlobId, ClusterId, Epoch, PublicKey, ServerId};

/// The prefix of the signed message, so that a signature for another purpose is never valid for a capability.
const LABEL: &[u8] = b"ringmaster capability\0";
const FORMAT_VERSION: u8 = 3;
const BODY_BYTES: usize = 59;
const EXPIRY_BYTES: usize = 8;
const HAS_EPOCH: u8 = 1;
const HAS_BLOB: u8 = 2;

/// The call that a capability allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CapabilityMethod {
    Put,
    Get,
    Head,
    Delete,
    Copy,
    Inventory,
    /// Reads a copy on the server's own disk and, like `Head`, gives a receipt.
    Verify,
    /// Starts a scrub.
    Scrub,
    /// Writes small copies of several blobs.
    PutBatch,
    /// Reads small ranges of several blobs.
    GetBatch,
    /// Deletes copies of several blobs.
    DeleteBatch,
}

impl CapabilityMethod {
    pub const ALL: [Self; 11] = [
        Self::Put,
        Self::Get,
        Self::Head,
        Self::Delete,
        Self::Copy,
        Self::Inventory,
        Self::Verify,
        Self::Scrub,
        Self::PutBatch,
        Self::GetBatch,
        Self::DeleteBatch,
    ];

    /// Whether the method acts on one blob, which its capability must then name.
    pub const fn names_blob(self) -> bool {
        !matches!(self, Self::Inventory | Self::Scrub | Self::PutBatch | Self::GetBatch | Self::DeleteBatch)
    }

    /// Whether the method changes stored data. Its capability must then name the server's current epoch.
    pub const fn writes(self) -> bool {
        matches!(self, Self::Put | Self::Delete | Self::Copy | Self::PutBatch | Self::DeleteBatch)
    }

    const fn number(self) -> u8 {
        match self {
            Self::Put => 1,
            Self::Get => 2,
            Self::Head => 3,
            Self::Delete => 4,
            Self::Copy => 5,
            Self::Inventory => 6,
            Self::Verify => 7,
            Self::Scrub => 8,
            Self::PutBatch => 9,
            Self::GetBatch => 10,
            Self::DeleteBatch => 11,
        }
    }
}

/// Permission for one call to one file server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capability {
    pub method: CapabilityMethod,
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    /// Required if the method writes.
    pub epoch: Option<Epoch>,
    /// Present if the method acts on one blob.
    pub blob_id: Option<BlobId>,
    /// The largest body that may be stored.
    pub max_bytes: u64,
}

/// The call that a capability must match.
#[derive(Clone, Copy, Debug)]
pub struct RequiredCapability {
    pub method: CapabilityMethod,
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    /// The server's current epoch; `None` while it is not registered.
    pub epoch: Option<Epoch>,
    pub blob_id: Option<BlobId>,
}

/// The member that presents a capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CapabilityBearer {
    /// An authenticated directory node.
    Directory,
    /// Any other member. The capability must be signed by the directory's key `signer`, and unexpired at `now_ms`.
    Other { signer: PublicKey, now_ms: u64 },
}

/// Why a call is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CapabilityError {
    #[error("the capability is malformed")]
    Malformed,
    #[error("the capability is not signed by this cluster's directory")]
    Forged,
    #[error("the capability has expired: request a new one from a directory node")]
    Ended,
    #[error("the capability is for another method")]
    WrongMethod,
    #[error("the capability is for another cluster")]
    WrongCluster,
    #[error("the capability is for another file server")]
    WrongServer,
    #[error("the capability is for another epoch of this file server")]
    WrongEpoch,
    #[error("the capability is for another blob")]
    WrongBlob,
}

impl CapabilityError {
    /// Whether the error is a failure of authentication rather than of authorisation.
    pub const fn is_unauthenticated(self) -> bool {
        matches!(self, Self::Malformed | Self::Forged | Self::Ended)
    }
}

impl Capability {
    /// Encodes the capability unsigned, for a call that a directory node makes itself.
    pub fn mint(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.encoded())
    }

    /// Encodes and signs the capability for another member. It expires at `expires_ms` in the cluster's agreed time.
    pub fn sign(&self, key: &SigningKey, expires_ms: u64) -> String {
        let mut encoded = self.encoded();
        encoded.extend(expires_ms.to_be_bytes());
        let signature = key.sign(&[LABEL, &encoded].concat());
        encoded.extend(signature);
        URL_SAFE_NO_PAD.encode(encoded)
    }

    fn encoded(&self) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(BODY_BYTES + EXPIRY_BYTES + SIGNATURE_BYTES);
        encoded.extend([FORMAT_VERSION, self.method.number()]);
        encoded.extend(self.cluster_id.0.to_be_bytes());
        encoded.extend(self.server_id.0.to_be_bytes());
        let present =
            if self.epoch.is_some() { HAS_EPOCH } else { 0 } | if self.blob_id.is_some() { HAS_BLOB } else { 0 };
        encoded.push(present);
        encoded.extend(self.epoch.map_or(0, |epoch| epoch.0).to_be_bytes());
        encoded.extend(self.blob_id.map_or(0, |blob| blob.0).to_be_bytes());
        encoded.extend(self.max_bytes.to_be_bytes());
        encoded
    }

    /// Decodes a capability and verifies its signature and expiry. [`Self::check`] then matches it against the call.
    ///
    /// # Errors
    /// `Malformed`, `Forged` or `Ended`.
    pub fn verify(bearer: CapabilityBearer, text: &str) -> Result<Self, CapabilityError> {
        let encoded = URL_SAFE_NO_PAD.decode(text).map_err(|_| CapabilityError::Malformed)?;
        let (body, rest) = encoded.split_at_checked(BODY_BYTES).ok_or(CapabilityError::Malformed)?;
        match bearer {
            CapabilityBearer::Directory if rest.is_empty() => {}
            CapabilityBearer::Directory => return Err(CapabilityError::Malformed),
            CapabilityBearer::Other { signer, now_ms } => {
                let (expiry, signature) = rest.split_first_chunk::<EXPIRY_BYTES>().ok_or(CapabilityError::Malformed)?;
                if signature.len() != SIGNATURE_BYTES {
                    return Err(CapabilityError::Malformed);
                }
                if !verify(signer, &[LABEL, body, expiry].concat(), signature) {
                    return Err(CapabilityError::Forged);
                }
                if now_ms >= u64::from_be_bytes(*expiry) {
                    return Err(CapabilityError::Ended);
                }
            }
        }
        Self::read(body).ok_or(CapabilityError::Malformed)
    }

    /// Checks that the capability allows this call.
    ///
    /// # Errors
    /// One of the `Wrong…` errors.
    pub fn check(&self, required: &RequiredCapability) -> Result<(), CapabilityError> {
        if self.method != required.method {
            return Err(CapabilityError::WrongMethod);
        }
        if self.cluster_id != required.cluster_id {
            return Err(CapabilityError::WrongCluster);
        }
        if self.server_id != required.server_id {
            return Err(CapabilityError::WrongServer);
        }
        let epoch_fits = match self.epoch {
            Some(epoch) => required.epoch == Some(epoch),
            None => !self.method.writes(),
        };
        if !epoch_fits {
            return Err(CapabilityError::WrongEpoch);
        }
        if self.blob_id != required.blob_id {
            return Err(CapabilityError::WrongBlob);
        }
        Ok(())
    }

    fn read(body: &[u8]) -> Option<Self> {
        let (&version, rest) = body.split_first()?;
        let (&method, rest) = rest.split_first()?;
        let (cluster_id, rest) = rest.split_first_chunk()?;
        let (server_id, rest) = rest.split_first_chunk()?;
        let (&present, rest) = rest.split_first()?;
        let (epoch, rest) = rest.split_first_chunk()?;
        let (blob_id, rest) = rest.split_first_chunk()?;
        let max_bytes = rest.try_into().ok()?;
        if version != FORMAT_VERSION || present & !(HAS_EPOCH | HAS_BLOB) != 0 {
            return None;
        }
        let read = Self {
            method: CapabilityMethod::ALL.into_iter().find(|known| known.number() == method)?,
            cluster_id: ClusterId(u128::from_be_bytes(*cluster_id)),
            server_id: ServerId(u64::from_be_bytes(*server_id)),
            epoch: (present & HAS_EPOCH != 0).then(|| Epoch(u64::from_be_bytes(*epoch))),
            blob_id: (present & HAS_BLOB != 0).then(|| BlobId(u128::from_be_bytes(*blob_id))),
            max_bytes: u64::from_be_bytes(max_bytes),
        };
        // The encoding must be canonical: absent fields are zeros.
        (read.encoded() == body).then_some(read)
    }
}

#[cfg(test)]
mod tests;
