use image::{GenericImageView as _, Rgb, RgbImage, Rgba, RgbaImage};

use super::*;

const FORMATS: [ImageFormat; 4] = [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::Gif, ImageFormat::WebP];

fn encoded(image: impl Into<DynamicImage>, format: ImageFormat) -> Vec<u8> {
    let mut bytes = Cursor::new(Vec::new());
    image.into().write_to(&mut bytes, format).expect("the image is encoded");
    bytes.into_inner()
}

/// White on the left, black on the right.
fn halves(width: u32, height: u32) -> RgbImage {
    RgbImage::from_fn(width, height, |x, _| Rgb([if x < width / 2 { 255 } else { 0 }; 3]))
}

fn rendered(source: &[u8]) -> (&'static str, DynamicImage) {
    let thumbnail = ThumbnailRenderer::default().render(source).expect("a thumbnail");
    (thumbnail.media_type, image::load_from_memory(&thumbnail.bytes).expect("a valid image"))
}

fn refusal(source: &[u8]) -> Option<ThumbnailError> {
    ThumbnailRenderer::default().render(source).err()
}

fn chunk(name: &[u8], payload: &[u8]) -> Vec<u8> {
    [name, &u32::try_from(payload.len()).expect("a short payload").to_le_bytes(), payload].concat()
}

#[test]
fn scales_each_format_down_but_never_up() {
    for format in FORMATS {
        let (media_type, image) = rendered(&encoded(halves(768, 32), format));
        assert_eq!((media_type, image.dimensions()), ("image/jpeg", (384, 16)), "{format:?}");
        assert!(image.get_pixel(8, 8)[0] > 200 && image.get_pixel(376, 8)[0] < 50, "{format:?}");
    }
    assert_eq!(rendered(&encoded(halves(20, 10), ImageFormat::Png)).1.dimensions(), (20, 10));
    assert_eq!(rendered(&encoded(halves(5000, 1), ImageFormat::Png)).1.dimensions(), (384, 1));
}

#[test]
fn keeps_transparency() {
    let (media_type, image) = rendered(&encoded(RgbaImage::from_pixel(4, 4, Rgba([9, 9, 9, 100])), ImageFormat::Png));
    assert_eq!((media_type, image.get_pixel(0, 0)[3]), ("image/png", 100));
}

#[test]
fn applies_the_exif_orientation_and_drops_the_metadata() {
    // One tag: orientation 6, which means "rotate clockwise by 90 degrees".
    let exif = b"\xff\xe1\x00\x22Exif\0\0MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";
    let plain = encoded(halves(64, 32), ImageFormat::Jpeg);
    let source = [&plain[..2], exif, &plain[2..]].concat();
    let (_, image) = rendered(&source);
    assert_eq!(image.dimensions(), (32, 64));
    assert!(image.get_pixel(16, 4)[0] > 200 && image.get_pixel(16, 60)[0] < 50);
    let bytes = ThumbnailRenderer::default().render(&source).expect("a thumbnail").bytes;
    assert!(!bytes.windows(4).any(|window| window == b"Exif"));
}

#[test]
fn refuses_small_files_that_declare_huge_images() {
    let mut jpeg = encoded(halves(16, 16), ImageFormat::Jpeg);
    let frame = jpeg.windows(2).position(|marker| marker == [0xff, 0xc0]).expect("a frame header");
    for (height, width) in [(65_000_u16, 65_000_u16), (7_300, 7_300), (1, 30_001)] {
        jpeg[frame + 5..frame + 9].copy_from_slice(&[height.to_be_bytes(), width.to_be_bytes()].concat());
        assert_eq!(refusal(&jpeg), Some(ThumbnailError::TooLarge), "{width} x {height}");
    }

    let gif = |canvas: u16, frame: u16| {
        let (canvas, frame) = (canvas.to_le_bytes().repeat(2), frame.to_le_bytes().repeat(2));
        [&b"GIF89a"[..], &canvas, b"\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0", &frame, b"\0\x02\x02\x44\x01\0;"].concat()
    };
    assert_eq!(refusal(&gif(1, 1)), None);
    // 49 million pixels are allowed, but not at four bytes each.
    assert_eq!(refusal(&gif(7_000, 1)), Some(ThumbnailError::TooLarge));
    assert_eq!(refusal(&gif(1, 20_000)), Some(ThumbnailError::TooLarge));
}

#[test]
fn checks_webp_chunks_before_decoding() {
    let webp = |chunks: &[u8]| chunk(b"RIFF", &[&b"WEBP"[..], &chunk(b"VP8X", &[0; 10]), chunks].concat());
    let frame = |side: u16| chunk(b"VP8 ", &[&b"\0\0\0\x9d\x01\x2a"[..], &side.to_le_bytes().repeat(2)].concat());
    let animated = |side| chunk(b"ANMF", &[&[0; 16][..], &frame(side)].concat());
    for (chunks, is_consistent) in [
        (frame(1), true),
        (animated(1), true),
        (frame(16_383), false),
        (animated(16_383), false),
        ([&frame(1)[..], b"EXIF\xf0\xff\xff\xff"].concat(), false),
    ] {
        assert_eq!(webp_is_consistent(&webp(&chunks), (1, 1)), is_consistent, "{chunks:?}");
    }
    assert_eq!(refusal(&webp(&frame(16_383))), Some(ThumbnailError::Corrupt));
}

#[test]
fn refuses_other_and_damaged_files() {
    for other in [&b""[..], b"<svg xmlns='http://www.w3.org/2000/svg'/>", b"BM a bitmap", b"II*\0 a TIFF"] {
        assert_eq!(refusal(other), Some(ThumbnailError::Unsupported));
    }
    for format in FORMATS {
        let valid = encoded(halves(16, 16), format);
        assert_eq!(refusal(&valid[..24]), Some(ThumbnailError::Corrupt), "{format:?}");
    }
}
