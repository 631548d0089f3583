//! An example of a schema change: a new command, table and field. All are behind the feature `next-schema`, with which
//! the upgrade test builds its second release.

use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::Record;
use crate::record::declare::{record, single};
use crate::rule_error::{RuleError, require};
use crate::tables::{self, keys};
use crate::terms::FileRef;
use crate::{FileId, Outcome, ReadStore, RejectionKind, Table, UserId, rules};

record! {
    /// Sets a text label on an entry.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Label as "label command" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        /// 1 to 100 bytes.
        pub text: String = 3,
    }
}

single! {
    /// The row of a label.
    #[derive(Clone, Debug, PartialEq, Eq)]
    struct LabelRow(String) as "label"
}

impl CommandHandler for Label {
    const SINCE: Schema = Schema::EXAMPLE;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let resolved = rules::resolve(change.store, self.user, &self.file)?;
        require(
            resolved.may_write(),
            RejectionKind::Forbidden,
            "you have read-only access: ask the owner for write access",
        )?;
        put(change, resolved.entry.file_id, &self.text)?;
        Ok(Outcome::Done)
    }
}

/// Puts a label on an entry.
pub(crate) fn put(change: &mut StateChange<'_>, file: FileId, text: &str) -> Result<(), RuleError> {
    let bounded = (1..=100).contains(&text.len());
    require(bounded, RejectionKind::InvalidRequest, "a label must be 1 to 100 bytes")?;
    Ok(change.store.put(Table::Labels, &keys::entry(file), &LabelRow(text.to_owned()).to_bytes())?)
}

/// An entry's label, if the user may read the entry.
pub(crate) fn of(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<Option<String>, RuleError> {
    let resolved = rules::resolve(store, user, file)?;
    Ok(tables::read::<LabelRow>(store, Table::Labels, &keys::entry(resolved.entry.file_id))?.map(|row| row.0))
}
