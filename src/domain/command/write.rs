use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::terms::{NewContent, NewLock, PathRef, ReplaceConditions};
use crate::{Outcome, UserId, rules};

record! {
    /// Creates a file with its missing parents. With `replace`, an existing file gets a new version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Write as "write" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        pub content: NewContent = 3,
        pub replace: Option<ReplaceConditions> = 4,
        /// Locks the file atomically with the write. WebDAV clients lock a name before they upload its data.
        pub locked: Option<NewLock> = 5,
    }
}

impl Write {
    /// A write to a free path.
    pub const fn new(user: UserId, at: PathRef, content: NewContent) -> Self {
        Self { user, at, content, replace: None, locked: None }
    }
}

impl CommandHandler for Write {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let found =
            rules::resolve_destination(change.store, self.user, &self.at, self.replace.as_ref(), &change.lock_tokens)?;
        change.store_at(found, &self.content, self.locked.as_ref(), self.user)
    }
}
