use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::terms::{NewContent, NewLock, PathRef, Replace};
use crate::{Outcome, UserId, rules};

record! {
    /// Creates a file with its missing parents. With `replace`, an existing file gets a new version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Write as "write" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        pub content: NewContent = 3,
        pub replace: Option<Replace> = 4,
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

impl Act for Write {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let found = rules::place(change.store, self.user, &self.at, self.replace.as_ref(), &change.shown)?;
        change.store_at(found, &self.content, self.locked.as_ref(), self.user)
    }
}
