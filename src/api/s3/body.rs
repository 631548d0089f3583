//! Request bodies, verified against the digests that their clients declare.
//!
//! Verification happens after the last byte and before the commit. The directory computes the SHA-256 and the MD5 of an
//! upload in one pass and gives them to [`BodyVerification::verify`], so only the other checksums are computed here.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::Stream;
use http::{HeaderMap, StatusCode};
use parking_lot::{Mutex, MutexGuard};
use s3s::checksum::ChecksumHasher;
use s3s::crypto::Checksum as _;
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3Result, TrailingHeaders, s3_error};

use super::error::custom;
use ringmaster_domain::attributes::{ChecksumKind, ClientChecksum};
use ringmaster_domain::{Md5, Sha256};
use ringmaster_platform::hashing::{Md5Hasher, Sha256Hasher, update_together};

/// The checksums of S3, and the headers or trailers that they come in.
const ALGORITHMS: [(ChecksumKind, &str); 5] = [
    (ChecksumKind::Crc32, "x-amz-checksum-crc32"),
    (ChecksumKind::Crc32c, "x-amz-checksum-crc32c"),
    (ChecksumKind::Crc64Nvme, "x-amz-checksum-crc64nvme"),
    (ChecksumKind::Sha1, "x-amz-checksum-sha1"),
    (ChecksumKind::Sha256, "x-amz-checksum-sha256"),
];

/// Whether `name` is the header or trailer of a checksum that is verified here.
pub(super) fn is_checksum_header(name: &str) -> bool {
    ALGORITHMS.iter().any(|(_, header)| header.eq_ignore_ascii_case(name))
}

/// Whether `name`, such as `CRC32`, is an algorithm that is verified here.
pub(super) fn is_algorithm(name: &str) -> bool {
    is_checksum_header(&format!("x-amz-checksum-{name}"))
}

/// Whether a header has the checksum of an empty body.
pub(super) fn is_empty_body_checksum(name: &str, value: &str) -> bool {
    ALGORITHMS.iter().any(|(algorithm, header)| *header == name && digest(*algorithm, b"") == value)
}

/// The digests and the length that a client declares for a body.
pub(super) struct DeclaredDigests {
    /// The `x-amz-content-sha256` of a body that bypasses s3s.
    payload: Option<Sha256>,
    md5: Option<[u8; 16]>,
    checksum: Option<DeclaredChecksum>,
    /// The checksum to compute if the client sends none.
    computed: Option<ChecksumKind>,
    /// The length in bytes, excluding the chunk framing.
    pub(super) length: Option<u64>,
}

struct DeclaredChecksum {
    algorithm: ChecksumKind,
    /// The checksum in base64. `None` while it is still expected in a trailer.
    value: Option<String>,
}

impl DeclaredDigests {
    /// # Errors
    /// When a digest is malformed, or there is more than one checksum.
    pub(super) fn of(headers: &HeaderMap, length: Option<i64>) -> S3Result<Self> {
        let mut names = ALGORITHMS.iter().map(|(_, name)| *name).chain(["content-md5", "x-amz-trailer"]);
        if let Some(name) = names.find(|name| headers.get_all(*name).iter().nth(1).is_some()) {
            return Err(s3_error!(InvalidRequest, "the request has the header {name} twice: send it once"));
        }
        // A value that is not ASCII must fail the checks below instead of counting as absent.
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?").trim());
        let md5 = match text("content-md5") {
            None => None,
            Some(text) => {
                let digest = STANDARD.decode(text).ok().and_then(|bytes| bytes.try_into().ok());
                Some(digest.ok_or_else(|| s3_error!(InvalidDigest, "Content-MD5 is not a base64-encoded MD5 digest"))?)
            }
        };
        let declared = ALGORITHMS.iter().filter_map(|(algorithm, name)| {
            Some(DeclaredChecksum { algorithm: *algorithm, value: Some(text(name)?.to_owned()) })
        });
        let trailers = text("x-amz-trailer").unwrap_or_default().to_ascii_lowercase();
        let trailing = ALGORITHMS.iter().filter(|(_, name)| trailers.split(',').any(|trailer| trailer.trim() == *name));
        let trailing = trailing.map(|(algorithm, _)| DeclaredChecksum { algorithm: *algorithm, value: None });
        let mut checksums = declared.chain(trailing);
        let checksum = checksums.next();
        if checksums.next().is_some() {
            return Err(s3_error!(InvalidRequest, "the request has two checksums: send one"));
        }
        if let Some(DeclaredChecksum { algorithm, value: Some(value) }) = &checksum
            && !STANDARD.decode(value).is_ok_and(|bytes| bytes.len() == algorithm.length())
        {
            return Err(s3_error!(InvalidRequest, "Value for {} header is invalid.", header(*algorithm)));
        }
        let length = length.and_then(|length| u64::try_from(length).ok());
        Ok(Self { payload: None, md5, checksum, computed: None, length })
    }

