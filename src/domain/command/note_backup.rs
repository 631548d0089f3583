use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, backup_retention};

record! {
    /// Announces that a backup is about to read the index. See [`backup_retention`].
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NoteBackup as "note of a backup" {}
}

impl CommandHandler for NoteBackup {
    const SINCE: Schema = Schema::THIRD;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        backup_retention::note_backup(change.store, change.now)?;
        Ok(Outcome::Done)
    }
}
