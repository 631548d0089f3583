//! Finds the folders that a bucket policy forbids a user to list, for pages that span many folders.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use super::budget::ReadBudget;
use crate::iam::PolicyCost;
use crate::rules::PolicyDenials;
use crate::{Fault, FileId, UserId};

/// Loads each policy once, evaluates it once per folder, and charges the page's budget.
pub(super) struct HiddenFolders<'a> {
    store: &'a ReadBudget<'a>,
    user: UserId,
    buckets: BTreeMap<FileId, Option<BucketVisibility>>,
}

struct BucketVisibility {
    denials: PolicyDenials,
    cost: PolicyCost,
    /// Whether a folder, or one between it and the top of the page, is hidden.
    hidden: BTreeMap<String, bool>,
}

impl<'a> HiddenFolders<'a> {
    pub(super) fn new(store: &'a ReadBudget<'a>, user: UserId) -> Self {
        Self { store, user, buckets: BTreeMap::new() }
    }

    /// Whether the folder at `path` is hidden, or an ancestor with at least `top` components. `top` must be the same in
    /// all calls.
    pub(super) fn hides(&mut self, owner: UserId, bucket: FileId, path: &[String], top: usize) -> Result<bool, Fault> {
        let bucket = match self.buckets.entry(bucket) {
            Occupied(known) => known.into_mut(),
            Vacant(slot) => {
                let denials = PolicyDenials::of(self.store, self.user, owner, bucket)?;
                slot.insert(denials.map(|denials| BucketVisibility {
                    cost: denials.cost(),
                    denials,
                    hidden: BTreeMap::new(),
                }))
            }
        };
        let Some(BucketVisibility { denials, cost, hidden }) = bucket else { return Ok(false) };
        let (mut evaluated, mut is_hidden) = (Vec::new(), false);
        // The deepest folder is evaluated first, because the cached wildcard matches for its path also give the results
        // for its ancestors.
        for folder in (top.max(1)..=path.len()).rev().map(|depth| &path[..depth]) {
            let key = folder.join("/");
            if let Some(known) = hidden.get(&key) {
                is_hidden = *known;
                break;
            }
            evaluated.push((key, denials.denies_listing(folder)));
        }
        if !evaluated.is_empty() {
            self.store.charge(cost.of_evaluations(evaluated.len(), path));
        }
        for (key, is_denied) in evaluated.into_iter().rev() {
            // Charge for building, comparing and storing the key.
            self.store.charge(4 * key.len());
            is_hidden |= is_denied;
            hidden.insert(key, is_hidden);
        }
        Ok(is_hidden)
    }
}
