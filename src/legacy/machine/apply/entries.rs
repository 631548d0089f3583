use super::Change;
use crate::machine::command::PathRef;
use crate::machine::rows::{Entry, EntryKind, LongestPath, NO_PARENT};
use crate::machine::rules::{self, LegacyVacantPath};
use crate::machine::stop::LegacyRuleError;
use crate::machine::tables::Counter;
use crate::machine::{Fault, FileId, Outcome, UserId, WallTime, tables};

impl Change<'_> {
    pub(super) fn mkdir(&mut self, user: UserId, at: &PathRef) -> Result<Outcome, LegacyRuleError> {
        let spot = rules::spot(self.store, user, at)?;
        self.create(&spot, EntryKind::Directory(LongestPath::default()))?;
        Ok(Outcome::Done)
    }

    pub(super) fn create(&mut self, spot: &LegacyVacantPath, kind: EntryKind) -> Result<Entry, LegacyRuleError> {
        let (parent, name) = self.make_parents(spot, LongestPath::default())?;
        let entry = self.entry(parent, &name, spot.owner, kind)?;
        tables::link(self.store, &entry)?;
        Ok(entry)
    }

    pub(super) fn make_parents(
        &mut self,
        spot: &LegacyVacantPath,
        below: LongestPath,
    ) -> Result<(FileId, String), LegacyRuleError> {
        let missing = spot.missing();
        let (name, directories) =
            missing.split_last().ok_or_else(|| Fault("a path has no place for a new entry".to_owned()))?;
        let mut extents = vec![above(below, name)];
        for directory in directories.iter().rev() {
            extents.push(above(extents[extents.len() - 1], directory));
        }
        let mut parent = spot.nearest.file_id;
        self.raise_extent(spot.nearest.clone(), extents.pop().unwrap_or_default())?;
        for directory in directories {
            let extent = extents.pop().unwrap_or_default();
            let entry = self.entry(parent, directory, spot.owner, EntryKind::Directory(extent))?;
            tables::link(self.store, &entry)?;
            parent = entry.file_id;
        }
        Ok((parent, name.clone()))
    }

    fn raise_extent(&mut self, mut directory: Entry, mut below: LongestPath) -> Result<(), Fault> {
        loop {
            let EntryKind::Directory(extent) = &mut directory.kind else {
                return Err(Fault(format!("entry {} is a file but has children", directory.file_id)));
            };
            if extent.components >= below.components && extent.bytes >= below.bytes {
                return Ok(());
            }
            extent.components = extent.components.max(below.components);
            extent.bytes = extent.bytes.max(below.bytes);
            below = above(*extent, &directory.name);
            tables::put_entry(self.store, &directory)?;
            if directory.parent == NO_PARENT {
                return Ok(());
            }
            directory = tables::known_entry(self.store, directory.parent)?;
        }
    }

    fn entry(&mut self, parent: FileId, name: &str, owner: UserId, kind: EntryKind) -> Result<Entry, Fault> {
        Ok(Entry {
            file_id: FileId(Counter::File.take(self.store)?),
            parent,
            name: name.to_owned(),
            owner,
            created_at: self.wall,
            modified_at: self.wall,
            kind,
        })
    }

    pub(super) fn wall_in(&self, ms: u64) -> WallTime {
        WallTime(self.wall.0.saturating_add(ms))
    }
}

fn above(below: LongestPath, name: &str) -> LongestPath {
    let bytes = u32::try_from(name.len()).unwrap_or(u32::MAX).saturating_add(1);
    LongestPath { components: below.components.saturating_add(1), bytes: below.bytes.saturating_add(bytes) }
}
