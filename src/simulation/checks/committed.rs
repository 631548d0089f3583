//! The committed state: a reference replica that applies each log entry once, when the first node has applied it.
//!
//! It depends only on the log, so a node whose rows were corrupted cannot mislead it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use url::{Host, Url};

use ringmaster_consensus::simulation::{self as consensus, AppliedEntry};
use ringmaster_domain::rows::{Content, ContentState, Extent, Placement, Server};
use ringmaster_domain::{
    BlobId, ContentId, CopyAt, Fault, MemoryStore, ReadStore, ServerId, ServerUuid, Store, StoreOverlay, Table, query,
    recovery, safe_mode, simulation,
};
use ringmaster_types::record::Record as _;

/// A row to put, or to delete if it has no value.
pub(super) type RowChange = (Table, Vec<u8>, Option<Vec<u8>>);

#[derive(Default)]
pub(super) struct CommittedState {
    rows: MemoryStore,
    index: Option<u64>,
    digest: u64,
    /// The entries that were applied here, by index.
    log: BTreeMap<u64, AppliedEntry>,
    digests: BTreeMap<u64, u64>,
    /// The machine or drive of every file server that was ever registered.
    hosts: BTreeMap<ServerId, IpAddr>,
    /// The drives, which the URLs of their file servers do not tell apart.
    pub drives: BTreeMap<ServerUuid, IpAddr>,
    /// While safe mode is on: the garbage from before, whose erasure may have been under way.
    pub garbage_before_safe_mode: Option<BTreeSet<CopyAt>>,
    /// While a backup holds garbage collection: the garbage from before the hold.
    pub garbage_before_hold: Option<BTreeSet<CopyAt>>,
}

/// The effects of a state change that the other checks need.
#[derive(Default)]
pub(super) struct StateTransition {
    /// The copies that extent records newly reference.
    pub named: Vec<CopyAt>,
    /// The effective `min_copies` before, if the policy has changed.
    pub previous_min_copies: Option<usize>,
    pub entered_safe_mode: bool,
    /// The earlier records of the blobs that have lost a placement.
    pub reduced: Vec<Extent>,
    /// Whether, along with these records, the policy or the state of a file server has changed.
    pub has_changed_topology: bool,
}

/// Unwraps a read of rows that are in memory and were written by the state machine.
#[track_caller]
pub(super) fn readable<T>(result: Result<T, Fault>) -> T {
    result.expect("the committed state is readable")
}

impl CommittedState {
    pub(super) fn rows(&self) -> &dyn ReadStore {
        &self.rows
    }

    pub(super) const fn index(&self) -> Option<u64> {
        self.index
    }

    pub(super) fn next_index(&self) -> u64 {
        self.index.map_or(0, |index| index + 1)
    }

    pub(super) fn entry(&self, index: u64) -> Option<&AppliedEntry> {
        self.log.get(&index)
    }

    /// The [`digest`] of the state after an entry.
    pub(super) fn digest_at(&self, index: u64) -> Option<u64> {
        self.digests.get(&index).copied()
    }

    /// Applies the entry at [`Self::next_index`].
    pub(super) fn apply(&mut self, entry: &AppliedEntry) -> StateTransition {
        let mut overlay = StoreOverlay::new(&self.rows);
        if let Some(proposals) = &entry.proposals {
            readable(consensus::apply(&mut overlay, entry.index, proposals));
        }
        let changes = overlay.into_changes().filter(|(table, key, _)| is_replicated(*table, key)).collect();
        self.log.insert(entry.index, entry.clone());
        self.change(entry.index, changes)
    }

    /// Takes over a node's state, where the entries that lead to it are unknown.
    pub(super) fn adopt(&mut self, index: u64, rows: &MemoryStore) -> StateTransition {
        self.change(index, self.differences(rows))
    }

    /// Forgets the log, so that the next state of any node is adopted. The rows stay until then.
    pub(super) fn forget_log(&mut self) {
        (self.index, self.log, self.digests) = Default::default();
    }

