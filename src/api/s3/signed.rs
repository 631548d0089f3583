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
    if head.method == Method::POST && is_form(&head.headers) {
        return Err(s3_error!(NotImplemented, "forms are not taken here: have the page send a presigned PUT"));
    }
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
            "signatures of version 2 are not taken: have the client sign with version 4, {ALGORITHM} (the tools of AWS call it signature_version = s3v4)"
        ));
    }
    let signature = match (authorization, has("X-Amz-Signature")) {
        (Some(_), true) => {
            return Err(s3_error!(
                InvalidArgument,
                "the request is signed twice, in its url and in a header: send one"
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
    }
    if let Some(date) = date {
        head.headers.insert(DATE_OF_SIGNATURE, date);
    }
    Ok(access_key)
}

fn is_form(headers: &HeaderMap) -> bool {
    let is_form = |value: &HeaderValue| {
        let start = value.as_bytes().get(.."multipart/".len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(b"multipart/"))
    };
    headers.get_all(CONTENT_TYPE).iter().any(is_form)
}

fn malformed() -> S3Error {
    s3_error!(AuthorizationHeaderMalformed, "the Authorization header cannot be read: sign with {ALGORITHM}")
}

struct Signature<'a> {
    access_key: &'a str,
    signed: Vec<&'a str>,
    presigned: bool,
}

impl<'a> Signature<'a> {
    /// `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`, in this order alone, as s3s reads it.
    fn of_header(text: &'a str) -> S3Result<Self> {
        let rest = text.strip_prefix(ALGORITHM).filter(|rest| rest.starts_with(' ')).ok_or_else(malformed)?;
        let mut parts = rest.split(',').map(str::trim);
        let mut part = |name: &str| parts.next().and_then(|part| part.strip_prefix(name)).ok_or_else(malformed);
        let (credential, signed, _) = (part("Credential=")?, part("SignedHeaders=")?, part("Signature=")?);
        if parts.next().is_some() {
            return Err(malformed());
        }
        Self::new(credential, signed, false)
    }

    fn of_query(query: &'a [(Cow<'_, str>, Cow<'_, str>)]) -> S3Result<Self> {
        let one = |name: &str| {
            let mut values = query.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_ref());
            values.next().filter(|_| values.next().is_none()).ok_or_else(|| {
                s3_error!(AuthorizationQueryParametersError, "a presigned url has {name} once: have it made anew")
            })
        };
        Self::new(one("X-Amz-Credential")?, one("X-Amz-SignedHeaders")?, true)
    }

    fn new(credential: &'a str, signed: &'a str, presigned: bool) -> S3Result<Self> {
        let mut scope = credential.split('/');
        let access_key = scope.next().unwrap_or_default();
        // s3s would take "sts" as well, whose bodies it reads whole.
        if scope.nth(2) != Some("s3") {
            return Err(s3_error!(AuthorizationHeaderMalformed, "the signature is for another service: sign for s3"));
        }
        Ok(Self { access_key, signed: signed.split(';').collect(), presigned })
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

/// Clients write into a presigned url what they would have sent in headers, because its user sends none. What s3s reads is
/// headers. Checksums stay where they are: some clients write down those of no bytes at all, since they have none yet.
fn hoist(query: &[(Cow<'_, str>, Cow<'_, str>)], headers: &mut HeaderMap) -> S3Result<()> {
    for (name, value) in query {
        let name = name.to_ascii_lowercase();
        let is_checksum = name.starts_with("x-amz-checksum-") || name == "x-amz-sdk-checksum-algorithm";
        if !name.starts_with(MEANING) || is_checksum || OF_THE_SIGNATURE.contains(&name.as_str()) {
            continue;
        }
        let wrong = || s3_error!(AuthorizationQueryParametersError, "the url has a {name} that no header can have");
        let value = HeaderValue::from_str(value).map_err(|_| wrong())?;
        let header = HeaderName::from_bytes(name.as_bytes()).map_err(|_| wrong())?;
        if headers.insert(header, value).is_some() {
            return Err(s3_error!(InvalidArgument, "{name} stands in the url and in a header: send one"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
