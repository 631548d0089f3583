//! Decodes one untrusted image and scales it down. Its declared size is checked before any pixel is allocated.

use std::io::Cursor;

use bytes::Bytes;
use image::codecs::jpeg::JpegEncoder;
use image::codecs::png::PngEncoder;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder as _, ImageError, ImageFormat, ImageReader, Limits};
use parking_lot::Mutex;

use ringmaster_directory::error::ApiError;
use ringmaster_protocol::problem::Code;

/// The longer side of a thumbnail: a tile of the web page on a display with two pixels per point.
const THUMBNAIL_SIDE: u32 = 384;
const JPEG_QUALITY: u8 = 80;
/// These three limits admit panoramas and the photos of a 50-megapixel camera.
const MAX_SIDE: u32 = 30_000;
const MAX_PIXELS: u64 = 52_000_000;
const MAX_DECODED_BYTES: u64 = 160 << 20;
/// Limits the internal buffers of the PNG and GIF decoders, such as a compressed colour profile. Other decoders'
/// buffers grow with the pixel count.
const MAX_BUFFER_BYTES: u64 = 64 << 20;
/// Larger images are decoded one at a time: a progressive JPEG needs about 9 bytes per pixel.
const LARGE_PIXELS: u64 = 16_000_000;

#[derive(Clone, Debug)]
pub(super) struct Thumbnail {
    pub(super) media_type: &'static str,
    pub(super) bytes: Bytes,
}

/// Why a file has no thumbnail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThumbnailError {
    Unsupported,
    Corrupt,
    TooLarge,
}

pub(super) type ThumbnailResult = Result<Thumbnail, ThumbnailError>;

impl ThumbnailError {
    pub(super) fn error(self) -> ApiError {
        match self {
            Self::Unsupported => ApiError::invalid("thumbnails are available only for JPEG, PNG, GIF and WebP images"),
            Self::Corrupt => ApiError::invalid("the image cannot be decoded: it is damaged or incomplete"),
            Self::TooLarge => ApiError::new(
                Code::TooLarge,
                format!(
                    "the image exceeds a thumbnail limit ({} million pixels, {MAX_SIDE} pixels per side, {} MiB \
                     decoded): download it instead",
                    MAX_PIXELS / 1_000_000,
                    MAX_DECODED_BYTES >> 20
                ),
            ),
        }
    }
}

impl From<ImageError> for ThumbnailError {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Limits(_) => Self::TooLarge,
            ImageError::Unsupported(_) => Self::Unsupported,
            _ => Self::Corrupt,
        }
    }
}

#[derive(Default)]
pub(super) struct ThumbnailRenderer {
    /// Held while an image of more than [`LARGE_PIXELS`] is in memory.
    large: Mutex<()>,
}

impl ThumbnailRenderer {
    /// Renders a thumbnail, blocking the thread. The format is detected from the bytes, and the result has none of the
    /// source's metadata.
    pub(super) fn render(&self, source: &[u8]) -> ThumbnailResult {
        let format = image::guess_format(source)?;
        let mut limits = Limits::default();
        limits.max_alloc = Some(MAX_BUFFER_BYTES);
        let mut reader = ImageReader::with_format(Cursor::new(source), format);
        reader.limits(limits);
        let mut decoder = reader.into_decoder()?;
        let (width, height) = decoder.dimensions();
        let pixels = u64::from(width) * u64::from(height);
        if width.max(height) > MAX_SIDE || pixels > MAX_PIXELS || decoder.total_bytes() > MAX_DECODED_BYTES {
            return Err(ThumbnailError::TooLarge);
        }
        if pixels == 0 || (format == ImageFormat::WebP && !webp_is_consistent(source, (width, height))) {
            return Err(ThumbnailError::Corrupt);
        }
        let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
        let _large = (pixels > LARGE_PIXELS).then(|| self.large.lock());
        let mut image = DynamicImage::from_decoder(decoder)?;
        if width.max(height) > THUMBNAIL_SIDE {
            image = image.thumbnail(THUMBNAIL_SIDE, THUMBNAIL_SIDE);
        }
        image.apply_orientation(orientation);
        encode(image)
    }
}

fn encode(image: DynamicImage) -> ThumbnailResult {
    let mut bytes = Vec::new();
    let pixels = image.into_rgba8();
    let is_opaque = pixels.pixels().all(|pixel| pixel[3] == u8::MAX);
    let image = DynamicImage::from(pixels);
    let media_type = if is_opaque {
        let encoder = JpegEncoder::new_with_quality(&mut bytes, JPEG_QUALITY);
        DynamicImage::from(image.into_rgb8()).write_with_encoder(encoder)?;
        "image/jpeg"
    } else {
        image.write_with_encoder(PngEncoder::new(&mut bytes))?;
        "image/png"
    };
    // Drop the vector's spare capacity, because the cache accounts only for its length.
    Ok(Thumbnail { media_type, bytes: bytes.into_boxed_slice().into() })
}

/// Whether every chunk is inside the file, and every lossy frame inside the canvas. The WebP decoder ignores
/// [`Limits`]: it allocates the length that a chunk claims, and decodes a frame before it checks the frame's size.
fn webp_is_consistent(file: &[u8], (width, height): (u32, u32)) -> bool {
    const RIFF_HEADER: usize = 12;
    const ANIMATION_FRAME_HEADER: usize = 16;
    let side = |low: u8, high: u8| u32::from(u16::from_le_bytes([low, high]) & 0x3fff);
    let fits = |payload: &[u8]| match *payload {
        // The start code of a VP8 key frame (RFC 6386, section 9.1).
        [_, _, _, 0x9d, 0x01, 0x2a, w0, w1, h0, h1, ..] => side(w0, w1) <= width && side(h0, h1) <= height,
        _ => true,
    };
    all_chunks(file, RIFF_HEADER, |name, payload| match name {
        b"ANMF" => all_chunks(payload, ANIMATION_FRAME_HEADER, |_, payload| fits(payload)),
        _ => fits(payload),
    })
}

/// Whether the RIFF chunks from offset `at` on are complete and pass `check`, which gets their names and payloads.
fn all_chunks(bytes: &[u8], mut at: usize, check: impl Fn(&[u8], &[u8]) -> bool) -> bool {
    while let Some(&[a, b, c, d, l0, l1, l2, l3]) = bytes.get(at..at + 8) {
        let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        if !bytes[at + 8..].get(..length).is_some_and(|payload| check(&[a, b, c, d], payload)) {
            return false;
        }
        at += 8 + length.next_multiple_of(2);
    }
    true
}

#[cfg(test)]
mod tests;
