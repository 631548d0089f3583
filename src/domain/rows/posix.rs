//! The POSIX view of an entry.

use super::{Entry, EntryKind};
use crate::Version;
use crate::posix::{InodeKind, PosixAttributes, UnixNanos};

/// The set-user-ID and set-group-ID bits.
const SET_ID: u32 = 0o6000;

impl Entry {
    /// The attributes in effect. A file that another API has replaced is a regular file with the times of its new
    /// version. It keeps its owner, and its mode without the set-ID bits.
    pub fn posix(&self) -> PosixAttributes {
        let current = self.file().map(|file| &file.current);
        let version = current.map_or(Version(0), |current| current.version);
        let stored = self.posix.as_deref();
        if let Some(stored) = stored.filter(|stored| stored.version == version) {
            return *stored;
        }
        let mtime = current.and_then(|current| current.attributes.as_ref()?.mtime).unwrap_or(self.modified_at);
        PosixAttributes {
            kind: if self.is_directory() { InodeKind::Directory } else { InodeKind::File },
            mode: stored.filter(|old| old.kind == InodeKind::File).and_then(|old| old.mode).map(|mode| mode & !SET_ID),
            uid: stored.and_then(|old| old.uid),
            gid: stored.and_then(|old| old.gid),
            rdev: 0,
            atime: UnixNanos::from(mtime),
            mtime: UnixNanos::from(mtime),
            ctime: UnixNanos::from(self.modified_at),
            version,
        }
    }

    /// Sets the modification time of a file's current version, which the other APIs show.
    pub(crate) fn set_version_mtime(&mut self, mtime: Option<UnixNanos>) {
        if let (EntryKind::File(file), Some(mtime)) = (&mut self.kind, mtime) {
            file.current.edit(|attributes| attributes.mtime = mtime.to_wall());
        }
    }

    /// Whether the stored attributes fit this kind of entry.
    pub(crate) fn has_valid_posix(&self) -> bool {
        self.posix.as_ref().is_none_or(|posix| {
            (posix.kind == InodeKind::Directory) == self.is_directory() && posix.mode.is_none_or(|mode| mode <= 0o7777)
        })
    }
}
