//! The metadata that is stored with a file's content.

use std::sync::Arc;

use crate::transfer::store_file::Verify;
use ringmaster_domain::WallTime;
use ringmaster_domain::attributes::Attributes;

/// Called after the last byte of the body, when its digests are known.
pub(crate) type Said = Arc<dyn Fn() -> Attributes + Send + Sync>;

/// A media type, and any attributes that the API supplies.
#[derive(Clone, Default)]
pub struct Described {
    pub(super) media_type: String,
    said: Option<Said>,
    pub(super) verify: Option<Verify>,
}

impl Described {
    pub fn new(media_type: String, said: Said) -> Self {
        Self { media_type, said: Some(said), verify: None }
    }

    /// Has `verify` decide from the body's SHA-256 and MD5 whether it is stored. It is called before the attributes are read.
    #[must_use]
    pub fn verified_by(self, verify: Verify) -> Self {
        Self { verify: Some(verify), ..self }
    }

    /// Metadata whose only attribute is the source file's modification time.
    pub fn changed_at(media_type: String, mtime: Option<WallTime>) -> Self {
        Self::new(media_type, Arc::new(move || Attributes { mtime, ..Attributes::default() }))
    }

    pub(super) fn attributes(&self) -> Option<Box<Attributes>> {
        self.said.as_ref().and_then(|said| said().kept())
    }
}

impl From<String> for Described {
    fn from(media_type: String) -> Self {
        Self { media_type, said: None, verify: None }
    }
}
