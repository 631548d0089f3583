//! Request bodies other than those of PUT.

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;

use super::error::Refusal;
use super::xml;
use crate::http::request::read_bounded;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::node::App;
use ringmaster_protocol::problem::Code;

/// Twice what the properties of one entry may have.
const MOST: usize = 128 * 1024;

/// Reads an XML body.
pub(super) async fn text(node: &App, parts: &Parts, body: Body) -> ApiResult<String> {
    let bytes = read_bounded(node, Request::from_parts(parts.clone(), body), MOST).await?;
    decode(bytes.bytes()).ok_or_else(|| ApiError::invalid("the body is neither UTF-8 nor UTF-16: send XML in UTF-8"))
}

/// Refuses a body that the method would ignore (RFC 4918, section 8.4). The `propertybehavior` of RFC 2518 is accepted, because
/// COPY and MOVE always keep properties.
pub(super) async fn none(node: &App, parts: &Parts, body: Body) -> Result<(), Refusal> {
    if http_body::Body::is_end_stream(&body) {
        return Ok(());
    }
    let bytes = read_bounded(node, Request::from_parts(parts.clone(), body), MOST).await?;
    if decode(bytes.bytes()).is_some_and(|text| text.trim().is_empty() || xml::is_property_behavior(&text)) {
        return Ok(());
    }
    let detail = format!("{} does not accept a request body: omit it", parts.method);
    Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::InvalidRequest, &detail))
}

/// Detects the encoding by the byte order mark or the first `<` (XML 1.0, appendix F).
fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let pairs = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit));
        String::from_utf16(&pairs.collect::<Option<Vec<u16>>>()?).ok()
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [b'<', 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, b'<', ..] => utf16(u16::from_be_bytes)?,
        _ => String::from_utf8(bytes.to_vec()).ok()?,
    };
    Some(text.trim_start_matches('\u{feff}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_utf8_and_utf16_with_or_without_a_byte_order_mark() {
        let plain = "<a>\u{e9}\u{1f600}</a>";
        for text in [plain.to_owned(), format!("\u{feff}{plain}")] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Some(plain));
            }
            assert_eq!(decode(&little[..little.len() - 1]), None);
        }
        assert_eq!(decode(b"<a>\xe9</a>"), None);
    }
}
