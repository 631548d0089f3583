//! Adapts the state machine of `domain` to the byte-level interface of consensus.

use std::borrow::Cow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::super::records::{self, FullCheckRecord};
use super::{CHECK_KEY, ReplicatedMachine};
use ringmaster_domain::rows::{IdempotencyRecord, StoredResult};
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{
    AdmittedProposal, ClusterId, ClusterTime, Command, Fault, LogEntry, Proposal, ReadStore, Schema, StampedProposal,
    Store, StoreOverlay, Table, WallTime, apply, command, encode_result, query,
};
use ringmaster_platform::clock::SharedClock;
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::record::Record;

pub(crate) struct DomainMachine {
    /// The policy of a cluster that is set up by this node.
    policy: Policy,
    /// The index of the entry at which [`InjectedBug::ApplyDropsRow`] loses a row. A flag would not suffice, because an
    /// entry is applied a second time if its first attempt would have to wait for the disk, and must then lose the row
    /// again.
    dropped_at: OnceLock<u64>,
    user_proposals: AtomicU64,
}

impl DomainMachine {
    pub(crate) const fn new(policy: Policy) -> Self {
        Self { policy, dropped_at: OnceLock::new(), user_proposals: AtomicU64::new(0) }
    }

    /// Whether the entry at `index` is the one that loses a row. Only one of the nodes in a process loses one.
    fn drops_a_row_at(&self, index: u64) -> bool {
        static IS_DROPPED: AtomicBool = AtomicBool::new(false);
        *self.dropped_at.get_or_init(|| if IS_DROPPED.swap(true, Ordering::Relaxed) { 0 } else { index }) == index
    }
}

impl ReplicatedMachine for DomainMachine {
    fn admit(&self, proposal: &[u8], schema: Schema) -> Result<AdmittedProposal, Fault> {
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
        if ringmaster_legacy::converted_entry::is_one(entry) { Ok(()) } else { ringmaster_domain::check_frame(entry) }
    }

    fn newest_schema(&self) -> Schema {
        Schema::NEWEST
    }

    fn schema(&self, store: &dyn ReadStore) -> Result<Schema, Fault> {
        Ok(query::schema(store)?.unwrap_or(Schema::FIRST))
    }

    fn upgrade_proposal(&self, to: Schema) -> Vec<u8> {
        let command = command::RaiseSchema { to: command::TargetSchema(to) }.into();
        Proposal::new(command).encode()
    }

    fn apply(&self, store: &mut dyn Store, index: u64, entry: &[u8]) -> Result<Vec<Vec<u8>>, Fault> {
        if ringmaster_legacy::converted_entry::is_one(entry) {
            return ringmaster_legacy::converted_entry::apply(store, entry).map(|()| Vec::new());
        }
        let mut entry = LogEntry::decode(entry)?;
        if is_injected(InjectedBug::WallClockInApply) {
            entry.wall = WallTime(SharedClock::system().wall_ms());
        }
        let is_by_user = |proposal: &&Proposal| {
            proposal.operation.is_some()
                || proposal.key.is_some()
                || proposal.session.is_some()
                || proposal.permit.is_some()
        };
        self.user_proposals.fetch_add(entry.proposals.iter().filter(is_by_user).count() as u64, Ordering::Relaxed);
        let check = entry.proposals.iter().find_map(|proposal| match proposal.command {
            Command::CheckState(_) => Some(index),
            Command::Bootstrap(_) => Some(0),
            _ => None,
        });
        let mut apply = |stamped: &StampedProposal| match is_injected(InjectedBug::ApplyDropsRow) {
            true => apply_and_drop_a_row(store, index, stamped, || self.drops_a_row_at(index)),
            false => apply(store, index, stamped),
        };
        let responses = entry.into_stamped().map(|stamped| Ok(encode_result(&apply(&stamped)?)));
        let responses = responses.collect::<Result<_, Fault>>()?;
        if let Some(index) = check
            && let schema = self.schema(store)?
            && schema >= Schema::SECOND
        {
            let record = FullCheckRecord { index, time: self.cluster_time(store)?.0, schema: schema.0 };
            store.put(Table::Meta, CHECK_KEY, &records::seal(CHECK_KEY, &record))?;
        }
        Ok(responses)
    }

    fn user_proposals(&self) -> u64 {
        self.user_proposals.load(Ordering::Relaxed)
    }

    /// Removes the text of a rejection from an idempotency record before nodes compare the row, because releases may
    /// word it differently.
    fn comparable<'a>(&self, table: Table, value: &'a [u8]) -> Cow<'a, [u8]> {
        if matches!(table, Table::Operations | Table::Expiries)
            // Most rows of `Expiries` consist of only a one-byte header, and need not be decoded.
            && value.len() > 1
            && let Ok(mut record) = IdempotencyRecord::from_bytes(value)
            && let StoredResult::Whole(Err(rejection)) = &mut record.kept
        {
            rejection.detail.clear();
            return Cow::Owned(record.to_bytes());
        }
        Cow::Borrowed(value)
    }

    fn check_schema(&self, store: &dyn ReadStore) -> Result<(), Fault> {
        let schema = self.schema(store)?;
        if schema > self.newest_schema() { Err(schema.unknown("the state")) } else { Ok(()) }
    }

    fn violation(&self, store: &dyn ReadStore) -> Result<Option<&'static str>, Fault> {
        // The rows of a restore are consistent only at its end.
        if query::is_restoring(store)? {
            return Ok(None);
        }
        Ok(ringmaster_domain::check(store)?.first().map(|violation| violation.invariant))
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
        Ok(Some(Proposal::new(command).encode()))
    }
}

/// Implements [`InjectedBug::ApplyDropsRow`]: loses the first row that this process writes to `Table::Placements`.
fn apply_and_drop_a_row(
    store: &mut dyn Store,
    index: u64,
    stamped: &StampedProposal,
    is_due: impl Fn() -> bool,
) -> Result<ringmaster_domain::CommandResult, Fault> {
    let mut overlay = StoreOverlay::new(&*store);
    let result = apply(&mut overlay, index, stamped)?;
    let mut dropped = false;
    for (table, key, value) in overlay.into_changes() {
        match value {
            Some(_) if table == Table::Placements && !dropped && is_due() => {
                dropped = true;
            }
            Some(value) => store.put(table, &key, &value)?,
            None => store.delete(table, &key)?,
        }
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{Rejection, RejectionKind, Sha256};

    #[test]
    fn the_text_of_a_stored_rejection_is_not_compared_but_its_kind_is() {
        let machine = DomainMachine::new(Policy::default());
        for table in [Table::Operations, Table::Expiries] {
            let comparable = |kind, detail: &str| {
                let kept = StoredResult::Whole(Err(Rejection { kind, detail: detail.to_owned() }));
                let row =
                    IdempotencyRecord { fingerprint: Sha256([7; 32]), expires_at: ClusterTime(9), kept }.to_bytes();
                machine.comparable(table, &row).into_owned()
            };
            let first = comparable(RejectionKind::InvalidRequest, "one wording");
            assert_eq!(first, comparable(RejectionKind::InvalidRequest, "another wording"));
            assert_ne!(first, comparable(RejectionKind::StaleState, "one wording"));
        }
    }
}
