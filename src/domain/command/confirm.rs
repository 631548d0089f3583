use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::{Epoch, Outcome, ServerId};

record! {
    /// A file server whose machine went down without a word has compared what it holds with the records, read what it had
    /// written last, and reported what is not there: all else counts again as it is. One row of work, however much that is.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Confirm as "confirmation" {
        pub server_id: ServerId = 1,
        /// In which it has done so.
        pub epoch: Epoch = 2,
    }
}

impl Act for Confirm {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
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
