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
const MAX_SIGNED_CHUNK_BYTES: u64 = 8 << 20;
/// The longest line before a chunk: a size and a signature have about 90 bytes.
const MAX_CHUNK_HEADER_BYTES: usize = 1024;

/// The body of a request, cut into smaller chunks if need be.
pub(super) fn rechunk(headers: &HeaderMap, body: Body) -> Body {
    let kind = headers.get("x-amz-content-sha256").map_or(&b""[..], |value| value.as_bytes());
    if !kind.starts_with(b"STREAMING-") {
        return body;
    }
    let signed = !kind.starts_with(b"STREAMING-UNSIGNED-");
    Body::from_stream(RechunkedBody {
        body: body.into_data_stream(),
        signed,
        state: ChunkParserState::Header(Vec::new()),
        ready: VecDeque::new(),
    })
}

struct RechunkedBody {
    body: BodyDataStream,
    signed: bool,
    state: ChunkParserState,
    ready: VecDeque<Bytes>,
}

enum ChunkParserState {
    /// Reading a chunk's header line. Holds the bytes received so far.
    Header(Vec<u8>),
    /// Reading a chunk's data. Holds the number of bytes remaining.
    Data(u64),
    /// Reading the CRLF after a chunk. Holds the number of its bytes consumed.
    Crlf(usize),
    /// Past the last chunk.
    Trailer,
}

impl RechunkedBody {
    fn feed(&mut self, mut bytes: Bytes) -> io::Result<()> {
        while !bytes.is_empty() {
            match &mut self.state {
                ChunkParserState::Header(line) => {
                    let end = bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1);
                    line.extend_from_slice(&bytes.split_to(end));
                    if line.len() > MAX_CHUNK_HEADER_BYTES {
                        return Err(malformed("a chunk header is too long"));
                    }
                    if line.ends_with(b"\n") {
                        let line = std::mem::take(line);
                        self.begin(line)?;
                    }
                }
                ChunkParserState::Data(left) => {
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
                        self.state = ChunkParserState::Crlf(0);
                    }
                }
                ChunkParserState::Crlf(consumed) => {
                    let expected = b"\r\n"[*consumed];
                    if bytes.split_to(1)[0] != expected {
                        return Err(malformed("a chunk is longer than its declared size"));
                    }
                    *consumed += 1;
                    if *consumed == 2 {
                        self.state = ChunkParserState::Header(Vec::new());
                        if self.signed {
                            self.ready.push_back(Bytes::from_static(b"\r\n"));
                        }
                    }
                }
                ChunkParserState::Trailer => self.ready.push_back(std::mem::take(&mut bytes)),
            }
        }
        Ok(())
    }

    /// Starts the chunk whose header is `line`.
    fn begin(&mut self, line: Vec<u8>) -> io::Result<()> {
        let digits = line.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
        let size = std::str::from_utf8(&line[..digits]).ok().and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let size = size.ok_or_else(|| malformed("a chunk header has no valid size"))?;
        if self.signed && size > MAX_SIGNED_CHUNK_BYTES {
            return Err(malformed("a signed chunk is larger than 8 MiB: configure the client to send smaller chunks"));
        }
        self.state = if size == 0 { ChunkParserState::Trailer } else { ChunkParserState::Data(size) };
        if self.signed || size == 0 {
            self.ready.push_back(line.into());
        }
        Ok(())
    }
}

fn malformed(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

impl Stream for RechunkedBody {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(bytes) = self.ready.pop_front() {
                return Poll::Ready(Some(Ok(bytes)));
            }
            match ready!(Pin::new(&mut self.body).poll_next(cx)) {
                Some(Ok(bytes)) => {
                    if let Err(error) = self.feed(bytes) {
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
    async fn rechunk_text(kind: &'static str, text: &str, pieces: usize) -> Result<Vec<Bytes>, axum::Error> {
        let pieces: Vec<Bytes> = text.as_bytes().chunks(pieces).map(Bytes::copy_from_slice).collect();
        let body = Body::from_stream(stream::iter(pieces).map(Ok::<_, io::Error>));
        let headers = HeaderMap::from_iter([(
            http::HeaderName::from_static("x-amz-content-sha256"),
            http::HeaderValue::from_static(kind),
        )]);
        rechunk(&headers, body).into_data_stream().try_collect().await
    }

    fn joined(pieces: &[Bytes]) -> String {
        String::from_utf8(pieces.concat()).expect("it was text")
    }

    const UNSIGNED: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
    const SIGNED: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";

    #[tokio::test]
    async fn splits_unsigned_chunks_on_arrival() {
        let body = "a\r\n0123456789\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n";
        let whole = rechunk_text(UNSIGNED, body, 1000).await.expect("it is well-formed");
        assert_eq!(joined(&whole), body);
        let pieces = rechunk_text(UNSIGNED, body, 7).await.expect("it is well-formed");
        assert_eq!(joined(&pieces), body.replace("a\r\n0123456789\r\n", "4\r\n0123\r\n6\r\n456789\r\n"));
        for size in 1..20 {
            let pieces = joined(&rechunk_text(UNSIGNED, body, size).await.expect("it is well-formed"));
            let data: String =
                pieces.split("\r\n").skip(1).step_by(2).take_while(|data| !data.starts_with('x')).collect();
            assert_eq!(data, "0123456789", "{size}");
        }
    }

    #[tokio::test]
    async fn keeps_signed_chunks_intact_and_limits_their_size() {
        let body = "a;chunk-signature=00\r\n0123456789\r\n0;chunk-signature=01\r\n\r\n";
        for size in 1..20 {
            assert_eq!(joined(&rechunk_text(SIGNED, body, size).await.expect("it is well-formed")), body, "{size}");
        }
        assert!(rechunk_text(SIGNED, "1000000;chunk-signature=00\r\nx", 100).await.is_err());
    }

    #[tokio::test]
    async fn rejects_malformed_chunks() {
        for body in ["zz\r\n", "2\r\nabc\r\n", &"1".repeat(2000)] {
            assert!(rechunk_text(UNSIGNED, body, 100).await.is_err(), "{body}");
        }
        let plain = rechunk_text("UNSIGNED-PAYLOAD", "zz\r\n", 100).await.expect("it is no such body");
        assert_eq!(joined(&plain), "zz\r\n");
    }

    #[test]
    fn fuzz_chunked_bodies() {
        let valid = [
            "a\r\n0123456789\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n",
            "a;chunk-signature=00\r\n0123456789\r\n0;chunk-signature=01\r\n\r\n",
        ];
        let rechunk = |bytes: &[u8], signed, size| {
            let body = Body::empty().into_data_stream();
            let mut chunks =
                RechunkedBody { body, signed, state: ChunkParserState::Header(Vec::new()), ready: VecDeque::new() };
            let taken = bytes
                .chunks(size)
                .try_for_each(|piece| RechunkedBody::feed(&mut chunks, Bytes::copy_from_slice(piece)));
            taken.map(|()| Vec::from(chunks.ready).concat())
        };
        ringmaster_testkit::fuzz::try_bytes(&valid, |bytes| {
            // The result must not depend on how the input is split.
            for signed in [false, true] {
                let (whole, pieces) = (rechunk(bytes, signed, usize::MAX), rechunk(bytes, signed, 3));
                assert_eq!(whole.is_ok(), pieces.is_ok());
                if let (Ok(whole), Ok(pieces), true) = (whole, pieces, signed) {
                    assert_eq!(whole, pieces);
                }
            }
        });
    }
}
