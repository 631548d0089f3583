//! Refuses a request other than GET or HEAD whose target has a fragment, which RFC 9112 (section 3.2) does not allow.
//!
//! Hyper silently drops a fragment, so `DELETE /dav/notes/#old` would delete `/dav/notes/`, and no handler could tell.
//! The `#` is therefore replaced with a byte that hyper rejects, and the client gets the response of
//! [`rejection`](super::rejection). Only the first line after a response is examined, never a body. A pipelined request
//! that arrives earlier is not examined.

/// A control character, which no request target may contain.
const INVALID: u8 = 0x7f;

/// The position within the first line of an HTTP/1.1 request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestLine {
    Start,
    Method,
    Target,
    Done,
}

impl RequestLine {
    /// Advances over the bytes just read, and replaces a `#` in the target.
    pub(super) fn invalidate_fragment(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            *self = match (*self, *byte) {
                // GET and HEAD change nothing.
                (Self::Start, b'G' | b'H') => Self::Done,
                (Self::Start | Self::Method, b'A'..=b'Z') => Self::Method,
                (Self::Method, b' ') => Self::Target,
                (Self::Target, b'#') => {
                    *byte = INVALID;
                    Self::Done
                }
                (Self::Target, b'!'..) => Self::Target,
                _ => Self::Done,
            };
            if *self == Self::Done {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_only_a_fragment_in_the_target_of_a_changing_request() {
        for (request, is_changed) in [
            ("DELETE /dav/a/#b HTTP/1.1\r\n\r\n", true),
            ("PUT /dav/a HTTP/1.1\r\nX: #\r\n\r\nDELETE /#", false),
            ("GET /a#b HTTP/1.1\r\n\r\n", false),
            ("X-Header: #\r\n", false),
        ] {
            for size in 1..=request.len() {
                let (mut line, mut bytes) = (RequestLine::Start, request.as_bytes().to_vec());
                bytes.chunks_mut(size).for_each(|chunk| line.invalidate_fragment(chunk));
                assert_eq!(bytes != request.as_bytes(), is_changed, "{request:?} in reads of {size}");
            }
        }
    }
}
