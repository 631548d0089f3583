//! The digests that a client sends with a body. Each is verified, or the request is refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};

use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512};

use super::body::UploadByteStream;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_domain::Sha256;
use ringmaster_platform::hashing::Md5Hasher;
use ringmaster_protocol::problem::Code;

/// Headers that list digests, and what separates an algorithm from its value: RFC 9530 (two), RFC 3230, and tus.
const DIGEST_HEADERS: [(&str, char); 4] =
    [("Repr-Digest", '='), ("Content-Digest", '='), ("Digest", '='), ("Upload-Checksum", ' ')];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyDigestAlgorithm {
    Sha256,
    Sha512,
    Sha1,
    Md5,
}

impl BodyDigestAlgorithm {
    fn parse(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "sha-256" | "sha256" => Some(Self::Sha256),
            "sha-512" | "sha512" => Some(Self::Sha512),
            "sha" | "sha-1" | "sha1" => Some(Self::Sha1),
            "md5" => Some(Self::Md5),
            _ => None,
        }
    }

    /// Returns the algorithm's name in RFC 9530, and its digest length in bytes.
    const fn description(self) -> (&'static str, usize) {
        match self {
            Self::Sha256 => ("sha-256", 32),
            Self::Sha512 => ("sha-512", 64),
            Self::Sha1 => ("sha", 20),
            Self::Md5 => ("md5", 16),
        }
    }

    fn hasher(self) -> BodyDigestHasher {
        let sha = |algorithm| BodyDigestHasher::Sha(Box::new(Context::new(algorithm)));
        match self {
            Self::Sha256 => sha(&SHA256),
            Self::Sha512 => sha(&SHA512),
            Self::Sha1 => sha(&SHA1_FOR_LEGACY_USE_ONLY),
            Self::Md5 => BodyDigestHasher::Md5(Md5Hasher::new()),
        }
    }
}

enum BodyDigestHasher {
    Sha(Box<Context>),
    Md5(Md5Hasher),
}

impl BodyDigestHasher {
    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Sha(context) => context.update(bytes),
            Self::Md5(md5) => md5.update(bytes),
        }
    }

    fn matches(self, expected: &[u8]) -> bool {
        match self {
            Self::Sha(context) => context.finish().as_ref() == expected,
            Self::Md5(md5) => md5.finish() == expected,
        }
    }
}

/// The digests of one request, at most one for each algorithm.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestDigests {
    expected: Vec<(BodyDigestAlgorithm, Vec<u8>)>,
    /// A stream of [`Self::check`] has ended in a mismatch.
    mismatch: Arc<AtomicBool>,
}

