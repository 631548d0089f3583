//! What a request has to look like before s3s sees it: signed as we take it, with a signature that covers what counts.
//!
//! s3s checks a signature over those headers of which the request itself says that they are signed. So whoever holds a
//! presigned url could add `x-amz-copy-source` to it, and copy with its maker's rights. And it reads forms to their end
//! before it looks who sends them.

use std::borrow::Cow;

use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use jiff::fmt::rfc2822::DateTimeParser;
use s3s::{S3Error, S3Result, s3_error};

use super::body::is_checksum_of_nothing;
pub(super) use region::accept_any_region;

mod region;

pub(super) const SIGNATURE: &str = "X-Amz-Signature";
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
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The headers that say what a request does: none of them counts unless it is signed.
const MEANING: &str = "x-amz-";
const DATE_OF_SIGNATURE: &str = "x-amz-date";
/// The digest of the body, which who makes a presigned url does not know yet.
const CONTENT_SHA256: &str = "x-amz-content-sha256";
/// What in the query of a presigned url is of the signature itself.
const OF_THE_SIGNATURE: [&str; 8] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    "x-amz-signature",
    "x-amz-security-token",
    CONTENT_SHA256,
];

/// Looks at the head of a request, and tells under which access key it says that it is signed. What a presigned url says in
/// its query of the request's meaning becomes headers.
///
/// # Errors
/// For whatever s3s must not see, and for what nobody has signed.
pub(super) fn signer(head: &mut Parts) -> S3Result<String> {
    refuse_form(head)?;
    let query = head.uri.query().unwrap_or("").to_owned();
    let query: Vec<(Cow<'_, str>, Cow<'_, str>)> = url::form_urlencoded::parse(query.as_bytes()).collect();
    let mut authorizations = head.headers.get_all(AUTHORIZATION).iter();
    let authorization = match (authorizations.next(), authorizations.next()) {
        (None, _) => None,
        (Some(one), None) => Some(one.to_str().map_err(|_| malformed())?),
        (Some(_), Some(_)) => return Err(malformed()),
    };
    let has = |name: &str| query.iter().any(|(key, _)| key == name);
    if has("Signature") || has("AWSAccessKeyId") || authorization.is_some_and(|text| text.starts_with("AWS ")) {
        return Err(s3_error!(
            InvalidRequest,
            "Signature Version 2 is not supported: configure the client for version 4, {ALGORITHM} (signature_version \
             = s3v4 in AWS tools)"
        ));
    }
    let signature = match (authorization, has(SIGNATURE)) {
        (Some(_), true) => {
            return Err(s3_error!(
                InvalidArgument,
                "the request is signed both in its URL and in a header: send one signature"
            ));
        }
        (Some(text), false) => Signature::of_header(text)?,
        (None, true) => Signature::of_query(&query)?,
        (None, false) => {
            return Err(s3_error!(AccessDenied, "the request is not signed: sign it with an access key"));
        }
    };
    signature.covers(&head.headers, head.uri.authority().is_some())?;
    let access_key = signature.access_key.to_owned();
    let date = signature.other_date(&head.headers);
    if signature.presigned {
        hoist(&query, &mut head.headers)?;
        // The content type may have come from the query.
        refuse_form(head)?;
    }
    if let Some(date) = date {
        head.headers.insert(DATE_OF_SIGNATURE, date);
    }
    Ok(access_key)
}

fn refuse_form(head: &Parts) -> S3Result<()> {
    let is_form = |value: &HeaderValue| {
        let start = value.as_bytes().get(.."multipart/form-data".len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/form-data"))
    };
    if head.method == Method::POST && head.headers.get_all(CONTENT_TYPE).iter().any(is_form) {
        return Err(s3_error!(NotImplemented, "form uploads are not implemented: use a presigned PUT"));
    }
    Ok(())
}

fn malformed() -> S3Error {
    s3_error!(AuthorizationHeaderMalformed, "the Authorization header is malformed: sign with {ALGORITHM}")
}

struct Signature<'a> {
    access_key: &'a str,
    /// The date of the credential scope, as `YYYYMMDD`.
    day: &'a str,
    region: &'a str,
    signed: Vec<&'a str>,
    /// In hexadecimal.
    value: &'a str,
    presigned: bool,
}

