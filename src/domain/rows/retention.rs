//! Per-directory overrides of the cluster's retention policy.

use crate::UserId;
use crate::record::declare::record;

record! {
    /// A directory's retention settings for its subtree. An empty row is not stored.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Retention as "retention" {
        /// The owner of the directory's tree.
        pub owner: UserId = 1,
        /// The number of old versions that an update retains; 0 for none. In this field and the next two, `None`
        /// inherits the value.
        pub versions_keep: Option<u32> = 2,
        /// How long old versions are retained; 0 disables them.
        pub versions_ms: Option<u64> = 3,
        /// How long deleted entries stay in the trash; 0 disables the trash.
        pub trash_ms: Option<u64> = 4,
    }
}

impl Retention {
    /// Whether no value is set.
    pub fn is_empty(&self) -> bool {
        self.versions_keep.is_none() && self.versions_ms.is_none() && self.trash_ms.is_none()
    }
}
