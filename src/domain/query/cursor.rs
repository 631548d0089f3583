//! Opaque pagination cursors.
//!
//! A cursor identifies a position in key order, not a row or an offset, so it stays valid when the data changes between
//! pages. It comes from clients and is untrusted: it only selects where a scan starts.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::RejectionKind;
use crate::path::MAX_PATH_BYTES;
use crate::record::Record;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};

/// The listing that a cursor belongs to. It is invalid for any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CursorKind {
    Children = 1,
    Everything = 2,
    Locks = 3,
    Versions = 4,
    Trash = 5,
    Users = 6,
    Uploads = 7,
    Extents = 8,
    Shared = 9,
    Search = 10,
    Parts = 20,
    Groups = 30,
    Absence = 210,
    LostFiles = 420,
    LostExtents = 421,
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(super) struct PageCursor as "cursor" {
        paged: u32 = 1,
        /// The first entry id or fence that the next page may contain.
        pub(super) from: u64 = 2,
        /// The path components of the last item returned.
        pub(super) after: Vec<String> = 3,
    }
}

impl PageCursor {
    pub(super) fn new(paged: CursorKind, from: u64, after: Vec<String>) -> Self {
        Self { paged: paged as u32, from, after }
    }

    pub(super) fn write(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.to_bytes())
    }

    /// Parses a request's cursor. Without one, the listing starts at the beginning.
    pub(super) fn read(paged: CursorKind, text: Option<&str>) -> Result<Self, RuleError> {
        let Some(text) = text else { return Ok(Self::new(paged, 0, Vec::new())) };
        let decode = || {
            // Base64 adds a third, and each name has a tag and a length.
            if text.len() > 2 * MAX_PATH_BYTES {
                return None;
            }
            let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
            Self::from_bytes(&bytes).ok().filter(|cursor| cursor.paged == paged as u32)
        };
        decode().ok_or_else(|| reject(RejectionKind::InvalidRequest, "the cursor is not valid: start again without it"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    #[test]
    fn fuzz_rejects_malformed_cursors() {
        let valid = [
            PageCursor::new(CursorKind::Children, 7, Vec::new()).write(),
            PageCursor::new(CursorKind::Children, 0, vec!["photos".to_owned(), "june".to_owned()]).write(),
        ];
        try_text(&valid, |text| {
            if let Ok(cursor) = PageCursor::read(CursorKind::Children, Some(text)) {
                assert_eq!(cursor.write(), text);
            }
        });
    }
}
