//! Safe mode: a replicated flag that stops every deletion of stored bytes until an operator has looked at its cause.
//!
//! Reads, writes and repairs continue. The flag exists from [`Schema::SECOND`](crate::Schema::SECOND) on. One cause is
//! a *rewind*, or rollback: the directory's log has returned to an earlier position, so the index may lack files whose
//! data the file servers still hold.

use std::collections::BTreeMap;

use crate::record::Record as _;
use crate::record::declare::{numbered, record};
use crate::rows::GarbageRow;
use crate::simulation::DomainRarePath;
use crate::tables::{self, keys};
use crate::{ClusterTime, Fault, ReadStore, Schema, ServerId, Store, Table};

/// The longest description of a cause, in bytes. A longer one is cut.
pub const MAX_DETAIL_BYTES: usize = 1_000;

numbered! {
    /// Why safe mode was entered.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum SafeModeReason as "reason for safe mode" {
        /// An admin turned it on.
        Operator = 1,
        /// Directory nodes hold different states at the same log index.
        ReplicasDisagree = 2,
        /// The cluster was recovered from one surviving node.
        Recovered = 3,
        /// The index was restored from a backup onto existing file servers.
        IndexRestored = 4,
        /// A file server has seen a later commit index than the directory has.
        DirectoryBehind = 5,
        /// Inventories of the file servers found too many orphans, which are copies that the index does not reference.
        TooManyOrphans = 6,
    }
}

impl SafeModeReason {
    /// Whether the directory's log may be shorter than one that the file servers have seen.
    pub const fn is_rewind(self) -> bool {
        matches!(self, Self::Recovered | Self::IndexRestored | Self::DirectoryBehind)
    }
}

record! {
    /// One reason for safe mode, with the first evidence for it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SafeModeTrigger as "cause of safe mode" {
        pub reason: SafeModeReason = 1,
        /// A sentence for the operator.
        pub detail: String = 2,
    }
}

record! {
    /// The row that exists while safe mode is on.
    #[derive(Clone, Debug, PartialEq, Eq)]
    struct SafeModeRow as "safe mode" {
        /// In order of occurrence, at most one per reason.
        causes: Vec<SafeModeTrigger> = 1,
    }
}

record! {
    /// Evidence that has not been accepted by an operator yet.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct SafeModeEvidence as "evidence for safe mode" {
        /// See [`era`].
        pub(crate) era: u64 = 1,
        /// The highest era that a file server has reported.
        pub(crate) highest_era_seen: u64 = 2,
        /// At most one per file server.
        pub(crate) orphans: Vec<OrphanCount> = 3,
        /// When safe mode was last turned off. The quarantine period of every orphan restarts at that time.
        pub(crate) accepted_at: ClusterTime = 4,
        /// When an admin last confirmed the index while safe mode was off.
        pub(crate) confirmed_at: Option<ClusterTime> = 5 since Schema::THIRD,
    }
}

impl SafeModeEvidence {
    /// Whether `row` lists an orphan that must stay until an admin confirms the index.
    pub(crate) fn awaits_confirmation(&self, row: &GarbageRow) -> bool {
        row.needs_confirmation && self.confirmed_at.unwrap_or(self.accepted_at) <= row.since
    }
}

record! {
    /// The orphans that inventories have found on one file server within a day.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct OrphanCount as "count of orphans" {
        pub(crate) server_id: ServerId = 1,
        /// When the first of them was found.
        pub(crate) since: ClusterTime = 2,
        pub(crate) copies: u64 = 3,
        pub(crate) bytes: u64 = 4,
    }
}

record! {
    /// The highest log position that the directory may have sent to a file server.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub struct SentPosition as "sent log position" {
        pub server_id: ServerId = 1,
        pub era: u64 = 2,
        pub index: u64 = 3,
    }
}

record! {
    /// At most one position per file server.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct SentPositions as "sent log positions" {
        pub(crate) positions: Vec<SentPosition> = 1,
    }
}

