//! Handles requests that have no version 4 signature, but whose bodies use version 4's payload hash or `aws-chunked`
//! framing.
//!
//! The s3s library verifies and decodes such a body only if the request has a version 4 signature. So the body goes
//! through s3s in a separate *carrier* request, which is signed here with a dummy key and authorizes nothing.

use http::header::{AUTHORIZATION, CONTENT_LENGTH, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request};
use ring::hmac;
use s3s::{S3Error, S3Result, s3_error};

use super::region::string_to_sign;
use super::{ALGORITHM, AMZ_DATE, CONTENT_SHA256, REGION, V4Signature};

/// The access key and the secret of the carrier request.
pub(super) const CARRIER_KEY: &str = "carrier";
const TRAILER: &str = "x-amz-trailer";
const DECODED_LENGTH: &str = "x-amz-decoded-content-length";

/// The head of the request that carries the body through s3s, or `None` if the body is plain.
///
/// # Errors
/// When the chunks have signatures, which nothing could verify.
pub(in crate::s3) fn carrier(headers: &mut HeaderMap, wall_ms: u64) -> S3Result<Option<Parts>> {
    // botocore sets `x-amz-content-sha256` only when it signs with version 4, so infer the framing from the other
    // headers.
    if headers.contains_key(TRAILER) && headers.contains_key(DECODED_LENGTH) {
        headers.entry(CONTENT_SHA256).or_insert(HeaderValue::from_static("STREAMING-UNSIGNED-PAYLOAD-TRAILER"));
    }
    match headers.get(CONTENT_SHA256).map(HeaderValue::as_bytes) {
        None | Some(b"UNSIGNED-PAYLOAD") => return Ok(None),
        Some(kind) if kind.starts_with(b"STREAMING-AWS4-") => {
            return Err(s3_error!(InvalidRequest, "signed chunks need a request with Signature Version 4"));
        }
        Some(_) => {}
    }
    let now = jiff::Timestamp::from_millisecond(wall_ms.cast_signed()).map_err(S3Error::internal_error)?;
    let (time, day) = (now.strftime("%Y%m%dT%H%M%SZ").to_string(), now.strftime("%Y%m%d").to_string());
    let request = Request::put("/carrier/body").header(HOST, "127.0.0.1").header(AMZ_DATE, time);
    let mut head = request.body(()).map_err(S3Error::internal_error)?.into_parts().0;
    for name in [CONTENT_LENGTH.as_str(), CONTENT_SHA256, DECODED_LENGTH, TRAILER] {
        if let Some((name, value)) = headers.iter().find(|(sent, _)| sent.as_str() == name) {
            head.headers.insert(name, value.clone());
        }
    }
    let signed = vec!["host", CONTENT_SHA256, AMZ_DATE];
    let names = signed.join(";");
    let signature =
        V4Signature { access_key: CARRIER_KEY, day: &day, region: REGION, signed, value: "", presigned: false };
    let (key, text) = string_to_sign(&head, &[], &signature, REGION, CARRIER_KEY);
    let value = hex::encode(hmac::sign(&key, text.as_bytes()));
    let credential = format!("{CARRIER_KEY}/{day}/{REGION}/s3/aws4_request");
    let text = format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={value}");
    head.headers.insert(AUTHORIZATION, HeaderValue::from_str(&text).map_err(S3Error::internal_error)?);
    Ok(Some(head))
}