    /// Requests that a checksum of `algorithm` be computed and reported in [`VerifiedDigests`], unless the client sends
    /// one itself.
    pub(super) fn or_computed(self, algorithm: Option<ChecksumKind>) -> Self {
        Self { computed: algorithm, ..self }
    }

    /// Adds the digest from [`payload::take`](super::payload::take).
    pub(super) fn with_payload(self, payload: Option<Sha256>) -> Self {
        Self { payload, ..self }
    }

    /// The algorithm of the checksum that is stored with the body.
    fn algorithm(&self) -> Option<ChecksumKind> {
        self.checksum.as_ref().map(|claim| claim.algorithm).or(self.computed)
    }
}

/// The header of a checksum.
pub(super) fn header(algorithm: ChecksumKind) -> &'static str {
    ALGORITHMS.iter().find(|(known, _)| *known == algorithm).map_or("", |(_, name)| name)
}

/// The digests of a body that has been received and verified.
#[derive(Clone, Debug)]
pub(super) struct VerifiedDigests {
    pub(super) md5: Md5,
    pub(super) checksum: Option<ClientChecksum>,
}

/// A shared handle to the outcome of a body's verification.
#[derive(Clone, Default)]
pub(super) struct BodyVerification(Arc<Mutex<BodyVerificationState>>);

#[derive(Default)]
struct BodyVerificationState {
    /// An upload that has ended and is not verified yet.
    received: Option<UnverifiedDigests>,
    sums: Option<VerifiedDigests>,
    error: Option<S3Error>,
}

impl BodyVerification {
    /// Records why a body was cut off.
    pub(super) fn fail(&self, error: S3Error) {
        self.state().error = Some(error);
    }

    /// Whether an upload has ended and, with these digests, matches all that its client has declared.
    pub(super) fn verify(&self, sha256: Sha256, md5: Md5) -> bool {
        let mut state = self.state();
        match state.received.take().map(|received| received.compare(sha256, md5)) {
            Some(Ok(sums)) => state.sums = Some(sums),
            Some(Err(error)) => state.error = Some(error),
            None => {}
        }
        state.sums.is_some()
    }

    /// `None` until the body is verified.
    pub(super) fn sums(&self) -> Option<VerifiedDigests> {
        self.state().sums.clone()
    }

    /// Takes the error that ended the body, if any.
    pub(super) fn error(&self) -> Option<S3Error> {
        self.state().error.take()
    }

    fn state(&self) -> MutexGuard<'_, BodyVerificationState> {
        self.0.lock()
    }
}

