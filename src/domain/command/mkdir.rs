use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{EntryKind, Retention, Span};
use crate::rules::Found;
use crate::stop::Stop;
use crate::terms::PathRef;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Creates a directory with its missing parents, or makes an implicit directory explicit.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Mkdir as "mkdir" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        /// An example of a field added by a later schema.
        #[cfg(feature = "next-schema")]
        pub label: Option<String> = 3 since Schema::EXAMPLE,
        /// Disables old versions and the trash below the directory, overriding inherited settings. The directory is
        /// new, so no data is lost.
        pub keeps_nothing: bool = 4,
    }
}

impl Act for Mkdir {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        if let Found::Entry(mut there) = rules::look(change.store, self.user, &self.at)?
            && there.entry.implicit
            && there.may_write()
        {
            change.check_held(self.user)?;
            change.keep(&mut there.entry)?;
            return change.stat(&there.entry, there.path, there.access);
        }
        let spot = rules::spot(change.store, self.user, &self.at, &change.shown)?;
        change.check_held(self.user)?;
        rules::denied_operations::check_new_directory(change.store, self.user, &self.at)?;
        let entry = change.create(&spot, EntryKind::Directory(Span::default()))?;
        #[cfg(feature = "next-schema")]
        if let Some(text) = &self.label {
            super::label::put(change, entry.file_id, text)?;
        }
        if self.keeps_nothing {
            rules::check_more_retention(change.store, spot.owner)?;
            let row = Retention { owner: spot.owner, versions_keep: Some(0), versions_ms: None, trash_ms: Some(0) };
            tables::put_retention(change.store, entry.file_id, &row)?;
        }
        change.stat(&entry, spot.path, spot.access)
    }
}
