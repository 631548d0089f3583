use super::{CommandHandler, Schema};
use crate::attributes::VersionAttributes;
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{EntryKind, FolderMetadata, SubtreeSpan};
use crate::rule_error::{RuleError, require};
use crate::rules::PathLookup;
use crate::terms::PathRef;
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Stores the S3 folder object `name/`: creates the directory or makes an implicit one explicit, and replaces its
    /// metadata.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PutFolder as "folder object" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        pub metadata: FolderMetadata = 3,
        /// Whether the folder object must exist already, or must not. An implicit directory has no folder object.
        pub exists: Option<bool> = 4,
    }
}

impl CommandHandler for PutFolder {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_folder(&self.metadata, tables::schema(change.store)?)?;
        let mut metadata = self.metadata.clone();
        let origin = self.metadata.attributes.as_ref().and_then(|attributes| attributes.origin.as_ref());
        let (mut entry, path, access) = match rules::lookup_path(change.store, self.user, &self.at)? {
            PathLookup::Entry(existing) if existing.entry.is_directory() => {
                let detail = "you have read-only access to this directory: ask the owner for write access";
                require(existing.may_write(), RejectionKind::Forbidden, detail)?;
                rules::check_lock(change.store, self.user, &existing, change.tokens(None))?;
                self.check_condition(!existing.entry.implicit)?;
                let latest = Some(&existing.entry).filter(|entry| !entry.implicit);
                origin.map_or(Ok(()), |origin| change.admit_origin(self.user, existing.entry.owner, origin, latest))?;
                change.end_void_lock(&existing.entry)?;
                change.admit_acl(&mut metadata.attributes, existing.ancestors.iter().rev().copied())?;
                (existing.entry, existing.path, existing.access)
            }
            _ => {
                let vacant = rules::vacant_path(change.store, self.user, &self.at, &change.lock_tokens)?;
                self.check_condition(false)?;
                origin.map_or(Ok(()), |origin| change.admit_origin(self.user, vacant.owner, origin, None))?;
                change.admit_acl(&mut metadata.attributes, vacant.ancestors.iter().copied())?;
                (change.create(&vacant, EntryKind::Directory(SubtreeSpan::default()))?, vacant.path, vacant.access)
            }
        };
        if metadata.attributes.as_deref().is_some_and(VersionAttributes::has_object_lock) {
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
    fn check_condition(&self, exists: bool) -> Result<(), RuleError> {
        let detail = if exists { "the folder object already exists" } else { "the folder object does not exist" };
        require(self.exists.is_none_or(|expected| expected == exists), RejectionKind::VersionConflict, detail)
    }
}