impl<'a> Signature<'a> {
    /// `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`, in this order alone, as s3s reads it.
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

    fn of_query(query: &'a [(Cow<'_, str>, Cow<'_, str>)]) -> S3Result<Self> {
        let one = |name: &str| {
            let mut values = query.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_ref());
            values.next().filter(|_| values.next().is_none()).ok_or_else(|| {
                s3_error!(
                    AuthorizationQueryParametersError,
                    "a presigned URL must have {name} exactly once: generate a new URL"
                )
            })
        };
        if !one("X-Amz-Expires")?.parse::<u64>().is_ok_and(|seconds| seconds <= MAX_EXPIRES_SECONDS) {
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
        // s3s would take "sts" as well, whose bodies it reads whole.
        if service != "s3" {
            return Err(s3_error!(AuthorizationHeaderMalformed, "the signature is for another service: sign for s3"));
        }
        Ok(Self { access_key, day, region, signed: signed.split(';').collect(), value, presigned })
    }

    /// `has_authority` is true where the host stands in the url, as with HTTP/2.
    fn covers(&self, headers: &HeaderMap, has_authority: bool) -> S3Result<()> {
        let is_signed = |name: &str| self.signed.contains(&name);
        if !is_signed(HOST.as_str()) || !(has_authority || headers.contains_key(HOST)) {
            return Err(s3_error!(AccessDenied, "the signature does not cover the host header: sign it as well"));
        }
        let counts = |name: &&str| name.starts_with(MEANING) && !(self.presigned && *name == CONTENT_SHA256);
        match headers.keys().map(HeaderName::as_str).filter(counts).find(|name| !is_signed(name)) {
            None => Ok(()),
            Some(name) => Err(s3_error!(
                AccessDenied,
                "the signature does not cover the header {name}: sign every header whose name starts with {MEANING}"
            )),
        }
    }

    /// When it was signed, where `Date` says so alone: clients sign that if they send it anyway, and s3s reads the other one.
    fn other_date(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if self.presigned || headers.contains_key(DATE_OF_SIGNATURE) || !self.signed.contains(&DATE.as_str()) {
            return None;
        }
        // Some write the zone as a number.
        let date = DateTimeParser::new().parse_timestamp(headers.get(DATE)?.as_bytes()).ok()?;
        HeaderValue::from_str(&date.strftime("%Y%m%dT%H%M%SZ").to_string()).ok()
    }
}

/// Whether a lower-case parameter of a presigned URL is part of the signature or takes the place of a header.
pub(super) fn stands_for_header(name: &str) -> bool {
    name.starts_with(MEANING) || STANDARD_IN_QUERY.contains(&name)
}

/// Turns the parameters of a presigned URL that stand for headers into headers.
fn hoist(query: &[(Cow<'_, str>, Cow<'_, str>)], headers: &mut HeaderMap) -> S3Result<()> {
    for (name, value) in query {
        let name = name.to_ascii_lowercase();
        // Some SDKs presign an upload with the checksum of an empty body, because they do not have the body yet.
        if !stands_for_header(&name)
            || OF_THE_SIGNATURE.contains(&name.as_str())
            || is_checksum_of_nothing(&name, value)
        {
            continue;
        }
        let wrong = || {
            s3_error!(
                AuthorizationQueryParametersError,
                "the parameter \"{}\" is not a valid header",
                name.escape_debug()
            )
        };
        let value = HeaderValue::from_str(value).map_err(|_| wrong())?;
        let header = HeaderName::from_bytes(name.as_bytes()).map_err(|_| wrong())?;
        let sent = headers.entry(header).or_insert_with(|| value.clone());
        if *sent != value && (name.starts_with(MEANING) || name == "content-md5") {
            return Err(s3_error!(InvalidArgument, "{name} has different values in the URL and in a header: send one"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
