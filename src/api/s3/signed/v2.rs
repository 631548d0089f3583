//! AWS Signature Version 2, in a header or in a presigned URL.
//!
//! s3s has its own check, which accepts any date, does not compare in constant time, and leaves newer sub-resources
//! unsigned.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE};
use http::request::Parts;
use jiff::fmt::rfc2822::DateTimeParser;
use ring::hmac;
use s3s::{S3Error, S3Result, s3_error};

use super::{AMZ_DATE, AMZ_PREFIX, QueryPairs, expired, hoist, query_of, stands_for_header};
use crate::s3::host::S3UrlTarget;

/// The start of an `Authorization` header.
pub(super) const SCHEME: &str = "AWS ";
pub(super) const ACCESS_KEY: &str = "AWSAccessKeyId";
pub(super) const SIGNATURE: &str = "Signature";
const EXPIRES: &str = "Expires";
/// The tolerated difference between a request's date and the cluster's clock, as at Amazon.
const MAX_SKEW_MS: u64 = 15 * 60 * 1000;

/// The query parameters that the signature covers. Every parameter that selects an operation must be here, or the
/// holder of a presigned URL could add it. Clients that do not sign the newer ones need version 4 for those operations.
const SUB_RESOURCES: [&str; 42] = [
    "accelerate",
    "acl",
    "analytics",
    "attributes",
    "cors",
    "defaultObjectAcl",
    "delete",
    "encryption",
    "inventory",
    "legal-hold",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "partNumber",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "retention",
    "select",
    "select-type",
    "storageClass",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

pub(super) struct V2Signature<'a> {
    pub(super) access_key: &'a str,
    /// In base64.
    value: &'a str,
    /// The expiry of a presigned URL, in seconds since the Unix epoch.
    expires: Option<&'a str>,
}

impl<'a> V2Signature<'a> {
    pub(super) fn of_header(text: &'a str) -> S3Result<Self> {
        let parts = text.strip_prefix(SCHEME).and_then(|rest| rest.trim().split_once(':'));
        let (access_key, value) = parts.ok_or_else(|| {
            s3_error!(InvalidArgument, "the Authorization header is malformed: write it as AWS AccessKeyId:Signature")
        })?;
        Ok(Self { access_key, value, expires: None })
    }

    pub(super) fn of_query(query: &'a QueryPairs<'_>) -> S3Result<Self> {
        let one = |name: &str| {
            super::single_value(query, name).ok_or_else(|| {
                s3_error!(AccessDenied, "a presigned URL must have {name} exactly once: generate a new URL")
            })
        };
        Ok(Self { access_key: one(ACCESS_KEY)?, value: one(SIGNATURE)?, expires: Some(one(EXPIRES)?) })
    }
}

/// Verifies the date and the signature. Afterwards a presigned URL has headers in place of the parameters that stand
/// for them.
///
/// # Errors
/// When the request is too old, or is not the one that was signed.
pub(in crate::s3) fn verify_v2(head: &mut Parts, target: &S3UrlTarget, secret: &str, now_ms: u64) -> S3Result<()> {
    let (uri, authorization) = (head.uri.clone(), head.headers.get(AUTHORIZATION).cloned());
    let query = query_of(&uri);
    let signature = match &authorization {
        Some(value) => V2Signature::of_header(value.to_str().unwrap_or_default())?,
        None => V2Signature::of_query(&query)?,
    };
    let mut rest = query.clone();
    let mut in_query: &QueryPairs<'_> = &[];
    let date = if let Some(expires) = signature.expires {
        if !expires.parse::<u64>().is_ok_and(|seconds| now_ms < seconds.saturating_mul(1000)) {
            return Err(expired());
        }
        rest.retain(|(name, _)| ![ACCESS_KEY, SIGNATURE, EXPIRES].contains(&name.as_ref()));
        hoist(&rest, &mut head.headers)?;
        rest.retain(|(name, _)| !stands_for_header(&name.to_ascii_lowercase()));
        let rest = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(&rest).finish();
        head.uri = super::with_path(&uri, &format!("{}?{rest}", uri.path()))?;
        in_query = &query;
        expires.as_bytes().to_vec()
    } else {
        check_date(&head.headers, now_ms)?;
        if head.headers.contains_key(AMZ_DATE) { Vec::new() } else { value(&head.headers, DATE.as_str()) }
    };
    let (md5, content_type) = (value(&head.headers, "content-md5"), value(&head.headers, CONTENT_TYPE.as_str()));
    let start = [head.method.as_str().as_bytes(), &md5[..], &content_type[..], &date[..], &[]].join(&b'\n');
    let start = [start, amz_headers(&head.headers, in_query)].concat();
    let sub_resources = sub_resources(&query)?;
    let is_signed = |path: &String| {
        is_valid_v2(secret, &[&start[..], path.as_bytes(), sub_resources.as_bytes()].concat(), signature.value)
    };
    if paths(uri.path(), target).iter().any(is_signed) { Ok(()) } else { Err(s3_error!(SignatureDoesNotMatch)) }
}

