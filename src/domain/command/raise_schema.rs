use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::record::{FieldPayload, RecordValue, RecordWriter, WireType};
use crate::rule_error::{RuleError, require};
use crate::{Fault, Outcome, RejectionKind, id_floor, safe_mode, tables};

record! {
    /// Enables the commands, fields and tables of the next schema. The leader proposes it when all members have
    /// committed to supporting that schema.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RaiseSchema as "rise of the schema" {
        pub to: TargetSchema = 1,
    }
}

/// The schema to upgrade to. A release that does not know this schema refuses to read the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetSchema(pub Schema);

impl RecordValue for TargetSchema {
    const WIRE: WireType = Schema::WIRE;

    fn put(&self, out: &mut RecordWriter) {
        out.needs(self.0);
        self.0.put(out);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        let schema = Schema::take(payload)?;
        payload.needs(schema);
        Ok(Self(schema))
    }
}

impl CommandHandler for RaiseSchema {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (current, to) = (tables::schema(change.store)?.unwrap_or(Schema::FIRST), self.to.0);
        if to <= current {
            return Ok(Outcome::Done);
        }
        require(
            to == current.next(),
            RejectionKind::StaleState,
            "the schema version can only increase by one at a time",
        )?;
        tables::put_schema(change.store, to)?;
        if to == Schema::THIRD && safe_mode::is_rolled_back(change.store)? {
            // After a rollback, new ids must skip those that the lost history issued. Earlier schemas could not record
            // that id floor when the rollback was detected, so it is set now.
            let lost_floor = safe_mode::evidence(change.store)?.highest_era_seen;
            id_floor::raise(change.store, change.wall, lost_floor)?;
        }
        change.track_failure_domains(to)?;
        Ok(Outcome::Done)
    }
}
