//! The media type with which a file is served and listed.
//!
//! Most upload tools send no type. It is inferred from the name at read time, so that it also applies to existing files
//! and follows a rename. The S3 API does not use this module: its clients compare the type with the one they stored.

use ringmaster_domain::response::Stat;

/// The types that the HTTP API and the S3 API store when a client sends none.
const UNSPECIFIED: [&str; 2] = ["application/octet-stream", "binary/octet-stream"];

/// The media type of a file, or `None` for a directory.
pub(crate) fn of(stat: &Stat) -> Option<&str> {
    let name = stat.path.components().last().map_or("", String::as_str);
    Some(for_name(name, &stat.content.as_ref()?.content_type))
}

/// The stored type if it is specific, otherwise the type of the name's extension if that is known.
pub(crate) fn for_name<'a>(name: &str, stored: &'a str) -> &'a str {
    if !stored.is_empty() && !UNSPECIFIED.contains(&stored) {
        return stored;
    }
    match name.rsplit_once('.') {
        Some((stem, extension)) if !stem.is_empty() => mime_guess::from_ext(extension).first_raw().unwrap_or(stored),
        _ => stored,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn infers_a_type_only_when_none_was_stored() {
        let octets = UNSPECIFIED[0];
        for (name, stored, expected) in [
            ("beach.jpg", octets, "image/jpeg"),
            ("BEACH.JPG", "binary/octet-stream", "image/jpeg"),
            ("a.tar.pdf", "", "application/pdf"),
            ("film.mp4", octets, "video/mp4"),
            ("beach.jpg", "text/plain", "text/plain"),
            ("jpg", octets, octets),
            (".jpg", octets, octets),
            ("beach.", octets, octets),
            ("beach.ünknown", octets, octets),
        ] {
            assert_eq!(for_name(name, stored), expected, "{name}");
        }
    }
}
