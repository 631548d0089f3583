//! Bytes on their way in: hashed as they pass, and held against what their sender has said of them.
//!
//! What does not agree ends the body with an error, behind its last byte and before anybody has made a file of it. So nothing is
//! stored that would have to be taken back.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::Stream;
use http::{HeaderMap, StatusCode};
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Md5 as Hasher};
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3Result, TrailingHeaders, s3_error};

use super::error::custom;
use ringmaster_domain::Md5;
use ringmaster_domain::attributes::{Algorithm, Checksum};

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

/// What a client says of the bytes that it sends.
pub(super) struct Claims {
    md5: Option<[u8; 16]>,
    checksum: Option<Claim>,
    /// The checksum to compute if the client sends none.
    computed: Option<Algorithm>,
    /// Without the lines between chunks.
    pub(super) length: Option<u64>,
}

struct Claim {
    algorithm: Algorithm,
    /// In base64; what is not there yet comes behind the body.
    value: Option<String>,
}

impl Claims {
    /// # Errors
    /// When a digest is none, or there is more than one checksum.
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
        Ok(Self { md5, checksum, computed: None, length })
    }

    /// Has a checksum of `algorithm` computed and reported in [`Sums`], unless the client sends one itself.
    pub(super) fn or_computed(self, algorithm: Option<Algorithm>) -> Self {
        Self { computed: algorithm, ..self }
    }

    /// The checksum that the client sends, or will have sent.
    pub(super) fn algorithm(&self) -> Option<Algorithm> {
        self.checksum.as_ref().map(|claim| claim.algorithm)
    }
}

/// The header of a checksum.
pub(super) fn header(algorithm: Algorithm) -> &'static str {
    ALGORITHMS.iter().find(|(known, _)| *known == algorithm).map_or("", |(_, name)| name)
}

/// What is known of bytes once the last one has come.
#[derive(Clone, Debug)]
pub(super) struct Sums {
    pub(super) md5: Md5,
    pub(super) checksum: Option<Checksum>,
}

/// Where the end of a body is told, good or bad.
#[derive(Clone, Default)]
pub(super) struct End(Arc<Mutex<Told>>);

#[derive(Default)]
struct Told {
    sums: Option<Sums>,
    error: Option<S3Error>,
}

impl End {
    /// Records why a body was cut off.
    pub(super) fn fail(&self, error: S3Error) {
        self.tell(Err(error));
    }

