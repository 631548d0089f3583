//! The headers that WebDAV adds (RFC 4918, section 10).

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};

use super::error::DavError;
use super::url::{DavPath, split};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_protocol::problem::Code;

/// The value of the `Depth` header: how many levels below an entry a request covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DavDepth {
    Zero,
    One,
    Infinity,
}

/// Parses the `Depth` header. The default is infinity.
pub(super) fn depth(headers: &HeaderMap) -> ApiResult<DavDepth> {
    match headers.get("depth").map(|value| value.as_bytes().to_ascii_lowercase()).as_deref() {
        None | Some(b"infinity") => Ok(DavDepth::Infinity),
        Some(b"0") => Ok(DavDepth::Zero),
        Some(b"1") => Ok(DavDepth::One),
        Some(_) => Err(ApiError::invalid("the Depth header must be 0, 1 or infinity")),
    }
}

/// Parses the `Overwrite` header: whether an existing destination may be replaced.
pub(super) fn overwrites(headers: &HeaderMap) -> ApiResult<bool> {
    match headers.get("overwrite").map(|value| value.as_bytes().to_ascii_uppercase()).as_deref() {
        None | Some(b"T") => Ok(true),
        Some(b"F") => Ok(false),
        Some(_) => Err(ApiError::invalid("the Overwrite header must be T or F")),
    }
}

/// Refuses a write request that has a query, a method override or a repeated WebDAV header. Ignoring these could change
/// what the request does.
pub(super) fn check_change(parts: &Parts) -> ApiResult<()> {
    if parts.uri.query().is_some() {
        return Err(ApiError::invalid("a WebDAV URL cannot have a query: encode a ? in a name as %3F"));
    }
    if parts.headers.get("x-http-method-override").is_some_and(|value| value != parts.method.as_str()) {
        return Err(ApiError::invalid("X-HTTP-Method-Override is not supported: use the method directly"));
    }
    let is_repeated = |name: &&str| parts.headers.get_all(*name).iter().nth(1).is_some();
    match ["depth", "destination", "if", "lock-token", "overwrite"].into_iter().find(is_repeated) {
        Some(name) => Err(ApiError::invalid(format!("the header {name} occurs more than once: send it once"))),
        None => Ok(()),
    }
}

/// Parses the `Destination` header of a COPY or MOVE.
pub(super) fn destination(parts: &Parts) -> Result<DavPath, DavError> {
    let value = parts.headers.get("destination").filter(|value| !value.is_empty());
    let value =
        value.ok_or_else(|| ApiError::invalid("the Destination header is missing: send the destination URL in it"))?;
    let url = std::str::from_utf8(value.as_bytes()).map_err(|_| {
        ApiError::invalid("the Destination header is not UTF-8: percent-encode the UTF-8 bytes of names")
    })?;
    if url.contains(['?', '#']) {
        let detail = "the Destination header has a query or a fragment: encode a ? in a name as %3F, and a # as %23";
        return Err(ApiError::invalid(detail).into());
    }
    let (origin, path) = split(url);
    if let Some((scheme, authority)) = origin {
        let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let request_host = parts.uri.authority().map(axum::http::uri::Authority::as_str).or(host).unwrap_or("");
        if !same_host(request_host, authority, scheme) {
            return Err(DavError::new(
                StatusCode::BAD_GATEWAY,
                Code::InvalidRequest,
                "the destination is on another host than the request: use the same host name (a proxy must preserve \
                 the Host header), or download and upload the file",
            ));
        }
    }
    Ok(DavPath::of(path)?)
}

/// Whether two authorities have the same host and port. Schemes are not compared, because a proxy may have changed the
/// request's.
fn same_host(request_host: &str, destination_host: &str, scheme: &str) -> bool {
    let parse = |authority: &str| url::Url::parse(&format!("{scheme}://{authority}")).ok();
    match (parse(request_host), parse(destination_host)) {
        (Some(request_host), Some(destination_host)) => {
            request_host.host() == destination_host.host()
                && request_host.port_or_known_default() == destination_host.port_or_known_default()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;
    use ringmaster_testkit::fuzz::try_bytes;

    #[test]
    fn destination_must_match_request_host() {
        let of = |host: &str, destination: &str| {
            let request = Request::builder().uri("/dav/a").header("host", host).header("destination", destination);
            destination_of(request.body(()).expect("a request").into_parts().0)
        };
        fn destination_of(parts: Parts) -> Option<DavPath> {
            destination(&parts).ok()
        }
        let place = DavPath::of("/dav/b c").ok();
        assert!(place.is_some());
        for (host, destination) in [
            ("node1:7400", "http://node1:7400/dav/b%20c"),
            ("node1:7400", "/dav/b%20c/"),
            ("node1:7400", "http://node1:7400/dav/b c"),
            ("Node1", "https://node1:443/dav/b%20c"),
            ("[::1]:7400", "http://[0::1]:7400/dav/b%20c"),
        ] {
            assert_eq!(of(host, destination), place, "{host} {destination}");
        }
        for (host, destination) in [
            ("node1:7400", "http://node2:7400/dav/b"),
            ("node1:7400", "http://node1/dav/b"),
            ("node1", "/elsewhere"),
            ("node1", ""),
            ("node1", "/dav/b#c"),
            ("node1", "/dav/b?c"),
        ] {
            assert_eq!(of(host, destination), None, "{host} {destination}");
        }
    }

    #[test]
    fn fuzz_dav_headers() {
        try_bytes(&["http://node1:7400/dav/b%20c", "infinity", "/shared/ann/a", "T"], |bytes| {
            let Ok(value) = axum::http::HeaderValue::from_bytes(bytes) else { return };
            let request = Request::builder().uri("/dav/a").header("host", "node1:7400");
            let request = request.header("destination", &value).header("depth", &value).header("overwrite", &value);
            let parts = request.body(()).expect("a request").into_parts().0;
            drop((destination(&parts), depth(&parts.headers), overwrites(&parts.headers)));
        });
    }
}