/// The positions that `NotePositions` has recorded.
///
/// # Errors
/// When the storage fails.
pub fn sent_positions(store: &dyn ReadStore) -> Result<BTreeMap<ServerId, SentPosition>, Fault> {
    let row: SentPositions = tables::read(store, Table::Meta, keys::meta::SENT_POSITIONS)?.unwrap_or_default();
    Ok(row.positions.into_iter().map(|position| (position.server_id, position)).collect())
}

pub(crate) fn put_sent_positions(store: &mut dyn Store, positions: Vec<SentPosition>) -> Result<(), Fault> {
    store.put(Table::Meta, keys::meta::SENT_POSITIONS, &SentPositions { positions }.to_bytes())
}

/// Whether safe mode is on for a recovery or a rollback.
///
/// # Errors
/// When the storage fails.
pub fn is_rolled_back(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(causes(store)?.iter().any(|cause| cause.reason.is_rewind()))
}

/// Whether safe mode already covers the rollback that a file server reveals by being ahead of the directory. This is
/// true if `DirectoryBehind` is a cause and `seen_era`, the server's era, is no higher than the highest era reported so
/// far.
///
/// # Errors
/// When the storage fails.
pub fn is_rollback_reported(store: &dyn ReadStore, seen_era: u64) -> Result<bool, Fault> {
    let is_behind = causes(store)?.iter().any(|cause| cause.reason == SafeModeReason::DirectoryBehind);
    Ok(is_behind && seen_era <= evidence(store)?.highest_era_seen)
}

pub(crate) fn evidence(store: &dyn ReadStore) -> Result<SafeModeEvidence, Fault> {
    Ok(tables::read(store, Table::Meta, keys::meta::EVIDENCE)?.unwrap_or_default())
}

pub(crate) fn put_evidence(store: &mut dyn Store, evidence: &SafeModeEvidence) -> Result<(), Fault> {
    store.put(Table::Meta, keys::meta::EVIDENCE, &evidence.to_bytes())
}

/// A counter that rises whenever an operator accepts that the log was rewound. File servers order log positions by era
/// first, so an accepted rewind counts as progress and a later one is noticed again.
///
/// # Errors
/// When the storage fails.
pub fn era(store: &dyn ReadStore) -> Result<u64, Fault> {
    Ok(evidence(store)?.era)
}

/// Whether safe mode is on.
///
/// # Errors
/// When the storage fails.
pub fn is_on(store: &dyn ReadStore) -> Result<bool, Fault> {
    Ok(store.get(Table::Meta, keys::meta::SAFE_MODE)?.is_some())
}

/// The causes of safe mode; empty while it is off.
///
/// # Errors
/// When the storage fails.
pub fn causes(store: &dyn ReadStore) -> Result<Vec<SafeModeTrigger>, Fault> {
    let row: Option<SafeModeRow> = tables::read(store, Table::Meta, keys::meta::SAFE_MODE)?;
    Ok(row.map(|row| row.causes).unwrap_or_default())
}

/// Turns safe mode on, and returns whether `reason` is new. A reason that is recorded already keeps its first detail.
///
/// # Errors
/// When the storage fails.
pub fn enter(store: &mut dyn Store, reason: SafeModeReason, detail: &str) -> Result<bool, Fault> {
    let mut causes = causes(store)?;
    if causes.iter().any(|cause| cause.reason == reason) {
        return Ok(false);
    }
    match reason {
        SafeModeReason::Operator => DomainRarePath::SafeModeByOperator.reached(),
        SafeModeReason::Recovered | SafeModeReason::IndexRestored => DomainRarePath::SafeModeAfterRecovery.reached(),
        SafeModeReason::ReplicasDisagree => DomainRarePath::SafeModeForDisagreement.reached(),
        SafeModeReason::DirectoryBehind => DomainRarePath::SafeModeAfterRewind.reached(),
        SafeModeReason::TooManyOrphans => DomainRarePath::SafeModeForOrphans.reached(),
    }
    let detail = detail[..detail.floor_char_boundary(MAX_DETAIL_BYTES)].replace(char::is_control, " ");
    causes.push(SafeModeTrigger { reason, detail });
    store.put(Table::Meta, keys::meta::SAFE_MODE, &SafeModeRow { causes }.to_bytes())?;
    Ok(true)
}
