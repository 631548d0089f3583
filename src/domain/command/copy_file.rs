use super::{Act, Schema};
use crate::attributes::{Attributes, Description, RetainUntil, Tags};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{Acl, Entry, EntryKind, File, FileVersion, VersionId};
use crate::rules::{Found, Reached};
use crate::stop::{Stop, reject, require};
use crate::terms::{FileRef, PathRef, Precondition, Replace};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// Copies a file with its properties. No data moves: both files reference the same content.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CopyFile as "copy of a file" {
        pub user: UserId = 1,
        pub from: FileRef = 2,
        pub to: PathRef = 3,
        /// Replaces the source's metadata.
        pub described: Option<Description> = 4,
        pub tags: Option<Tags> = 5,
        /// Applies to the source version.
        pub precondition: Option<Precondition> = 6,
        /// Lets an existing file at the destination get a new version.
        pub replace: Option<Replace> = 7,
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

impl Act for CopyFile {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (source, version) = self.source(change)?;
        let copy = self.described(&version);
        rules::check_described(&copy)?;
        rules::check_requested_lock(copy.attributes.as_deref(), change.clocks())?;
        rules::denied_operations::check_copy(change.store, self.user, &source, &copy, &self.to)?;
        let found = self.place(change, &source)?;
        change.name_content(copy.content_id)?;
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

    fn source(&self, change: &Change<'_>) -> Result<(Reached, FileVersion), Stop> {
        let source = match (&self.from, self.version) {
            (FileRef::Path(at), Some(_)) => rules::find_file(change.store, self.user, at)?,
            (from, _) => rules::reach(change.store, self.user, from)?,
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

    fn place(&self, change: &mut Change<'_>, source: &Reached) -> Result<Found, Stop> {
        let replace = self.replace.as_ref();
        match (rules::look(change.store, self.user, &self.to)?, replace) {
            (Found::Entry(there), Some(replace)) if self.replace_directory && there.entry.is_directory() => {
                change.check_held(self.user)?;
                change.make_way(self.user, there, source, replace)?;
                rules::spot(change.store, self.user, &self.to, &change.shown).map(Found::Nothing)
            }
            (found, replace) => rules::place_at(change.store, self.user, found, replace, &change.shown),
        }
    }

    /// The source version with this command's metadata overrides applied.
    fn described(&self, source: &FileVersion) -> FileVersion {
        let mut copy = FileVersion { lineage: None, shared: 0, ..source.clone() };
        let mut said = copy.attributes.take().map(|said| *said).unwrap_or_default();
        if let Some(Description { content_type, mtime, headers }) = &self.described {
            copy.content_type.clone_from(content_type);
            said = Attributes { mtime: *mtime, headers: headers.clone(), ..said };
        }
        if let Some(Tags(tags)) = &self.tags {
            said.tags.clone_from(tags);
        }
        let (acl, retain_until, legal_hold) = (self.acl.clone(), self.retain_until, self.legal_hold);
        copy.attributes = Attributes { acl, retain_until, legal_hold, ..said.inherited() }.kept();
        copy
    }
}
