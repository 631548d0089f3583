//! The metadata that is stored with a file's content.

use std::sync::Arc;

use crate::transfer::store_file::DigestVerifier;
use ringmaster_domain::WallTime;
use ringmaster_domain::attributes::VersionAttributes;

/// Called after the last byte of the body, when its digests are known.
pub(crate) type AttributesFn = Arc<dyn Fn() -> VersionAttributes + Send + Sync>;

/// A media type, and any attributes that the API supplies.
#[derive(Clone, Default)]
pub struct ContentMetadata {
    pub(super) media_type: String,
    attributes_fn: Option<AttributesFn>,
    pub(super) verify: Option<DigestVerifier>,
}

impl ContentMetadata {
    pub fn new(media_type: String, attributes_fn: AttributesFn) -> Self {
        Self { media_type, attributes_fn: Some(attributes_fn), verify: None }
    }

    /// Has `verify` decide from the body's SHA-256 and MD5 whether it is stored. It is called before the attributes are
    /// read.
    #[must_use]
    pub fn verified_by(self, verify: DigestVerifier) -> Self {
        Self { verify: Some(verify), ..self }
    }

    /// Metadata whose only attribute is the source file's modification time.
    pub fn with_mtime(media_type: String, mtime: Option<WallTime>) -> Self {
        Self::new(media_type, Arc::new(move || VersionAttributes { mtime, ..VersionAttributes::default() }))
    }

    pub(super) fn attributes(&self) -> Option<Box<VersionAttributes>> {
        self.attributes_fn.as_ref().and_then(|attributes_fn| attributes_fn().kept())
    }
}

impl From<String> for ContentMetadata {
    fn from(media_type: String) -> Self {
        Self { media_type, attributes_fn: None, verify: None }
    }
}
