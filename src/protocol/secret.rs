//! A 256-bit secret, and the keys and MACs derived from it.
//!
//! There are two such secrets. The *cluster secret* is in a file on each directory node (`key_ring`), and authenticates
//! machines to each other. The *data key* is random and is stored in the replicated state, wrapped by the cluster
//! secret (`sealed`). Tickets, lock tokens, sealed secrets and everything else that must survive a rotation derive from
//! the data key.

use std::fmt;

use anyhow::bail;
use hmac::{Hmac, KeyInit, Mac};
use ring::hkdf::{HKDF_SHA256, Salt};
use subtle::ConstantTimeEq;

use ringmaster_types::SecretId;

/// 256 bits, written as 64 hexadecimal digits in a file.
#[derive(Clone)]
pub struct ClusterSecret([u8; 32]);

impl ClusterSecret {
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// # Errors
    /// When the text is not 64 hexadecimal digits. Surrounding white space is ignored.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let mut bytes = [0; 32];
        if hex::decode_to_slice(text.trim(), &mut bytes).is_err() {
            bail!(
                "a cluster secret must be exactly 64 hexadecimal digits: copy it again from another directory node \
                 (for a new cluster only, generate one with `openssl rand -hex 32`)"
            );
        }
        Ok(Self(bytes))
    }

    pub(super) const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The secret in hexadecimal, as in its file.
    #[doc(hidden)]
    pub fn text(&self) -> String {
        hex::encode(self.0)
    }

    /// An identifier that can be shown without revealing the secret.
    pub fn id(&self) -> SecretId {
        let id = self.derive("id");
        SecretId(id.first_chunk().copied().map_or(0, u64::from_be_bytes))
    }

    /// Derives a key for one purpose (HKDF-SHA-256, RFC 5869). It reveals nothing about the keys for other purposes.
    ///
    /// # Panics
    /// Never: HKDF gives up to 8,160 bytes.
    pub fn derive(&self, purpose: &str) -> [u8; 32] {
        let mut key = [0; 32];
        Salt::new(HKDF_SHA256, b"ringmaster")
            .extract(&self.0)
            .expand(&[purpose.as_bytes()], HKDF_SHA256)
            .and_then(|expanded| expanded.fill(&mut key))
            .expect("HKDF gives 32 bytes");
        key
    }

    /// HMAC-SHA-256 over `label` and `parts`. The label keeps the uses of the secret apart, and every part goes in
    /// with its length, so that no two lists of parts give the same input.
    pub fn mac(&self, label: &str, parts: &[&[u8]]) -> [u8; 32] {
        let mut mac = Hmac::<sha2::Sha256>::new_from_slice(&self.0).expect("HMAC takes a key of any length");
        for part in std::iter::once(label.as_bytes()).chain(parts.iter().copied()) {
            mac.update(&(part.len() as u64).to_be_bytes());
            mac.update(part);
        }
        mac.finalize().into_bytes().into()
    }

    /// Verifies the MAC of `label` and `parts` in constant time.
    pub fn verify(&self, label: &str, parts: &[&[u8]], mac: &[u8]) -> bool {
        self.mac(label, parts).ct_eq(mac).into()
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(…)")
    }
}