/// Whether `signature` is the base64-encoded signature of `text`.
pub(in crate::s3) fn is_valid_v2(secret: &str, text: &[u8], signature: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    STANDARD.decode(signature).is_ok_and(|sent| hmac::verify(&key, text, &sent).is_ok())
}

/// The refusal while `s3.signature_v2` is off.
pub(in crate::s3) fn v2_is_disabled() -> S3Error {
    s3_error!(
        InvalidRequest,
        "Signature Version 2 is disabled: configure the client for version 4, AWS4-HMAC-SHA256 (signature_version = \
         s3v4 in AWS tools)"
    )
}

fn check_date(headers: &HeaderMap, now_ms: u64) -> S3Result<()> {
    let date = headers.get(AMZ_DATE).or_else(|| headers.get(DATE));
    let date = date.and_then(|date| DateTimeParser::new().relaxed_weekday(true).parse_timestamp(date.as_bytes()).ok());
    let date_ms = date.and_then(|date| u64::try_from(date.as_millisecond()).ok());
    let date_ms =
        date_ms.ok_or_else(|| s3_error!(AccessDenied, "the request needs a valid Date or x-amz-date header"))?;
    if date_ms.abs_diff(now_ms) > MAX_SKEW_MS {
        return Err(s3_error!(
            RequestTimeTooSkewed,
            "the request's date is more than 15 minutes from the server's: set the client's clock"
        ));
    }
    Ok(())
}

/// The canonical value of a header. All its occurrences are joined, so that adding one invalidates the signature.
fn value(headers: &HeaderMap, name: &str) -> Vec<u8> {
    headers.get_all(name).iter().map(|line| line.as_bytes().trim_ascii()).collect::<Vec<_>>().join(&b',')
}

/// One line for each `x-amz-` header. `query` adds those that a presigned URL signs and [`hoist`] leaves out.
fn amz_headers(headers: &HeaderMap, query: &QueryPairs<'_>) -> Vec<u8> {
    let in_query = query.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.as_bytes().to_vec()));
    let sent = headers.keys().map(|name| (name.as_str().to_owned(), value(headers, name.as_str())));
    // Skip values with a line feed. Such a parameter could imitate the following lines of the signed text, so that
    // their headers could be removed without invalidating the signature.
    let is_line = |(name, value): &(String, Vec<u8>)| name.starts_with(AMZ_PREFIX) && !value.contains(&b'\n');
    let lines: BTreeMap<String, Vec<u8>> = in_query.chain(sent).filter(is_line).collect();
    lines.iter().flat_map(|(name, value)| [name.as_bytes(), b":", value, b"\n"].concat()).collect()
}

fn sub_resources(query: &QueryPairs<'_>) -> S3Result<String> {
    let mut signed: Vec<_> = query.iter().filter(|(name, _)| SUB_RESOURCES.contains(&name.as_ref())).collect();
    signed.sort_by(|one, other| one.0.cmp(&other.0));
    let mut text = String::new();
    for (name, value) in signed {
        // Values are signed in decoded form. An encoded `&` could therefore hide the next parameter, such as
        // `versionId`, inside this value without changing the signature.
        if value.split('&').skip(1).any(|pair| SUB_RESOURCES.contains(&pair.split('=').next().unwrap_or(pair))) {
            return Err(s3_error!(InvalidArgument, "the value of {name} is ambiguous: use Signature Version 4"));
        }
        let (separator, equals) = (if text.is_empty() { "?" } else { "&" }, if value.is_empty() { "" } else { "=" });
        text.extend([separator, name.as_ref(), equals, value.as_ref()]);
    }
    Ok(text)
}

