use super::{Act, Schema};
use crate::Outcome;
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::SweepKind;
use crate::stop::Stop;

record! {
    /// Starts a sweep over all files. If a sweep is running, it gets another pass.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StartSweep as "start of a sweep" {
        pub kind: SweepKind = 1,
    }
}

impl Act for StartSweep {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        change.begin_sweep(self.kind)?;
        Ok(Outcome::Done)
    }
}
