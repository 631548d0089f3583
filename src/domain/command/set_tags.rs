use super::{CommandHandler, Schema};
use crate::attributes::{NamedText, VersionAttributes};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::EntryKind;
use crate::rule_error::{RuleError, inconsistent};
use crate::terms::{FileRef, LockProof, Precondition};
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Replaces all tags of a file without creating a version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetTags as "tags of a file" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub tags: Vec<NamedText> = 3,
        pub precondition: Option<Precondition> = 4,
        pub lock: Option<LockProof> = 5,
    }
}

impl CommandHandler for SetTags {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (precondition, tokens) = (self.precondition.as_ref(), change.tokens(self.lock.as_ref()));
        let mut entry = rules::allow_update(change.store, self.user, &self.file, precondition, tokens)?.entry;
        change.end_void_lock(&entry)?;
        let EntryKind::File(file) = &mut entry.kind else {
            return Err(inconsistent(format!("entry {} is not a file", entry.file_id)));
        };
        let current = &mut file.current;
        let attributes = current.attributes.take().map(|attributes| *attributes).unwrap_or_default();
        current.attributes = VersionAttributes { tags: self.tags.clone(), ..attributes }.kept();
        rules::check_attributes(current.attributes.as_deref())?;
        tables::put_entry(change.store, &entry)?;
        Ok(Outcome::Done)
    }
}
