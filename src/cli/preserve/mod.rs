//! `--preserve`: modes and symbolic links, on this machine (`local`) and in the cluster (`stored`).
//!
//! A stored link can point anywhere, so a download never follows one. It enters only real directories, never replaces a
//! directory, and gives files and links their names by renaming. Set-ID bits are dropped in both directions, because
//! owners are not preserved.

pub(super) mod local;
pub(super) mod stored;

use ringmaster_platform::local::LocalFileKind;
use ringmaster_protocol::api::{self, EntryInfo};
use ringmaster_protocol::fs::{InodeKindName, PosixInfo};

/// The permissions and the sticky bit.
pub(super) const MODE_BITS: u32 = 0o1777;

/// The mode to restore, if one is stored.
pub(super) fn mode_of(posix: Option<PosixInfo>) -> Option<u32> {
    Some(posix?.mode? & MODE_BITS)
}

/// Returns the file type of a stored entry. If `posix` is `None`, a link or a special file counts as a regular file.
pub(super) fn kind_of(stat: &EntryInfo, posix: Option<PosixInfo>) -> LocalFileKind {
    match posix.map(|posix| posix.kind) {
        _ if stat.kind == api::EntryKindName::Directory => LocalFileKind::Directory,
        None | Some(InodeKindName::File | InodeKindName::Directory) => LocalFileKind::File,
        Some(InodeKindName::Symlink) => LocalFileKind::Link,
        Some(InodeKindName::Fifo) => LocalFileKind::Pipe,
        Some(InodeKindName::Socket) => LocalFileKind::Socket,
        Some(InodeKindName::CharDevice) => LocalFileKind::Character,
        Some(InodeKindName::BlockDevice) => LocalFileKind::Block,
    }
}
