//! Adds the response headers and XML elements for which s3s has no fields.

use axum::body::Body;
use axum::response::Response;
use http::header::{CACHE_CONTROL, CONTENT_RANGE, CONTENT_TYPE, EXPIRES};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::attributes;
use super::buckets::REGION;
use super::context::{S3RequestContext, S3RequestSubject};
use super::listed_metadata::ListedMetadata;
use super::listing::VersionOrder;
use crate::markup::{escaped, is_allowed};

/// Sets the headers that the `response-*` parameters of `GetObject` or `HeadObject` ask for, and the status of a range.
pub(super) fn finish_read(response: &mut s3s::HttpResponse, overrides: &HeaderMap) {
    let status = response.status();
    for (name, value) in overrides {
        if status.is_success() || (status == StatusCode::NOT_MODIFIED && [CACHE_CONTROL, EXPIRES].contains(name)) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    if status == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
}

/// Completes the XML document of a response.
pub(super) fn finish(mut response: s3s::HttpResponse, context: &S3RequestContext) -> Response {
    let is_error = response.status().as_u16() >= 400;
    let rewritten = response.body().bytes().and_then(|document| {
        if is_error {
            context.read_code(&document);
            // Errors of a copy name no bucket or key, because they may concern the source rather than the destination
            // in the URL.
            let is_copy = matches!(context.operation(), "CopyObject" | "UploadPartCopy");
            let subject = if is_copy { S3RequestSubject::default() } else { context.subject() };
            complete_error(std::str::from_utf8(&document).ok()?, &subject, context.id()).map(bytes::Bytes::from)
        } else if context.operation() == "GetObjectAttributes" {
            attributes::unquote_etag(&document)
        } else {
            let ordered = response.extensions().get::<VersionOrder>().and_then(|order| order.apply(&document));
            match response.extensions().get::<ListedMetadata>() {
                Some(metadata) => metadata.apply(&ordered.unwrap_or(document)),
                None => ordered,
            }
        }
    });
    if is_error {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    }
    response.map(|body| rewritten.map_or_else(|| Body::new(body), Body::from))
}

/// Adds the elements that Amazon's errors have, and a message where s3s gives none.
fn complete_error(document: &str, subject: &S3RequestSubject, request_id: &str) -> Option<String> {
    let (start, _) = document.rsplit_once("</Error>")?;
    let code = start.split_once("<Code>")?.1.split_once("</Code>")?.0;
    let elements = [
        ("Message", Some(default_message(code))),
        ("BucketName", subject.bucket.as_deref()),
        ("Key", subject.key.as_deref().filter(|key| key.chars().all(is_allowed))),
        // After an error about the region, clients retry with a signature for the region named here.
        ("Region", Some(REGION).filter(|_| start.contains(super::signed::WRONG_REGION))),
        ("RequestId", Some(request_id)),
    ];
    let mut completed = start.to_owned();
    for (name, text) in elements {
        if let Some(text) = text.filter(|_| !start.contains(&format!("<{name}>"))) {
            completed.push_str(&format!("<{name}>{}</{name}>", escaped(text)));
        }
    }
    Some(completed + "</Error>")
}

fn default_message(code: &str) -> &str {
    match code {
        "MalformedXML" => "the XML body lacks a required element, repeats an element, or has an invalid value",
        "MissingRequestBodyError" => "the operation needs an XML body, and the request has none",
        "MissingContentLength" => "the request needs a Content-Length header",
        "IncompleteBody" => "the body is shorter than its Content-Length",
        "SignatureDoesNotMatch" => {
            "the signature is wrong: check the secret key, and that no proxy changes the host, the path or a signed header"
        }
        "InvalidBucketName" => "a bucket name consists of letters, digits, dots, dashes and underscores",
        "KeyTooLongError" => "a key is limited to 1024 bytes",
        "InvalidURI" => "the URL is not percent-encoded UTF-8",
        "InternalError" => "internal server error: search the server log for the request id",
        other => other,
    }
}
