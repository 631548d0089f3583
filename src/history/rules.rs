//! The effect of each call, and the reasons to refuse it, as `docs/use` describes them.
//!
//! The documentation does not rank the reasons for a refusal, so a response may give any that applies, unless
//! [`TreeRules::refusal_order`] ranks them.

use std::time::Duration;

use super::operation::{
    Content, ModelCall, ModelPath, ModelPermission, ModelTarget, ModelWriteMode, RecordedOperation, Token, User,
};
use super::tree::{
    LockFence, ModelItem, ModelItemId, ModelLock, ModelSubtree, ModelTree, TrashedSubtree, TreeItemVersion, TreeRules,
};
use ringmaster_protocol::problem::Code;

/// How much earlier than requested a period may end, because cluster time is rounded to milliseconds at both ends.
pub const CLOCK_ROUNDING: Duration = Duration::from_millis(2);

/// Why a call is refused in a state.
#[derive(Default)]
pub(super) struct PossibleRefusals {
    pub codes: Vec<Code>,
    /// False if the documentation also permits success.
    pub is_certain: bool,
}

/// One operation, with the rules of the tree that it applies to.
pub(super) struct ModelRequest<'a> {
    pub rules: &'a TreeRules,
    pub operation: &'a RecordedOperation,
    /// The operation's position in the history, from which the ids of new items are made.
    pub number: u32,
}

