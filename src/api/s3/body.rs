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
use ringmaster_domain::attributes::{Algorithm, Checksum};
use ringmaster_domain::{Md5, Sha256};
use ringmaster_platform::hashing::{Hasher, Md5Hasher, update_together};

/// The checksums of S3, and the headers or trailers that they come in.
const ALGORITHMS: [(Algorithm, &str); 5] = [
    (Algorithm::Crc32, "x-amz-checksum-crc32"),
    (Algorithm::Crc32c, "x-amz-checksum-crc32c"),
    (Algorithm::Crc64Nvme, "x-amz-checksum-crc64nvme"),
    (Algorithm::Sha1, "x-amz-checksum-sha1"),
    (Algorithm::Sha256, "x-amz-checksum-sha256"),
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
pub(super) fn is_checksum_of_nothing(name: &str, value: &str) -> bool {
    ALGORITHMS.iter().any(|(algorithm, header)| *header == name && digest(*algorithm, b"") == value)
}

/// The digests and the length that a client declares for a body.
pub(super) struct Claims {
    /// The `x-amz-content-sha256` of a body that bypasses s3s.
    payload: Option<Sha256>,
    md5: Option<[u8; 16]>,
    checksum: Option<Claim>,
    /// The checksum to compute if the client sends none.
    computed: Option<Algorithm>,
    /// The length in bytes, excluding the chunk framing.
    pub(super) length: Option<u64>,
}

struct Claim {
    algorithm: Algorithm,
    /// The checksum in base64. `None` while it is still expected in a trailer.
    value: Option<String>,
}

impl Claims {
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
        let said = ALGORITHMS
            .iter()
            .filter_map(|(algorithm, name)| Some(Claim { algorithm: *algorithm, value: Some(text(name)?.to_owned()) }));
        let trailers = text("x-amz-trailer").unwrap_or_default().to_ascii_lowercase();
        let behind = ALGORITHMS.iter().filter(|(_, name)| trailers.split(',').any(|trailer| trailer.trim() == *name));
        let behind = behind.map(|(algorithm, _)| Claim { algorithm: *algorithm, value: None });
        let mut checksums = said.chain(behind);
        let checksum = checksums.next();
        if checksums.next().is_some() {
            return Err(s3_error!(InvalidRequest, "the request has two checksums: send one"));
        }
        if let Some(Claim { algorithm, value: Some(value) }) = &checksum
            && !STANDARD.decode(value).is_ok_and(|bytes| bytes.len() == algorithm.length())
        {
            return Err(s3_error!(InvalidRequest, "Value for {} header is invalid.", header(*algorithm)));
        }
        let length = length.and_then(|length| u64::try_from(length).ok());
        Ok(Self { payload: None, md5, checksum, computed: None, length })
    }

    /// Requests that a checksum of `algorithm` be computed and reported in [`VerifiedDigests`], unless the client sends
    /// one itself.
    pub(super) fn or_computed(self, algorithm: Option<Algorithm>) -> Self {
        Self { computed: algorithm, ..self }
    }

    /// Adds the digest from [`payload::take`](super::payload::take).
    pub(super) fn with_payload(self, payload: Option<Sha256>) -> Self {
        Self { payload, ..self }
    }

    /// The algorithm of the checksum that is stored with the body.
    fn algorithm(&self) -> Option<Algorithm> {
        self.checksum.as_ref().map(|claim| claim.algorithm).or(self.computed)
    }
}

/// The header of a checksum.
pub(super) fn header(algorithm: Algorithm) -> &'static str {
    ALGORITHMS.iter().find(|(known, _)| *known == algorithm).map_or("", |(_, name)| name)
}

/// The digests of a body that has been received and verified.
#[derive(Clone, Debug)]
pub(super) struct Sums {
    pub(super) md5: Md5,
    pub(super) checksum: Option<Checksum>,
}

/// A shared handle to the outcome of a body's verification.
#[derive(Clone, Default)]
pub(super) struct End(Arc<Mutex<Told>>);

#[derive(Default)]
struct Told {
    /// An upload that has ended and is not verified yet.
    received: Option<Received>,
    sums: Option<Sums>,
    error: Option<S3Error>,
}

impl End {
    /// Records why a body was cut off.
    pub(super) fn fail(&self, error: S3Error) {
        self.told().error = Some(error);
    }

    /// Whether an upload has ended and, with these digests, matches all that its client has declared.
    pub(super) fn verify(&self, sha256: Sha256, md5: Md5) -> bool {
        let mut told = self.told();
        match told.received.take().map(|received| received.compare(sha256, md5)) {
            Some(Ok(sums)) => told.sums = Some(sums),
            Some(Err(error)) => told.error = Some(error),
            None => {}
        }
        told.sums.is_some()
    }

    /// `None` until the body is verified.
    pub(super) fn sums(&self) -> Option<Sums> {
        self.told().sums.clone()
    }

    /// Takes the error that ended the body, if any.
    pub(super) fn error(&self) -> Option<S3Error> {
        self.told().error.take()
    }

    fn told(&self) -> MutexGuard<'_, Told> {
        self.0.lock()
    }
}

