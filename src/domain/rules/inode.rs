//! Describes an entry to a mount.

use crate::posix::Inode;
use crate::response::AccessLevel;
use crate::rows::Entry;
use crate::{Fault, ReadStore, Version, tables};

impl Entry {
    pub(crate) fn inode(&self, store: &dyn ReadStore, access: AccessLevel) -> Result<Inode, Fault> {
        let subdirectories = self.is_directory().then(|| tables::number_of_subdirectories(store, self.file_id));
        Ok(Inode {
            file_id: self.file_id,
            name: self.name.clone(),
            posix: self.posix(),
            size: self.file().map_or(0, |file| file.current.size),
            origin: self.file().map_or(Version(0), |file| file.current.origin()),
            writable: access >= AccessLevel::Write,
            has_properties: self.properties.is_some(),
            subdirectories: subdirectories.transpose()?.flatten(),
        })
    }
}