impl ModelRequest<'_> {
    pub(super) fn refusals(&self, tree: &ModelTree) -> PossibleRefusals {
        let mut collector = RefusalCollector {
            tree,
            rules: self.rules,
            user: self.operation.user,
            refusals: PossibleRefusals::default(),
        };
        let has_ended = self.operation.session.is_some_and(|session| tree.ended_sessions.contains(&session));
        collector.refuse_if(has_ended, Code::Unauthenticated);
        collector.call(self.operation.call);
        if let Some(first) = self.rules.refusal_order.iter().find(|code| collector.refusals.codes.contains(code)) {
            collector.refusals.codes.retain(|code| code == first);
        }
        collector.refusals
    }

    /// Applies a call that is not certain to be refused. Returns the path of the item that its response describes.
    pub(super) fn apply(&self, tree: &mut ModelTree) -> Option<ModelPath> {
        let user = self.operation.user;
        match self.operation.call {
            ModelCall::Write(ModelTarget { path, .. }, _, content) => return Some(self.store(tree, path, content)),
            ModelCall::Read(path, _) | ModelCall::Stat(path) => return Some(path),
            ModelCall::MakeFolder(path) => {
                tree.items.entry(path).or_insert_with(|| ModelItem::new(self.new_id(0))).is_implicit = false;
                return Some(path);
            }
            ModelCall::Move { from, to } => {
                let items = tree.take(from.path);
                return Some(self.place(tree, to, items));
            }
            ModelCall::Copy { from, to, .. } => {
                let (_, content) = tree.items[&from.path].current()?;
                return Some(self.store(tree, to, content));
            }
            ModelCall::RestoreVersion(ModelTarget { path, .. }, number) => {
                let content = tree.items[&path].versions.iter().find(|it| it.number == number)?.content;
                return Some(self.store(tree, path, content));
            }
            ModelCall::RestoreTrashed { id, to } => {
                let trashed = tree.trash.remove(tree.trash.iter().position(|it| it.id() == ModelItemId::Seen(id))?);
                return Some(self.place(tree, to.unwrap_or(trashed.path()), trashed.items));
            }
            ModelCall::Delete { target, permanently, .. } => {
                let (items, trash_period) = (tree.take(target.path), self.rules.retention.trash);
                if !permanently && !trash_period.is_zero() && (target.path.is_file() || items.len() > 1) {
                    tree.trash.push(TrashedSubtree { items, lasts_until: self.after(trash_period) });
                }
            }
            ModelCall::EmptyTrash(id) => tree.trash.retain(|it| id.is_some_and(|id| it.id() != ModelItemId::Seen(id))),
            ModelCall::Lock { path, token, ttl, deep } => {
                let fence = LockFence::Above(tree.fence);
                tree.items.get_mut(&path)?.lock =
                    Some(ModelLock { token, holder: user, fence, deep, lasts_until: self.after(ttl) });
                return Some(path);
            }
            ModelCall::Renew(token, ttl) => {
                let (path, lock) = held(tree, user, token)?;
                tree.items.get_mut(&path)?.lock = Some(ModelLock { lasts_until: self.after(ttl), ..lock });
                return Some(path);
            }
            ModelCall::Unlock(token) => tree.end_lock(held(tree, user, token)?.0),
            ModelCall::BreakLock(path) => tree.end_lock(path),
            ModelCall::Share(path, with, permission) => {
                tree.items.get_mut(&path)?.shares.insert(with, permission);
                self.end_locks_of_readers(tree);
            }
            ModelCall::Unshare(path, with) => {
                tree.items.get_mut(&path)?.shares.remove(&with);
                self.end_locks_of_readers(tree);
            }
            ModelCall::LogOut => tree.ended_sessions.extend(self.operation.session),
            ModelCall::BeginUpload(..) | ModelCall::List(_) | ModelCall::ListVersions(_) | ModelCall::ListTrash => {}
            ModelCall::RaiseFloor(floor) => tree.all_items().for_each(|item| item.floor = floor),
            ModelCall::Checkpoint | ModelCall::RollBack => {}
        }
        None
    }

    /// The earliest end of a period that this operation starts.
    fn after(&self, period: Duration) -> Duration {
        (self.operation.invoked.time + period).saturating_sub(CLOCK_ROUNDING)
    }

    const fn new_id(&self, level: u32) -> ModelItemId {
        ModelItemId::Unseen(self.number * 2 + level)
    }

    fn place(&self, tree: &mut ModelTree, path: ModelPath, items: ModelSubtree) -> ModelPath {
        if let Some(parent) = path.parent() {
            tree.items
                .entry(parent)
                .or_insert_with(|| ModelItem { is_implicit: true, ..ModelItem::new(self.new_id(1)) });
        }
        tree.put(path, items);
        path
    }

    /// Creates a file, or its next version.
    fn store(&self, tree: &mut ModelTree, path: ModelPath, content: Content) -> ModelPath {
        let retention = self.rules.retention;
        let mut item = tree.items.remove(&path).unwrap_or_else(|| ModelItem::new(self.new_id(0)));
        let mut number = 1;
        if let Some(old) = item.versions.last_mut() {
            old.lasts_until = self.after(retention.versions);
            number += old.number.max(item.floor);
        }
        item.versions.drain(..item.versions.len().saturating_sub(retention.versions_keep));
        item.versions.push(TreeItemVersion { number, content, lasts_until: Duration::MAX });
        self.place(tree, path, vec![(path, item)])
    }

    fn end_locks_of_readers(&self, tree: &mut ModelTree) {
        let is_void = |(path, lock): &(ModelPath, ModelLock)| {
            tree.permission(self.rules, lock.holder, *path) != Some(ModelPermission::Write)
        };
        let void: Vec<_> = tree.locks().filter(is_void).collect();
        void.into_iter().for_each(|(path, _)| tree.end_lock(path));
    }
}

fn held(tree: &ModelTree, user: User, token: Token) -> Option<(ModelPath, ModelLock)> {
    tree.locks().find(|(_, lock)| lock.token == token && lock.holder == user)
}

/// Collects the refusals of one call.
struct RefusalCollector<'a> {
    tree: &'a ModelTree,
    rules: &'a TreeRules,
    user: User,
    refusals: PossibleRefusals,
}

impl<'a> RefusalCollector<'a> {
    fn refuse_if(&mut self, condition: bool, code: Code) {
        self.may_refuse_if(condition, code);
        self.refusals.is_certain |= condition;
    }

    fn may_refuse_if(&mut self, condition: bool, code: Code) {
        if condition {
            self.refusals.codes.push(code);
        }
    }

