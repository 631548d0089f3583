//! The metadata of S3 folder objects.

use crate::attributes::VersionAttributes;
use crate::record::declare::record;

record! {
    /// The metadata that an S3 client stored with the empty object `name/`.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct FolderMetadata as "metadata of a folder object" {
        /// Empty if the client sent none. At most 255 bytes.
        pub content_type: String = 1,
        pub attributes: Option<Box<VersionAttributes>> = 2,
    }
}

impl FolderMetadata {
    /// The form that an entry holds: `None` if it is empty.
    pub(crate) fn stored(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }
}
