use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::ProgramKey;
use crate::stop::Stop;
use crate::{AccessKey, Outcome, tables};

record! {
    /// Records the use of an access key. Nodes propose it once a day, so that users can identify unused keys.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TouchKey as "use of an access key" {
        pub access_key: AccessKey = 1,
    }
}

impl Act for TouchKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        if let Some(row) = tables::program_key(change.store, self.access_key)? {
            let row = ProgramKey { wall_seen_at: Some(change.wall), ..row };
            tables::put_program_key(change.store, self.access_key, &row)?;
        }
        Ok(Outcome::Done)
    }
}
