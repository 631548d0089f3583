//! Calls from pages in a browser (the Fetch standard's CORS protocol), for the whole port alike.
//!
//! A browser asks before it sends a signed request, and its question cannot be signed: it is answered before anything else.

use axum::response::{IntoResponse, Response};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use s3s::{S3Error, s3_error};

use ringmaster_config::Origins;

const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE");
/// What a page may read of an answer, beside what it always may.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "ETag, Accept-Ranges, Content-Range, Content-Disposition, Content-Encoding, x-amz-request-id, x-amz-checksum-crc32, \
     x-amz-checksum-crc32c, x-amz-checksum-crc64nvme, x-amz-checksum-sha1, x-amz-checksum-sha256, x-amz-mp-parts-count",
);
/// Seconds for which a browser need not ask again.
const MAX_AGE: u32 = 3600;

/// The answer to a browser that asks whether a page may send a request; nothing for any other request.
pub(super) fn preflight(head: &Parts, origins: &Origins) -> Option<Result<Response, S3Error>> {
    let asked = head.headers.get(ACCESS_CONTROL_REQUEST_METHOD)?;
    if head.method != Method::OPTIONS {
        return None;
    }
    let Some(origin) = allowed(&head.headers, origins) else {
        return Some(Err(s3_error!(AccessDenied, "this origin is not allowed: add it to s3.cors_origins")));
    };
    let mut response = StatusCode::OK.into_response();
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    let is_ours =
        METHODS.to_str().is_ok_and(|ours| ours.split(", ").any(|method| asked.as_bytes() == method.as_bytes()));
    if is_ours {
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
    }
    if let Some(names) = head.headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    headers.insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE.into());
    headers.insert(
        VARY,
        HeaderValue::from_static("Origin, Access-Control-Request-Method, Access-Control-Request-Headers"),
    );
    Some(Ok(response))
}

/// The origin of the page that sends a request, if it may.
pub(super) fn allowed(headers: &HeaderMap, origins: &Origins) -> Option<HeaderValue> {
    let origin = headers.get(ORIGIN)?;
    origin.to_str().is_ok_and(|text| origins.has(text)).then(|| origin.clone())
}

/// Lets the page read the answer.
pub(super) fn share(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    headers.append(VARY, HeaderValue::from_static("Origin"));
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn ask(origins: &Origins, origin: &str, method: &str) -> Option<Result<Response, S3Error>> {
        let request = Request::builder()
            .method("OPTIONS")
            .uri("/photos/june.jpg?X-Amz-Signature=00")
            .header(ORIGIN, origin)
            .header(ACCESS_CONTROL_REQUEST_METHOD, method)
            .header(ACCESS_CONTROL_REQUEST_HEADERS, "authorization,x-amz-date");
        preflight(&request.body(()).expect("a request").into_parts().0, origins)
    }

    #[test]
    fn a_browser_is_told_whose_pages_may_call() {
        let origins = Origins::Listed(vec!["https://photos.example.org".parse().expect("an origin")]);
        let answer = ask(&origins, "https://photos.example.org", "PUT").expect("it is a preflight").expect("it may");
        assert_eq!(answer.headers()[ACCESS_CONTROL_ALLOW_ORIGIN], "https://photos.example.org");
        assert_eq!(answer.headers()[ACCESS_CONTROL_ALLOW_HEADERS], "authorization,x-amz-date");
        assert!(answer.headers().contains_key(ACCESS_CONTROL_ALLOW_METHODS));
        let other =
            ask(&origins, "https://photos.example.org", "PATCH").expect("it is a preflight").expect("it may ask");
        assert!(!other.headers().contains_key(ACCESS_CONTROL_ALLOW_METHODS));
        for origin in ["http://photos.example.org", "https://photos.example.org:8443", "null", "https://elsewhere.org"]
        {
            assert!(ask(&origins, origin, "PUT").expect("it is a preflight").is_err(), "{origin}");
        }
        assert!(ask(&Origins::All, "null", "PUT").expect("it is a preflight").is_ok());
        assert!(ask(&Origins::Listed(Vec::new()), "null", "PUT").expect("it is a preflight").is_err());
    }

    #[test]
    fn any_other_request_is_no_question() {
        let head = Request::builder()
            .method("GET")
            .header(ORIGIN, "https://a.org")
            .body(())
            .expect("a request")
            .into_parts()
            .0;
        assert!(preflight(&head, &Origins::All).is_none());
        assert!(allowed(&head.headers, &Origins::All).is_some());
    }
}
