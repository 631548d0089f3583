use super::{Act, Schema};
use crate::attributes::Origin;
use crate::change::{Change, Deletion};
use crate::record::declare::record;
use crate::response::Access;
use crate::rows::VersionId;
use crate::rules::{Found, Reached, Spot};
use crate::stop::{Stop, require};
use crate::terms::{Etag, PathRef, Precondition};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// S3's `DeleteObject`. In a versioned bucket it adds a delete marker, even if the key does not exist, or permanently deletes
    /// one version. Deleting a version that does not exist succeeds. Without versioning it is an ordinary delete.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeleteObject as "deletion of an object" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        pub version: Option<VersionId> = 3,
        /// Applies to the named version, or else to the current one.
        pub precondition: Option<Precondition> = 4,
        pub bypass_governance: bool = 5,
        /// Refuse instead of adding a delete marker. Markers grow the index, so a cluster whose disks are nearly full takes this
        /// command only with this flag or with a version.
        pub without_marker: bool = 6,
        /// Makes the delete marker an imported one.
        pub origin: Option<Origin> = 90 since Schema::THIRD,
    }
}

impl Act for DeleteObject {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    // `admit` makes an exception for `never_adds_marker`.
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        if let Some(origin) = &self.origin {
            return self.import(change, origin);
        }
        let reached = match rules::locate(change.store, self.user, &self.at)? {
            Found::Entry(reached) => reached,
            Found::Nothing(spot) => return self.absent(change, &spot),
        };
        check_write(reached.may_take_out())?;
        match (rules::history(change.store, reached.directories())?, self.version) {
            (Some(_), Some(id)) => self.destroy(change, reached, id),
            (Some(history), None) if reached.entry.deleted => {
                self.check_marker_allowed()?;
                rules::check_precondition(&reached.entry, self.precondition.as_ref())?;
                change.mark_again(self.user, reached.entry, &history)?;
                self.new_marker(change)
            }
            (Some(_), None) => {
                self.check_marker_allowed()?;
                let detail = "this file is shared with more than 100 users or groups: remove some of the shares first";
                require(self.delete(change, reached)?, RejectionKind::InvalidRequest, detail)?;
                self.new_marker(change)
            }
            (None, None | Some(VersionId::Null)) => self.delete(change, reached).map(|_| NO_VERSION),
            (None, Some(VersionId::Of(_))) => Ok(NO_VERSION),
        }
    }
}

const NO_VERSION: Outcome = Outcome::Version { id: None, marker: false };

impl DeleteObject {
    pub(crate) const fn never_adds_marker(&self) -> bool {
        self.version.is_some() || self.without_marker
    }

    fn check_marker_allowed(&self) -> Result<(), Stop> {
        let detail =
            "the directory's disks are nearly full, and a delete marker needs space: delete versions by their id";
        require(!self.without_marker, RejectionKind::StorageFull, detail)
    }

    fn delete(&self, change: &mut Change<'_>, reached: Reached) -> Result<bool, Stop> {
        let precondition = self.precondition.as_ref();
        let how = Deletion { recursive: false, permanently: false, precondition, lock: None, break_locks: false };
        change.delete(self.user, reached, &how)
    }

    fn import(&self, change: &mut Change<'_>, origin: &Origin) -> Result<Outcome, Stop> {
        let detail = "an imported delete marker takes neither a version id nor another condition";
        require(self.version.is_none() && self.precondition.is_none(), RejectionKind::InvalidRequest, detail)?;
        self.check_marker_allowed()?;
        let found = rules::locate(change.store, self.user, &self.at)?;
        check_write(match &found {
            Found::Entry(reached) => reached.may_take_out(),
            Found::Nothing(spot) => spot.access >= Access::Write,
        })?;
        change.import_marker(self.user, found, origin)?;
        self.new_marker(change)
    }

    fn absent(&self, change: &mut Change<'_>, spot: &Spot) -> Result<Outcome, Stop> {
        check_write(spot.access >= Access::Write)?;
        require(self.precondition.is_none(), RejectionKind::VersionConflict, "the object no longer exists")?;
        let history = rules::history(change.store, spot.above.iter().rev().copied())?;
        match (history, self.version) {
            (Some(history), None) => {
                self.check_marker_allowed()?;
                change.mark_absent(self.user, spot, &history)?;
                self.new_marker(change)
            }
            (Some(_), id) => Ok(Outcome::Version { id, marker: false }),
            (None, _) => Ok(NO_VERSION),
        }
    }

    fn destroy(&self, change: &mut Change<'_>, reached: Reached, id: VersionId) -> Result<Outcome, Stop> {
        rules::check_may_purge(change.store, reached.is_own)?;
        let found = rules::find_version(change.store, &reached.entry, Some(id))?.map(|found| found.file);
        let etag = found.as_ref().map(|found| Etag { file_id: reached.entry.file_id, version: found.version });
        let holds = |wanted: &Precondition| etag.is_some_and(|etag| wanted.exists || wanted.one_of.contains(&etag));
        let detail = "this version has been replaced or deleted";
        require(self.precondition.as_ref().is_none_or(holds), RejectionKind::VersionConflict, detail)?;
        let Some(found) = found else { return Ok(Outcome::Version { id: Some(id), marker: false }) };
        if reached.entry.file().is_some_and(|file| file.current.version == found.version) {
            change.pass_locks(self.user, &reached, None, false)?;
        }
        change.destroy_version(reached.entry, found.version, self.bypass_governance)?;
        Ok(Outcome::Version { id: Some(id), marker: found.marker })
    }

    /// The response that names the marker which this command has just added.
    fn new_marker(&self, change: &Change<'_>) -> Result<Outcome, Stop> {
        let entry = rules::find_file(change.store, self.user, &self.at)?.entry;
        let id = entry.file().map(|file| file.id_of(entry.file_id, file.current.version));
        Ok(Outcome::Version { id, marker: true })
    }
}

fn check_write(allowed: bool) -> Result<(), Stop> {
    let detail = "deleting this requires write access to its parent directory: ask the owner";
    require(allowed, RejectionKind::Forbidden, detail)
}
