//! The effect of each call, and the reasons to refuse it, as `docs/use` describes them.
//!
//! The documentation does not rank the reasons for a refusal, so a response may give any that applies, unless
//! [`Rules::refusal_order`] ranks them.

use std::time::Duration;

use super::operation::{Call, Content, Mode, Operation, Path, Permission, Target, Token, User};
use super::tree::{Id, Item, Lock, LockFence, Rules, Subtree, Trashed, Tree, Version};
use ringmaster_protocol::problem::Code;

/// How much earlier than requested a period may end, because cluster time is rounded to milliseconds at both ends.
pub const CLOCK_ROUNDING: Duration = Duration::from_millis(2);

/// Why a call is refused in a state.
#[derive(Default)]
pub(super) struct Refusals {
    pub codes: Vec<Code>,
    /// False if the documentation also permits success.
    pub is_certain: bool,
}

/// One operation, with the rules of the tree that it applies to.
pub(super) struct Request<'a> {
    pub rules: &'a Rules,
    pub operation: &'a Operation,
    /// The operation's position in the history, from which the ids of new items are made.
    pub number: u32,
}

impl Request<'_> {
    pub(super) fn refusals(&self, tree: &Tree) -> Refusals {
        let mut judge = Judge { tree, rules: self.rules, user: self.operation.user, found: Refusals::default() };
        let has_ended = self.operation.session.is_some_and(|session| tree.ended_sessions.contains(&session));
        judge.refuse_if(has_ended, Code::Unauthenticated);
        judge.call(self.operation.call);
        if let Some(first) = self.rules.refusal_order.iter().find(|code| judge.found.codes.contains(code)) {
            judge.found.codes.retain(|code| code == first);
        }
        judge.found
    }

    /// Applies a call that is not certain to be refused. Returns the path of the item that its response describes.
    pub(super) fn apply(&self, tree: &mut Tree) -> Option<Path> {
        let user = self.operation.user;
        match self.operation.call {
            Call::Write(Target { path, .. }, _, content) => return Some(self.store(tree, path, content)),
            Call::Read(path, _) | Call::Stat(path) => return Some(path),
            Call::MakeFolder(path) => {
                tree.items.entry(path).or_insert_with(|| Item::new(self.new_id(0))).is_implicit = false;
                return Some(path);
            }
            Call::Move { from, to } => {
                let items = tree.take(from.path);
                return Some(self.place(tree, to, items));
            }
            Call::Copy { from, to, .. } => {
                let (_, content) = tree.items[&from.path].current()?;
                return Some(self.store(tree, to, content));
            }
            Call::RestoreVersion(Target { path, .. }, number) => {
                let content = tree.items[&path].versions.iter().find(|it| it.number == number)?.content;
                return Some(self.store(tree, path, content));
            }
            Call::RestoreTrashed { id, to } => {
                let trashed = tree.trash.remove(tree.trash.iter().position(|it| it.id() == Id::Seen(id))?);
                return Some(self.place(tree, to.unwrap_or(trashed.path()), trashed.items));
            }
            Call::Delete { target, permanently, .. } => {
                let (items, kept) = (tree.take(target.path), self.rules.retention.trash);
                if !permanently && !kept.is_zero() && (target.path.is_file() || items.len() > 1) {
                    tree.trash.push(Trashed { items, lasts_until: self.after(kept) });
                }
            }
            Call::EmptyTrash(id) => tree.trash.retain(|it| id.is_some_and(|id| it.id() != Id::Seen(id))),
            Call::Lock { path, token, ttl, deep } => {
                let fence = LockFence::Above(tree.fence);
                tree.items.get_mut(&path)?.lock =
                    Some(Lock { token, holder: user, fence, deep, lasts_until: self.after(ttl) });
                return Some(path);
            }
            Call::Renew(token, ttl) => {
                let (path, lock) = held(tree, user, token)?;
                tree.items.get_mut(&path)?.lock = Some(Lock { lasts_until: self.after(ttl), ..lock });
                return Some(path);
            }
            Call::Unlock(token) => tree.end_lock(held(tree, user, token)?.0),
            Call::BreakLock(path) => tree.end_lock(path),
            Call::Share(path, with, permission) => {
                tree.items.get_mut(&path)?.shares.insert(with, permission);
                self.end_locks_of_readers(tree);
            }
            Call::Unshare(path, with) => {
                tree.items.get_mut(&path)?.shares.remove(&with);
                self.end_locks_of_readers(tree);
            }
            Call::LogOut => tree.ended_sessions.extend(self.operation.session),
            Call::BeginUpload(..) | Call::List(_) | Call::ListVersions(_) | Call::ListTrash => {}
            Call::RaiseFloor(floor) => tree.all_items().for_each(|item| item.floor = floor),
            Call::Checkpoint | Call::RollBack => {}
        }
        None
    }

    /// The earliest end of a period that this operation starts.
    fn after(&self, period: Duration) -> Duration {
        (self.operation.invoked.time + period).saturating_sub(CLOCK_ROUNDING)
    }

    const fn new_id(&self, level: u32) -> Id {
        Id::Unseen(self.number * 2 + level)
    }

    fn place(&self, tree: &mut Tree, path: Path, items: Subtree) -> Path {
        if let Some(parent) = path.parent() {
            tree.items.entry(parent).or_insert_with(|| Item { is_implicit: true, ..Item::new(self.new_id(1)) });
        }
        tree.put(path, items);
        path
    }

    /// Creates a file, or its next version.
    fn store(&self, tree: &mut Tree, path: Path, content: Content) -> Path {
        let retention = self.rules.retention;
        let mut item = tree.items.remove(&path).unwrap_or_else(|| Item::new(self.new_id(0)));
        let mut number = 1;
        if let Some(old) = item.versions.last_mut() {
            old.lasts_until = self.after(retention.versions);
            number += old.number.max(item.floor);
        }
        item.versions.drain(..item.versions.len().saturating_sub(retention.versions_keep));
        item.versions.push(Version { number, content, lasts_until: Duration::MAX });
        self.place(tree, path, vec![(path, item)])
    }

    fn end_locks_of_readers(&self, tree: &mut Tree) {
        let is_void =
            |(path, lock): &(Path, Lock)| tree.permission(self.rules, lock.holder, *path) != Some(Permission::Write);
        let void: Vec<_> = tree.locks().filter(is_void).collect();
        void.into_iter().for_each(|(path, _)| tree.end_lock(path));
    }
}

