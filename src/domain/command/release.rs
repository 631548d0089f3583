use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::{HoldId, Outcome, tables};

record! {
    /// Ends a backup hold. Succeeds even if the hold has already ended.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Release as "release" {
        pub hold_id: HoldId = 1,
    }
}

impl Act for Release {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        if let Some(hold) = tables::hold(change.store, self.hold_id)? {
            tables::delete_hold(change.store, self.hold_id, &hold)?;
        }
        Ok(Outcome::Done)
    }
}
