//! The state of the model: one user's files, trash, shares and locks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::operation::{Content, ModelPath, ModelPermission, Session, Token, User};
use ringmaster_protocol::problem::Code;

/// The properties of a tree that are constant during a run.
#[derive(Clone, Copy, Debug)]
pub struct TreeRules {
    pub owner: User,
    pub retention: ModelRetention,
    /// If several of these refusals apply, a response must give the first. Empty to accept any that applies.
    pub refusal_order: &'static [Code],
}

#[derive(Clone, Copy, Debug)]
pub struct ModelRetention {
    pub versions_keep: usize,
    pub versions: Duration,
    /// Zero for no trash.
    pub trash: Duration,
}

/// The server chooses file ids, and the model learns each from the first response that shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ModelItemId {
    /// Unique among the items of the history.
    Unseen(u32),
    Seen(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ModelItem {
    pub id: ModelItemId,
    /// The oldest first, the current one last. Empty for a folder.
    pub versions: Vec<TreeItemVersion>,
    /// Its next version has a number above this one.
    pub floor: u64,
    pub shares: BTreeMap<User, ModelPermission>,
    pub lock: Option<ModelLock>,
    /// A folder that was created as a parent. `/mkdir` may succeed for it once.
    pub is_implicit: bool,
}

/// Everything that expires has a time `lasts_until`, before which it must exist. Afterwards the model keeps it until a
/// response shows that it is gone. The bound is in true time, because cluster time follows monotonic clocks: it can
/// stand still, but it never runs fast, whatever the wall clocks do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct TreeItemVersion {
    pub number: u64,
    pub content: Content,
    pub lasts_until: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ModelLock {
    pub token: Token,
    pub holder: User,
    pub fence: LockFence,
    /// Whether the lock covers everything below its folder, not only the folder's names.
    pub deep: bool,
    pub lasts_until: Duration,
}

/// The server chooses fences, and the model learns each from the first response that shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum LockFence {
    /// Not seen yet, but greater than this fence of an earlier lock.
    Above(u64),
    Seen(u64),
}

/// A file, or a folder and its files, in the order of their paths.
pub(super) type ModelSubtree = Vec<(ModelPath, ModelItem)>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct TrashedSubtree {
    pub items: ModelSubtree,
    pub lasts_until: Duration,
}

impl TrashedSubtree {
    pub(super) fn id(&self) -> ModelItemId {
        self.items[0].1.id
    }

    pub(super) fn path(&self) -> ModelPath {
        self.items[0].0
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ModelTree {
    pub items: BTreeMap<ModelPath, ModelItem>,
    pub trash: Vec<TrashedSubtree>,
    pub ended_sessions: BTreeSet<Session>,
    /// The highest fence that a response has shown.
    pub fence: u64,
}

impl ModelItem {
    pub(super) const fn new(id: ModelItemId) -> Self {
        Self { id, versions: Vec::new(), floor: 0, shares: BTreeMap::new(), lock: None, is_implicit: false }
    }

    pub(super) fn current(&self) -> Option<(u64, Content)> {
        self.versions.last().map(|version| (version.number, version.content))
    }
}

impl ModelTree {
    pub(super) fn new() -> Self {
        let items = BTreeMap::from([(ModelPath::BASE, ModelItem::new(ModelItemId::Unseen(u32::MAX)))]);
        Self { items, trash: Vec::new(), ended_sessions: BTreeSet::new(), fence: 0 }
    }

    /// The highest permission that shares give `user` at a path, whether or not an item is there.
    pub(super) fn permission(&self, rules: &TreeRules, user: User, path: ModelPath) -> Option<ModelPermission> {
        if user == rules.owner {
            return Some(ModelPermission::Write);
        }
        path.ancestors().filter_map(|path| self.items.get(&path)?.shares.get(&user).copied()).max()
    }

    pub(super) fn locks(&self) -> impl Iterator<Item = (ModelPath, ModelLock)> + '_ {
        self.items.iter().filter_map(|(path, item)| Some((*path, item.lock?)))
    }

    /// Whether the lock at `path` can have the fence `seen`, which it then keeps.
    pub(super) fn learn_fence(&mut self, path: ModelPath, seen: u64) -> bool {
        let Some(lock) = self.items.get_mut(&path).and_then(|item| item.lock.as_mut()) else { return false };
        self.fence = self.fence.max(seen);
        match std::mem::replace(&mut lock.fence, LockFence::Seen(seen)) {
            LockFence::Above(earlier) => earlier < seen,
            LockFence::Seen(own) => own == seen,
        }
    }

    pub(super) fn end_lock(&mut self, path: ModelPath) {
        self.items.entry(path).and_modify(|item| item.lock = None);
    }

    /// Removes an item with everything below it. Their locks end.
    pub(super) fn take(&mut self, root: ModelPath) -> ModelSubtree {
        let paths: Vec<ModelPath> = self.items.keys().copied().filter(|path| root.contains(*path)).collect();
        let taken = paths.iter().filter_map(|path| self.items.remove_entry(path));
        taken.map(|(path, item)| (path, ModelItem { lock: None, ..item })).collect()
    }

    /// Inserts a subtree whose root gets the path `to`.
    pub(super) fn put(&mut self, to: ModelPath, items: ModelSubtree) {
        let moved =
            |(path, item): (ModelPath, ModelItem)| (ModelPath { folder: to.folder, file: to.file.or(path.file) }, item);
        self.items.extend(items.into_iter().map(moved));
    }

    /// All items, including those in the trash.
    pub(super) fn all_items(&mut self) -> impl Iterator<Item = &mut ModelItem> {
        let trashed = self.trash.iter_mut().flat_map(|trashed| &mut trashed.items).map(|(_, item)| item);
        self.items.values_mut().chain(trashed)
    }
}
