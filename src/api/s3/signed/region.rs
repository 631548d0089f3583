//! Signatures for a region whose name s3s refuses, such as s3cmd's default `US`.
//!
//! There is only one region, so its name does not matter. Such a signature is verified here and replaced by one for
//! `us-east-1`. s3s then checks that one, the date and the body as usual.

use http::HeaderValue;
use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};
use s3s::{S3Error, S3Result, s3_error};

use super::{
    ALGORITHM, AMZ_DATE, CONTENT_SHA256, CREDENTIAL, QueryPairs, REGION, SIGNATURE, V4Signature, WRONG_REGION,
    malformed, query_of, signing_key, with_path,
};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// If s3s would refuse the request's region, verifies the signature and replaces it with one for `us-east-1`. The
/// request must have passed [`super::signer`].
///
/// # Errors
/// When the signature is wrong, or when the chunks of the body are signed for that region too.
pub(in crate::s3) fn accept_any_region(head: &mut Parts, secret: &str) -> S3Result<()> {
    let uri = head.uri.clone();
    let query = query_of(&uri);
    let authorization = head.headers.get(AUTHORIZATION).cloned();
    let signature = match &authorization {
        Some(value) => V4Signature::of_header(value.to_str().map_err(|_| malformed())?)?,
        None => V4Signature::of_query(&query)?,
    };
    if signature.region.is_empty() || signature.region.parse::<s3s::region::Region>().is_ok() {
        return Ok(());
    }
    if header(head, CONTENT_SHA256).starts_with("STREAMING-AWS4-") {
        return Err(s3_error!(AuthorizationHeaderMalformed, "{WRONG_REGION}: sign for {REGION}"));
    }
    let (key, text) = string_to_sign(head, &query, &signature, signature.region, secret);
    let sent = hex::decode(signature.value).unwrap_or_default();
    hmac::verify(&key, text.as_bytes(), &sent).map_err(|_| s3_error!(SignatureDoesNotMatch))?;

    let credential = format!("{}/{}/{REGION}/s3/aws4_request", signature.access_key, signature.day);
    let mut query = query.clone();
    for (_, value) in query.iter_mut().filter(|(name, _)| signature.presigned && name == CREDENTIAL) {
        *value = credential.clone().into();
    }
    let (key, text) = string_to_sign(head, &query, &signature, REGION, secret);
    let value = hex::encode(hmac::sign(&key, text.as_bytes()));
    if signature.presigned {
        let signed = format!("{}?{}&{SIGNATURE}={value}", uri.path(), canonical_query(&query));
        head.uri = with_path(&uri, &signed)?;
    } else {
        let names = signature.signed.join(";");
        let text = format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={value}");
        head.headers.insert(AUTHORIZATION, HeaderValue::from_str(&text).map_err(S3Error::internal_error)?);
    }
    Ok(())
}

/// The signing key and the string to sign, as AWS Signature Version 4 defines them.
pub(super) fn string_to_sign(
    head: &Parts,
    query: &QueryPairs<'_>,
    signature: &V4Signature<'_>,
    region: &str,
    secret: &str,
) -> (hmac::Key, String) {
    let (time, payload) = if signature.presigned {
        let time = query.iter().find(|(name, _)| name == "X-Amz-Date").map(|(_, time)| time.to_string());
        (time.unwrap_or_default(), "UNSIGNED-PAYLOAD".to_owned())
    } else {
        (header(head, AMZ_DATE), header(head, CONTENT_SHA256))
    };
    let path: Vec<u8> = percent_decode_str(head.uri.path()).collect();
    let headers: Vec<String> = signature.signed.iter().map(|name| format!("{name}:{}\n", header(head, name))).collect();
    let request = format!(
        "{}\n{}\n{}\n{}\n{}\n{payload}",
        head.method,
        percent_encode(&path, RESERVED_IN_PATH),
        canonical_query(query),
        headers.concat(),
        signature.signed.join(";"),
    );
    let scope = [signature.day, region, "s3", "aws4_request"];
    let signing = signing_key(secret, signature.day, region);
    let hash = hex::encode(digest::digest(&digest::SHA256, request.as_bytes()));
    (signing, format!("{ALGORITHM}\n{time}\n{}\n{hash}", scope.join("/")))
}

/// The canonical value of a header.
fn header(head: &Parts, name: &str) -> String {
    let line = |value: &HeaderValue| {
        String::from_utf8_lossy(value.as_bytes()).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let lines: Vec<String> = head.headers.get_all(name).iter().map(line).collect();
    match head.uri.authority() {
        // HTTP/2 has no Host header.
        Some(authority) if lines.is_empty() && name == HOST.as_str() => authority.to_string(),
        _ => lines.join(","),
    }
}

fn canonical_query(query: &QueryPairs<'_>) -> String {
    let encoded = |text: &str| percent_encode(text.as_bytes(), RESERVED).to_string();
    let signed = query.iter().filter(|(name, _)| name != SIGNATURE);
    let mut pairs: Vec<(String, String)> = signed.map(|(name, value)| (encoded(name), encoded(value))).collect();
    pairs.sort_unstable();
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
}
