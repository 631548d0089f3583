//! The frame format of calls and responses on a channel between two nodes.
//!
//! ```text
//! length of the rest 4 | call id 8 | kind 1 | body
//! ```
//!
//! Integers are big-endian. The kind of a call is its [`PeerCallKind`](super::PeerCallKind), or [`CANCEL`]. The kind of
//! a response is [`RESPONSE`] or [`REFUSAL`].

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::{Decoder, LengthDelimitedCodec};

use super::MAX_BODY_BYTES;

/// Maximum calls in flight per channel. This allows enough forwarded proposals to fill the four log entries that a
/// leader may have in flight.
pub(super) const MAX_IN_FLIGHT: usize = 1024;
/// Cancels the call with this number. The call still gets a response, and counts as in flight until then.
pub(super) const CANCEL: u8 = 0;
pub(super) const RESPONSE: u8 = 0;
/// The body is an error message.
pub(super) const REFUSAL: u8 = 1;
/// Ready frames are batched into one write up to this size; larger batches would save nothing.
pub(super) const WRITE_BATCH_BYTES: usize = 64 * 1024;
const HEADER_BYTES: usize = 9;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ChannelFrame {
    pub number: u64,
    pub kind: u8,
    /// At most [`MAX_BODY_BYTES`].
    pub body: Bytes,
}

impl ChannelFrame {
    pub(super) fn write(&self, to: &mut BytesMut) {
        to.reserve(4 + HEADER_BYTES + self.body.len());
        to.put_u32((HEADER_BYTES + self.body.len()) as u32);
        to.put_u64(self.number);
        to.put_u8(self.kind);
        to.put_slice(&self.body);
    }
}

/// Decodes frames from bytes that may be split anywhere.
pub(super) struct ChannelFrameReader {
    codec: LengthDelimitedCodec,
    bytes: BytesMut,
}

impl ChannelFrameReader {
    pub(super) fn new() -> Self {
        let codec = LengthDelimitedCodec::builder().max_frame_length(HEADER_BYTES + MAX_BODY_BYTES).new_codec();
        Self { codec, bytes: BytesMut::new() }
    }

    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns `None` until the next frame is complete.
    ///
    /// # Errors
    /// When a frame's length is invalid. The rest of the stream is then unreadable.
    pub(super) fn next(&mut self) -> Result<Option<ChannelFrame>, &'static str> {
        match self.codec.decode(&mut self.bytes) {
            Ok(None) => Ok(None),
            Ok(Some(mut rest)) if rest.len() >= HEADER_BYTES => {
                Ok(Some(ChannelFrame { number: rest.get_u64(), kind: rest.get_u8(), body: rest.freeze() }))
            }
            _ => Err("a frame is too long or too short"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_bytes;

    fn read(bytes: &[u8], piece: usize) -> Result<Vec<ChannelFrame>, &'static str> {
        let (mut reader, mut frames) = (ChannelFrameReader::new(), Vec::new());
        for piece in bytes.chunks(piece) {
            reader.feed(piece);
            while let Some(frame) = reader.next()? {
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    #[test]
    fn fuzz_handles_split_and_malformed_frames() {
        let frames = [0, 40, 1].map(|size| ChannelFrame { number: size, kind: 3, body: vec![7; size as usize].into() });
        let mut bytes = BytesMut::new();
        frames.iter().for_each(|frame| frame.write(&mut bytes));
        (1..=bytes.len()).for_each(|piece| assert_eq!(read(&bytes, piece).expect("frames"), frames));
        read(&[0xff; 4], 4).expect_err("too long, before a byte of it has come");
        read(&[0, 0, 0, 1, 0], 5).expect_err("too short");
        try_bytes(&[&bytes], |bent| assert_eq!(read(bent, 1), read(bent, 1000)));
    }
}
