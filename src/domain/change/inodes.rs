//! Changes of POSIX attributes.

use super::StateChange;
use crate::posix::{PosixAttributes, PosixChange, UnixNanos};
use crate::rows::Entry;
use crate::rule_error::{RuleError, require};
use crate::{Fault, FileId, RejectionKind, Version, tables};

impl StateChange<'_> {
    /// Stores `base` with `set` applied as the attributes of the entry's current version, and writes the entry's row.
    pub(crate) fn set_posix(
        &mut self,
        entry: &mut Entry,
        base: PosixAttributes,
        set: &PosixChange,
    ) -> Result<(), RuleError> {
        entry.posix = Some(Box::new(PosixAttributes {
            mode: set.mode.or(base.mode),
            uid: set.uid.or(base.uid),
            gid: set.gid.or(base.gid),
            atime: set.atime.unwrap_or(base.atime),
            mtime: set.mtime.unwrap_or(base.mtime),
            ctime: set.ctime.unwrap_or_else(|| self.wall.into()),
            version: entry.file().map_or(Version(0), |file| file.current.version),
            ..base
        }));
        require(entry.has_valid_posix(), RejectionKind::InvalidRequest, "a mode must be from 0 to 4095 (octal 7777)")?;
        (entry.implicit, entry.stays) = (false, false);
        Ok(tables::put_entry(self.store, entry)?)
    }

    /// Updates a directory's `mtime` and `ctime` when a mounted client adds, removes or renames an entry in it. From
    /// then on, the directory is not removed automatically when it becomes empty.
    pub(crate) fn touch_directory(&mut self, id: FileId, at: Option<UnixNanos>) -> Result<Entry, RuleError> {
        let mut directory = tables::require_entry(self.store, id)?;
        let (base, now) = (directory.posix(), Some(at.unwrap_or_else(|| self.wall.into())));
        self.set_posix(&mut directory, base, &PosixChange { mtime: now, ctime: now, ..PosixChange::default() })?;
        Ok(directory)
    }

    /// Gives the copy of a file's current version the attributes of its source, so that a symbolic link stays one.
    pub(crate) fn copy_posix(&mut self, from: &Entry, to: &mut Entry) -> Result<(), Fault> {
        let content = |entry: &Entry| entry.file().map(|file| file.current.content_id);
        if from.posix.is_none() || content(from) != content(to) {
            return Ok(());
        }
        let stated = |entry: &Entry| entry.file()?.current.attributes.as_ref()?.mtime;
        let (source, own) = (from.posix(), to.posix());
        let mtime = if stated(from) == stated(to) { source.mtime } else { own.mtime };
        to.posix = Some(Box::new(PosixAttributes { mtime, ctime: own.ctime, version: own.version, ..source }));
        tables::put_entry(self.store, to)
    }
}