    /// Nothing before the last byte has come.
    pub(super) fn sums(&self) -> Option<Sums> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).sums.clone()
    }

    /// What was wrong with the body, if that is why it broke off.
    pub(super) fn error(&self) -> Option<S3Error> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).error.take()
    }

    fn tell(&self, told: Result<Sums, S3Error>) {
        let mut end = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match told {
            Ok(sums) => end.sums = Some(sums),
            Err(error) => end.error = Some(error),
        }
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

/// In base64.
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

/// The body of a request.
pub(super) struct Arriving {
    body: StreamingBlob,
    trailers: Option<TrailingHeaders>,
    claims: Claims,
    hashers: Option<(Hasher, ChecksumHasher)>,
    bytes: u64,
    end: End,
}

impl Arriving {
    pub(super) fn new(body: StreamingBlob, claims: Claims, trailers: Option<TrailingHeaders>) -> (Self, End) {
        let sums = claims.algorithm().or(claims.computed).map_or_else(ChecksumHasher::default, hasher);
        let end = End::default();
        let hashers = Some((Hasher::new(), sums));
        (Self { body, trailers, claims, hashers, bytes: 0, end: end.clone() }, end)
    }

    /// The last byte has come.
    fn judge(&self, (md5, checksum): (Hasher, ChecksumHasher)) -> S3Result<Sums> {
        if self.claims.length.is_some_and(|length| length != self.bytes) {
            return Err(s3_error!(
                IncompleteBody,
                "the body has {} bytes, which differs from its declared length",
                self.bytes
            ));
        }
        self.check_trailers()?;
        let md5 = md5.finalize();
        if self.claims.md5.is_some_and(|said| said != md5) {
            return Err(s3_error!(BadDigest, "the body does not match Content-MD5: send it again"));
        }
        let checksum = match (&self.claims.checksum, self.claims.computed) {
            (Some(claim), _) => Some(self.compare(claim, checksum)?),
            (None, Some(algorithm)) => {
                let value = STANDARD.decode(ended(algorithm, checksum)).map_err(S3Error::internal_error)?;
                Some(Checksum { algorithm, value, composite: false })
            }
            (None, None) => None,
        };
        Ok(Sums { md5: Md5(u128::from_be_bytes(md5)), checksum })
    }

    /// Refuses a checksum that arrives behind the body without notice, because it was not computed.
    fn check_trailers(&self) -> S3Result<()> {
        let announced = self.claims.checksum.as_ref().filter(|claim| claim.value.is_none());
        let announced = announced.map(|claim| header(claim.algorithm));
        let other = |trailers: &HeaderMap| trailers.keys().find(|name| Some(name.as_str()) != announced).cloned();
        match self.trailers.as_ref().and_then(|trailers| trailers.read(other).flatten()) {
            None => Ok(()),
            Some(name) => {
                let message = format!("the trailer {name} was not declared in x-amz-trailer");
                Err(custom("MalformedTrailerError", StatusCode::BAD_REQUEST, message))
            }
        }
    }

    fn compare(&self, claim: &Claim, hasher: ChecksumHasher) -> S3Result<Checksum> {
        let (algorithm, name) = (claim.algorithm, header(claim.algorithm));
        let computed = ended(algorithm, hasher);
        let behind = || {
            let read = |trailers: &HeaderMap| Some(trailers.get(name)?.to_str().ok()?.trim().to_owned());
            self.trailers.as_ref().and_then(|trailers| trailers.read(read).flatten())
        };
        let said = claim.value.clone().or_else(behind);
        let missing = || {
            let message = format!("the trailer {name} was declared but not sent");
            custom("MalformedTrailerError", StatusCode::BAD_REQUEST, message)
        };
        let said = said.ok_or_else(missing)?;
        if said != computed {
            return Err(s3_error!(BadDigest, "the body does not match the checksum in {name}: send it again"));
        }
        let value = STANDARD.decode(&computed).map_err(S3Error::internal_error)?;
        Ok(Checksum { algorithm, value, composite: false })
    }
}

/// What s3s found wrong with a body. Its errors have no types that others can name.
fn broken(error: &s3s::StdError) -> S3Error {
    let text = error.to_string();
    if text.contains("SignatureMismatch") {
        s3_error!(SignatureDoesNotMatch, "the signature of a chunk does not match")
    } else if text.contains("Sha256Mismatch") {
        let message = "the body does not match x-amz-content-sha256: send it again";
        custom("XAmzContentSHA256Mismatch", StatusCode::BAD_REQUEST, message)
    } else {
        s3_error!(IncompleteBody, "the body was interrupted or is malformed: {text}")
    }
}

impl Stream for Arriving {
    type Item = Result<Bytes, String>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let told = match ready!(Pin::new(&mut self.body).poll_next(cx)) {
            Some(Ok(bytes)) => {
                self.bytes += bytes.len() as u64;
                if let Some((md5, checksum)) = &mut self.hashers {
                    md5.update(&bytes);
                    checksum.update(&bytes);
                }
                return Poll::Ready(Some(Ok(bytes)));
            }
            Some(Err(error)) => Err(broken(&error)),
            None => match self.hashers.take() {
                Some(hashers) => self.judge(hashers),
                None => return Poll::Ready(None),
            },
        };
        let failed = told.as_ref().err().map(ToString::to_string);
        self.end.tell(told);
        Poll::Ready(failed.map(Err))
    }
}

#[cfg(test)]
mod tests;
