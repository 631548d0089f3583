use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Epoch, Outcome, ServerId};

record! {
    /// Records whether a file server reports that it is too full for new files.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ServerFull as "word of a full file server" {
        pub server_id: ServerId = 1,
        pub epoch: Epoch = 2,
        pub full: bool = 3,
    }
}

impl CommandHandler for ServerFull {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut server = change.serving(self.server_id, self.epoch)?;
        let was_eligible = server.is_eligible();
        let was_full = std::mem::replace(&mut server.full, self.full);
        change.put_server(was_eligible, &server)?;
        if was_full && !self.full {
            change.wake_sweeps()?;
        }
        Ok(Outcome::Done)
    }
}