impl RequestDigests {
    /// # Errors
    /// When a digest is malformed, two disagree, or a header lists only unsupported algorithms.
    pub(crate) fn of(headers: &HeaderMap) -> ApiResult<Self> {
        let lines = |name: &str| -> Vec<String> {
            headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes()).into_owned()).collect()
        };
        let mut digests = Self::default();
        for (name, separator) in DIGEST_HEADERS {
            digests.add_list(name, &lines(name).join(","), separator)?;
        }
        for line in lines("Content-MD5").iter().filter(|line| !line.is_empty()) {
            digests.add("Content-MD5", BodyDigestAlgorithm::Md5, line)?;
        }
        Ok(digests)
    }

    /// Adds the digests that [`Self::to_field`] has written.
    pub(super) fn add_field(&mut self, field: &str) -> ApiResult<()> {
        self.add_list("the ticket", field, '=')
    }

    /// An unsupported algorithm is skipped if the same list has a supported one, as RFC 9530 intends.
    fn add_list(&mut self, source: &str, list: &str, separator: char) -> ApiResult<()> {
        let (mut listed, mut supported) = (false, false);
        for member in list.split(',').map(str::trim).filter(|member| !member.is_empty()) {
            let (name, value) = member.split_once(separator).unwrap_or((member, ""));
            listed = true;
            if let Some(algorithm) = BodyDigestAlgorithm::parse(name) {
                self.add(source, algorithm, value)?;
                supported = true;
            }
        }
        if listed && !supported {
            let detail = format!("{source} has no algorithm that can be verified: use sha-256, sha-512, sha or md5");
            return Err(ApiError::invalid(detail));
        }
        Ok(())
    }

    fn add(&mut self, source: &str, algorithm: BodyDigestAlgorithm, text: &str) -> ApiResult<()> {
        let (name, length) = algorithm.description();
        // A structured field has colons around its bytes, and may have parameters after them.
        let text = text.split(';').next().unwrap_or_default().trim().trim_matches(':');
        let has_length = |digest: &Vec<u8>| digest.len() == length;
        // Accept hexadecimal as well as base64, because scripts often send the output of `md5sum`. The length
        // distinguishes the two.
        let digest =
            STANDARD.decode(text).ok().filter(has_length).or_else(|| hex::decode(text).ok().filter(has_length));
        let digest = digest.ok_or_else(|| {
            ApiError::invalid(format!("the {name} digest in {source} is not valid: send its {length} bytes in base64"))
        })?;
        match self.expected.iter().find(|(known, _)| *known == algorithm) {
            None => self.expected.push((algorithm, digest)),
            Some((_, known)) if *known == digest => {}
            Some(_) => {
                return Err(ApiError::invalid(format!("the request has two different {name} digests: send one")));
            }
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.expected.is_empty()
    }

    /// All digests as the value of a `Repr-Digest` header.
    pub(super) fn to_field(&self) -> String {
        let member = |(algorithm, digest): &(BodyDigestAlgorithm, Vec<u8>)| {
            format!("{}=:{}:", algorithm.description().0, STANDARD.encode(digest))
        };
        self.expected.iter().map(member).collect::<Vec<_>>().join(",")
    }

    /// The digest to pass to the service, which computes the SHA-256 of every file anyway.
    pub(crate) fn sha256(&self) -> Option<Sha256> {
        let (_, digest) = self.expected.iter().find(|(algorithm, _)| *algorithm == BodyDigestAlgorithm::Sha256)?;
        digest.as_slice().try_into().ok().map(Sha256)
    }

    /// Verifies all digests of a body that is in memory.
    pub(super) fn verify(&self, body: &[u8]) -> ApiResult<()> {
        let matches = |(algorithm, digest): &(BodyDigestAlgorithm, Vec<u8>)| {
            let mut hasher = algorithm.hasher();
            hasher.update(body);
            hasher.matches(digest)
        };
        if self.expected.iter().all(matches) { Ok(()) } else { Err(mismatch()) }
    }

    /// Verifies all digests except [`Self::sha256`] while `body` is read. A mismatch ends the stream with an error,
    /// which precedes the commit. Pass the service's error through [`Self::explain`].
    pub(crate) fn check(&self, mut body: UploadByteStream) -> UploadByteStream {
        let others = self.expected.iter().filter(|(algorithm, _)| *algorithm != BodyDigestAlgorithm::Sha256);
        let mut hashers: Vec<_> = others.map(|(algorithm, digest)| (algorithm.hasher(), digest.clone())).collect();
        if hashers.is_empty() {
            return body;
        }
        let mismatch = self.mismatch.clone();
        let checked = futures_util::stream::poll_fn(move |cx| {
            let item = ready!(body.poll_next_unpin(cx));
            match &item {
                Some(Ok(bytes)) => hashers.iter_mut().for_each(|(hasher, _)| hasher.update(bytes)),
                Some(Err(_)) => {}
                None if hashers.drain(..).all(|(hasher, digest)| hasher.matches(&digest)) => {}
                None => {
                    mismatch.store(true, Ordering::Relaxed);
                    return Poll::Ready(Some(Err("the body does not match its digest".to_owned())));
                }
            }
            Poll::Ready(item)
        });
        checked.boxed()
    }

    /// Replaces the error about a broken body if a digest was its cause.
    pub(crate) fn explain(&self, error: ApiError) -> ApiError {
        if self.mismatch.load(Ordering::Relaxed) { mismatch() } else { error }
    }
}

