//! Finds the signature of a request, and checks that it covers everything that gives the request its meaning.
//!
//! s3s verifies version 4, but only over the headers that the request itself lists as signed. The holder of a presigned
//! URL could otherwise add `x-amz-copy-source` and copy with its creator's rights. Version 2 is verified in [`v2`].

use std::borrow::Cow;

use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use jiff::fmt::rfc2822::DateTimeParser;
use ring::hmac;
use s3s::{S3Error, S3Result, s3_error};

use super::body::is_empty_body_checksum;
pub(super) use region::accept_any_region;
pub(super) use unsigned_body::carrier;
pub(super) use v2::{is_valid_v2, v2_is_disabled, verify_v2};
pub(super) use verifier::{S3SigningKey, call, verify};

mod region;
mod unsigned_body;
mod v2;
mod verifier;

pub(super) const SIGNATURE: &str = "X-Amz-Signature";
const REGION: &str = ringmaster_protocol::accounts::Endpoints::S3_REGION;
const CREDENTIAL: &str = "X-Amz-Credential";
/// The start of the message for a region that cannot be accepted.
pub(super) const WRONG_REGION: &str = "signed chunks need a region name in lower case";
/// The longest lifetime of a presigned URL, as at Amazon: 7 days.
const MAX_EXPIRES_SECONDS: u64 = 7 * 24 * 3600;
/// Standard headers that version 2 of the SDK for JavaScript writes into the query of a presigned URL.
const STANDARD_IN_QUERY: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
];
pub(super) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The prefix of the headers that determine what a request does. All of them must be signed.
const AMZ_PREFIX: &str = "x-amz-";
const AMZ_DATE: &str = "x-amz-date";
/// The body's digest. A presigned URL need not sign it, because its creator does not have the body yet.
const CONTENT_SHA256: &str = "x-amz-content-sha256";
/// The query parameters of a presigned URL that belong to the signature itself.
const SIGNATURE_PARAMETERS: [&str; 8] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    "x-amz-signature",
    "x-amz-security-token",
    CONTENT_SHA256,
];

/// The decoded parameters of a URL.
type QueryPairs<'a> = [(Cow<'a, str>, Cow<'a, str>)];

/// How a request is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureKind {
    Anonymous,
    V2(SignatureLocation),
    V4(SignatureLocation),
}

/// Where a request has its signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignatureLocation {
    Header,
    QueryPairs,
    Form,
}

impl SignatureKind {
    /// The value of the condition key `s3:signatureversion`.
    pub(super) const fn version(self) -> Option<&'static str> {
        match self {
            Self::Anonymous => None,
            Self::V2(_) => Some("AWS"),
            Self::V4(_) => Some(ALGORITHM),
        }
    }

    /// The value of the condition key `s3:authType`.
    pub(super) const fn auth_type(self) -> Option<&'static str> {
        let (Self::V2(location) | Self::V4(location)) = self else { return None };
        Some(match location {
            SignatureLocation::Header => "REST-HEADER",
            SignatureLocation::QueryPairs => "REST-QUERY-STRING",
            SignatureLocation::Form => "POST",
        })
    }
}

/// Reports how and with which access key a request claims to be signed, or `None` if it is unsigned. For version 4, the
/// parameters of a presigned URL that stand for headers become headers.
///
/// # Errors
/// For a malformed signature, and for headers that it does not cover.
pub(super) fn signer(head: &mut Parts) -> S3Result<Option<(SignatureKind, String)>> {
    let uri = head.uri.clone();
    let query = query_of(&uri);
    let mut authorizations = head.headers.get_all(AUTHORIZATION).iter();
    let authorization = match (authorizations.next(), authorizations.next()) {
        (None, _) => None,
        (Some(one), None) => Some(one.to_str().map_err(|_| malformed())?),
        (Some(_), Some(_)) => return Err(malformed()),
    };
    let has = |names: [&str; 2]| query.iter().any(|(key, _)| names.contains(&key.as_ref()));
    let v2 =
        |location, signature: v2::V2Signature<'_>| Some((SignatureKind::V2(location), signature.access_key.to_owned()));
    let signature = match (authorization, has([v2::SIGNATURE, v2::ACCESS_KEY]), has([SIGNATURE, CREDENTIAL])) {
        (None, false, false) => return Ok(None),
        (Some(text), false, false) if text.starts_with(v2::SCHEME) => {
            return Ok(v2(SignatureLocation::Header, v2::V2Signature::of_header(text)?));
        }
        (None, true, false) => return Ok(v2(SignatureLocation::QueryPairs, v2::V2Signature::of_query(&query)?)),
        (Some(text), false, false) => V4Signature::of_header(text)?,
        (None, false, true) => V4Signature::of_query(&query)?,
        _ => return Err(s3_error!(InvalidArgument, "the request has more than one signature: send one")),
    };
    signature.covers(&head.headers, head.uri.authority().is_some())?;
    let access_key = signature.access_key.to_owned();
    let date = signature.fallback_date(&head.headers);
    let location = if signature.presigned { SignatureLocation::QueryPairs } else { SignatureLocation::Header };
    if location == SignatureLocation::QueryPairs {
        hoist(&query, &mut head.headers)?;
    }
    // Refuse a form that is also signed in a header or the URL, because s3s would look for the signature in the body
    // instead. This is checked after `hoist`, which may have set the content type from the query.
    if has_form(head) {
        return Err(s3_error!(NotImplemented, "a form is signed by its fields: remove the other signature"));
    }
    if let Some(date) = date {
        head.headers.insert(AMZ_DATE, date);
    }
    Ok(Some((SignatureKind::V4(location), access_key)))
}

