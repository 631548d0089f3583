use super::{CommandHandler, Schema};
use crate::attributes::ImportOrigin;
use crate::change::{DeleteOptions, StateChange};
use crate::record::declare::record;
use crate::response::AccessLevel;
use crate::rows::VersionId;
use crate::rule_error::{RuleError, require};
use crate::rules::{PathLookup, ResolvedEntry, VacantPath};
use crate::terms::{Etag, PathRef, Precondition};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// S3's `DeleteObject`. In a versioned bucket it adds a delete marker, even if the key does not exist, or
    /// permanently deletes one version. Deleting a version that does not exist succeeds. Without versioning it is an
    /// ordinary delete.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeleteObject as "deletion of an object" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        pub version: Option<VersionId> = 3,
        /// Applies to the named version, or else to the current one.
        pub precondition: Option<Precondition> = 4,
        pub bypass_governance: bool = 5,
        /// Refuse instead of adding a delete marker. Markers grow the index, so a cluster whose disks are nearly full
        /// takes this command only with this flag or with a version.
        pub without_marker: bool = 6,
        /// Set if the delete marker is imported from another store. It describes the original marker.
        pub origin: Option<ImportOrigin> = 90 since Schema::THIRD,
    }
}

impl CommandHandler for DeleteObject {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    // While the disks are nearly full, `proposal::admit` still accepts the command if `never_adds_marker` is true.
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(origin) = &self.origin {
            return self.import(change, origin);
        }
        let resolved = match rules::locate(change.store, self.user, &self.at)? {
            PathLookup::Entry(resolved) => resolved,
            PathLookup::Vacant(vacant) => return self.absent(change, &vacant),
        };
        check_write(resolved.may_remove())?;
        match (rules::history(change.store, resolved.directories())?, self.version) {
            (Some(_), Some(id)) => self.destroy(change, resolved, id),
            (Some(history), None) if resolved.entry.deleted => {
                self.check_marker_allowed()?;
                rules::check_precondition(&resolved.entry, self.precondition.as_ref())?;
                change.mark_again(self.user, resolved.entry, &history)?;
                self.new_marker(change)
            }
            (Some(_), None) => {
                self.check_marker_allowed()?;
                let detail = "this file is shared with more than 100 users or groups: remove some of the shares first";
                require(self.delete(change, resolved)?, RejectionKind::InvalidRequest, detail)?;
                self.new_marker(change)
            }
            (None, None | Some(VersionId::Null)) => self.delete(change, resolved).map(|_| NO_VERSION),
            (None, Some(VersionId::Of(_))) => Ok(NO_VERSION),
        }
    }
}

const NO_VERSION: Outcome = Outcome::Version { id: None, marker: false };

impl DeleteObject {
    pub(crate) const fn never_adds_marker(&self) -> bool {
        self.version.is_some() || self.without_marker
    }

    fn check_marker_allowed(&self) -> Result<(), RuleError> {
        let detail =
            "the directory's disks are nearly full, and a delete marker needs space: delete versions by their id";
        require(!self.without_marker, RejectionKind::StorageFull, detail)
    }

    fn delete(&self, change: &mut StateChange<'_>, resolved: ResolvedEntry) -> Result<bool, RuleError> {
        let precondition = self.precondition.as_ref();
        let options =
            DeleteOptions { recursive: false, permanently: false, precondition, lock: None, break_locks: false };
        change.delete(self.user, resolved, &options)
    }

    fn import(&self, change: &mut StateChange<'_>, origin: &ImportOrigin) -> Result<Outcome, RuleError> {
        let detail = "an imported delete marker takes neither a version id nor another condition";
        require(self.version.is_none() && self.precondition.is_none(), RejectionKind::InvalidRequest, detail)?;
        self.check_marker_allowed()?;
        let found = rules::locate(change.store, self.user, &self.at)?;
        check_write(match &found {
            PathLookup::Entry(resolved) => resolved.may_remove(),
            PathLookup::Vacant(vacant) => vacant.access >= AccessLevel::Write,
        })?;
        change.import_marker(self.user, found, origin)?;
        self.new_marker(change)
    }

    fn absent(&self, change: &mut StateChange<'_>, vacant: &VacantPath) -> Result<Outcome, RuleError> {
        check_write(vacant.access >= AccessLevel::Write)?;
        require(self.precondition.is_none(), RejectionKind::VersionConflict, "the object no longer exists")?;
        let history = rules::history(change.store, vacant.ancestors.iter().rev().copied())?;
        match (history, self.version) {
            (Some(history), None) => {
                self.check_marker_allowed()?;
                change.mark_absent(self.user, vacant, &history)?;
                self.new_marker(change)
            }
            (Some(_), id) => Ok(Outcome::Version { id, marker: false }),
            (None, _) => Ok(NO_VERSION),
        }
    }

    fn destroy(
        &self,
        change: &mut StateChange<'_>,
        resolved: ResolvedEntry,
        id: VersionId,
    ) -> Result<Outcome, RuleError> {
        rules::check_may_purge(change.store, resolved.is_own)?;
        let found = rules::find_version(change.store, &resolved.entry, Some(id))?.map(|found| found.file);
        let etag = found.as_ref().map(|found| Etag { file_id: resolved.entry.file_id, version: found.version });
        let holds = |wanted: &Precondition| etag.is_some_and(|etag| wanted.exists || wanted.one_of.contains(&etag));
        let detail = "this version has been replaced or deleted";
        require(self.precondition.as_ref().is_none_or(holds), RejectionKind::VersionConflict, detail)?;
        let Some(found) = found else { return Ok(Outcome::Version { id: Some(id), marker: false }) };
        if resolved.entry.file().is_some_and(|file| file.current.version == found.version) {
            change.check_and_end_locks(self.user, &resolved, None, false)?;
        }
        change.destroy_version(resolved.entry, found.version, self.bypass_governance)?;
        Ok(Outcome::Version { id: Some(id), marker: found.marker })
    }

    /// The response that names the marker which this command has just added.
    fn new_marker(&self, change: &StateChange<'_>) -> Result<Outcome, RuleError> {
        let entry = rules::find_file(change.store, self.user, &self.at)?.entry;
        let id = entry.file().map(|file| file.id_of(entry.file_id, file.current.version));
        Ok(Outcome::Version { id, marker: true })
    }
}

fn check_write(allowed: bool) -> Result<(), RuleError> {
    let detail = "deleting this requires write access to its parent directory: ask the owner";
    require(allowed, RejectionKind::Forbidden, detail)
}
