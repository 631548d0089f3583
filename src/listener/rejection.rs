//! The response to request headers that cannot be parsed.
//!
//! Hyper responds by itself, with a status and no body, and offers no way to change that. Its response is therefore
//! replaced with a problem document as it is written. It is recognizable because it has no body and is written while no
//! request is in flight.

use bytes::Bytes;

use super::admission::ConnectionLease;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::problem::{Code, MEDIA_TYPE, Problem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderRejection {
    Malformed,
    TooLong,
    /// The client sent plain HTTP to a TLS port.
    PlainHttp,
}

impl HeaderRejection {
    /// Recognizes hyper's own error response in outgoing bytes.
    pub(super) fn detect(bytes: &[u8]) -> Option<Self> {
        let has = |text: &[u8]| bytes.windows(text.len()).any(|part| part.eq_ignore_ascii_case(text));
        let rejection = match bytes.strip_prefix(b"HTTP/1.1 ")?.get(..4)? {
            b"400 " => Self::Malformed,
            b"414 " | b"431 " => Self::TooLong,
            _ => return None,
        };
        (bytes.ends_with(b"\r\n\r\n") && has(b"\r\ncontent-length: 0\r\n")).then_some(rejection)
    }

    /// Builds the replacement response, with headers and body.
    pub(super) fn response(self, lease: &ConnectionLease) -> Bytes {
        let (code, detail) = match self {
            Self::Malformed => (
                Code::InvalidRequest,
                "the request is not valid HTTP: percent-encode special characters in the URL (a quote is %22), and \
                 send each header on its own line",
            ),
            Self::TooLong => (
                Code::HeadTooLarge,
                "the request line and headers are too long: send fewer or shorter headers, or a shorter URL",
            ),
            Self::PlainHttp => (Code::InvalidRequest, "this port requires TLS: use https:// instead of http://"),
        };
        // An unparsed request has no id, so the response and the log use the connection's.
        let id = format!("{}-{}", lease.listener(), lease.id());
        tracing::debug!(
            request_id = id,
            from = %lease.from(),
            code = code.as_str(),
            "cannot parse the request headers"
        );
        let problem = Problem::new(code, detail, &id);
        let body = serde_json::to_string(&problem).unwrap_or_default();
        let reason = match self {
            Self::Malformed | Self::PlainHttp => "Bad Request",
            Self::TooLong => "Request Header Fields Too Large",
        };
        Bytes::from(format!(
            "HTTP/1.1 {} {reason}\r\ncontent-type: {MEDIA_TYPE}\r\nx-content-type-options: nosniff\r\n{REQUEST_ID}: {id}\r\nconnection: close\r\n\
             content-length: {}\r\n\r\n{body}",
            problem.status,
            body.len()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_only_hypers_own_responses() {
        let own = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\ndate: x\r\n\r\n";
        assert_eq!(HeaderRejection::detect(own), Some(HeaderRejection::Malformed));
        assert_eq!(
            HeaderRejection::detect(b"HTTP/1.1 431 X\r\ncontent-length: 0\r\n\r\n"),
            Some(HeaderRejection::TooLong)
        );
        for ours in [
            &b"HTTP/1.1 400 Bad Request\r\ncontent-length: 7\r\n\r\nproblem"[..],
            b"HTTP/1.1 204 No Content\r\ncontent-length: 0\r\n\r\n",
            b"HTTP/1.1 40",
            b"",
        ] {
            assert_eq!(HeaderRejection::detect(ours), None);
        }
    }
}
