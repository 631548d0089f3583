use super::{CommandHandler, Schema};
use crate::attributes::{ReplacementMetadata, RetainUntil, Tags, VersionAttributes};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{Acl, Entry, EntryKind, File, FileVersion, VersionId};
use crate::rule_error::{RuleError, reject, require};
use crate::rules::{PathLookup, ResolvedEntry};
use crate::terms::{FileRef, PathRef, Precondition, ReplaceConditions};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// Copies a file with its properties. No data moves: both files reference the same content.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CopyFile as "copy of a file" {
        pub user: UserId = 1,
        pub from: FileRef = 2,
        pub to: PathRef = 3,
        /// Replaces the source's metadata.
        pub described: Option<ReplacementMetadata> = 4,
        pub tags: Option<Tags> = 5,
        /// Applies to the source version.
        pub precondition: Option<Precondition> = 6,
        /// Lets an existing file at the destination get a new version.
        pub replace: Option<ReplaceConditions> = 7,
        /// With `replace`, recursively deletes a directory at the destination.
        pub replace_directory: bool = 8,
        /// The version to copy instead of the current one. The source may then be a deleted file, if a path names it.
        pub version: Option<VersionId> = 9 since Schema::SECOND,
        /// The ACL and the object lock of the copy, which never inherits those of its source.
        pub acl: Option<Acl> = 10 since Schema::SECOND,
        pub retain_until: Option<RetainUntil> = 11 since Schema::SECOND,
        pub legal_hold: Option<bool> = 12 since Schema::SECOND,
    }
}

impl CommandHandler for CopyFile {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (source, version) = self.source(change)?;
        let copy = self.with_overrides(&version);
        rules::check_version_metadata(&copy)?;
        rules::check_requested_lock(copy.attributes.as_deref(), change.clocks())?;
        rules::denied_operations::check_copy(change.store, self.user, &source, &copy, &self.to)?;
        let found = self.place(change, &source)?;
        change.add_content_ref(copy.content_id)?;
        let copy = |version| FileVersion { version, made_by: self.user, ..copy };
        let (mut entry, path, access) = change.place_file(found, None, self.user, copy)?;
        change.copy_properties(&source.entry, &mut entry)?;
        change.copy_posix(&source.entry, &mut entry)?;
        change.stat(&entry, path, access)
    }
}

impl CopyFile {
    /// A copy to a new file, with the source's metadata.
    pub const fn new(user: UserId, from: FileRef, to: PathRef) -> Self {
        Self {
            user,
            from,
            to,
            described: None,
            tags: None,
            precondition: None,
            replace: None,
            replace_directory: false,
            version: None,
            acl: None,
            retain_until: None,
            legal_hold: None,
        }
    }

    fn source(&self, change: &StateChange<'_>) -> Result<(ResolvedEntry, FileVersion), RuleError> {
        let source = match (&self.from, self.version) {
            (FileRef::Path(at), Some(_)) => rules::find_file(change.store, self.user, at)?,
            (from, _) => rules::resolve(change.store, self.user, from)?,
        };
        let Some(file) = source.entry.file() else {
            let detail = "this is a directory: copy its files one by one";
            return Err(reject(RejectionKind::InvalidRequest, detail));
        };
        let version = rules::requested_version(change.store, &source, self.version)?.file;
        let detail = "old versions require write access to the file: ask the owner";
        require(version.version == file.current.version || source.may_write(), RejectionKind::Forbidden, detail)?;
        require(!version.marker, RejectionKind::InvalidRequest, "a delete marker cannot be copied")?;
        let copied = Entry { kind: EntryKind::File(Box::new(File::new(version.clone()))), ..source.entry.clone() };
        rules::check_precondition(&copied, self.precondition.as_ref())?;
        Ok((source, version))
    }

    fn place(&self, change: &mut StateChange<'_>, source: &ResolvedEntry) -> Result<PathLookup, RuleError> {
        let replace = self.replace.as_ref();
        match (rules::lookup_path(change.store, self.user, &self.to)?, replace) {
            (PathLookup::Entry(existing), Some(replace)) if self.replace_directory && existing.entry.is_directory() => {
                change.check_held(self.user)?;
                change.delete_destination(self.user, existing, source, replace)?;
                rules::vacant_path(change.store, self.user, &self.to, &change.lock_tokens).map(PathLookup::Vacant)
            }
            (found, replace) => rules::check_destination(change.store, self.user, found, replace, &change.lock_tokens),
        }
    }

    /// The source version with this command's metadata overrides applied.
    fn with_overrides(&self, source: &FileVersion) -> FileVersion {
        let mut copy = FileVersion { lineage: None, shared: 0, ..source.clone() };
        let mut attributes = copy.attributes.take().map(|attributes| *attributes).unwrap_or_default();
        if let Some(ReplacementMetadata { content_type, mtime, headers }) = &self.described {
            copy.content_type.clone_from(content_type);
            attributes = VersionAttributes { mtime: *mtime, headers: headers.clone(), ..attributes };
        }
        if let Some(Tags(tags)) = &self.tags {
            attributes.tags.clone_from(tags);
        }
        let (acl, retain_until, legal_hold) = (self.acl.clone(), self.retain_until, self.legal_hold);
        copy.attributes = VersionAttributes { acl, retain_until, legal_hold, ..attributes.inherited() }.kept();
        copy
    }
}
