use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject, require};
use crate::safe_mode::{self, SafeModeReason};
use crate::{Outcome, RejectionKind, Sha256, id_floor, tables};

record! {
    /// Finishes a restore: puts the cluster into service if all rows of the backup have arrived.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RestoreDone as "seal of a restore" {
        pub backup: Sha256 = 1,
        pub entries: u64 = 2,
        pub users: u64 = 3,
        pub grants: u64 = 4,
        pub contents: u64 = 5,
        pub versions: u64 = 6,
        pub trash: u64 = 7,
        /// Retention rules and rows of bucket settings together.
        pub retentions: u64 = 18,
        pub properties: u64 = 19,
        pub keys: u64 = 30,
        pub groups: u64 = 31,
    }
}

impl CommandHandler for RestoreDone {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if tables::restore(change.store)?.is_some_and(|restore| restore.done && restore.backup == self.backup) {
            return Ok(Outcome::Done);
        }
        let mut restore = change.admit_backup(&self.backup)?;
        let counted = [
            ("entries", self.entries, restore.entries),
            ("users", self.users, restore.users),
            ("grants", self.grants, restore.grants),
            ("contents", self.contents, restore.contents),
            ("old versions", self.versions, restore.versions),
            ("deleted entries", self.trash, restore.trash),
            ("retention rules and bucket settings", self.retentions, restore.settings()),
            ("properties", self.properties, restore.properties),
            ("access keys", self.keys, restore.keys),
            ("groups", self.groups, restore.groups),
        ];
        if let Some((what, expected, received)) =
            counted.into_iter().find(|(_, expected, received)| expected != received)
        {
            let detail =
                format!("the backup has {expected} {what}, but {received} were received: run the same restore again");
            return Err(reject(RejectionKind::InvalidRequest, detail));
        }
        let all_referenced = restore.unnamed == 0;
        require(
            all_referenced,
            RejectionKind::InvalidRequest,
            "the backup has unreferenced contents: verify the backup",
        )?;
        let detail = "the backup lacks a document or the name of a bucket: verify the backup";
        require(restore.missing_bucket_rows == 0, RejectionKind::InvalidRequest, detail)?;
        // Enter safe mode, which suspends lifecycle rules. They would otherwise at once delete the objects that have
        // expired since the backup, and the restore may be meant to recover just those.
        if restore.buckets > 0 && tables::buckets(change.store)?.iter().any(|(_, bucket)| bucket.has_lifecycle) {
            let detail =
                "a backup with lifecycle rules was restored: review them with `ringmaster bucket lifecycle --dry-run`";
            safe_mode::enter(change.store, SafeModeReason::Operator, detail)?;
        }
        id_floor::raise(change.store, change.wall, 0)?;
        restore.done = true;
        tables::put_restore(change.store, &restore)?;
        Ok(Outcome::Done)
    }
}
