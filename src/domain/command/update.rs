use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rules::Found;
use crate::stop::Stop;
use crate::terms::{FileRef, LockProof, NewContent, Precondition};
use crate::{Outcome, UserId, rules};

record! {
    /// Writes a new version of an existing file.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Update as "update" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub content: NewContent = 3,
        pub precondition: Option<Precondition> = 4,
        pub lock: Option<LockProof> = 5,
    }
}

impl Act for Update {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (precondition, tokens) = (self.precondition.as_ref(), change.tokens(self.lock.as_ref()));
        let reached = rules::allow_update(change.store, self.user, &self.file, precondition, tokens)?;
        change.store_at(Found::Entry(reached), &self.content, None, self.user)
    }
}
