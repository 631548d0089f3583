//! `--preserve`: modes and symbolic links, on this machine (`local`) and in the cluster (`stored`).
//!
//! A stored link can point anywhere, so a download never follows one. It enters only real directories, never replaces a
//! directory, and gives files and links their names by renaming. Set-ID bits are dropped in both directions, because
//! owners are not preserved.

pub(super) mod local;
pub(super) mod stored;

use ringmaster_platform::local::Kind;
use ringmaster_protocol::api::{self, Stat};
use ringmaster_protocol::fs::{InodeKind, Posix};

/// The permissions and the sticky bit.
pub(super) const MODE_BITS: u32 = 0o1777;

/// The mode to restore, if one is stored.
pub(super) fn mode_of(posix: Option<Posix>) -> Option<u32> {
    Some(posix?.mode? & MODE_BITS)
}

/// Without attributes, a link or a special file counts as a regular file.
pub(super) fn kind_of(stat: &Stat, posix: Option<Posix>) -> Kind {
    match posix.map(|posix| posix.kind) {
        _ if stat.kind == api::Kind::Directory => Kind::Directory,
        None | Some(InodeKind::File | InodeKind::Directory) => Kind::File,
        Some(InodeKind::Symlink) => Kind::Link,
        Some(InodeKind::Fifo) => Kind::Pipe,
        Some(InodeKind::Socket) => Kind::Socket,
        Some(InodeKind::CharDevice) => Kind::Character,
        Some(InodeKind::BlockDevice) => Kind::Block,
    }
}
