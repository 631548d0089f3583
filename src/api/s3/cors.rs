//! Requests from pages on other origins (the CORS protocol of the Fetch standard).
//!
//! A bucket's own rules decide if it has any, and `s3.cors_origins` otherwise. They only tell the browser what a page
//! may send and read: every request is still authorized as usual.

use axum::response::{IntoResponse, Response};
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use s3s::{S3Result, s3_error};

use super::error::{S3ResourceKind, custom, to_s3};
use super::signed;
use ringmaster_config::CorsOrigins;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::cors::rules;
use ringmaster_domain::rows::{Cors, CorsRule};

pub(super) mod calls;

/// The methods, exposed headers and preflight lifetime for the origins in `s3.cors_origins`.
const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];
const EXPOSED_HEADERS: &str = "ETag, Accept-Ranges, Content-Range, Content-Disposition, Content-Encoding, x-amz-request-id, \
    x-amz-checksum-crc32, x-amz-checksum-crc32c, x-amz-checksum-crc64nvme, x-amz-checksum-sha1, x-amz-checksum-sha256, \
    x-amz-mp-parts-count, x-amz-version-id, x-amz-delete-marker";
const MAX_AGE_SECONDS: u32 = 3600;
const PREFLIGHT_VARY: HeaderValue =
    HeaderValue::from_static("Origin, Access-Control-Request-Method, Access-Control-Request-Headers");
/// The most headers that a preflight may ask about. Each is compared with every pattern of every rule.
const MAX_REQUESTED_HEADERS: usize = 100;

/// The origin, method and headers of a cross-origin request or its preflight.
pub(super) struct CorsRequest {
    origin: String,
    method: String,
    /// The requested header names, in lower case.
    headers: Vec<String>,
    presigned_key: Option<String>,
}

/// Responds to `OPTIONS`.
pub(super) async fn preflight(
    request: Option<CorsRequest>,
    node: &SharedNode,
    bucket: Option<&str>,
    origins: &CorsOrigins,
) -> S3Result<Response> {
    let request = request.filter(|request| request.headers.len() <= MAX_REQUESTED_HEADERS).ok_or_else(|| {
        let message =
            "a preflight needs Origin and Access-Control-Request-Method, and may ask about at most 100 headers";
        custom("BadRequest", StatusCode::BAD_REQUEST, message)
    })?;
    let headers = match find(node, request.presigned_key.as_ref(), bucket).await? {
        Some(cors) => request.by_rules(&cors).ok_or_else(|| {
            let message = "no CORS rule of the bucket allows this origin, method and headers";
            custom("AccessForbidden", StatusCode::FORBIDDEN, message)
        })?,
        None => request.by_setting(origins).ok_or_else(|| {
            s3_error!(
                AccessDenied,
                "this origin is not allowed: give the bucket CORS rules, or add it to s3.cors_origins"
            )
        })?,
    };
    Ok((headers, [(VARY, PREFLIGHT_VARY)], ()).into_response())
}

async fn find(node: &SharedNode, access_key: Option<&String>, bucket: Option<&str>) -> S3Result<Option<Cors>> {
    let Some(bucket) = bucket else { return Ok(None) };
    rules(node, access_key.map(String::as_str), bucket).await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))
}

impl CorsRequest {
    /// `None` for a request without an origin, and for `OPTIONS` without a method.
    pub(super) fn of(head: &Parts) -> Option<Self> {
        let text = |name: HeaderName| head.headers.get(name).and_then(|value| value.to_str().ok());
        let origin = text(ORIGIN)?.to_owned();
        let is_preflight = head.method == Method::OPTIONS;
        let method = text(ACCESS_CONTROL_REQUEST_METHOD).or_else(|| (!is_preflight).then_some(head.method.as_str()))?;
        let names = text(ACCESS_CONTROL_REQUEST_HEADERS).filter(|_| is_preflight).unwrap_or_default().split(',');
        let headers = names.map(|name| name.trim().to_ascii_lowercase()).filter(|name| !name.is_empty()).collect();
        Some(Self { origin, method: method.to_owned(), headers, presigned_key: signed::presigned_key(&head.uri) })
    }

    /// Returns the CORS headers of a response. They grant nothing if the origin is not allowed or the rules cannot be
    /// read.
    pub(super) async fn response_headers(
        &self,
        node: &SharedNode,
        access_key: Option<&String>,
        bucket: Option<&str>,
        origins: &CorsOrigins,
    ) -> HeaderMap {
        let headers = match find(node, access_key.or(self.presigned_key.as_ref()), bucket).await {
            Ok(Some(cors)) => self.by_rules(&cors),
            Ok(None) => self.by_setting(origins),
            Err(_) => None,
        };
        let mut headers = headers.unwrap_or_default();
        headers.insert(VARY, HeaderValue::from_static("Origin"));
        headers
    }

