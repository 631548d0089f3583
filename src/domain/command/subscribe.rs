use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::terms::FileRef;
use crate::{Outcome, UserId, rules};

record! {
    /// Starts or renews the change feed of the tree that an entry is in. Read access is enough.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Subscribe as "subscription" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
    }
}

impl Act for Subscribe {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let watched = rules::listable(change.store, self.user, &self.file)?;
        change.subscribe(rules::tree_owner(change.store, &watched)?)?;
        Ok(Outcome::Done)
    }
}
