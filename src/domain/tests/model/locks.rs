//! Locks in the reference model.

use ringmaster_domain::RejectionKind;
use ringmaster_domain::response::AccessLevel;

use crate::model::reference::{HeldLock, Model, ModelPath, Node, Proof};

type Refused = RejectionKind;

impl Model {
    /// Ends any user's lock. Returns `NotFound` if there is no lock.
    pub(crate) fn break_lock(&mut self, user: usize, place: Option<&ModelPath>) -> Result<(), Refused> {
        // The first user is the admin.
        let place = if user == 0 {
            place.filter(|place| self.nodes.contains_key(place)).cloned().ok_or(Refused::NotFound)?
        } else {
            let (place, access) = self.resolve(user, place)?;
            if access < AccessLevel::Owner {
                return Err(Refused::Forbidden);
            }
            place
        };
        let node = self.nodes.get_mut(&place).expect("it was reached");
        node.lock.take().map(|_| ()).ok_or(Refused::NotFound)
    }

    /// The entry's lock, if its holder still has write permission.
    pub(crate) fn active_lock(&self, place: &ModelPath) -> Option<&HeldLock> {
        let lock = self.nodes[place].lock.as_ref()?;
        (self.access(lock.user, place) >= Some(AccessLevel::Write)).then_some(lock)
    }

    /// The deep locks of a path's ancestors.
    fn inherited_locks(&self, place: &ModelPath) -> Vec<&HeldLock> {
        let above = (0..place.1.len()).map(|length| (place.0, place.1[..length].to_vec()));
        above.filter_map(|above| self.active_lock(&above)).filter(|lock| lock.deep).collect()
    }

    /// The locks that guard the names in a directory.
    pub(crate) fn locks_on_children(&self, directory: &ModelPath) -> Vec<&HeldLock> {
        self.inherited_locks(directory).into_iter().chain(self.active_lock(directory)).collect()
    }

    /// Succeeds if `user` holds and presents all of `locks`, and `proof`, if given, belongs to one of them.
    pub(crate) fn check_locks(&self, locks: Vec<&HeldLock>, user: usize, proof: Proof) -> Result<(), Refused> {
        let matches_proof = |lock: &&HeldLock| lock.user == user && proof == Some((lock.fence, true));
        let is_presented = |lock: &&HeldLock| {
            matches_proof(lock) || (lock.user == user && self.presented_fences.contains(&lock.fence))
        };
        let free = locks.iter().all(is_presented) && (proof.is_none() || locks.iter().any(matches_proof));
        if free { Ok(()) } else { Err(Refused::Locked) }
    }

    /// Only the lock's holder may change a locked entry.
    pub(crate) fn check_unlocked(&self, place: &ModelPath, user: usize, proof: Proof) -> Result<(), Refused> {
        self.check_locks(self.inherited_locks(place).into_iter().chain(self.active_lock(place)).collect(), user, proof)
    }

    /// Checks the locks for a move or deletion, and then ends the locks in the subtree. Fails if another user holds one
    /// of them.
    pub(crate) fn release_for_removal(&mut self, place: &ModelPath, user: usize, proof: Proof) -> Result<(), Refused> {
        let parent = (place.0, place.1[..place.1.len() - 1].to_vec());
        let all = self
            .inherited_locks(place)
            .into_iter()
            .chain(self.active_lock(place))
            .chain(self.locks_on_children(&parent));
        self.check_locks(all.collect(), user, proof)?;
        let held: Vec<ModelPath> =
            self.below(place).into_iter().filter(|below| self.active_lock(below).is_some()).collect();
        if held.iter().any(|below| self.active_lock(below).is_some_and(|lock| lock.user != user)) {
            return Err(Refused::Locked);
        }
        for place in held.iter().chain([place]) {
            self.nodes.get_mut(place).expect("it is there").lock = None;
        }
        Ok(())
    }

    /// Removes a void lock, so that a later change cannot revive it.
    pub(crate) fn end_void_lock(&mut self, place: &ModelPath) {
        if self.active_lock(place).is_none() {
            self.nodes.get_mut(place).expect("it is there").lock = None;
        }
    }

    /// From schema 2, a lock ends as soon as its holder loses write permission.
    pub(crate) fn revoke_locks(&mut self) {
        if !self.has_second_schema {
            return;
        }
        let locked = self.nodes.iter().filter(|(_, node)| node.lock.is_some());
        let places: Vec<ModelPath> = locked.map(|(place, _)| place.clone()).collect();
        places.iter().for_each(|place| self.end_void_lock(place));
        for (place, node) in self.trash.iter_mut().flat_map(|trashed| &mut trashed.nodes) {
            node.lock = node.lock.take().filter(|lock| lock.user == place.0);
        }
    }

    /// Whether a client may present a token: from schema 2, only while its lock lasts.
    pub(crate) fn may_present(&self, user: usize, fence: u64) -> bool {
        !self.has_second_schema || self.held(user, Some((fence, true))).is_ok()
    }

    /// Returns the new lock's fence.
    pub(crate) fn lock(
        &mut self,
        user: usize,
        place: Option<&ModelPath>,
        ttl_ms: u64,
        deep: bool,
    ) -> Result<u64, Refused> {
        if ttl_ms < 1000 {
            return Err(Refused::InvalidRequest);
        }
        let (place, access) = self.resolve(user, place)?;
        if access < AccessLevel::Write {
            return Err(Refused::Forbidden);
        }
        let deep = deep && self.nodes[&place].version.is_none();
        let held_below = || self.below(&place).iter().any(|below| self.active_lock(below).is_some());
        if self.active_lock(&place).is_some() || !self.inherited_locks(&place).is_empty() || (deep && held_below()) {
            return Err(Refused::Locked);
        }
        let node = self.nodes.get_mut(&place).expect("it was reached");
        // Locking makes a directory explicit, so it stays when it is emptied.
        node.implicit = false;
        self.fence += 1;
        node.lock = Some(HeldLock { user, fence: self.fence, deadline: self.now + ttl_ms, deep });
        Ok(self.fence)
    }

    fn held(&self, user: usize, proof: Proof) -> Result<ModelPath, Refused> {
        let (fence, genuine) = proof.expect("renew and unlock always bring a token");
        let holds =
            |node: &Node| node.lock.as_ref().is_some_and(|lock| lock.user == user && lock.fence == fence && genuine);
        let held = self.nodes.iter().find(|(_, node)| holds(node));
        held.map(|(place, _)| place.clone()).ok_or(Refused::Locked)
    }

    pub(crate) fn renew(&mut self, user: usize, proof: Proof, ttl_ms: u64) -> Result<u64, Refused> {
        let place = self.held(user, proof)?;
        match self.access(user, &place) {
            None => return Err(Refused::NotFound),
            Some(AccessLevel::Read) => return Err(Refused::Forbidden),
            Some(_) => {}
        }
        let deadline = self.now + ttl_ms;
        let lock = self.nodes.get_mut(&place).expect("it was found").lock.as_mut().expect("it is held");
        lock.deadline = deadline;
        Ok(lock.fence)
    }

    pub(crate) fn unlock(&mut self, user: usize, proof: Proof) -> Result<(), Refused> {
        let place = self.held(user, proof)?;
        self.nodes.get_mut(&place).expect("it was found").lock = None;
        Ok(())
    }
}