    /// The first rule that allows the request decides.
    fn by_rules(&self, cors: &Cors) -> Option<HeaderMap> {
        cors.rules.iter().find_map(|rule| {
            let pattern = rule.origins.iter().find(|pattern| matches(pattern, &self.origin))?;
            let is_allowed = |name: &String| rule.allowed_headers.iter().any(|pattern| matches(pattern, name));
            if !rule.methods.contains(&self.method) || !self.headers.iter().all(is_allowed) {
                return None;
            }
            if pattern == "*" {
                return Some(self.allow("*", rule));
            }
            let mut headers = self.allow(&self.origin, rule);
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
            Some(headers)
        })
    }

    fn by_setting(&self, origins: &CorsOrigins) -> Option<HeaderMap> {
        origins.has(&self.origin).then(|| {
            let (methods, exposed_headers) = (METHODS.map(str::to_owned).to_vec(), vec![EXPOSED_HEADERS.to_owned()]);
            let max_age_seconds = Some(MAX_AGE_SECONDS);
            self.allow(&self.origin, &CorsRule { methods, exposed_headers, max_age_seconds, ..CorsRule::default() })
        })
    }

    fn allow(&self, origin: &str, rule: &CorsRule) -> HeaderMap {
        let headers = [
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned()),
            (ACCESS_CONTROL_ALLOW_METHODS, rule.methods.join(", ")),
            (ACCESS_CONTROL_ALLOW_HEADERS, self.headers.join(",")),
            (ACCESS_CONTROL_EXPOSE_HEADERS, rule.exposed_headers.join(", ")),
            (ACCESS_CONTROL_MAX_AGE, rule.max_age_seconds.map(|seconds| seconds.to_string()).unwrap_or_default()),
        ];
        let present = headers.into_iter().filter(|(_, value)| !value.is_empty());
        present.filter_map(|(name, value)| Some((name, HeaderValue::from_str(&value).ok()?))).collect()
    }
}

/// Compares without regard to case. The pattern may contain one `*`.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, end)) = pattern.split_once('*') else { return pattern.eq_ignore_ascii_case(text) };
    let text = text.as_bytes();
    text.len() >= start.len() + end.len()
        && text[..start.len()].eq_ignore_ascii_case(start.as_bytes())
        && text[text.len() - end.len()..].eq_ignore_ascii_case(end.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn preflight_request(origin: &str, method: &str, headers: &str) -> CorsRequest {
        let request = http::Request::options("/photos/june.jpg?X-Amz-Credential=AK%2F20260101")
            .header(ORIGIN, origin)
            .header(ACCESS_CONTROL_REQUEST_METHOD, method)
            .header(ACCESS_CONTROL_REQUEST_HEADERS, headers);
        CorsRequest::of(&request.body(()).expect("a request").into_parts().0).expect("a preflight")
    }

    #[test]
    fn the_setting_allows_exactly_its_origins() {
        let origins = CorsOrigins::Listed(vec!["https://photos.example.org".parse().expect("an origin")]);
        let request = preflight_request("https://photos.example.org", "PUT", "Authorization, x-amz-date");
        assert_eq!(request.presigned_key.as_deref(), Some("AK"));
        let headers = request.by_setting(&origins).expect("it is listed");
        assert_eq!(headers[ACCESS_CONTROL_ALLOW_ORIGIN], "https://photos.example.org");
        assert_eq!(headers[ACCESS_CONTROL_ALLOW_HEADERS], "authorization,x-amz-date");
        for origin in ["http://photos.example.org", "https://photos.example.org:8443", "null"] {
            assert!(preflight_request(origin, "PUT", "").by_setting(&origins).is_none(), "{origin}");
        }
        assert!(preflight_request("null", "PUT", "").by_setting(&CorsOrigins::All).is_some());
    }

    #[test]
    fn a_rule_must_allow_the_origin_the_method_and_every_header() {
        let rule = |origin: &str, method: &str| CorsRule {
            origins: vec![origin.to_owned()],
            methods: vec![method.to_owned()],
            allowed_headers: vec!["X-Amz-*".to_owned()],
            ..CorsRule::default()
        };
        let cors = Cors { rules: vec![rule("https://*.example.org", "PUT"), rule("*", "GET")] };
        let allowed = |origin, method, headers| {
            let headers = preflight_request(origin, method, headers).by_rules(&cors)?;
            headers[ACCESS_CONTROL_ALLOW_ORIGIN].to_str().ok().map(str::to_owned)
        };
        assert_eq!(allowed("https://a.example.org", "PUT", "x-amz-acl").as_deref(), Some("https://a.example.org"));
        assert_eq!(allowed("https://a.example.org", "GET", "").as_deref(), Some("*"));
        assert_eq!(allowed("https://a.example.org", "PUT", "x-amz-acl, range"), None);
        assert_eq!(allowed("https://a.example.org.test", "PUT", ""), None);
        assert!(!matches("ab*ba", "aba"));
    }
}