/// The access key in a presigned URL, whether or not the rest of its signature is valid.
pub(super) fn presigned_key(uri: &Uri) -> Option<String> {
    let query = query_of(uri);
    let credential = single_value(&query, CREDENTIAL).and_then(|credential| credential.split('/').next());
    credential.or_else(|| single_value(&query, v2::ACCESS_KEY)).map(str::to_owned)
}

/// Whether a request posts `multipart/form-data`.
pub(super) fn has_form(head: &Parts) -> bool {
    let is_form = |value: &HeaderValue| {
        let start = value.as_bytes().get(.."multipart/form-data".len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/form-data"))
    };
    head.method == Method::POST && head.headers.get_all(CONTENT_TYPE).iter().any(is_form)
}

/// Whether `signature` is the hexadecimal version 4 signature of `text`, for a credential of the form
/// `KEY/DAY/REGION/s3/aws4_request`.
pub(super) fn is_valid_v4(secret: &str, credential: &str, text: &str, signature: &str) -> bool {
    let [_, day, region, "s3", "aws4_request"] = credential.split('/').collect::<Vec<_>>()[..] else { return false };
    let key = signing_key(secret, day, region);
    hex::decode(signature).is_ok_and(|sent| hmac::verify(&key, text.as_bytes(), &sent).is_ok())
}

fn signing_key(secret: &str, day: &str, region: &str) -> hmac::Key {
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let first = key(format!("AWS4{secret}").as_bytes());
    let scope = [day, region, "s3", "aws4_request"];
    scope.iter().fold(first, |before, part| key(hmac::sign(&before, part.as_bytes()).as_ref()))
}

/// Replaces the path and the query. The authority stays, because HTTP/2 has no `Host` header.
pub(super) fn with_path(uri: &Uri, path_and_query: &str) -> S3Result<Uri> {
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(path_and_query.parse().map_err(|_| s3_error!(InvalidURI))?);
    Uri::from_parts(parts).map_err(|_| s3_error!(InvalidURI))
}

fn query_of(uri: &Uri) -> Vec<(Cow<'_, str>, Cow<'_, str>)> {
    url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).collect()
}

/// The value of a parameter that occurs exactly once.
fn single_value<'a>(query: &'a QueryPairs<'_>, name: &str) -> Option<&'a str> {
    let mut values = query.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_ref());
    values.next().filter(|_| values.next().is_none())
}

fn expired() -> S3Error {
    s3_error!(AccessDenied, "Request has expired")
}

fn malformed() -> S3Error {
    s3_error!(AuthorizationHeaderMalformed, "the Authorization header is malformed: sign with {ALGORITHM}")
}

struct V4Signature<'a> {
    access_key: &'a str,
    /// The date of the credential scope, as `YYYYMMDD`.
    day: &'a str,
    region: &'a str,
    signed: Vec<&'a str>,
    /// In hexadecimal.
    value: &'a str,
    presigned: bool,
}

impl<'a> V4Signature<'a> {
    /// Parses `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`. Like s3s, it accepts only this order.
    fn of_header(text: &'a str) -> S3Result<Self> {
        let rest = text.strip_prefix(ALGORITHM).filter(|rest| rest.starts_with(' ')).ok_or_else(malformed)?;
        let mut parts = rest.split(',').map(str::trim);
        let mut part = |name: &str| parts.next().and_then(|part| part.strip_prefix(name)).ok_or_else(malformed);
        let (credential, signed, value) = (part("Credential=")?, part("SignedHeaders=")?, part("Signature=")?);
        if parts.next().is_some() {
            return Err(malformed());
        }
        Self::new(credential, signed, value, false)
    }