    /// The changes that would turn this state into `other`.
    pub(super) fn differences(&self, other: &MemoryStore) -> Vec<RowChange> {
        let missing = self.rows.rows().filter(|(table, key, _)| readable(other.get(*table, key)).is_none());
        let new =
            other.rows().filter(|(table, key, value)| readable(self.rows.get(*table, key)).as_deref() != Some(value));
        let missing = missing.map(|(table, key, _)| (table, key.to_vec(), None));
        missing.chain(new.map(|(table, key, value)| (table, key.to_vec(), Some(value.to_vec())))).collect()
    }

    fn change(&mut self, index: u64, changes: Vec<RowChange>) -> StateTransition {
        let touches = |wanted: Table| changes.iter().any(|(table, ..)| *table == wanted);
        let previous_min_copies = touches(Table::Policy).then(|| self.min_copies());
        let removed = changes.iter().filter(|(table, _, value)| *table == Table::Placements && value.is_none());
        let blobs: BTreeSet<_> = removed.map(|(_, key, _)| readable(simulation::placement_key(key)).1).collect();
        let reduced: Vec<_> = blobs.into_iter().filter_map(|blob| self.record(blob)).collect();
        let server_states = (!reduced.is_empty()).then(|| self.server_states());
        let mut transition = StateTransition { previous_min_copies, reduced, ..StateTransition::default() };
        for (table, key, value) in changes {
            let old = readable(self.rows.get(table, &key));
            if old == value {
                continue;
            }
            let row_digest = |value: &Option<Vec<u8>>| value.as_ref().map_or(0, |value| row_digest(table, &key, value));
            self.digest ^= row_digest(&old) ^ row_digest(&value);
            match value {
                Some(value) => {
                    self.note_row(table, &key, &value, &mut transition);
                    readable(self.rows.put(table, &key, &value));
                }
                None => readable(self.rows.delete(table, &key)),
            }
        }
        transition.has_changed_topology =
            previous_min_copies.is_some() || server_states.is_some_and(|before| before != self.server_states());
        self.index = Some(index);
        self.digests.insert(index, self.digest);

        let (is_safe_mode, is_held) = (readable(safe_mode::is_on(&self.rows)), self.has_rows(Table::Holds));
        transition.entered_safe_mode = is_safe_mode && self.garbage_before_safe_mode.is_none();
        let (before_safe_mode, before_hold) = (self.garbage_before_safe_mode.take(), self.garbage_before_hold.take());
        let now = || self.garbage();
        (self.garbage_before_safe_mode, self.garbage_before_hold) = (
            is_safe_mode.then(|| before_safe_mode.unwrap_or_else(now)),
            is_held.then(|| before_hold.unwrap_or_else(now)),
        );
        transition
    }

    /// The fields of each file server that decide whether its copies count, and whether it accepts files.
    fn server_states(&self) -> Vec<impl PartialEq + use<>> {
        let servers = self.servers().into_values();
        servers.map(|it| (it.server_id, it.state, it.leaving, it.full, it.epoch, it.counted_from)).collect()
    }

    fn note_row(&mut self, table: Table, key: &[u8], value: &[u8], transition: &mut StateTransition) {
        if table == Table::Placements {
            let (server_id, blob_id) = readable(simulation::placement_key(key));
            let copy_id = readable(Placement::from_bytes(value)).copy_id;
            transition.named.push(CopyAt { server_id, blob_id, copy_id });
        } else if table == Table::Servers {
            let server = readable(Server::from_bytes(value));
            let drive = self.drives.get(&server.uuid).copied();
            self.hosts.entry(server.server_id).or_insert_with(|| drive.unwrap_or_else(|| address(&server.url)));
        }
    }

    pub(super) fn has_rows(&self, table: Table) -> bool {
        !readable(self.rows.scan(table, &[], None, 1)).is_empty()
    }

