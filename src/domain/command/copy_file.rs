use super::{Act, Schema};
use crate::attributes::{Attributes, Description, Tags};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::FileVersion;
use crate::rules::{Found, Reached};
use crate::stop::{Stop, reject};
use crate::terms::{FileRef, PathRef, Precondition, Replace};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// A file with the content and the properties of another. No byte is moved: both name the same.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CopyFile as "copy of a file" {
        pub user: UserId = 1,
        pub from: FileRef = 2,
        pub to: PathRef = 3,
        /// In the place of what the source says of itself.
        pub described: Option<Description> = 4,
        pub tags: Option<Tags> = 5,
        /// What the source must be at.
        pub precondition: Option<Precondition> = 6,
        /// A file that is there gets a new version.
        pub replace: Option<Replace> = 7,
        /// A directory that is there is deleted, with all that is below it.
        pub replace_directory: bool = 8,
    }
}

impl Act for CopyFile {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let source = rules::reach(change.store, self.user, &self.from)?;
        let Some(file) = source.entry.file() else {
            let detail = "this is a directory: copy its files one by one";
            return Err(reject(RejectionKind::InvalidRequest, detail));
        };
        rules::check_precondition(&source.entry, self.precondition.as_ref())?;
        let copy = self.described(&file.current);
        rules::check_described(&copy)?;
        let found = self.place(change, &source)?;
        change.name_content(copy.content_id)?;
        let copy = |version| FileVersion { version, made_by: self.user, ..copy };
        let (mut entry, path, access) = change.place_file(found, None, self.user, copy)?;
        change.copy_properties(&source.entry, &mut entry)?;
        change.stat(&entry, path, access)
    }
}

impl CopyFile {
    /// A new file that says of itself what its source does.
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
        }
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

    /// The source, as the copy is to describe itself.
    fn described(&self, source: &FileVersion) -> FileVersion {
        let mut copy = source.clone();
        let mut said = copy.attributes.take().map(|said| *said).unwrap_or_default();
        if let Some(Description { content_type, mtime, headers }) = &self.described {
            copy.content_type.clone_from(content_type);
            said = Attributes { mtime: *mtime, headers: headers.clone(), ..said };
        }
        if let Some(Tags(tags)) = &self.tags {
            said.tags.clone_from(tags);
        }
        copy.attributes = said.kept();
        copy
    }
}
