//! The steps that commands share. Each step keeps related rows consistent.

mod accounts;
pub(crate) mod audit_log;
mod buckets;
mod contents;
mod copies;
mod delete;
mod entries;
mod feeds;
mod groups;
mod history;
mod imports;
mod inodes;
mod locks;
mod machines;
mod markers;
mod parts;
mod patch_bytes;
mod patches;
mod properties;
mod removals;
mod remove;
mod repairs;
mod restored;
mod restored_buckets;
mod servers;
mod sessions;
mod slices;
mod sweeps;
mod upload_link;
mod uploads;
mod versions;

pub(crate) use delete::DeleteOptions;
pub(crate) use feeds::EVENTS_REMOVED_AT_ONCE;
pub(crate) use remove::MAX_VERSIONS_AT_ONCE;
pub(crate) use sessions::SessionLogin;
pub(crate) use slices::EditedContent;
pub(crate) use uploads::{parts_outcome, upload_outcome};

use super::rules::{self, EffectiveRetention, ResolvedEntry};
use super::terms::{LockProof, Policy};
use super::{ClusterTime, Fault, Store, WallTime};

/// The store, clocks and request context with which one command is applied.
pub(crate) struct StateChange<'a> {
    pub(crate) store: &'a mut dyn Store,
    /// Cluster time as of this entry.
    pub(crate) now: ClusterTime,
    pub(crate) wall: WallTime,
    pub(crate) policy: Policy,
    /// The lock tokens that the request presents.
    pub(crate) lock_tokens: Vec<LockProof>,
    /// See `Operation::keeps_parents`.
    pub(crate) keeps_parents: bool,
    /// Whether the command deleted an entry in order to replace it.
    pub(crate) replaced: bool,
    /// Names of the accounts that the command removed as unused.
    pub(crate) removed_accounts: Vec<String>,
}

impl StateChange<'_> {
    /// The wall-clock time `ms` milliseconds after this entry, for display.
    pub(crate) fn wall_in(&self, ms: u64) -> WallTime {
        WallTime(self.wall.0.saturating_add(ms))
    }

    /// The retention settings in effect for an entry and its old versions.
    pub(crate) fn retention(&self, resolved: &ResolvedEntry) -> Result<EffectiveRetention, Fault> {
        rules::effective_retention(self.store, &self.policy, resolved.directories())
    }
}