    /// Returns `None` where a missing item leaves nothing more to judge.
    fn call(&mut self, call: ModelCall) -> Option<()> {
        match call {
            ModelCall::Write(target, mode, _) | ModelCall::BeginUpload(target, mode) => {
                self.write(target, mode, true)?
            }
            ModelCall::Read(path, Some(number)) => {
                let item = self.find(path, ModelPermission::Read)?;
                let may_write = self.permission(path) == Some(ModelPermission::Write);
                self.refuse_if(!may_write && item.current()?.0 != number, Code::Forbidden);
                self.refuse_if(item.versions.iter().all(|it| it.number != number), Code::NotFound);
            }
            ModelCall::Read(path, None) | ModelCall::Stat(path) | ModelCall::List(path) => {
                _ = self.find(path, ModelPermission::Read)?
            }
            ModelCall::ListVersions(path) => _ = self.find(path, ModelPermission::Write)?,
            ModelCall::MakeFolder(path) if self.tree.items.get(&path).is_some_and(|item| item.is_implicit) => {
                self.find(path, ModelPermission::Write)?;
                self.may_refuse_if(true, Code::AlreadyExists);
            }
            ModelCall::MakeFolder(path) => self.create(path, None, false),
            ModelCall::Move { from, to } => {
                self.create(to, from.token, false);
                self.remove(from)?;
            }
            ModelCall::Copy { from, to, replace } => {
                let mode = if replace { ModelWriteMode::CreateOrUpdate } else { ModelWriteMode::Create };
                self.write(ModelTarget { token: from.token, ..to.into() }, mode, false);
                let source = self.find(from.path, ModelPermission::Read)?;
                self.check_condition(source, from);
            }
            ModelCall::Delete { target, recursive, .. } => {
                let item = self.remove(target)?;
                let is_filled = self.tree.items.keys().any(|path| path.parent() == Some(target.path));
                self.refuse_if(is_filled && !recursive, Code::NotEmpty);
                let needs_owner = is_filled || !item.shares.is_empty();
                self.refuse_if(needs_owner && self.user != self.rules.owner, Code::Forbidden);
            }
            ModelCall::RestoreVersion(target, number) => {
                let item = self.update(target, true)?;
                self.refuse_if(item.current()?.0 == number, Code::InvalidRequest);
                self.refuse_if(item.versions.iter().all(|it| it.number != number), Code::NotFound);
            }
            ModelCall::RestoreTrashed { id, to } => {
                let path = self.find_trashed(id)?;
                self.create(to.unwrap_or(path), None, false);
            }
            ModelCall::EmptyTrash(Some(id)) => _ = self.find_trashed(id)?,
            ModelCall::Lock { path, deep, .. } => {
                self.find(path, ModelPermission::Write)?;
                let conflicts =
                    |(at, lock): (ModelPath, ModelLock)| covers(at, lock, path) || deep && path.contains(at);
                self.refuse_if(self.tree.locks().any(conflicts), Code::Locked);
            }
            ModelCall::Renew(token, _) | ModelCall::Unlock(token) => {
                self.refuse_if(held(self.tree, self.user, token).is_none(), Code::Locked);
            }
            ModelCall::BreakLock(path) => {
                let item = self.find_own(path)?;
                self.refuse_if(item.lock.is_none(), Code::NotFound);
            }
            ModelCall::Share(path, ..) => _ = self.find_own(path)?,
            ModelCall::Unshare(path, with) => {
                let item = self.find_own(path)?;
                self.refuse_if(!item.shares.contains_key(&with), Code::NotFound);
            }
            ModelCall::ListTrash
            | ModelCall::EmptyTrash(None)
            | ModelCall::LogOut
            | ModelCall::Checkpoint
            | ModelCall::RollBack
            | ModelCall::RaiseFloor(_) => {}
        }
        Some(())
    }

    fn permission(&self, path: ModelPath) -> Option<ModelPermission> {
        self.tree.permission(self.rules, self.user, path)
    }