/// The paths that a client may have signed. botocore signs a bucket's path with a trailing slash, but sends it without
/// one.
fn paths(path: &str, target: &S3UrlTarget) -> Vec<String> {
    match &target.bucket {
        Some(bucket) if target.is_in_host => vec![format!("/{bucket}{path}")],
        Some(_) if !target.has_key && !path.ends_with('/') => vec![path.to_owned(), format!("{path}/")],
        _ => vec![path.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::host::BucketHostParser;

    const SECRET: &str = "secret";
    /// `DATE_SENT` in seconds.
    const NOW: u64 = 784_111_777;
    const DATE_SENT: (&str, &str) = ("date", "Sun, 06 Nov 1994 08:49:37 GMT");

    fn sign(text: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
        STANDARD.encode(hmac::sign(&key, text.as_bytes()))
    }

    fn check(uri: &str, headers: &[(&str, &str)], now: u64) -> Result<Parts, String> {
        let request =
            headers.iter().fold(http::Request::put(uri), |request, (name, value)| request.header(*name, *value));
        let mut head = request.body(()).expect("a request").into_parts().0;
        let target = BucketHostParser { domain: "s3.test".to_owned() }.target(&head);
        verify_v2(&mut head, &target, SECRET, now * 1000).map_err(|error| error.code().as_str().to_owned())?;
        Ok(head)
    }

    fn presigned(path_and_query: &str, text: &str) -> String {
        let signature: String = url::form_urlencoded::byte_serialize(sign(text).as_bytes()).collect();
        format!("{path_and_query}&AWSAccessKeyId=AK&Expires={NOW}&Signature={signature}")
    }

    #[test]
    fn a_header_signature_is_valid_for_fifteen_minutes() {
        let signed = format!("AWS AK:{}", sign(&format!("PUT\n\n\n{}\n/b/?acl", DATE_SENT.1)));
        let headers = [("authorization", signed.as_str()), DATE_SENT];
        assert!(check("/b?acl", &headers, NOW + 900).is_ok());
        assert!(check("/?acl", &[headers[0], DATE_SENT, ("host", "b.s3.test")], NOW).is_ok());
        assert_eq!(check("/b?acl", &headers, NOW + 901).err().as_deref(), Some("RequestTimeTooSkewed"));
        assert_eq!(check("/b?acl", &headers[..1], NOW).err().as_deref(), Some("AccessDenied"));
        assert_eq!(check("/c?acl", &headers, NOW).err().as_deref(), Some("SignatureDoesNotMatch"));
    }

    #[test]
    fn the_holder_of_a_presigned_url_cannot_change_its_meaning() {
        let uri = presigned("/b/k?x-amz-meta-a=1", &format!("PUT\n\n\n{NOW}\nx-amz-meta-a:1\n/b/k"));
        let head = check(&uri, &[], NOW - 1).expect("it is valid");
        assert_eq!((head.headers.len(), head.uri.query()), (1, Some("")));
        assert_eq!(check(&uri, &[], NOW).err().as_deref(), Some("AccessDenied"));
        for added in ["&retention", "&legal-hold=", "&acl", "&x-amz-acl=public-read", "&content-type=text/html"] {
            let refused = check(&format!("{uri}{added}"), &[], NOW - 1).err();
            assert_eq!(refused.as_deref(), Some("SignatureDoesNotMatch"), "{added}");
        }
        let copy = check(&uri, &[("x-amz-copy-source", "/b/secret")], NOW - 1).err();
        assert_eq!(copy.as_deref(), Some("SignatureDoesNotMatch"));
    }

    #[test]
    fn a_value_cannot_swallow_the_next_sub_resource() {
        let text = format!("PUT\n\n\n{NOW}\n/b/k?response-expires=0&versionId=1");
        assert!(check(&presigned("/b/k?versionId=1&response-expires=0", &text), &[], 0).is_ok());
        let merged = check(&presigned("/b/k?response-expires=0%26versionId%3D1", &text), &[], 0).err();
        assert_eq!(merged.as_deref(), Some("InvalidArgument"));
    }
}