    /// The copies that have a garbage row.
    pub(super) fn garbage(&self) -> BTreeSet<CopyAt> {
        readable(simulation::garbage(&self.rows)).into_iter().map(|(copy, _)| copy).collect()
    }

    pub(super) fn servers(&self) -> BTreeMap<ServerId, Server> {
        readable(query::servers(&self.rows)).into_iter().map(|server| (server.server_id, server)).collect()
    }

    /// The address of a file server's drive, or else of its machine.
    pub(super) fn host(&self, server: ServerId) -> IpAddr {
        self.hosts[&server]
    }

    /// The file servers that have run on a machine: more than one if its disk was replaced.
    pub(super) fn servers_on(&self, host: IpAddr) -> impl Iterator<Item = ServerId> {
        self.hosts.iter().filter(move |(_, address)| **address == host).map(|(server, _)| *server)
    }

    /// The generation, which rises with each offline recovery.
    pub(super) fn generation(&self) -> u32 {
        readable(recovery::generation_counter(&self.rows))
    }

    /// The policy's `copies`.
    pub(super) fn copies(&self) -> usize {
        readable(query::policy(&self.rows)).copies as usize
    }

    /// The policy's effective `min_copies`.
    pub(super) fn min_copies(&self) -> usize {
        let policy = readable(query::policy(&self.rows));
        policy.min_copies.unwrap_or(1).min(policy.copies) as usize
    }

    /// The record of a blob, even if its content is deleted and waits to be reaped.
    pub(super) fn record(&self, blob: BlobId) -> Option<Extent> {
        let at = readable(query::extent_of_blob(&self.rows, &readable(query::servers(&self.rows)), blob))?;
        readable(query::record_of_blob(&self.rows, at, blob))
    }

    pub(super) fn live_extents(&self) -> BTreeMap<BlobId, Extent> {
        live_extents(&self.rows)
    }
}

/// The extents of files, versions, the trash, drafts and unfinished uploads. The sources of a patched content
/// count until its tree is reaped.
pub(super) fn live_extents(rows: &dyn ReadStore) -> BTreeMap<BlobId, Extent> {
    let content = |id: ContentId| {
        let row = readable(rows.get(Table::Contents, &id.0.to_be_bytes()));
        row.map(|row| readable(Content::from_bytes(&row)))
    };
    // The parts of a deleted multipart file stay sealed until the file is reaped.
    let is_dead_part = |id| content(id).and_then(|part| content(part.part_of?)).is_some_and(|whole| whole.is_dead());
    let extents = readable(simulation::extents(rows)).into_iter();
    let live = extents.filter(|(at, _, state)| *state != ContentState::Dead && !is_dead_part(at.content_id));
    live.map(|(_, extent, _)| (extent.blob_id, extent)).collect()
}

/// A hash of the replicated rows of any state.
pub(super) fn digest(store: &dyn ReadStore) -> Result<u64, Fault> {
    let mut digest = 0;
    for table in Table::KNOWN {
        for (key, value) in store.scan(table, &[], None, usize::MAX)? {
            if is_replicated(table, &key) {
                digest ^= row_digest(table, &key, &value);
            }
        }
    }
    Ok(digest)
}

fn row_digest(table: Table, key: &[u8], value: &[u8]) -> u64 {
    // CRCs are linear, so without the multiplication rows that swap their values would cancel out.
    const ODD_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let key_crc = crc32c::crc32c_append(table as u32 + 1, key);
    (u64::from(key_crc) << 32 | u64::from(crc32c::crc32c_append(key_crc, value))).wrapping_mul(ODD_MULTIPLIER)
}

/// Consensus keeps its own marks in the state, and they differ between nodes.
fn is_replicated(table: Table, key: &[u8]) -> bool {
    table != Table::Meta || !key.starts_with(b"raft.")
}

fn address(url: &str) -> IpAddr {
    match Url::parse(url).ok().as_ref().and_then(Url::host) {
        Some(Host::Ipv4(address)) => address.into(),
        _ => panic!("{url} is not the URL of a simulated file server"),
    }
}
