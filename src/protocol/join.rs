//! Join tokens. A holder of the cluster secret creates one, and a machine uses it to get a certificate for a key that
//! never leaves the machine.
//!
//! ```text
//! rm-join-BASE64URL( version 1 | CA key 32 | token id 16 | expiry 8 | replaces 1 | UUID 16 | mac 32 )
//! ```
//!
//! The token contains the key of the cluster's CA, so that the machine can authenticate the cluster from its first
//! connection on.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::secret::ClusterSecret;
use ringmaster_types::{PublicKey, ServerUuid, TokenId};

/// Bits that are set in the id of a token that `serve` makes for its own disks at every start. Such a token readmits a
/// disk only after a recovery, because it must not undo an admin's removal.
pub const AUTOMATIC_TOKEN_BITS: u128 = 0xffff_ffff << 96;

/// The largest body of `POST /join`, in bytes.
pub const MAX_JOIN_BYTES: usize = 8 * 1024;

const PREFIX: &str = "rm-join-";
const LABEL: &str = "join token";
const FORMAT_VERSION: u8 = 1;
const BODY_BYTES: usize = 1 + 32 + 16 + 8 + 1 + 16;
const MAC_BYTES: usize = 32;

/// The fields of a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// The public key of the cluster's CA.
    pub authority: PublicKey,
    pub id: TokenId,
    /// The expiry time, in milliseconds since the Unix epoch by the cluster's agreed time.
    pub ends_ms: u64,
    /// The file server whose key is to be replaced.
    pub replaces: Option<ServerUuid>,
}

/// An encoded join token. Verifying it requires the cluster secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SignedJoinToken(String);

/// Why a join token is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinTokenError {
    #[error("this is not a join token: create one with `ringmaster join-token` and save the complete token in a file")]
    Malformed,
    #[error(
        "the join token is for another cluster: create one with the secret of this cluster (`ringmaster join-token`)"
    )]
    Forged,
    #[error(
        "the join token has expired: create another one (`ringmaster join-token`); if a new token is also rejected, \
         compare the clocks of the machines"
    )]
    Ended,
}

impl JoinToken {
    pub fn sign(&self, secret: &ClusterSecret) -> SignedJoinToken {
        let mut bytes = Vec::with_capacity(BODY_BYTES + MAC_BYTES);
        bytes.push(FORMAT_VERSION);
        bytes.extend(self.authority.0);
        bytes.extend(self.id.0.to_be_bytes());
        bytes.extend(self.ends_ms.to_be_bytes());
        bytes.push(u8::from(self.replaces.is_some()));
        bytes.extend(self.replaces.map_or(0, |uuid| uuid.0).to_be_bytes());
        let mac = secret.mac(LABEL, &[&bytes]);
        bytes.extend(mac);
        SignedJoinToken(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes)))
    }

    fn read(form: &[u8]) -> Option<Self> {
        let (&form, rest) = form.split_first()?;
        let (authority, rest) = rest.split_first_chunk()?;
        let (id, rest) = rest.split_first_chunk()?;
        let (expiry, rest) = rest.split_first_chunk()?;
        let (&replaces, uuid) = rest.split_first()?;
        let uuid = ServerUuid(u128::from_be_bytes(uuid.try_into().ok()?));
        let replaces = match replaces {
            0 if uuid.0 == 0 => None,
            1 => Some(uuid),
            _ => return None,
        };
        let token = Self {
            authority: PublicKey(*authority),
            id: TokenId(u128::from_be_bytes(*id)),
            ends_ms: u64::from_be_bytes(*expiry),
            replaces,
        };
        (form == FORMAT_VERSION).then_some(token)
    }
}

impl SignedJoinToken {
    fn bytes(&self) -> Option<Vec<u8>> {
        let bytes = URL_SAFE_NO_PAD.decode(self.0.strip_prefix(PREFIX)?).ok()?;
        (bytes.len() == BODY_BYTES + MAC_BYTES).then_some(bytes)
    }