    fn of_query(query: &'a QueryPairs<'_>) -> S3Result<Self> {
        let one = |name: &str| {
            single_value(query, name).ok_or_else(|| {
                s3_error!(
                    AuthorizationQueryParametersError,
                    "a presigned URL must have {name} exactly once: generate a new URL"
                )
            })
        };
        let lifetime = one("X-Amz-Expires")?;
        if lifetime.parse::<i64>().is_ok_and(|seconds| seconds <= 0) {
            return Err(expired());
        }
        if !lifetime.parse::<u64>().is_ok_and(|seconds| seconds <= MAX_EXPIRES_SECONDS) {
            return Err(s3_error!(
                AuthorizationQueryParametersError,
                "X-Amz-Expires must be at most {MAX_EXPIRES_SECONDS} seconds (7 days): create a URL that expires sooner"
            ));
        }
        Self::new(one(CREDENTIAL)?, one("X-Amz-SignedHeaders")?, one(SIGNATURE)?, true)
    }

    fn new(credential: &'a str, signed: &'a str, value: &'a str, presigned: bool) -> S3Result<Self> {
        let mut scope = credential.split('/');
        let [access_key, day, region, service] = [(); 4].map(|()| scope.next().unwrap_or_default());
        // s3s would also accept the service "sts", and buffer the entire body.
        if service != "s3" {
            return Err(s3_error!(AuthorizationHeaderMalformed, "the signature is for another service: sign for s3"));
        }
        Ok(Self { access_key, day, region, signed: signed.split(';').collect(), value, presigned })
    }

    /// Checks that the host and the `x-amz-` headers are signed. `has_authority` is true if the URL contains the host,
    /// as in HTTP/2.
    fn covers(&self, headers: &HeaderMap, has_authority: bool) -> S3Result<()> {
        let is_signed = |name: &str| self.signed.contains(&name);
        if !is_signed(HOST.as_str()) || !(has_authority || headers.contains_key(HOST)) {
            return Err(s3_error!(AccessDenied, "the signature does not cover the host header: sign it as well"));
        }
        let must_be_signed = |name: &&str| name.starts_with(AMZ_PREFIX) && !(self.presigned && *name == CONTENT_SHA256);
        match headers.keys().map(HeaderName::as_str).filter(must_be_signed).find(|name| !is_signed(name)) {
            None => Ok(()),
            Some(name) => Err(s3_error!(
                AccessDenied,
                "the signature does not cover the header {name}: sign every header whose name starts with {AMZ_PREFIX}"
            )),
        }
    }

    /// Derives `x-amz-date` from a signed `Date` header if it is missing. Some clients sign only `Date`, but s3s reads
    /// only `x-amz-date`.
    fn fallback_date(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if self.presigned || headers.contains_key(AMZ_DATE) || !self.signed.contains(&DATE.as_str()) {
            return None;
        }
        // Some clients send a numeric time zone.
        let date = DateTimeParser::new().parse_timestamp(headers.get(DATE)?.as_bytes()).ok()?;
        HeaderValue::from_str(&date.strftime("%Y%m%dT%H%M%SZ").to_string()).ok()
    }
}

/// Whether a lower-case parameter of a presigned URL is part of the signature or takes the place of a header.
pub(super) fn stands_for_header(name: &str) -> bool {
    name.starts_with(AMZ_PREFIX) || STANDARD_IN_QUERY.contains(&name)
}

/// Turns the parameters of a presigned URL that stand for headers into headers.
fn hoist(query: &QueryPairs<'_>, headers: &mut HeaderMap) -> S3Result<()> {
    for (name, value) in query {
        let name = name.to_ascii_lowercase();
        // Some SDKs presign an upload with the checksum of an empty body, because they do not have the body yet.
        if !stands_for_header(&name)
            || SIGNATURE_PARAMETERS.contains(&name.as_str())
            || is_empty_body_checksum(&name, value)
        {
            continue;
        }
        let invalid = || {
            s3_error!(
                AuthorizationQueryParametersError,
                "the parameter \"{}\" is not a valid header",
                name.escape_debug()
            )
        };
        let value = HeaderValue::from_str(value).map_err(|_| invalid())?;
        let header = HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid())?;
        let sent = headers.entry(header).or_insert_with(|| value.clone());
        if *sent != value && (name.starts_with(AMZ_PREFIX) || name == "content-md5") {
            return Err(s3_error!(InvalidArgument, "{name} has different values in the URL and in a header: send one"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
