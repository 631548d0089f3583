use super::{Act, Schema};
use crate::attributes::Attributes;
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{EntryKind, FolderMetadata, Span};
use crate::rules::Found;
use crate::stop::{Stop, require};
use crate::terms::PathRef;
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Stores the S3 folder object `name/`: creates the directory or makes an implicit one explicit, and replaces its metadata.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PutFolder as "folder object" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        pub metadata: FolderMetadata = 3,
        /// Whether the folder object must exist already, or must not. An implicit directory has no folder object.
        pub exists: Option<bool> = 4,
    }
}

impl Act for PutFolder {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::check_folder(&self.metadata, tables::schema(change.store)?)?;
        let mut metadata = self.metadata.clone();
        let origin = self.metadata.attributes.as_ref().and_then(|attributes| attributes.origin.as_ref());
        let (mut entry, path, access) = match rules::look(change.store, self.user, &self.at)? {
            Found::Entry(there) if there.entry.is_directory() => {
                let detail = "you have read-only access to this directory: ask the owner for write access";
                require(there.may_write(), RejectionKind::Forbidden, detail)?;
                rules::check_lock(change.store, self.user, &there, change.tokens(None))?;
                self.check_condition(!there.entry.implicit)?;
                let latest = Some(&there.entry).filter(|entry| !entry.implicit);
                origin.map_or(Ok(()), |origin| change.admit_origin(self.user, there.entry.owner, origin, latest))?;
                change.end_void_lock(&there.entry)?;
                change.admit_acl(&mut metadata.attributes, there.above.iter().rev().copied())?;
                (there.entry, there.path, there.access)
            }
            _ => {
                let spot = rules::spot(change.store, self.user, &self.at, &change.shown)?;
                self.check_condition(false)?;
                origin.map_or(Ok(()), |origin| change.admit_origin(self.user, spot.owner, origin, None))?;
                change.admit_acl(&mut metadata.attributes, spot.above.iter().copied())?;
                (change.create(&spot, EntryKind::Directory(Span::default()))?, spot.path, spot.access)
            }
        };
        if metadata.attributes.as_deref().is_some_and(Attributes::has_object_lock) {
            let above = rules::ancestors(change.store, &entry)?;
            rules::check_lock_enabled(rules::history(change.store, above.into_iter())?.as_ref())?;
        }
        rules::lock_folder(&entry, &mut metadata, change.clocks())?;
        (entry.implicit, entry.stays) = (false, false);
        entry.modified_at = origin.map_or(change.wall, |origin| origin.modified_at);
        entry.folder = metadata.stored();
        tables::put_entry(change.store, &entry)?;
        change.stat(&entry, path, access)
    }
}

impl PutFolder {
    fn check_condition(&self, exists: bool) -> Result<(), Stop> {
        let detail = if exists { "the folder object already exists" } else { "the folder object does not exist" };
        require(self.exists.is_none_or(|expected| expected == exists), RejectionKind::VersionConflict, detail)
    }
}
