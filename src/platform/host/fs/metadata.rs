//! The attributes of a file, whether it is real or simulated.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use crate::local::LocalFileKind;

/// The unit of [`Metadata::blocks`], as in `stat`.
const BLOCK_BYTES: u64 = 512;

/// As [`std::fs::Metadata`] with [`std::os::unix::fs::MetadataExt`].
#[derive(Clone, Copy, Debug)]
pub struct Metadata {
    kind: LocalFileKind,
    len: u64,
    blocks: u64,
    ino: u64,
    dev: u64,
    /// `None` for a simulated file, which belongs to the current user.
    owner: Option<(u32, u32)>,
    /// Seconds and nanoseconds since 1970.
    modified: (i64, i64),
}

impl From<std::fs::Metadata> for Metadata {
    fn from(found: std::fs::Metadata) -> Self {
        Self {
            kind: LocalFileKind::of(found.file_type()),
            len: found.len(),
            blocks: found.blocks(),
            ino: found.ino(),
            dev: found.dev(),
            owner: Some((found.uid(), found.gid())),
            modified: (found.mtime(), found.mtime_nsec()),
        }
    }
}

impl Metadata {
    /// The attributes of a file on a simulated disk. `modified` is the time since 1970.
    pub fn simulated(kind: LocalFileKind, ino: u64, len: u64, allocated_bytes: u64, modified: Duration) -> Self {
        let modified = (modified.as_secs().cast_signed(), i64::from(modified.subsec_nanos()));
        let blocks = allocated_bytes.div_ceil(BLOCK_BYTES);
        Self { kind, len, blocks, ino, dev: 1, owner: None, modified }
    }

    pub fn is_file(&self) -> bool {
        self.kind == LocalFileKind::File
    }

    pub fn is_dir(&self) -> bool {
        self.kind == LocalFileKind::Directory
    }

    pub fn is_symlink(&self) -> bool {
        self.kind == LocalFileKind::Link
    }

    #[expect(clippy::len_without_is_empty, reason = "as in std")]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// The allocated space, in units of 512 bytes.
    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    pub fn ino(&self) -> u64 {
        self.ino
    }

    pub fn dev(&self) -> u64 {
        self.dev
    }

    pub fn uid(&self) -> u32 {
        self.owner.map_or_else(|| rustix::process::geteuid().as_raw(), |(user, _)| user)
    }

    pub fn gid(&self) -> u32 {
        self.owner.map_or_else(|| rustix::process::getegid().as_raw(), |(_, group)| group)
    }

    pub fn mtime(&self) -> i64 {
        self.modified.0
    }

    pub fn mtime_nsec(&self) -> i64 {
        self.modified.1
    }
}
