//! Prepares a verified or anonymous request for the parser of s3s.
//!
//! s3s refuses header values that S3 treats as opaque text, such as `Expires: 0` or a UTF-8 `Content-Disposition`. The
//! signature covers them, so they can only be taken out after it is verified. [`restore`] gives them back to the
//! handlers.

use std::sync::Arc;

use http::header::{CONTENT_LENGTH, IF_RANGE, RANGE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::{CONTROLS, percent_encode};
use s3s::dto::CopySource;
use s3s::{Body, S3Request, S3Result, TrailingHeaders, s3_error};

use super::metadata::{is_descriptive, is_metadata};
use super::signed::SignatureKind;
use super::{conditions, signed};
use ringmaster_domain::is_bucket_name;

const COPY_SOURCE: &str = "x-amz-copy-source";
const DECODED_LENGTH: &str = "x-amz-decoded-content-length";
/// The headers that a `response-*` parameter can set.
const OVERRIDABLE: [&str; 6] =
    ["cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires"];

/// A request whose signature, if it has one, is correct.
pub(super) struct VerifiedS3Request {
    pub(super) head: Parts,
    /// The body, without the framing of `aws-chunked`.
    pub(super) body: Body,
    pub(super) trailers: Option<TrailingHeaders>,
    pub(super) signing: SignatureKind,
}

/// A request that s3s can parse.
pub(super) struct PreparedS3Request {
    /// The request without its signature, and with [`WithheldRequestParts`] in its extensions.
    pub(super) request: http::Request<Body>,
    /// The response headers that the `response-*` parameters ask for.
    pub(super) overrides: HeaderMap,
}

/// The parts of a request that bypass s3s.
#[derive(Clone)]
pub(super) struct WithheldRequestParts {
    /// All headers, including those that s3s sees. `S3AccessGate` later removes those that a write ignores.
    pub(super) headers: Arc<HeaderMap>,
    pub(super) signing: SignatureKind,
    trailers: Option<TrailingHeaders>,
    source_bucket: Option<SourceBucket>,
}

/// The real bucket name of a copy's source, if it breaks Amazon's naming rules. s3s enforces those rules, so it is
/// given a placeholder.
#[derive(Clone)]
struct SourceBucket(String);

/// # Errors
/// When a header or a `response-*` parameter cannot be stored or sent, or the body's framing is unclear.
pub(super) fn prepare(verified: VerifiedS3Request) -> S3Result<PreparedS3Request> {
    let VerifiedS3Request { head, body, trailers: trailing_headers, signing } = verified;
    let Parts { method, uri, version, mut headers, mut extensions, .. } = head;
    conditions::normalize(&method, &mut headers);
    remove_unset(&mut headers);
    set_length(&mut headers)?;
    let (uri, overrides) = split_query(&uri)?;
    // Anybody could otherwise have a public image served as a web page.
    if signing == SignatureKind::Anonymous && !overrides.is_empty() {
        return Err(s3_error!(InvalidRequest, "response-* parameters need a signed request"));
    }
    let mut parsed = HeaderMap::with_capacity(headers.len());
    for (name, value) in &headers {
        if is_descriptive(name.as_str()) {
            if !method.is_safe() && std::str::from_utf8(value.as_bytes()).is_err() {
                return Err(s3_error!(InvalidArgument, "the header {name} is not valid UTF-8"));
            }
        } else if ![RANGE, IF_RANGE, http::header::AUTHORIZATION].contains(name) {
            parsed.append(name, value.clone());
        }
    }
    let source_bucket = relax_copy_source(&mut parsed);
    extensions.insert(WithheldRequestParts {
        headers: Arc::new(headers),
        signing,
        trailers: trailing_headers,
        source_bucket,
    });
    let mut request = http::Request::new(body);
    *request.method_mut() = method;
    *request.uri_mut() = uri;
    *request.version_mut() = version;
    *request.headers_mut() = parsed;
    *request.extensions_mut() = extensions;
    Ok(PreparedS3Request { request, overrides })
}

/// Gives a parsed request all its headers and its trailers back.
pub(super) fn restore<T>(mut request: S3Request<T>) -> S3Request<T> {
    if let Some(WithheldRequestParts { headers, trailers, source_bucket, .. }) =
        request.extensions.remove::<WithheldRequestParts>()
    {
        request.headers = Arc::unwrap_or_clone(headers);
        request.trailing_headers = trailers;
        if let Some(bucket) = source_bucket {
            request.extensions.insert(bucket);
        }
    }
    request
}

/// Puts the real bucket name into the source of a copy. Call it after [`restore`].
pub(super) fn restore_source(extensions: &http::Extensions, source: &mut CopySource) {
    if let (Some(SourceBucket(name)), CopySource::Bucket { bucket, .. }) = (extensions.get::<SourceBucket>(), source) {
        *bucket = name.as_str().into();
    }
}

/// Removes the empty headers that SDKs send for options that are not set. An empty `x-amz-copy-source` is kept, because
/// removing it would turn a copy into the upload of an empty object.
fn remove_unset(headers: &mut HeaderMap) {
    let is_option = |name: &str| {
        name == RANGE.as_str() || (name.starts_with("x-amz-") && name != COPY_SOURCE && !is_metadata(name))
    };
    let is_unset =
        |name: &&HeaderName| is_option(name.as_str()) && headers.get_all(*name).iter().all(HeaderValue::is_empty);
    let unset: Vec<HeaderName> = headers.keys().filter(is_unset).cloned().collect();
    for name in unset {
        headers.remove(name);
    }
}

/// Makes `Content-Length` the length of the body without the framing of `aws-chunked`.
fn set_length(headers: &mut HeaderMap) -> S3Result<()> {
    let Some(decoded) = headers.get(DECODED_LENGTH).cloned() else { return Ok(()) };
    let is_decoded = headers.get("x-amz-content-sha256").is_some_and(|kind| kind.as_bytes().starts_with(b"STREAMING-"));
    if !is_decoded && headers.get(CONTENT_LENGTH).is_some_and(|length| *length != decoded) {
        return Err(s3_error!(
            InvalidRequest,
            "{DECODED_LENGTH} differs from Content-Length: an aws-chunked body needs a STREAMING x-amz-content-sha256"
        ));
    }
    headers.insert(CONTENT_LENGTH, decoded);
    Ok(())
}

/// Removes the `response-*` parameters from the query, and returns them as headers. From a presigned URL it also
/// removes the signature, and the parameters that have been converted to headers.
fn split_query(uri: &Uri) -> S3Result<(Uri, HeaderMap)> {
    let mut overrides = HeaderMap::new();
    let Some(query) = uri.query() else { return Ok((uri.clone(), overrides)) };
    let pairs = url::form_urlencoded::parse(query.as_bytes());
    let is_presigned = pairs.into_iter().any(|(name, _)| name == signed::SIGNATURE);
    let mut rest = url::form_urlencoded::Serializer::new(String::new());
    for (name, value) in pairs {
        let header =
            name.strip_prefix("response-").and_then(|name| OVERRIDABLE.into_iter().find(|known| *known == name));
        if let Some(header) = header {
            let invalid = |_| s3_error!(InvalidArgument, "{name} contains characters that are not allowed in a header");
            if !value.is_empty() {
                overrides.insert(header, HeaderValue::from_str(&value).map_err(invalid)?);
            }
        } else if !(is_presigned && signed::stands_for_header(&name.to_ascii_lowercase())) {
            rest.append_pair(&name, &value);
        }
    }
    Ok((signed::with_path(uri, &format!("{}?{}", uri.path(), rest.finish()))?, overrides))
}

/// Percent-encodes the non-ASCII bytes of the copy source, and replaces a bucket name that s3s would refuse.
fn relax_copy_source(headers: &mut HeaderMap) -> Option<SourceBucket> {
    let value = headers.get_mut(COPY_SOURCE)?;
    let source = percent_encode(value.as_bytes(), CONTROLS).to_string();
    let path = after_slash(&source).unwrap_or(&source);
    let (bucket, rest) = path.split_at(path.find(['/', '%']).unwrap_or(path.len()));
    let is_lax = after_slash(rest).is_some() && is_bucket_name(bucket) && !s3s::path::check_bucket_name(bucket);
    let relaxed = if is_lax { format!("placeholder{rest}") } else { source.clone() };
    *value = HeaderValue::from_str(&relaxed).ok()?;
    is_lax.then(|| SourceBucket(bucket.to_owned()))
}

fn after_slash(text: &str) -> Option<&str> {
    ["/", "%2F", "%2f"].into_iter().find_map(|slash| text.strip_prefix(slash))
}
