use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::record::{Payload, Value, Wire, Writer};
use crate::stop::{Stop, require};
use crate::{Fault, Outcome, RejectionKind, id_floor, safe_mode, tables};

record! {
    /// Enables the commands, fields and tables of the next schema. The leader proposes it when all members have
    /// committed to supporting that schema.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RaiseSchema as "rise of the schema" {
        pub to: Raised = 1,
    }
}

/// The schema to upgrade to. A release that does not know this schema refuses to read the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Raised(pub Schema);

impl Value for Raised {
    const WIRE: Wire = Schema::WIRE;

    fn put(&self, out: &mut Writer) {
        out.needs(self.0);
        self.0.put(out);
    }

    fn take(payload: Payload<'_>) -> Result<Self, Fault> {
        let schema = Schema::take(payload)?;
        payload.needs(schema);
        Ok(Self(schema))
    }
}

impl Act for RaiseSchema {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (now, to) = (tables::schema(change.store)?.unwrap_or(Schema::FIRST), self.to.0);
        if to <= now {
            return Ok(Outcome::Done);
        }
        require(to == now.next(), RejectionKind::StaleState, "the schema version can only increase by one at a time")?;
        tables::put_schema(change.store, to)?;
        if to == Schema::THIRD && safe_mode::is_rolled_back(change.store)? {
            // The rollback was detected before the schema had a floor.
            let lost_floor = safe_mode::evidence(change.store)?.highest_era_seen;
            id_floor::raise(change.store, change.wall, lost_floor)?;
        }
        change.track_failure_domains(to)?;
        Ok(Outcome::Done)
    }
}
