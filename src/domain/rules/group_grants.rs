//! Bounds what one command reads for a member of many groups.
//!
//! Looking up each group on each folder of a deep path takes up to 25,000 reads, and a command checks several paths.
//! After many lookups, it reads all grants of the user's groups once instead. This never changes a result.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::{Fault, FileId, GroupId, Permission, ReadStore, UserId, tables};

/// The number of rows looked up after which all grants are read at once. These lookups cost about a tenth as much as
/// that read does in the worst case: a user in 100 groups, each with the maximum of 250 grants.
const MAX_LOOKUPS: usize = 1_000;
const PAGE: usize = 256;

/// One command's cache of the grants to one user's groups.
#[derive(Default)]
pub(super) struct GroupGrants {
    lookups: usize,
    /// The best accepted grant on each entry, once all have been read.
    pub(super) all: Option<BTreeMap<FileId, Permission>>,
}

type GroupGrantCache = RefCell<BTreeMap<UserId, GroupGrants>>;

impl GroupGrants {
    /// Runs `query` with the command's cache, or with an empty one if there is no command or it has changed a grant.
    pub(super) fn with<T>(store: &dyn ReadStore, user: UserId, query: impl FnOnce(&mut Self) -> T) -> T {
        let work = store.work().filter(|work| !work.has_changed_grants.get());
        let cache = work.map(|work| work.group_grants.get_or_init(|| Box::new(GroupGrantCache::default())));
        match cache.and_then(|cache| cache.downcast_ref::<GroupGrantCache>()) {
            Some(cache) => query(cache.borrow_mut().entry(user).or_default()),
            None => query(&mut Self::default()),
        }
    }

    /// Counts rows that were read for one entry, and reads all grants of `groups` if they are too many by now.
    pub(super) fn count(&mut self, store: &dyn ReadStore, groups: &[GroupId], rows: usize) -> Result<(), Fault> {
        self.lookups += rows;
        if self.lookups <= MAX_LOOKUPS {
            return Ok(());
        }
        let mut all = BTreeMap::new();
        for group in groups {
            let mut next = Some(FileId(0));
            while let Some(from) = next {
                let page = tables::grants_of(store, group.grantee(), from, PAGE)?;
                next = page.get(PAGE - 1).and_then(|last| last.file_id.0.checked_add(1)).map(FileId);
                for grant in page.iter().filter(|grant| !grant.waits) {
                    let best = all.entry(grant.file_id).or_insert(grant.permission);
                    if grant.permission == Permission::Write {
                        *best = Permission::Write;
                    }
                }
            }
        }
        self.all = Some(all);
        Ok(())
    }
}
