//! One step of the model: whether an operation's response fits a state, and the state afterwards.

use std::time::Duration;

use super::operation::{CallOutcome, ModelCall, ModelPath, ModelReply, ObservedItem};
use super::rules::ModelRequest;
use super::tree::{ModelItemId, ModelTree};
use ringmaster_protocol::problem::Code;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ModelState {
    pub tree: ModelTree,
    /// The tree to which a rollback returns.
    checkpoint: Option<Box<ModelTree>>,
}

impl ModelState {
    pub(super) fn new() -> Self {
        Self { tree: ModelTree::new(), checkpoint: None }
    }

    /// The state after an operation that takes effect at `now` at the latest, or `None` if its response does not fit.
    /// An unknown outcome counts as a success, because a refusal is the same as leaving the operation out.
    ///
    /// Only as much expires as the response requires. That loses no linearization, because the rest can expire later.
    pub(super) fn step(&self, request: &ModelRequest<'_>, now: Duration) -> Option<Self> {
        match request.operation.call {
            ModelCall::Checkpoint => {
                return Some(Self { checkpoint: Some(Box::new(self.tree.clone())), ..self.clone() });
            }
            ModelCall::RollBack => return Some(Self { tree: *self.checkpoint.clone()?, checkpoint: None }),
            _ => {}
        }
        if let Some(next) = self.step_without_expiry(request) {
            return Some(next);
        }
        let locks: Vec<ModelPath> =
            self.tree.locks().filter(|(_, it)| it.lasts_until <= now).map(|(at, _)| at).collect();
        let mut subsets: Vec<u32> = (1..1 << locks.len()).collect();
        subsets.sort_by_key(|subset| subset.count_ones());
        let without_locks = subsets.into_iter().map(|subset| {
            let mut state = self.clone();
            (0..locks.len()).filter(|bit| subset >> bit & 1 == 1).for_each(|bit| state.tree.end_lock(locks[bit]));
            state
        });
        let without_retained = std::iter::once_with(|| self.without_expired(request, now)).flatten();
        without_retained.chain(without_locks).find_map(|state| state.step_without_expiry(request))
    }

    /// The state without the old versions and trashed items that may have expired and that the response lacks.
    fn without_expired(&self, request: &ModelRequest<'_>, now: Duration) -> Option<Self> {
        let mut state = self.clone();
        let ModelTree { items, trash, .. } = &mut state.tree;
        match (request.operation.call, &request.operation.outcome) {
            (ModelCall::ListVersions(path), CallOutcome::Success(ModelReply::Versions(listed))) => {
                let versions = &mut items.get_mut(&path)?.versions;
                versions.retain(|it| it.lasts_until > now || listed.contains(&(it.number, it.content)));
            }
            (ModelCall::Read(path, Some(number)), CallOutcome::Refused(Code::NotFound)) => {
                items.get_mut(&path)?.versions.retain(|it| it.lasts_until > now || it.number != number);
            }
            (ModelCall::RestoreVersion(target, number), CallOutcome::Refused(Code::NotFound)) => {
                items.get_mut(&target.path)?.versions.retain(|it| it.lasts_until > now || it.number != number);
            }
            (
                ModelCall::RestoreTrashed { id, .. } | ModelCall::EmptyTrash(Some(id)),
                CallOutcome::Refused(Code::NotFound),
            ) => {
                trash.retain(|it| it.lasts_until > now || it.id() != ModelItemId::Seen(id));
            }
            (ModelCall::ListTrash, CallOutcome::Success(ModelReply::Trash(listed))) => {
                // An item whose id is not known yet is recognised by its path. Those that remain are the newest.
                let mut unclaimed = listed.clone();
                unclaimed.retain(|(id, _)| trash.iter().all(|it| it.id() != ModelItemId::Seen(*id)));
                trash.reverse();
                trash.retain(|it| {
                    let is_listed = match it.id() {
                        ModelItemId::Seen(id) => listed.iter().any(|row| row.0 == id),
                        ModelItemId::Unseen(_) => {
                            let row = unclaimed.iter().position(|row| row.1 == it.path());
                            row.map(|row| unclaimed.remove(row)).is_some()
                        }
                    };
                    is_listed || it.lasts_until > now
                });
                trash.reverse();
            }
            (ModelCall::EmptyTrash(None), CallOutcome::Success(ModelReply::Emptied(removed))) => {
                while trash.len() as u64 > *removed {
                    trash.remove(trash.iter().position(|it| it.lasts_until <= now)?);
                }
            }
            _ => return None,
        }
        Some(state)
    }