fn held(tree: &Tree, user: User, token: Token) -> Option<(Path, Lock)> {
    tree.locks().find(|(_, lock)| lock.token == token && lock.holder == user)
}

/// Collects the refusals of one call.
struct Judge<'a> {
    tree: &'a Tree,
    rules: &'a Rules,
    user: User,
    found: Refusals,
}

impl<'a> Judge<'a> {
    fn refuse_if(&mut self, condition: bool, code: Code) {
        self.may_refuse_if(condition, code);
        self.found.is_certain |= condition;
    }

    fn may_refuse_if(&mut self, condition: bool, code: Code) {
        if condition {
            self.found.codes.push(code);
        }
    }

    /// Returns `None` where a missing item leaves nothing more to judge.
    fn call(&mut self, call: Call) -> Option<()> {
        match call {
            Call::Write(target, mode, _) | Call::BeginUpload(target, mode) => self.write(target, mode, true)?,
            Call::Read(path, Some(number)) => {
                let item = self.find(path, Permission::Read)?;
                let may_write = self.permission(path) == Some(Permission::Write);
                self.refuse_if(!may_write && item.current()?.0 != number, Code::Forbidden);
                self.refuse_if(item.versions.iter().all(|it| it.number != number), Code::NotFound);
            }
            Call::Read(path, None) | Call::Stat(path) | Call::List(path) => _ = self.find(path, Permission::Read)?,
            Call::ListVersions(path) => _ = self.find(path, Permission::Write)?,
            Call::MakeFolder(path) if self.tree.items.get(&path).is_some_and(|item| item.is_implicit) => {
                self.find(path, Permission::Write)?;
                self.may_refuse_if(true, Code::AlreadyExists);
            }
            Call::MakeFolder(path) => self.create(path, None, false),
            Call::Move { from, to } => {
                self.create(to, from.token, false);
                self.remove(from)?;
            }
            Call::Copy { from, to, replace } => {
                let mode = if replace { Mode::CreateOrUpdate } else { Mode::Create };
                self.write(Target { token: from.token, ..to.into() }, mode, false);
                let source = self.find(from.path, Permission::Read)?;
                self.check_condition(source, from);
            }
            Call::Delete { target, recursive, .. } => {
                let item = self.remove(target)?;
                let is_filled = self.tree.items.keys().any(|path| path.parent() == Some(target.path));
                self.refuse_if(is_filled && !recursive, Code::NotEmpty);
                let needs_owner = is_filled || !item.shares.is_empty();
                self.refuse_if(needs_owner && self.user != self.rules.owner, Code::Forbidden);
            }
            Call::RestoreVersion(target, number) => {
                let item = self.update(target, true)?;
                self.refuse_if(item.current()?.0 == number, Code::InvalidRequest);
                self.refuse_if(item.versions.iter().all(|it| it.number != number), Code::NotFound);
            }
            Call::RestoreTrashed { id, to } => {
                let path = self.find_trashed(id)?;
                self.create(to.unwrap_or(path), None, false);
            }
            Call::EmptyTrash(Some(id)) => _ = self.find_trashed(id)?,
            Call::Lock { path, deep, .. } => {
                self.find(path, Permission::Write)?;
                let conflicts = |(at, lock): (Path, Lock)| covers(at, lock, path) || deep && path.contains(at);
                self.refuse_if(self.tree.locks().any(conflicts), Code::Locked);
            }
            Call::Renew(token, _) | Call::Unlock(token) => {
                self.refuse_if(held(self.tree, self.user, token).is_none(), Code::Locked);
            }
            Call::BreakLock(path) => {
                let item = self.find_own(path)?;
                self.refuse_if(item.lock.is_none(), Code::NotFound);
            }
            Call::Share(path, ..) => _ = self.find_own(path)?,
            Call::Unshare(path, with) => {
                let item = self.find_own(path)?;
                self.refuse_if(!item.shares.contains_key(&with), Code::NotFound);
            }
            Call::ListTrash
            | Call::EmptyTrash(None)
            | Call::LogOut
            | Call::Checkpoint
            | Call::RollBack
            | Call::RaiseFloor(_) => {}
        }
        Some(())
    }

