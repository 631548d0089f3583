use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Epoch, Outcome, ServerId};

record! {
    /// Makes a file server's copies count towards redundancy again after an unclean shutdown. The server has compared
    /// its copies with the index, verified its latest writes and reported the missing ones. The cost is one row,
    /// regardless of the number of copies.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Confirm as "confirmation" {
        pub server_id: ServerId = 1,
        /// The epoch in which the server verified its copies.
        pub epoch: Epoch = 2,
    }
}

impl CommandHandler for Confirm {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut server = change.serving(self.server_id, self.epoch)?;
        let was_eligible = server.is_eligible();
        if server.confirm() {
            change.put_server(was_eligible, &server)?;
            // Files may now have more copies than they should.
            change.wake_sweeps()?;
        }
        Ok(Outcome::Done)
    }
}
