use futures_util::{StreamExt, stream};

use super::*;

/// Sends "hello" in two pieces under these headers.
async fn send(headers: &[(&'static str, &'static str)], length: Option<i64>) -> Result<VerifiedDigests, String> {
    let headers = headers
        .iter()
        .map(|(name, value)| (http::HeaderName::from_static(name), http::HeaderValue::from_static(value)));
    let claims = DeclaredDigests::of(&headers.collect(), length).map_err(|error| error.code().as_str().to_owned())?;
    let pieces = ["he", "llo"].map(|piece| Ok::<_, std::io::Error>(Bytes::from_static(piece.as_bytes())));
    let (mut body, end) = VerifyingBody::new(StreamingBlob::wrap(stream::iter(pieces)), claims, None);
    let mut received = Vec::new();
    while let Some(piece) = body.next().await {
        match piece {
            Ok(piece) => received.extend_from_slice(&piece),
            Err(_) => return Err(end.error().expect("it is told why").code().as_str().to_owned()),
        }
    }
    assert_eq!(received, b"hello");
    Ok(end.sums().expect("the last byte has come"))
}

#[tokio::test]
async fn md5_is_available_after_the_last_byte() {
    let sums = send(&[], Some(5)).await.expect("nothing is claimed that does not hold");
    assert_eq!(format!("{:032x}", sums.md5.0), "5d41402abc4b2a76b9719d911017c592");
    assert_eq!(sums.checksum, None);
}

#[tokio::test]
async fn each_sent_checksum_is_verified_and_stored() {
    for (name, right, wrong) in [
        ("x-amz-checksum-crc32", "NhCmhg==", "AAAAAA=="),
        ("x-amz-checksum-crc32c", "mnG7TA==", "AAAAAA=="),
        ("x-amz-checksum-sha1", "qvTGHdzF6KLavt4PO0gs2a6pQ00=", "AAAAAAAAAAAAAAAAAAAAAAAAAAA="),
        (
            "x-amz-checksum-sha256",
            "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=",
            "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
        ),
    ] {
        let sums = send(&[(name, right)], None).await.expect(name);
        let checksum = sums.checksum.expect("it was sent");
        assert_eq!((header(checksum.algorithm), STANDARD.encode(&checksum.value).as_str()), (name, right));
        assert_eq!(send(&[(name, wrong)], None).await.unwrap_err(), "BadDigest", "{name}");
        assert_eq!(send(&[(name, "bad")], None).await.unwrap_err(), "InvalidRequest", "{name}");
    }
}

#[tokio::test]
async fn body_that_contradicts_its_headers_fails() {
    assert!(send(&[("content-md5", "XUFAKrxLKna5cZ2REBfFkg==")], None).await.is_ok());
    assert_eq!(send(&[("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==")], None).await.unwrap_err(), "BadDigest");
    assert_eq!(send(&[("content-md5", "hello")], None).await.unwrap_err(), "InvalidDigest");
    assert_eq!(send(&[], Some(6)).await.unwrap_err(), "IncompleteBody");
    assert_eq!(send(&[("x-amz-trailer", "x-amz-checksum-crc32")], None).await.unwrap_err(), "MalformedTrailerError");
    let two = [("x-amz-checksum-crc32", "NhCmhg=="), ("x-amz-trailer", "x-amz-checksum-crc32c")];
    assert_eq!(send(&two, None).await.unwrap_err(), "InvalidRequest");
}

#[tokio::test]
async fn an_upload_is_verified_only_after_its_end_and_with_the_signed_digest() {
    let (signed, md5) = (Sha256([1; 32]), Md5(7));
    for (sha256, error) in [(signed, None), (Sha256([2; 32]), Some("XAmzContentSHA256Mismatch".to_owned()))] {
        let claims = DeclaredDigests::of(&HeaderMap::new(), Some(0)).expect("it is valid").with_payload(Some(signed));
        let (mut body, end) = VerifyingBody::upload(s3s::Body::empty().into(), claims, None);
        assert!(!end.verify(signed, md5));
        assert!(body.next().await.is_none());
        assert_eq!(end.verify(sha256, md5), error.is_none());
        assert_eq!(end.error().map(|error| error.code().as_str().to_owned()), error);
    }
}

#[test]
fn our_md5_equals_that_of_the_md5_crate_for_any_length_and_split() {
    let bytes: Vec<u8> = (0..300_u32).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
    for bytes in (0..=bytes.len()).map(|length| &bytes[..length]) {
        let expected = s3s::crypto::Md5::checksum(bytes);
        for (first, second) in (0..=bytes.len()).map(|at| bytes.split_at(at)) {
            let mut md5 = Md5Hasher::new();
            md5.update(first);
            md5.update(second);
            assert_eq!(md5.finish(), expected, "{} and {} bytes", first.len(), second.len());
        }
    }
}