fn hasher(algorithm: ChecksumKind) -> ChecksumHasher {
    let mut sums = ChecksumHasher::default();
    match algorithm {
        ChecksumKind::Crc32 => sums.crc32 = Some(s3s::crypto::Crc32::new()),
        ChecksumKind::Crc32c => sums.crc32c = Some(s3s::crypto::Crc32c::new()),
        ChecksumKind::Crc64Nvme => sums.crc64nvme = Some(s3s::crypto::Crc64Nvme::new()),
        ChecksumKind::Sha1 => sums.sha1 = Some(s3s::crypto::Sha1::new()),
        ChecksumKind::Sha256 => sums.sha256 = Some(s3s::crypto::Sha256::new()),
    }
    sums
}

/// Returns the hasher's checksum in base64.
fn finalize(algorithm: ChecksumKind, hasher: ChecksumHasher) -> String {
    let sums = hasher.finalize();
    let sum = match algorithm {
        ChecksumKind::Crc32 => sums.checksum_crc32,
        ChecksumKind::Crc32c => sums.checksum_crc32c,
        ChecksumKind::Crc64Nvme => sums.checksum_crc64nvme,
        ChecksumKind::Sha1 => sums.checksum_sha1,
        ChecksumKind::Sha256 => sums.checksum_sha256,
    };
    sum.unwrap_or_default()
}

/// The checksum of these bytes, in base64.
pub(super) fn digest(algorithm: ChecksumKind, bytes: &[u8]) -> String {
    let mut hasher = hasher(algorithm);
    hasher.update(bytes);
    finalize(algorithm, hasher)
}

/// A request body that computes its checksums as it is read.
pub(super) struct VerifyingBody {
    body: StreamingBlob,
    trailers: Option<TrailingHeaders>,
    /// `None` after the end of the body.
    received: Option<UnverifiedDigests>,
    /// Present only for a body that the directory does not hash.
    hashers: Option<(Sha256Hasher, Md5Hasher)>,
    bytes: u64,
    verification: BodyVerification,
}

/// A body's declared digests, and the hasher for its checksum unless that is a SHA-256.
struct UnverifiedDigests {
    claims: DeclaredDigests,
    checksum: ChecksumHasher,
}

impl VerifyingBody {
    /// A body that is verified when its stream ends.
    pub(super) fn new(
        body: StreamingBlob,
        claims: DeclaredDigests,
        trailers: Option<TrailingHeaders>,
    ) -> (Self, BodyVerification) {
        let (upload, verification) = Self::upload(body, claims, trailers);
        (Self { hashers: Some(Default::default()), ..upload }, verification)
    }

    /// A body whose digests are compared only by [`BodyVerification::verify`].
    pub(super) fn upload(
        body: StreamingBlob,
        claims: DeclaredDigests,
        trailers: Option<TrailingHeaders>,
    ) -> (Self, BodyVerification) {
        let algorithm = claims.algorithm().filter(|algorithm| *algorithm != ChecksumKind::Sha256);
        let received =
            Some(UnverifiedDigests { claims, checksum: algorithm.map_or_else(ChecksumHasher::default, hasher) });
        let verification = BodyVerification::default();
        (Self { body, trailers, received, hashers: None, bytes: 0, verification: verification.clone() }, verification)
    }

    /// Checks the length and the trailers after the last byte.
    fn complete(&mut self, mut received: UnverifiedDigests) -> S3Result<()> {
        if received.claims.length.is_some_and(|length| length != self.bytes) {
            return Err(s3_error!(
                IncompleteBody,
                "the body has {} bytes, which differs from its declared length",
                self.bytes
            ));
        }
        self.read_trailers(&mut received.claims)?;
        match self.hashers.take() {
            Some((sha256, md5)) => {
                let sums = received.compare(sha256.finish(), Md5(u128::from_be_bytes(md5.finish())))?;
                self.verification.state().sums = Some(sums);
            }
            None => self.verification.state().received = Some(received),
        }
        Ok(())
    }

