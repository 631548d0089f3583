//! Verifies the length and checksums that only WebDAV clients announce for a PUT. `http::digests` verifies the standard
//! headers.
//!
//! A mismatch ends the body with an error before the file is committed, so the previous version stays.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::HeaderMap;
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use s3s::crypto::{Checksum as _, Md5, Sha1, Sha256};

use crate::http::write_routing::content_length;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_protocol::problem::Code;

/// The headers in which Finder and ownCloud clients announce the length of the file.
const LENGTH_HEADERS: [&str; 2] = ["X-Expected-Entity-Length", "OC-Total-Length"];
/// Maximum checksums per request. Each costs a pass over the body.
const MAX_CHECKSUMS: usize = 8;
/// The modulus of Adler-32 (RFC 1950, section 8.2), and the most bytes that can be summed in 32 bits between two
/// reductions.
const ADLER_MODULUS: u32 = 65_521;
const ADLER_RUN: usize = 5552;

enum OcChecksumHasher {
    Md5(Md5),
    Sha1(Sha1),
    Sha256(Sha256),
    Adler32 { low: u32, high: u32 },
}

impl OcChecksumHasher {
    fn named(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "md5" => Self::Md5(Md5::new()),
            "sha1" => Self::Sha1(Sha1::new()),
            "sha256" => Self::Sha256(Sha256::new()),
            "adler32" => Self::Adler32 { low: 1, high: 0 },
            _ => return None,
        })
    }

    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Md5(hasher) => hasher.update(bytes),
            Self::Sha1(hasher) => hasher.update(bytes),
            Self::Sha256(hasher) => hasher.update(bytes),
            Self::Adler32 { low, high } => {
                for run in bytes.chunks(ADLER_RUN) {
                    for byte in run {
                        *low += u32::from(*byte);
                        *high += *low;
                    }
                    (*low, *high) = (*low % ADLER_MODULUS, *high % ADLER_MODULUS);
                }
            }
        }
    }

    fn finish(self) -> Vec<u8> {
        match self {
            Self::Md5(hasher) => hasher.finalize().to_vec(),
            Self::Sha1(hasher) => hasher.finalize().to_vec(),
            Self::Sha256(hasher) => hasher.finalize().to_vec(),
            Self::Adler32 { low, high } => ((high << 16) | low).to_be_bytes().to_vec(),
        }
    }
}

struct OcChecksum {
    hasher: OcChecksumHasher,
    expected: Vec<u8>,
}

/// The length and checksums that the headers of a PUT declare for its body.
pub(super) struct BodyClaims {
    /// In bytes.
    pub(super) length: Option<u64>,
    checksums: Vec<OcChecksum>,
}

impl BodyClaims {
    /// # Errors
    /// When a header is malformed, names only unknown algorithms, or contradicts another.
    pub(super) fn of(headers: &HeaderMap) -> ApiResult<Self> {
        let values = |name: &'static str| headers.get_all(name).iter().map(|value| value.to_str().unwrap_or("").trim());
        let mut claims = Self { length: content_length(headers), checksums: Vec::new() };
        for name in LENGTH_HEADERS {
            for value in values(name) {
                let length = value.parse().ok().filter(|length| claims.length.is_none_or(|known| known == *length));
                claims.length = Some(length.ok_or_else(|| wrong_length(name))?);
            }
        }
        for value in values("OC-Checksum").filter(|value| !value.is_empty()) {
            claims.add(value)?;
        }
        Ok(claims)
    }

    /// Adds a list of `ALGORITHM:hex`. An unknown algorithm is skipped if another one verifies the body.
    fn add(&mut self, list: &str) -> ApiResult<()> {
        let invalid = || {
            ApiError::invalid(
                "OC-Checksum cannot be verified: send 1 to 8 checksums as ALGORITHM:hex, with MD5, SHA1, SHA256 or ADLER32",
            )
        };
        let before = self.checksums.len();
        for (algorithm, value) in list.split([' ', ',']).filter_map(|member| member.split_once(':')) {
            let Some(hasher) = OcChecksumHasher::named(algorithm) else { continue };
            // An Adler-32 comes without its leading zeros.
            let expected = hex::decode(format!("{value:0>8}")).map_err(|_| invalid())?;
            self.checksums.push(OcChecksum { hasher, expected });
        }
        if self.checksums.len() == before || self.checksums.len() > MAX_CHECKSUMS {
            return Err(invalid());
        }
        Ok(())
    }
}

