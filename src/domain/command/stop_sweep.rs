use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{Sweep, SweepKind};
use crate::stop::Stop;
use crate::{Outcome, tables};

record! {
    /// Stops a sweep. It stays recorded as paused, so that it does not restart automatically before a server joins.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StopSweep as "end of a sweep" {
        pub kind: SweepKind = 1,
    }
}

impl Act for StopSweep {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let sweep = Sweep { since: change.now, through: None, short: false, resting: true, again: false, mixed: false };
        tables::put_sweep(change.store, self.kind, &sweep)?;
        Ok(Outcome::Done)
    }
}