fn mismatch() -> ApiError {
    ApiError::new(Code::ChecksumMismatch, "the body does not match its digest, and nothing was changed: send it again")
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};
    use bytes::Bytes;
    use futures_util::{TryStreamExt, stream};

    use super::*;
    use crate::http::body::with_string_errors;

    // Digests of "abc".
    const MD5: &str = "kAFQmDzST7DWlj99KOF/cg==";
    const SHA1: &str = "qZk+NkcGgWq6PiVxeFDCbJzQ2J0=";
    const SHA_256: &str = "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
    const SHA_512: &str = "3a81oZNherrMQXNJriBBMRLm+k6JqX6iCp7u5ktV05ohkpkqJ0/BqDa6PCOj/uu9RU1EI2Q86A4qmslPpUyknw==";

    fn of(lines: &[(&'static str, String)]) -> ApiResult<RequestDigests> {
        let line = |(name, value): &(&'static str, String)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).expect("a value"))
        };
        RequestDigests::of(&lines.iter().map(line).collect())
    }

    #[test]
    fn verifies_every_header_and_algorithm() {
        for line in [
            ("content-md5", MD5.to_owned()),
            ("content-md5", "900150983cd24fb0d6963f7d28e17f72".to_owned()),
            ("repr-digest", format!("unixsum=:AAAA:, sha-256=:{SHA_256}:;note=1")),
            ("content-digest", format!("sha-512=:{SHA_512}:")),
            ("digest", format!("SHA={SHA1},MD5={MD5}")),
            ("upload-checksum", format!("sha1 {SHA1}")),
        ] {
            let sent = of(std::slice::from_ref(&line)).expect("it is valid");
            let mut carried = RequestDigests::default();
            carried.add_field(&sent.to_field()).expect("its own field");
            for digests in [sent, carried] {
                assert!(digests.verify(b"abc").is_ok(), "{line:?}");
                assert_eq!(digests.verify(b"abd").expect_err("other bytes").code, Code::ChecksumMismatch);
            }
        }
    }

    #[test]
    fn refuses_digests_that_cannot_be_verified() {
        let other = format!("sha-256=:{}=:", "A".repeat(43));
        for lines in [
            vec![("repr-digest", "unixsum=:AAAA:".to_owned())],
            vec![("content-digest", format!("sha-256=:{MD5}:"))],
            vec![("content-md5", "abc".to_owned())],
            vec![("repr-digest", format!("sha-256=:{SHA_256}:")), ("content-digest", other)],
        ] {
            assert_eq!(of(&lines).expect_err("it is refused").code, Code::InvalidRequest, "{lines:?}");
        }
    }

    #[tokio::test]
    async fn a_mismatch_ends_the_stream_with_an_error() {
        for (last, matches) in [("c", true), ("d", false)] {
            let digests = of(&[("content-md5", MD5.to_owned())]).expect("it is valid");
            let body = with_string_errors(stream::iter(["ab", last].map(|text| Ok::<_, String>(Bytes::from(text)))));
            assert_eq!(digests.check(body).try_collect::<Vec<_>>().await.is_ok(), matches);
            assert_eq!(digests.explain(ApiError::invalid("broken")).code != Code::ChecksumMismatch, matches);
        }
    }

    #[test]
    fn fuzz_lists() {
        ringmaster_testkit::fuzz::try_text(
            &["sha-256=:ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=:, md5=::"],
            |text| {
                let mut digests = RequestDigests::default();
                if digests.add_field(text).is_ok() {
                    RequestDigests::default().add_field(&digests.to_field()).expect("its own field");
                }
            },
        );
    }
}