fn wrong_length(header: &str) -> ApiError {
    ApiError::invalid(format!("the body length does not match {header}, and nothing was stored: send it again"))
}

/// A body that ends with an error unless it matches its [`BodyClaims`].
pub(super) struct VerifiedDavBody<S> {
    body: S,
    claims: BodyClaims,
    received: u64,
    mismatch: Option<ApiError>,
}

impl<S> VerifiedDavBody<S> {
    pub(super) const fn new(body: S, claims: BodyClaims) -> Self {
        Self { body, claims, received: 0, mismatch: None }
    }

    /// The unread rest of the body, and the mismatch that ended it, if any.
    pub(super) fn into_parts(self) -> (S, Option<ApiError>) {
        (self.body, self.mismatch)
    }

    /// Processes the next chunk, or `None` at the end of the body.
    fn check(&mut self, chunk: Option<&Bytes>) -> ApiResult<()> {
        self.received += chunk.map_or(0, |bytes| bytes.len() as u64);
        let is_wrong = |length: u64| self.received > length || (chunk.is_none() && self.received < length);
        if self.claims.length.is_some_and(is_wrong) {
            return Err(wrong_length("the request's headers"));
        }
        if let Some(bytes) = chunk {
            self.claims.checksums.iter_mut().for_each(|checksum| checksum.hasher.update(bytes));
            return Ok(());
        }
        for OcChecksum { hasher, expected } in self.claims.checksums.drain(..) {
            if hasher.finish() != expected {
                let detail = "the body does not match OC-Checksum, and nothing was stored: send it again";
                return Err(ApiError::new(Code::ChecksumMismatch, detail));
            }
        }
        Ok(())
    }
}

impl<S: Stream<Item = Result<Bytes, String>> + Unpin> Stream for VerifiedDavBody<S> {
    type Item = Result<Bytes, String>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(mismatch) = &self.mismatch {
            return Poll::Ready(Some(Err(mismatch.detail.clone())));
        }
        let chunk = ready!(self.body.poll_next_unpin(cx)).transpose()?;
        Poll::Ready(match self.check(chunk.as_ref()) {
            Ok(()) => chunk.map(Ok),
            Err(mismatch) => Some(Err(self.mismatch.insert(mismatch).detail.clone())),
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;
    use futures_util::{TryStreamExt, stream};

    use super::*;

    async fn accepts(name: &'static str, value: &str, body: &[u8]) -> bool {
        let headers = HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().expect("a header value"))]);
        let Ok(claims) = BodyClaims::of(&headers) else { return false };
        let pieces: Vec<_> = body.chunks(7000).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        VerifiedDavBody::new(stream::iter(pieces), claims).try_collect::<Vec<_>>().await.is_ok()
    }

    #[tokio::test]
    async fn accepts_only_the_announced_body() {
        for (name, value) in [
            ("oc-checksum", "MD5:900150983cd24fb0d6963f7d28e17f72"),
            ("oc-checksum", "SHA3-256:00 SHA1:A9993E364706816ABA3E25717850C26C9CD0D89D"),
            ("oc-checksum", "Adler32:24d0127"),
            ("oc-checksum", "SHA256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
            ("x-expected-entity-length", "3"),
            ("oc-total-length", "3"),
        ] {
            assert!(accepts(name, value, b"abc").await, "{name}: {value}");
            for other in [&b""[..], b"ab", b"abcd"] {
                assert!(!accepts(name, value, other).await, "{name}: {value}");
            }
        }
        assert!(accepts("oc-checksum", "ADLER32:149a302c", &vec![0xff; 100_000]).await);
        for value in ["SHA3-256:00", "nonsense", "MD5:!"] {
            assert!(!accepts("oc-checksum", value, b"abc").await, "{value}");
        }
    }
}
