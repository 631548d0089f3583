//! Splits the large chunks of `aws-chunked` bodies before s3s sees them.
//!
//! s3s buffers each chunk completely, and Amazon's SDKs for Go and Rust send a file of any size as one chunk. Unsigned
//! chunks are therefore split as their bytes arrive. A signed chunk can only be verified as a whole, so an oversized
//! one is refused.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::Stream;
use http::HeaderMap;

/// The largest signed chunk. Clients send 8 KiB to 1 MiB.
const LARGEST_SIGNED: u64 = 8 << 20;
/// The longest line before a chunk: a size and a signature have about 90 bytes.
const LONGEST_LINE: usize = 1024;

/// The body of a request, cut into smaller chunks if need be.
pub(super) fn cut(headers: &HeaderMap, body: Body) -> Body {
    let kind = headers.get("x-amz-content-sha256").map_or(&b""[..], |value| value.as_bytes());
    if !kind.starts_with(b"STREAMING-") {
        return body;
    }
    let signed = !kind.starts_with(b"STREAMING-UNSIGNED-");
    Body::from_stream(Chunks {
        body: body.into_data_stream(),
        signed,
        at: At::Line(Vec::new()),
        ready: VecDeque::new(),
    })
}

struct Chunks {
    body: BodyDataStream,
    signed: bool,
    at: At,
    ready: VecDeque<Bytes>,
}

enum At {
    /// Reading a chunk's header line. Holds the bytes received so far.
    Line(Vec<u8>),
    /// Reading a chunk's data. Holds the number of bytes remaining.
    Data(u64),
    /// Reading the CRLF after a chunk. Holds the number of its bytes consumed.
    Feed(usize),
    /// Past the last chunk.
    Trailer,
}

impl Chunks {
    fn take(&mut self, mut bytes: Bytes) -> io::Result<()> {
        while !bytes.is_empty() {
            match &mut self.at {
                At::Line(line) => {
                    let end = bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1);
                    line.extend_from_slice(&bytes.split_to(end));
                    if line.len() > LONGEST_LINE {
                        return Err(malformed("a chunk header is too long"));
                    }
                    if line.ends_with(b"\n") {
                        let line = std::mem::take(line);
                        self.begin(line)?;
                    }
                }
                At::Data(left) => {
                    let length = usize::try_from(*left).map_or(bytes.len(), |left| left.min(bytes.len()));
                    let piece = bytes.split_to(length);
                    *left -= length as u64;
                    let ended = *left == 0;
                    if self.signed {
                        self.ready.push_back(piece);
                    } else {
                        self.ready.push_back(format!("{length:x}\r\n").into());
                        self.ready.push_back(piece);
                        self.ready.push_back(Bytes::from_static(b"\r\n"));
                    }
                    if ended {
                        self.at = At::Feed(0);
                    }
                }
                At::Feed(there) => {
                    let expected = b"\r\n"[*there];
                    if bytes.split_to(1)[0] != expected {
                        return Err(malformed("a chunk is longer than its declared size"));
                    }
                    *there += 1;
                    if *there == 2 {
                        self.at = At::Line(Vec::new());
                        if self.signed {
                            self.ready.push_back(Bytes::from_static(b"\r\n"));
                        }
                    }
                }
                At::Trailer => self.ready.push_back(std::mem::take(&mut bytes)),
            }
        }
        Ok(())
    }

    /// Starts the chunk whose header is `line`.
    fn begin(&mut self, line: Vec<u8>) -> io::Result<()> {
        let digits = line.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
        let size = std::str::from_utf8(&line[..digits]).ok().and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let size = size.ok_or_else(|| malformed("a chunk header has no valid size"))?;
        if self.signed && size > LARGEST_SIGNED {
            return Err(malformed("a signed chunk is larger than 8 MiB: configure the client to send smaller chunks"));
        }
        self.at = if size == 0 { At::Trailer } else { At::Data(size) };
        if self.signed || size == 0 {
            self.ready.push_back(line.into());
        }
        Ok(())
    }
}

