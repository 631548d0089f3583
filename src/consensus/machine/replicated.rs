//! The state machine of `domain` behind the bytes that consensus carries.

use super::Machine;
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{
    Admitted, ClusterId, ClusterTime, Command, Fault, LogEntry, Proposal, ReadStore, Schema, Store, WallTime, apply,
    command, encode_answer, query,
};
use ringmaster_platform::clock::SharedClock;
use ringmaster_types::injected_bug::{InjectedBug, is_injected};

pub(crate) struct Replicated {
    /// The policy of a cluster that is set up by this node.
    pub policy: Policy,
}

impl Machine for Replicated {
    fn admit(&self, proposal: &[u8], schema: Schema) -> Result<Admitted, Fault> {
        ringmaster_domain::admit(proposal, schema)
    }

    fn stamp(
        &self,
        at: ClusterTime,
        wall: WallTime,
        proposals: &mut dyn Iterator<Item = &[u8]>,
        schema: Schema,
    ) -> Result<Vec<u8>, Fault> {
        ringmaster_domain::stamp(at, wall, proposals, schema)
    }

    fn check_frame(&self, entry: &[u8]) -> Result<(), Fault> {
        ringmaster_domain::check_frame(entry)
    }

    fn newest(&self) -> Schema {
        Schema::NEWEST
    }

    fn schema(&self, store: &dyn ReadStore) -> Result<Schema, Fault> {
        Ok(query::schema(store)?.unwrap_or(Schema::FIRST))
    }

    fn rise(&self, to: Schema) -> Vec<u8> {
        let command = command::RaiseSchema { to: command::Raised(to) }.into();
        Proposal { operation: None, key: None, session: None, command }.encode()
    }

    fn apply(&self, store: &mut dyn Store, index: u64, entry: &[u8]) -> Result<Vec<Vec<u8>>, Fault> {
        let mut entry = LogEntry::decode(entry)?;
        if is_injected(InjectedBug::WallClockInApply) {
            entry.wall = WallTime(SharedClock::system().wall_ms());
        }
        entry.into_stamped().map(|stamped| Ok(encode_answer(&apply(store, index, &stamped)?))).collect()
    }

    fn knows(&self, store: &dyn ReadStore) -> Result<(), Fault> {
        let schema = self.schema(store)?;
        if schema > self.newest() { Err(schema.unknown("the state")) } else { Ok(()) }
    }

    fn cluster_time(&self, store: &dyn ReadStore) -> Result<ClusterTime, Fault> {
        query::cluster_time(store)
    }

    fn bootstrap(&self, store: &dyn ReadStore, cluster: ClusterId, name: &str) -> Result<Option<Vec<u8>>, Fault> {
        if query::cluster_info(store)?.is_some() {
            return Ok(None);
        }
        let command = Command::Bootstrap(command::Bootstrap {
            cluster_id: cluster,
            name: name.to_owned(),
            policy: self.policy.clone(),
        });
        Ok(Some(Proposal { operation: None, key: None, session: None, command }.encode()))
    }
}