    /// Items that the user cannot access are not found.
    fn find(&mut self, path: ModelPath, needed: ModelPermission) -> Option<&'a ModelItem> {
        let permission = self.permission(path);
        let item = self.tree.items.get(&path).filter(|_| permission.is_some());
        self.refuse_if(item.is_none(), Code::NotFound);
        self.refuse_if(item.is_some() && permission < Some(needed), Code::Forbidden);
        item
    }

    fn find_own(&mut self, path: ModelPath) -> Option<&'a ModelItem> {
        let item = self.find(path, ModelPermission::Read)?;
        self.refuse_if(self.user != self.rules.owner, Code::Forbidden);
        Some(item)
    }

    fn find_trashed(&mut self, id: u64) -> Option<ModelPath> {
        let trashed = self.tree.trash.iter().find(|it| it.id() == ModelItemId::Seen(id));
        self.refuse_if(trashed.is_none(), Code::NotFound);
        trashed.map(TrashedSubtree::path)
    }

    fn check_condition(&mut self, item: &ModelItem, target: ModelTarget) {
        let Some(etag) = target.if_match else { return };
        let matches =
            item.id == ModelItemId::Seen(etag.id) && item.current().is_some_and(|(number, _)| number == etag.version);
        self.refuse_if(!matches, Code::VersionConflict);
    }

    fn write(&mut self, target: ModelTarget, mode: ModelWriteMode, relies: bool) -> Option<()> {
        if mode == ModelWriteMode::Update
            || mode == ModelWriteMode::CreateOrUpdate && self.tree.items.contains_key(&target.path)
        {
            self.update(target, relies)?;
        } else {
            self.refuse_if(target.if_match.is_some(), Code::VersionConflict);
            // `If-Match` makes the request an update, of a file that is missing.
            self.may_refuse_if(target.if_match.is_some(), Code::NotFound);
            self.create(target.path, target.token, relies && mode == ModelWriteMode::CreateOrUpdate);
        }
        Some(())
    }

    fn update(&mut self, target: ModelTarget, relies: bool) -> Option<&'a ModelItem> {
        let item = self.find(target.path, ModelPermission::Write)?;
        self.check_condition(item, target);
        self.check_locks(target.token, relies, |at, lock| covers(at, lock, target.path));
        Some(item)
    }

    /// Adds a name to a folder, which is created if it is missing.
    fn create(&mut self, path: ModelPath, token: Option<Token>, relies: bool) {
        let permission = self.permission(path);
        self.refuse_if(permission.is_none(), Code::NotFound);
        self.refuse_if(permission == Some(ModelPermission::Read), Code::Forbidden);
        self.refuse_if(permission.is_some() && self.tree.items.contains_key(&path), Code::AlreadyExists);
        let nearest =
            path.ancestors().skip(1).find(|path| self.tree.items.contains_key(path)).unwrap_or(ModelPath::BASE);
        self.check_locks(token, relies, |at, lock| covers(at, lock, nearest));
    }

    /// Takes an item out of its folder.
    fn remove(&mut self, target: ModelTarget) -> Option<&'a ModelItem> {
        let (path, parent) = (target.path, target.path.parent()?);
        let item = self.find(path, ModelPermission::Read)?;
        self.refuse_if(self.permission(parent) != Some(ModelPermission::Write), Code::Forbidden);
        self.check_condition(item, target);
        self.check_locks(target.token, true, |at, lock| at == parent || covers(at, lock, path));
        let is_blocked = self.tree.locks().any(|(at, lock)| path.contains(at) && lock.holder != self.user);
        self.refuse_if(is_blocked, Code::Locked);
        Some(item)
    }

    /// Every conflicting lock needs its token, and a token needs its lock to be held. If a request `relies` on its
    /// token, that lock must also be one of the conflicting ones.
    fn check_locks(&mut self, token: Option<Token>, relies: bool, conflicts: impl Fn(ModelPath, ModelLock) -> bool) {
        let (tree, user) = (self.tree, self.user);
        let mut is_used = false;
        for (_, lock) in tree.locks().filter(|(at, lock)| conflicts(*at, *lock)) {
            let opens = Some(lock.token) == token && lock.holder == user;
            self.refuse_if(!opens, Code::Locked);
            is_used |= opens;
        }
        let is_invalid = |token| !is_used && (relies || held(tree, user, token).is_none());
        self.refuse_if(token.is_some_and(is_invalid), Code::Locked);
    }
}

/// Whether the lock on the item at `at` covers the item at `path`.
fn covers(at: ModelPath, lock: ModelLock, path: ModelPath) -> bool {
    at == path || lock.deep && at.contains(path)
}