fn malformed(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

impl Stream for Chunks {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(bytes) = self.ready.pop_front() {
                return Poll::Ready(Some(Ok(bytes)));
            }
            match ready!(Pin::new(&mut self.body).poll_next(cx)) {
                Some(Ok(bytes)) => {
                    if let Err(error) = self.take(bytes) {
                        self.ready.clear();
                        return Poll::Ready(Some(Err(axum::Error::new(error))));
                    }
                }
                other => return Poll::Ready(other),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, TryStreamExt, stream};

    use super::*;

    /// Rechunks a body that arrives `pieces` bytes at a time.
    async fn cut_up(kind: &'static str, text: &str, pieces: usize) -> Result<Vec<Bytes>, axum::Error> {
        let pieces: Vec<Bytes> = text.as_bytes().chunks(pieces).map(Bytes::copy_from_slice).collect();
        let body = Body::from_stream(stream::iter(pieces).map(Ok::<_, io::Error>));
        let headers = HeaderMap::from_iter([(
            http::HeaderName::from_static("x-amz-content-sha256"),
            http::HeaderValue::from_static(kind),
        )]);
        cut(&headers, body).into_data_stream().try_collect().await
    }

    fn joined(pieces: &[Bytes]) -> String {
        String::from_utf8(pieces.concat()).expect("it was text")
    }

    const UNSIGNED: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
    const SIGNED: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";

    #[tokio::test]
    async fn a_large_chunk_is_cut_as_it_comes() {
        let body = "a\r\n0123456789\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n";
        let whole = cut_up(UNSIGNED, body, 1000).await.expect("it is well-formed");
        assert_eq!(joined(&whole), body);
        let pieces = cut_up(UNSIGNED, body, 7).await.expect("it is well-formed");
        assert_eq!(joined(&pieces), body.replace("a\r\n0123456789\r\n", "4\r\n0123\r\n6\r\n456789\r\n"));
        for size in 1..20 {
            let pieces = joined(&cut_up(UNSIGNED, body, size).await.expect("it is well-formed"));
            let data: String =
                pieces.split("\r\n").skip(1).step_by(2).take_while(|data| !data.starts_with('x')).collect();
            assert_eq!(data, "0123456789", "{size}");
        }
    }

    #[tokio::test]
    async fn signed_chunks_stay_whole_and_are_not_large() {
        let body = "a;chunk-signature=00\r\n0123456789\r\n0;chunk-signature=01\r\n\r\n";
        for size in 1..20 {
            assert_eq!(joined(&cut_up(SIGNED, body, size).await.expect("it is well-formed")), body, "{size}");
        }
        assert!(cut_up(SIGNED, "1000000;chunk-signature=00\r\nx", 100).await.is_err());
    }

    #[tokio::test]
    async fn what_is_no_chunk_breaks_off() {
        for body in ["zz\r\n", "2\r\nabc\r\n", &"1".repeat(2000)] {
            assert!(cut_up(UNSIGNED, body, 100).await.is_err(), "{body}");
        }
        let plain = cut_up("UNSIGNED-PAYLOAD", "zz\r\n", 100).await.expect("it is no such body");
        assert_eq!(joined(&plain), "zz\r\n");
    }

    #[test]
    fn chunks_that_are_bent() {
        let valid = [
            "a\r\n0123456789\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n",
            "a;chunk-signature=00\r\n0123456789\r\n0;chunk-signature=01\r\n\r\n",
        ];
        let cut = |bytes: &[u8], signed, size| {
            let body = Body::empty().into_data_stream();
            let mut chunks = Chunks { body, signed, at: At::Line(Vec::new()), ready: VecDeque::new() };
            let taken =
                bytes.chunks(size).try_for_each(|piece| Chunks::take(&mut chunks, Bytes::copy_from_slice(piece)));
            taken.map(|()| Vec::from(chunks.ready).concat())
        };
        ringmaster_testkit::fuzz::try_bytes(&valid, |bytes| {
            // The result must not depend on how the input is split.
            for signed in [false, true] {
                let (whole, pieces) = (cut(bytes, signed, usize::MAX), cut(bytes, signed, 3));
                assert_eq!(whole.is_ok(), pieces.is_ok());
                if let (Ok(whole), Ok(pieces), true) = (whole, pieces, signed) {
                    assert_eq!(whole, pieces);
                }
            }
        });
    }
}