    /// Decodes the token without verifying it.
    ///
    /// # Errors
    /// When the token is malformed.
    pub fn read(&self) -> Result<JoinToken, JoinTokenError> {
        let bytes = self.bytes().ok_or(JoinTokenError::Malformed)?;
        JoinToken::read(&bytes[..BODY_BYTES]).ok_or(JoinTokenError::Malformed)
    }

    /// Decodes the token, if it was signed with one of these secrets and is unexpired at `now_ms`.
    ///
    /// # Errors
    /// When the token is malformed, forged or expired.
    pub fn verify(&self, secrets: &[ClusterSecret], now_ms: u64) -> Result<JoinToken, JoinTokenError> {
        let bytes = self.bytes().ok_or(JoinTokenError::Malformed)?;
        let (body, mac) = bytes.split_at(BODY_BYTES);
        if !secrets.iter().any(|secret| secret.verify(LABEL, &[body], mac)) {
            return Err(JoinTokenError::Forged);
        }
        let token = JoinToken::read(body).ok_or(JoinTokenError::Malformed)?;
        if token.ends_ms > now_ms { Ok(token) } else { Err(JoinTokenError::Ended) }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for SignedJoinToken {
    type Err = JoinTokenError;

    fn from_str(text: &str) -> Result<Self, JoinTokenError> {
        let token = Self(text.trim().to_owned());
        token.read().map(|_| token)
    }
}

impl fmt::Debug for SignedJoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignedJoinToken(…)")
    }
}

/// Body of `POST /join`, the only call at the cluster's port that needs no certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    pub uuid: ServerUuid,
    pub key: PublicKey,
    /// Required for a server or a key that the cluster does not know yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<SignedJoinToken>,
}

/// The response of `POST /join`. The certificate is no secret, because it is useless without the private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinResponse {
    /// Base64 of DER (X.509).
    pub certificate: String,
    /// The CAs to trust, starting with the issuer of this certificate. There are two during a rotation of the cluster
    /// secret.
    pub authorities: Vec<PublicKey>,
    /// The key by which capabilities of the directory are checked.
    pub capabilities: PublicKey,
    /// The time that the directory nodes agree on, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub now_ms: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: JoinToken =
        JoinToken { authority: PublicKey([3; 32]), id: TokenId(9), ends_ms: 1000, replaces: Some(ServerUuid(0)) };

    fn secret(byte: u8) -> ClusterSecret {
        ClusterSecret::from_bytes([byte; 32])
    }

    #[test]
    fn token_verifies_until_it_expires() {
        let signed = TOKEN.sign(&secret(1));
        assert_eq!(signed.as_str().parse(), Ok(signed.clone()));
        assert_eq!(signed.read(), Ok(TOKEN));
        assert_eq!(signed.verify(&[secret(3), secret(1)], 999), Ok(TOKEN));
        assert_eq!(signed.verify(&[secret(3), secret(1)], 1000), Err(JoinTokenError::Ended));
        assert_eq!(signed.verify(&[secret(2)], 0), Err(JoinTokenError::Forged));
        let plain = JoinToken { replaces: None, ..TOKEN }.sign(&secret(1));
        assert_eq!(plain.verify(&[secret(3), secret(1)], 0).map(|token| token.replaces), Ok(None));
    }

    #[test]
    fn rejects_every_flipped_bit() {
        let signed = TOKEN.sign(&secret(1));
        let bytes = signed.bytes().expect("well-formed");
        for at in 0..bytes.len() * 8 {
            let mut corrupted = bytes.clone();
            corrupted[at / 8] ^= 1 << (at % 8);
            let corrupted = SignedJoinToken(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(corrupted)));
            assert!(corrupted.verify(&[secret(3), secret(1)], 0).is_err(), "bit {at}");
        }
        for text in ["", "rm-join-", "rm-join-AAAA", &signed.as_str()[1..], &format!("{}A", signed.as_str())] {
            assert_eq!(text.parse::<SignedJoinToken>(), Err(JoinTokenError::Malformed), "{text}");
        }
    }
}
