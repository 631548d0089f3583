//! Decides access to many entries by the rules of `resolve`, and charges the work to a [`WorkAllowance`].

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use super::denial::{PolicyDenials, exempts_owner};
use super::recipient::ShareRecipient;
use super::resolve::{ResolvedEntry, apply_shares, entry_denials, granted_access, locate, restrict};
use crate::allowance::{ROW, WorkAllowance};
use crate::iam::PolicyCost;
use crate::path::MAX_COMPONENTS;
use crate::response::AccessLevel;
use crate::rows::Entry;
use crate::rule_error::split_rejection;
use crate::{Fault, FileId, FilePath, ReadStore, UserId, tables};

/// Policy evaluations per entry: get, put and the two delete actions.
const EVALUATIONS: usize = 4;
/// The cost of copying one component of a path.
const COMPONENT_COST: usize = 100;

/// Caches folders, shares and policies. Use it with one scope, and only while these do not change.
#[derive(Default)]
pub(crate) struct BulkAccess {
    pub(crate) allowance: WorkAllowance,
    /// The location of one entry in each folder; `None` if the folder is deleted.
    folders: BTreeMap<FileId, Option<EntryLocation>>,
    /// The access that each folder grants, keyed by user, owner and folder.
    shares: BTreeMap<(UserId, UserId, FileId), Option<AccessLevel>>,
    /// The loaded bucket policies, keyed by user, owner, top-level entry, and whether the policy was prepared for
    /// directories or for files.
    policies: BTreeMap<(UserId, UserId, FileId, bool), Option<LoadedPolicy>>,
}

/// An entry's path, and its directories, the nearest first.
type EntryLocation = (FilePath, Vec<FileId>);
type LoadedPolicy = (PolicyCost, PolicyDenials);

impl BulkAccess {
    /// `None` if the entry is deleted or in the trash.
    pub(crate) fn locate(&mut self, store: &dyn ReadStore, entry: &Entry) -> Result<Option<EntryLocation>, Fault> {
        if entry.deleted {
            return Ok(None);
        }
        let sibling = match self.folders.entry(entry.parent) {
            Occupied(known) => known.into_mut(),
            Vacant(slot) => {
                let found =
                    split_rejection(locate(store, entry.file_id))?.ok().map(|(_, path, ancestors)| (path, ancestors));
                let depth =
                    found.as_ref().map_or_else(|| depth_of(store, entry), |(_, ancestors)| Ok(ancestors.len()))?;
                self.allowance.charge(store, depth * ROW);
                slot.insert(found)
            }
        };
        let Some((path, ancestors)) = sibling else { return Ok(None) };
        self.allowance.charge(store, ancestors.len() * COMPONENT_COST);
        let mut names = path.components().to_vec();
        if let Some(name) = names.last_mut() {
            name.clone_from(&entry.name);
        }
        Ok(FilePath::from_components(names).map(|path| (path, ancestors.clone())))
    }

    /// As `resolve_as`. It ignores the allowance, which the caller checks between entries.
    pub(crate) fn resolve(
        &mut self,
        store: &dyn ReadStore,
        user: UserId,
        entry: &Entry,
    ) -> Result<Option<ResolvedEntry>, Fault> {
        let Some((path, ancestors)) = self.locate(store, entry)? else { return Ok(None) };
        let recipient = ShareRecipient::new(user);
        let charge_grants = |id| recipient.rows_for(store, id).map(|rows| self.allowance.charge(store, rows * ROW));
        let mut inherited = granted_access(store, &recipient, entry.owner, &[])?;
        for &folder in ancestors.iter().rev() {
            if inherited >= Some(AccessLevel::Write) {
                break;
            }
            inherited = inherited.max(match self.shares.entry((user, entry.owner, folder)) {
                Occupied(known) => *known.get(),
                Vacant(slot) => {
                    charge_grants(folder)?;
                    *slot.insert(granted_access(store, &recipient, entry.owner, &[folder])?)
                }
            });
        }
        if inherited < Some(AccessLevel::Write) {
            charge_grants(entry.file_id)?;
        }
        let shared = apply_shares(store, &recipient, entry.clone(), path, ancestors, inherited);
        let Ok(resolved) = split_rejection(shared)? else { return Ok(None) };
        let is_exempt = resolved.is_own && exempts_owner(store);
        let Some(top) = resolved.top_level().filter(|_| !is_exempt) else { return Ok(Some(resolved)) };
        let policy = match self.policies.entry((user, entry.owner, top, entry.is_directory())) {
            Occupied(known) => known.into_mut(),
            Vacant(slot) => {
                // The whole policy is decoded, here and for the denials, even if no statement applies.
                let load = tables::bucket_policy(store, top)?.map_or(0, |policy| PolicyCost::of(&policy).load);
                self.allowance.charge(store, 2 * (ROW + load));
                slot.insert(entry_denials(store, user, &resolved)?.map(|denials| (denials.cost(), denials)))
            }
        };
        let Some((cost, denials)) = policy else { return Ok(Some(resolved)) };
        self.allowance.charge(store, cost.of_evaluations(EVALUATIONS, resolved.path.components()));
        Ok(split_rejection(restrict(resolved, denials))?.ok())
    }
}

/// The number of directories above an entry, also in the trash.
pub(crate) fn depth_of(store: &dyn ReadStore, entry: &Entry) -> Result<usize, Fault> {
    let (mut depth, mut parent) = (0, entry.parent);
    while let Some(directory) = tables::entry(store, parent)?.filter(|_| depth <= MAX_COMPONENTS) {
        (depth, parent) = (depth + 1, directory.parent);
    }
    Ok(depth)
}