    /// Fills in a checksum that follows the body. One that was not announced is refused, because it was not computed.
    fn read_trailers(&self, claims: &mut DeclaredDigests) -> S3Result<()> {
        let malformed = |message| custom("MalformedTrailerError", StatusCode::BAD_REQUEST, message);
        let announced = claims.checksum.as_mut().filter(|claim| claim.value.is_none());
        let name = announced.as_ref().map(|claim| header(claim.algorithm));
        let other = |trailers: &HeaderMap| trailers.keys().find(|sent| Some(sent.as_str()) != name).cloned();
        if let Some(other) = self.trailers.as_ref().and_then(|trailers| trailers.read(other).flatten()) {
            return Err(malformed(format!("the trailer {other} was not declared in x-amz-trailer")));
        }
        let (Some(claim), Some(name)) = (announced, name) else { return Ok(()) };
        let read = |trailers: &HeaderMap| Some(trailers.get(name)?.to_str().ok()?.trim().to_owned());
        let value = self.trailers.as_ref().and_then(|trailers| trailers.read(read).flatten());
        claim.value = Some(value.ok_or_else(|| malformed(format!("the trailer {name} was declared but not sent")))?);
        Ok(())
    }
}

impl UnverifiedDigests {
    fn compare(self, sha256: Sha256, md5: Md5) -> S3Result<VerifiedDigests> {
        let Self { claims, checksum } = self;
        if claims.payload.is_some_and(|signed| signed != sha256) {
            return Err(payload_mismatch());
        }
        if claims.md5.is_some_and(|declared| declared != md5.0.to_be_bytes()) {
            return Err(s3_error!(BadDigest, "the body does not match Content-MD5: send it again"));
        }
        let Some(algorithm) = claims.algorithm() else { return Ok(VerifiedDigests { md5, checksum: None }) };
        let computed = match algorithm {
            ChecksumKind::Sha256 => STANDARD.encode(sha256.0),
            _ => finalize(algorithm, checksum),
        };
        if claims.checksum.is_some_and(|claim| claim.value.as_ref() != Some(&computed)) {
            let name = header(algorithm);
            return Err(s3_error!(BadDigest, "the body does not match the checksum in {name}: send it again"));
        }
        let value = STANDARD.decode(computed).map_err(S3Error::internal_error)?;
        Ok(VerifiedDigests { md5, checksum: Some(ClientChecksum { algorithm, value, composite: false }) })
    }
}

fn payload_mismatch() -> S3Error {
    let message = "the body does not match x-amz-content-sha256: send it again";
    custom("XAmzContentSHA256Mismatch", StatusCode::BAD_REQUEST, message)
}

/// Classifies an s3s body error by its text, because s3s does not export the error types.
fn body_error(error: &s3s::StdError) -> S3Error {
    let text = error.to_string();
    if text.contains("SignatureMismatch") {
        s3_error!(SignatureDoesNotMatch, "the signature of a chunk does not match")
    } else if text.contains("Sha256Mismatch") {
        payload_mismatch()
    } else {
        s3_error!(IncompleteBody, "the body was interrupted or is malformed: {text}")
    }
}

impl Stream for VerifyingBody {
    type Item = Result<Bytes, String>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let error = match ready!(Pin::new(&mut self.body).poll_next(cx)) {
            Some(Ok(bytes)) => {
                self.bytes += bytes.len() as u64;
                if let Some(received) = &mut self.received {
                    received.checksum.update(&bytes);
                }
                if let Some((sha256, md5)) = &mut self.hashers {
                    update_together(Some(md5), Some(sha256), None, &bytes);
                }
                return Poll::Ready(Some(Ok(bytes)));
            }
            Some(Err(error)) => body_error(&error),
            None => match self.received.take().map(|received| self.complete(received)) {
                Some(Err(error)) => error,
                Some(Ok(())) | None => return Poll::Ready(None),
            },
        };
        let text = error.to_string();
        self.verification.fail(error);
        Poll::Ready(Some(Err(text)))
    }
}

#[cfg(test)]
mod tests;