    fn permission(&self, path: Path) -> Option<Permission> {
        self.tree.permission(self.rules, self.user, path)
    }

    /// Items that the user cannot access are not found.
    fn find(&mut self, path: Path, needed: Permission) -> Option<&'a Item> {
        let permission = self.permission(path);
        let item = self.tree.items.get(&path).filter(|_| permission.is_some());
        self.refuse_if(item.is_none(), Code::NotFound);
        self.refuse_if(item.is_some() && permission < Some(needed), Code::Forbidden);
        item
    }

    fn find_own(&mut self, path: Path) -> Option<&'a Item> {
        let item = self.find(path, Permission::Read)?;
        self.refuse_if(self.user != self.rules.owner, Code::Forbidden);
        Some(item)
    }

    fn find_trashed(&mut self, id: u64) -> Option<Path> {
        let trashed = self.tree.trash.iter().find(|it| it.id() == Id::Seen(id));
        self.refuse_if(trashed.is_none(), Code::NotFound);
        trashed.map(Trashed::path)
    }

    fn check_condition(&mut self, item: &Item, target: Target) {
        let Some(etag) = target.if_match else { return };
        let matches = item.id == Id::Seen(etag.id) && item.current().is_some_and(|(number, _)| number == etag.version);
        self.refuse_if(!matches, Code::VersionConflict);
    }

    fn write(&mut self, target: Target, mode: Mode, relies: bool) -> Option<()> {
        if mode == Mode::Update || mode == Mode::CreateOrUpdate && self.tree.items.contains_key(&target.path) {
            self.update(target, relies)?;
        } else {
            self.refuse_if(target.if_match.is_some(), Code::VersionConflict);
            // `If-Match` makes the request an update, of a file that is missing.
            self.may_refuse_if(target.if_match.is_some(), Code::NotFound);
            self.create(target.path, target.token, relies && mode == Mode::CreateOrUpdate);
        }
        Some(())
    }

    fn update(&mut self, target: Target, relies: bool) -> Option<&'a Item> {
        let item = self.find(target.path, Permission::Write)?;
        self.check_condition(item, target);
        self.pass_locks(target.token, relies, |at, lock| covers(at, lock, target.path));
        Some(item)
    }

    /// Adds a name to a folder, which is created if it is missing.
    fn create(&mut self, path: Path, token: Option<Token>, relies: bool) {
        let permission = self.permission(path);
        self.refuse_if(permission.is_none(), Code::NotFound);
        self.refuse_if(permission == Some(Permission::Read), Code::Forbidden);
        self.refuse_if(permission.is_some() && self.tree.items.contains_key(&path), Code::AlreadyExists);
        let nearest = path.upwards().skip(1).find(|path| self.tree.items.contains_key(path)).unwrap_or(Path::BASE);
        self.pass_locks(token, relies, |at, lock| covers(at, lock, nearest));
    }

    /// Takes an item out of its folder.
    fn remove(&mut self, target: Target) -> Option<&'a Item> {
        let (path, parent) = (target.path, target.path.parent()?);
        let item = self.find(path, Permission::Read)?;
        self.refuse_if(self.permission(parent) != Some(Permission::Write), Code::Forbidden);
        self.check_condition(item, target);
        self.pass_locks(target.token, true, |at, lock| at == parent || covers(at, lock, path));
        let is_blocked = self.tree.locks().any(|(at, lock)| path.contains(at) && lock.holder != self.user);
        self.refuse_if(is_blocked, Code::Locked);
        Some(item)
    }

    /// Every conflicting lock needs its token, and a token needs its lock to be held. If a request `relies` on its
    /// token, that lock must also be one of the conflicting ones.
    fn pass_locks(&mut self, token: Option<Token>, relies: bool, is_in_the_way: impl Fn(Path, Lock) -> bool) {
        let (tree, user) = (self.tree, self.user);
        let mut is_used = false;
        for (_, lock) in tree.locks().filter(|(at, lock)| is_in_the_way(*at, *lock)) {
            let opens = Some(lock.token) == token && lock.holder == user;
            self.refuse_if(!opens, Code::Locked);
            is_used |= opens;
        }
        let is_invalid = |token| !is_used && (relies || held(tree, user, token).is_none());
        self.refuse_if(token.is_some_and(is_invalid), Code::Locked);
    }
}

/// Whether the lock on the item at `at` covers the item at `path`.
fn covers(at: Path, lock: Lock, path: Path) -> bool {
    at == path || lock.deep && at.contains(path)
}