    fn step_without_expiry(&self, request: &ModelRequest<'_>) -> Option<Self> {
        let refusals = request.refusals(&self.tree);
        let reply = match &request.operation.outcome {
            CallOutcome::Refused(code) => return refusals.codes.contains(code).then(|| self.clone()),
            _ if refusals.is_certain => return None,
            CallOutcome::Success(reply) => Some(reply),
            CallOutcome::Unknown | CallOutcome::NoEffect => None,
        };
        let mut next = self.clone();
        let described = request.apply(&mut next.tree);
        let trashed = (self.tree.trash.len().saturating_sub(next.tree.trash.len())) as u64;
        let fits = match (request.operation.call, reply) {
            (_, None | Some(ModelReply::Done)) => true,
            (call, Some(ModelReply::Item(seen))) => described == Some(seen.path) && next.shows(call, seen),
            (call @ ModelCall::List(folder), Some(ModelReply::Items(listed))) => {
                let children = self.tree.items.keys().copied().filter(|path| path.parent() == Some(folder));
                children.eq(listed.iter().map(|seen| seen.path)) && listed.iter().all(|seen| next.shows(call, seen))
            }
            (ModelCall::ListVersions(path), Some(ModelReply::Versions(listed))) => {
                let versions = self.tree.items[&path].versions.iter().rev();
                versions.map(|it| (it.number, it.content)).eq(listed.iter().copied())
            }
            (_, Some(ModelReply::Trash(listed))) => next.has_trash(listed),
            (_, Some(ModelReply::Emptied(removed))) => trashed == *removed,
            (_, Some(ModelReply::Fence(fence))) => described.is_some_and(|path| next.tree.learn_fence(path, *fence)),
            (ModelCall::Read(path, None), Some(ModelReply::Content(content))) => {
                self.tree.items[&path].current().is_some_and(|(_, current)| current == *content)
            }
            _ => false,
        };
        fits.then_some(next)
    }

    fn shows(&mut self, call: ModelCall, seen: &ObservedItem) -> bool {
        let Some(item) = self.tree.items.get(&seen.path) else { return false };
        let version = match call {
            ModelCall::Read(_, Some(number)) => {
                item.versions.iter().find(|it| it.number == number).map(|it| (it.number, it.content))
            }
            _ => item.current(),
        };
        let (id, holder) = (item.id, item.lock.map(|lock| lock.holder));
        let lock_fits = !matches!(call, ModelCall::Stat(_) | ModelCall::List(_))
            || holder == seen.locked_by && seen.fence.is_none_or(|fence| self.tree.learn_fence(seen.path, fence));
        version == seen.version && lock_fits && self.identify(id, seen.id)
    }

    fn has_trash(&mut self, listed: &[(u64, ModelPath)]) -> bool {
        listed.len() == self.tree.trash.len()
            && listed.iter().all(|(id, path)| {
                let ids = || self.tree.trash.iter().filter(|it| it.path() == *path).map(|it| it.id());
                let found = ids().find(|it| *it == ModelItemId::Seen(*id));
                let found = found.or_else(|| ids().find(|it| matches!(it, ModelItemId::Unseen(_))));
                found.is_some_and(|found| self.identify(found, *id))
            })
    }

    /// Whether the item with the id `own` can have the file id `seen`, which it then keeps.
    fn identify(&mut self, own: ModelItemId, seen: u64) -> bool {
        if let ModelItemId::Seen(own) = own {
            return own == seen;
        }
        if self.tree.all_items().any(|item| item.id == ModelItemId::Seen(seen)) {
            return false;
        }
        let saved = self.checkpoint.iter_mut().flat_map(|tree| tree.all_items());
        self.tree
            .all_items()
            .chain(saved)
            .filter(|item| item.id == own)
            .for_each(|item| item.id = ModelItemId::Seen(seen));
        true
    }
}