fn hasher(algorithm: Algorithm) -> ChecksumHasher {
    let mut sums = ChecksumHasher::default();
    match algorithm {
        Algorithm::Crc32 => sums.crc32 = Some(s3s::crypto::Crc32::new()),
        Algorithm::Crc32c => sums.crc32c = Some(s3s::crypto::Crc32c::new()),
        Algorithm::Crc64Nvme => sums.crc64nvme = Some(s3s::crypto::Crc64Nvme::new()),
        Algorithm::Sha1 => sums.sha1 = Some(s3s::crypto::Sha1::new()),
        Algorithm::Sha256 => sums.sha256 = Some(s3s::crypto::Sha256::new()),
    }
    sums
}

/// Returns the hasher's checksum in base64.
fn ended(algorithm: Algorithm, hasher: ChecksumHasher) -> String {
    let sums = hasher.finalize();
    let sum = match algorithm {
        Algorithm::Crc32 => sums.checksum_crc32,
        Algorithm::Crc32c => sums.checksum_crc32c,
        Algorithm::Crc64Nvme => sums.checksum_crc64nvme,
        Algorithm::Sha1 => sums.checksum_sha1,
        Algorithm::Sha256 => sums.checksum_sha256,
    };
    sum.unwrap_or_default()
}

/// The checksum of these bytes, in base64.
pub(super) fn digest(algorithm: Algorithm, bytes: &[u8]) -> String {
    let mut hasher = hasher(algorithm);
    hasher.update(bytes);
    ended(algorithm, hasher)
}

/// A request body that computes its checksums as it is read.
pub(super) struct Arriving {
    body: StreamingBlob,
    trailers: Option<TrailingHeaders>,
    /// `None` after the end of the body.
    received: Option<Received>,
    /// Present only for a body that the directory does not hash.
    hashers: Option<(Hasher, Md5Hasher)>,
    bytes: u64,
    end: End,
}

/// A body's declared digests, and the hasher for its checksum unless that is a SHA-256.
struct Received {
    claims: Claims,
    checksum: ChecksumHasher,
}

impl Arriving {
    /// A body that is verified when its stream ends.
    pub(super) fn new(body: StreamingBlob, claims: Claims, trailers: Option<TrailingHeaders>) -> (Self, End) {
        let (upload, end) = Self::upload(body, claims, trailers);
        (Self { hashers: Some(Default::default()), ..upload }, end)
    }

    /// A body whose digests are compared only by [`BodyVerification::verify`].
    pub(super) fn upload(body: StreamingBlob, claims: Claims, trailers: Option<TrailingHeaders>) -> (Self, End) {
        let algorithm = claims.algorithm().filter(|algorithm| *algorithm != Algorithm::Sha256);
        let received = Some(Received { claims, checksum: algorithm.map_or_else(ChecksumHasher::default, hasher) });
        let end = End::default();
        (Self { body, trailers, received, hashers: None, bytes: 0, end: end.clone() }, end)
    }

    /// Checks the length and the trailers after the last byte.
    fn complete(&mut self, mut received: Received) -> S3Result<()> {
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
                self.end.told().sums = Some(sums);
            }
            None => self.end.told().received = Some(received),
        }
        Ok(())
    }

    /// Fills in a checksum that follows the body. One that was not announced is refused, because it was not computed.
    fn read_trailers(&self, claims: &mut Claims) -> S3Result<()> {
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

impl Received {
    fn compare(self, sha256: Sha256, md5: Md5) -> S3Result<Sums> {
        let Self { claims, checksum } = self;
        if claims.payload.is_some_and(|signed| signed != sha256) {
            return Err(payload_mismatch());
        }
        if claims.md5.is_some_and(|said| said != md5.0.to_be_bytes()) {
            return Err(s3_error!(BadDigest, "the body does not match Content-MD5: send it again"));
        }
        let Some(algorithm) = claims.algorithm() else { return Ok(Sums { md5, checksum: None }) };
        let computed = match algorithm {
            Algorithm::Sha256 => STANDARD.encode(sha256.0),
            _ => ended(algorithm, checksum),
        };
        if claims.checksum.is_some_and(|claim| claim.value.as_ref() != Some(&computed)) {
            let name = header(algorithm);
            return Err(s3_error!(BadDigest, "the body does not match the checksum in {name}: send it again"));
        }
        let value = STANDARD.decode(computed).map_err(S3Error::internal_error)?;
        Ok(Sums { md5, checksum: Some(Checksum { algorithm, value, composite: false }) })
    }
}

fn payload_mismatch() -> S3Error {
    let message = "the body does not match x-amz-content-sha256: send it again";
    custom("XAmzContentSHA256Mismatch", StatusCode::BAD_REQUEST, message)
}

/// Classifies an s3s body error by its text, because s3s does not export the error types.
fn broken(error: &s3s::StdError) -> S3Error {
    let text = error.to_string();
    if text.contains("SignatureMismatch") {
        s3_error!(SignatureDoesNotMatch, "the signature of a chunk does not match")
    } else if text.contains("Sha256Mismatch") {
        payload_mismatch()
    } else {
        s3_error!(IncompleteBody, "the body was interrupted or is malformed: {text}")
    }
}

impl Stream for Arriving {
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
            Some(Err(error)) => broken(&error),
            None => match self.received.take().map(|received| self.complete(received)) {
                Some(Err(error)) => error,
                Some(Ok(())) | None => return Poll::Ready(None),
            },
        };
        let text = error.to_string();
        self.end.fail(error);
        Poll::Ready(Some(Err(text)))
    }
}

#[cfg(test)]
mod tests;
