//! A minimal state machine for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::ReplicatedMachine;
use ringmaster_domain::{AdmittedProposal, ClusterId, ClusterTime, Fault, ReadStore, Schema, Store, Table, WallTime};

const TIME: &[u8] = b"time";
const CLUSTER: &[u8] = b"cluster";

/// The proposal `slow_rise=` stands for a rise of the schema: `needs_rise=` is admitted only after it has been applied.
pub(crate) static IS_RISING: AtomicBool = AtomicBool::new(false);
static HAS_RISEN: AtomicBool = AtomicBool::new(false);

/// A key-value store: a proposal reads `key=value`, and its response is the index of its entry. It faults if the times
/// in the log run backwards, and at the proposal `fault`.
pub(crate) struct Registers;

impl ReplicatedMachine for Registers {
    fn check_frame(&self, _: &[u8]) -> Result<(), Fault> {
        Ok(())
    }

    fn newest_schema(&self) -> Schema {
        Schema::FIRST
    }

    fn schema(&self, _: &dyn ReadStore) -> Result<Schema, Fault> {
        Ok(Schema::FIRST)
    }

    fn upgrade_proposal(&self, _: Schema) -> Vec<u8> {
        b"rise=1".to_vec()
    }

    fn admit(&self, proposal: &[u8], schema: Schema) -> Result<AdmittedProposal, Fault> {
        if proposal == b"needs_rise=" && !HAS_RISEN.load(Ordering::SeqCst) {
            return Err(Fault("the schema is too old".to_owned()));
        }
        Ok(AdmittedProposal { schema, rows: 1, frees_room: proposal.starts_with(b"free") })
    }

    fn stamp(
        &self,
        at: ClusterTime,
        wall: WallTime,
        proposals: &mut dyn Iterator<Item = &[u8]>,
        _: Schema,
    ) -> Result<Vec<u8>, Fault> {
        let mut entry = [at.0.to_be_bytes(), wall.0.to_be_bytes()].concat();
        for proposal in proposals {
            if proposal.starts_with(b"unstampable=") {
                return Err(Fault("this proposal does not reach the log".to_owned()));
            }
            entry.extend((proposal.len() as u64).to_be_bytes());
            entry.extend(proposal);
        }
        Ok(entry)
    }

    fn apply(&self, store: &mut dyn Store, index: u64, entry: &[u8]) -> Result<Vec<Vec<u8>>, Fault> {
        let number = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().unwrap());
        let (at, mut rest) = (ClusterTime(number(&entry[..8])), &entry[16..]);
        if at < self.cluster_time(store)? {
            return Err(Fault(format!("cluster time runs backwards at entry {index}")));
        }
        store.put(Table::Meta, TIME, &at.0.to_be_bytes())?;
        let mut responses = Vec::new();
        while !rest.is_empty() {
            let (length, proposals) = rest.split_at(8);
            let (text, others) = proposals.split_at(usize::try_from(number(length)).unwrap());
            rest = others;
            if text == b"fault" {
                return Err(Fault("the proposal asks for one".into()));
            }
            if text == b"slow_rise=" {
                IS_RISING.store(true, Ordering::SeqCst);
                std::thread::sleep(Duration::from_millis(500));
                HAS_RISEN.store(true, Ordering::SeqCst);
            }
            let equals = text.iter().position(|byte| *byte == b'=').ok_or_else(|| Fault("no register".into()))?;
            store.put(Table::Entries, &text[..equals], &text[equals + 1..])?;
            responses.push(index.to_be_bytes().to_vec());
        }
        Ok(responses)
    }

    fn check_schema(&self, _: &dyn ReadStore) -> Result<(), Fault> {
        Ok(())
    }

    fn cluster_time(&self, store: &dyn ReadStore) -> Result<ClusterTime, Fault> {
        let bytes = store.get(Table::Meta, TIME)?;
        Ok(ClusterTime(bytes.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().unwrap()))))
    }

    fn bootstrap(&self, store: &dyn ReadStore, cluster: ClusterId, _: &str) -> Result<Option<Vec<u8>>, Fault> {
        let done = store.get(Table::Entries, CLUSTER)?.is_some();
        Ok((!done).then(|| [CLUSTER, b"=", cluster.to_string().as_bytes()].concat()))
    }
}

/// The state machine for openraft's test suite.
pub(crate) fn shared_machine() -> Arc<dyn ReplicatedMachine> {
    Arc::new(Registers)
}
