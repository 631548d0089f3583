use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{EntryKind, Retention, SubtreeSpan};
use crate::rule_error::RuleError;
use crate::rules::PathLookup;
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

impl CommandHandler for Mkdir {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let PathLookup::Entry(mut existing) = rules::lookup_path(change.store, self.user, &self.at)?
            && existing.entry.implicit
            && existing.may_write()
        {
            change.check_held(self.user)?;
            change.make_explicit(&mut existing.entry)?;
            return change.stat(&existing.entry, existing.path, existing.access);
        }
        let vacant = rules::vacant_path(change.store, self.user, &self.at, &change.lock_tokens)?;
        change.check_held(self.user)?;
        rules::denied_operations::check_new_directory(change.store, self.user, &self.at)?;
        let entry = change.create(&vacant, EntryKind::Directory(SubtreeSpan::default()))?;
        #[cfg(feature = "next-schema")]
        if let Some(text) = &self.label {
            super::label::put(change, entry.file_id, text)?;
        }
        if self.keeps_nothing {
            rules::check_retention_count(change.store, vacant.owner)?;
            let row = Retention { owner: vacant.owner, versions_keep: Some(0), versions_ms: None, trash_ms: Some(0) };
            tables::put_retention(change.store, entry.file_id, &row)?;
        }
        change.stat(&entry, vacant.path, vacant.access)
    }
}
