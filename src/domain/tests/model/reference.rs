//! A naive reference model of the rules: a map from paths to entries. It follows the design's contract rather than
//! `apply`, and does not depend on id allocation, tables, contents or extents.

use std::collections::BTreeMap;

use ringmaster_domain::response::AccessLevel;
use ringmaster_domain::{Permission, RejectionKind};

use crate::model::actions::{PathNames, RetentionValues};
use crate::model::parts::ModelMultipartUpload;
use crate::model::uploads::ModelUpload;

/// The tree's owner, and the path components from its root.
pub(crate) type ModelPath = (usize, PathNames);

#[derive(Clone, Debug)]
pub(crate) struct HeldLock {
    pub(crate) user: usize,
    pub(crate) fence: u64,
    pub(crate) deadline: u64,
    /// Whether a directory's lock covers its whole subtree.
    pub(crate) deep: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// `None` for a directory.
    pub(crate) version: Option<u64>,
    /// The file id, once the state machine has returned it.
    pub(crate) id: Option<u64>,
    pub(crate) grants: BTreeMap<usize, Permission>,
    pub(crate) lock: Option<HeldLock>,
    /// Identifies the file's content. Each commit uses a different value.
    pub(crate) content: u64,
    /// The content and expiry time of each old version.
    pub(crate) old: BTreeMap<u64, (u64, u64)>,
    /// A directory's own retention settings.
    pub(crate) retention: RetentionValues,
    pub(crate) properties: BTreeMap<String, String>,
    /// Whether the directory was created only as a parent of other entries.
    pub(crate) implicit: bool,
    /// An implicit directory that becomes explicit when it is emptied, instead of being removed.
    pub(crate) stays: bool,
    /// The content type and the tag of its S3 folder object.
    pub(crate) folder: (String, Option<char>),
}

/// A deleted entry with its subtree.
#[derive(Clone, Debug)]
pub(crate) struct TrashedTree {
    pub(crate) place: ModelPath,
    /// The first node is the deleted entry itself.
    pub(crate) nodes: Vec<(ModelPath, Node)>,
    pub(crate) expires_at: u64,
}

/// The default retention of versions and trash, which a directory can override.
pub(crate) const VERSIONS_KEEP: u32 = 2;
pub(crate) const VERSIONS_MS: u64 = 20_000;
pub(crate) const TRASH_MS: u64 = 15_000;

/// A token as it is sent: its fence, and whether the secret part is right.
pub(crate) type Proof = Option<(u64, bool)>;

/// `Some(true)` is a precondition that matches the current version.
pub(crate) type IfMatch = Option<bool>;

type Refused = RejectionKind;

#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) nodes: BTreeMap<ModelPath, Node>,
    pub(crate) trash: Vec<TrashedTree>,
    /// All uploads that were ever begun.
    pub(crate) uploads: Vec<ModelUpload>,
    pub(crate) parts: Vec<ModelMultipartUpload>,
    pub(crate) fence: u64,
    pub(crate) now: u64,
    /// Maps (group, member) to whether the member is a manager.
    pub(crate) members: BTreeMap<(usize, usize), bool>,
    /// The fences of the lock tokens that the current step presents.
    pub(crate) presented_fences: Vec<u64>,
    /// Whether the parents that the current step creates stay when they are emptied.
    pub(crate) keeps_parents: bool,
    pub(crate) has_second_schema: bool,
}

impl Model {
    pub(crate) fn new(users: usize) -> Self {
        let nodes = (0..users).map(|user| ((user, Vec::new()), Node::default())).collect();
        Self { nodes, ..Self::default() }
    }

    /// The highest access of `user` through grants on the path's prefixes whose lengths are in `lengths`.
    fn granted(&self, user: usize, place: &ModelPath, lengths: std::ops::Range<usize>) -> Option<AccessLevel> {
        if user == place.0 {
            return Some(AccessLevel::Owner);
        }
        lengths
            .filter_map(|length| self.nodes.get(&(place.0, place.1[..length].to_vec())))
            .flat_map(|node| &node.grants)
            .filter(|(with, _)| **with == user || self.members.contains_key(&(**with, user)))
            .map(|(_, permission)| match permission {
                Permission::Read => AccessLevel::Read,
                Permission::Write => AccessLevel::Write,
            })
            .max()
    }

    pub(crate) fn access(&self, user: usize, place: &ModelPath) -> Option<AccessLevel> {
        self.granted(user, place, 0..place.1.len() + 1)
    }

    pub(crate) fn resolve(&self, user: usize, place: Option<&ModelPath>) -> Result<(ModelPath, AccessLevel), Refused> {
        let place = place.filter(|place| self.nodes.contains_key(place)).ok_or(Refused::NotFound)?;
        Ok((place.clone(), self.access(user, place).ok_or(Refused::NotFound)?))
    }

    /// Checks that the path is free and that `user` may create an entry there.
    pub(crate) fn check_vacant(&self, user: usize, place: &ModelPath) -> Result<(), Refused> {
        let exists = |length: &usize| self.nodes.contains_key(&(place.0, place.1[..*length].to_vec()));
        let length = (0..=place.1.len()).rev().find(exists).expect("every tree has a root");
        let access = self.granted(user, place, 0..length + 1).ok_or(Refused::NotFound)?;
        let nearest = &self.nodes[&(place.0, place.1[..length].to_vec())];
        if length == place.1.len() || nearest.version.is_some() {
            return Err(Refused::AlreadyExists);
        }
        if access < AccessLevel::Write { Err(Refused::Forbidden) } else { Ok(()) }
    }

    /// Like `check_vacant`, but also checks the locks on the nearest existing directory.
    pub(crate) fn may_put(&self, user: usize, place: &ModelPath) -> Result<(), Refused> {
        self.check_vacant(user, place)?;
        let exists = |length: &usize| self.nodes.contains_key(&(place.0, place.1[..*length].to_vec()));
        let length = (0..place.1.len()).rev().find(exists).expect("every tree has a root");
        self.check_locks(self.locks_on_children(&(place.0, place.1[..length].to_vec())), user, None)
    }

    fn put(&mut self, place: &ModelPath, node: Node) {
        for length in 1..place.1.len() {
            let parent = Node { implicit: true, stays: self.keeps_parents, ..Node::default() };
            self.nodes.entry((place.0, place.1[..length].to_vec())).or_insert(parent);
        }
        self.nodes.insert(place.clone(), node);
    }

    /// After a removal at `place`, removes the implicit ancestors that have become empty.
    pub(crate) fn prune(&mut self, place: &ModelPath) {
        for length in (1..place.1.len()).rev() {
            let above = (place.0, place.1[..length].to_vec());
            let filled = self
                .nodes
                .keys()
                .any(|other| other.0 == above.0 && other.1.len() > length && other.1.starts_with(&above.1));
            let Some(node) = self.nodes.get_mut(&above).filter(|node| node.implicit && !filled) else { break };
            if node.stays {
                node.implicit = false;
                break;
            }
            self.nodes.remove(&above);
        }
    }

    pub(crate) fn mkdir(&mut self, user: usize, place: &ModelPath) -> Result<ModelPath, Refused> {
        let may = self.access(user, place) >= Some(AccessLevel::Write);
        match self.nodes.get_mut(place).filter(|node| node.implicit && may) {
            Some(node) => {
                node.implicit = false;
                Ok(place.clone())
            }
            None => self.create(user, place, None),
        }
    }

    pub(crate) fn create(
        &mut self,
        user: usize,
        place: &ModelPath,
        content: Option<u64>,
    ) -> Result<ModelPath, Refused> {
        self.may_put(user, place)?;
        self.put(place, Node { version: content.map(|_| 1), content: content.unwrap_or(0), ..Node::default() });
        Ok(place.clone())
    }

    /// The retention values that apply to a file, or to a directory and its contents.
    fn effective_retention(&self, place: &ModelPath) -> (u32, u64, u64) {
        let (mut keep, mut versions_ms, mut trash_ms) = (VERSIONS_KEEP, VERSIONS_MS, TRASH_MS);
        for length in 0..=place.1.len() {
            let own = self.nodes[&(place.0, place.1[..length].to_vec())].retention;
            keep = own.0.unwrap_or(keep);
            versions_ms = own.1.unwrap_or(versions_ms);
            trash_ms = own.2.unwrap_or(trash_ms);
        }
        (keep, versions_ms, trash_ms)
    }

    pub(crate) fn set_retention(
        &mut self,
        user: usize,
        place: Option<&ModelPath>,
        values: RetentionValues,
    ) -> Result<(), Refused> {
        let place = self.owned(user, place)?;
        let node = self.nodes.get_mut(&place).expect("it was reached");
        if node.version.is_some() {
            return Err(Refused::InvalidRequest);
        }
        node.retention = values;
        node.implicit = false;
        Ok(())
    }

    /// Gives a file a new version.
    pub(crate) fn supersede(&mut self, place: &ModelPath, content: u64) {
        let (keep, versions_ms, _) = self.effective_retention(place);
        let expires_at = self.now + versions_ms;
        self.end_void_lock(place);
        let node = self.nodes.get_mut(place).expect("it may be updated");
        let version = node.version.expect("it is a file");
        if versions_ms > 0 {
            node.old.insert(version, (node.content, expires_at));
        }
        while node.old.len() > keep as usize {
            node.old.pop_first();
        }
        (node.version, node.content) = (Some(version + 1), content);
    }

    /// The content of the version that is `by` versions older than the current one.
    pub(crate) fn older_content(&self, place: &ModelPath, by: u64) -> Result<u64, Refused> {
        let node = &self.nodes[place];
        let version = node.version.expect("it is a file");
        match version.checked_sub(by) {
            Some(wanted) if wanted == version => Err(Refused::InvalidRequest),
            Some(wanted) => node.old.get(&wanted).map(|(content, _)| *content).ok_or(Refused::NotFound),
            None => Err(Refused::NotFound),
        }
    }

    pub(crate) fn copy(&mut self, user: usize, from: Option<&ModelPath>, to: &ModelPath) -> Result<ModelPath, Refused> {
        let (from, _) = self.resolve(user, from)?;
        let node = &self.nodes[&from];
        if node.version.is_none() {
            return Err(Refused::InvalidRequest);
        }
        let (content, properties) = (node.content, node.properties.clone());
        let to = self.create(user, to, Some(content))?;
        self.nodes.get_mut(&to).expect("it was made").properties = properties;
        Ok(to)
    }

    /// The position in `trash` of the user's entry with this id.
    fn trashed(&self, user: usize, id: u64) -> Option<usize> {
        let ours = |trashed: &TrashedTree| trashed.place.0 == user && trashed.nodes[0].1.id == Some(id);
        self.trash.iter().position(ours)
    }

    pub(crate) fn restore_trashed(
        &mut self,
        user: usize,
        id: u64,
        names: Option<&PathNames>,
    ) -> Result<ModelPath, Refused> {
        let at = self.trashed(user, id).ok_or(Refused::NotFound)?;
        let to = match names {
            Some(names) => (user, names.clone()),
            None => self.trash[at].place.clone(),
        };
        self.may_put(user, &to)?;
        let trashed = self.trash.remove(at);
        for (mut place, node) in trashed.nodes {
            place.1.splice(..trashed.place.1.len(), to.1.iter().cloned());
            self.put(&place, node);
        }
        Ok(to)
    }

    pub(crate) fn empty_trash(&mut self, user: usize, id: Option<u64>) -> Result<(), Refused> {
        match id {
            Some(id) => drop(self.trash.remove(self.trashed(user, id).ok_or(Refused::NotFound)?)),
            None => self.trash.retain(|trashed| trashed.place.0 != user),
        }
        Ok(())
    }

    pub(crate) fn below(&self, place: &ModelPath) -> Vec<ModelPath> {
        let below =
            |other: &&ModelPath| other.0 == place.0 && other.1.len() > place.1.len() && other.1.starts_with(&place.1);
        self.nodes.keys().filter(below).cloned().collect()
    }

    pub(crate) fn may_update(
        &self,
        user: usize,
        place: Option<&ModelPath>,
        proof: Proof,
        condition: IfMatch,
    ) -> Result<ModelPath, Refused> {
        let (place, access) = self.resolve(user, place)?;
        let node = &self.nodes[&place];
        if node.version.is_none() {
            return Err(Refused::InvalidRequest);
        }
        if access < AccessLevel::Write {
            return Err(Refused::Forbidden);
        }
        self.check_unlocked(&place, user, proof)?;
        if condition == Some(false) { Err(Refused::VersionConflict) } else { Ok(place) }
    }

    pub(crate) fn relocate(
        &mut self,
        user: usize,
        from: Option<&ModelPath>,
        to: &ModelPath,
        proof: Proof,
    ) -> Result<ModelPath, Refused> {
        let (from, _) = self.resolve(user, from)?;
        if from.1.is_empty() {
            return Err(Refused::InvalidRequest);
        }
        if self.granted(user, &from, 0..from.1.len()) < Some(AccessLevel::Write) {
            return Err(Refused::Forbidden);
        }
        self.may_put(user, to)?;
        if from.0 != to.0 || to.1.starts_with(&from.1) {
            return Err(Refused::InvalidRequest);
        }
        self.release_for_removal(&from, user, proof)?;
        for (mut place, node) in self.take(&from) {
            place.1.splice(..from.1.len(), to.1.iter().cloned());
            self.put(&place, node);
        }
        self.nodes.get_mut(to).expect("it was put there").implicit = false;
        self.prune(&from);
        Ok(to.clone())
    }

    /// Removes and returns the subtree at `place`.
    fn take(&mut self, place: &ModelPath) -> Vec<(ModelPath, Node)> {
        let gone = |other: &ModelPath| other.0 == place.0 && other.1.starts_with(&place.1);
        let places: Vec<_> = self.nodes.keys().filter(|other| gone(other)).cloned().collect();
        places.into_iter().filter_map(|place| self.nodes.remove_entry(&place)).collect()
    }

    pub(crate) fn delete(
        &mut self,
        user: usize,
        place: Option<&ModelPath>,
        recursive: bool,
        proof: Proof,
        condition: IfMatch,
        permanently: bool,
    ) -> Result<(), Refused> {
        let (place, access) = self.resolve(user, place)?;
        if place.1.is_empty() {
            return Err(Refused::InvalidRequest);
        }
        let node = &self.nodes[&place];
        let owner = access == AccessLevel::Owner;
        let above = self.granted(user, &place, 0..place.1.len());
        if above < Some(AccessLevel::Write) || (!owner && !node.grants.is_empty()) {
            return Err(Refused::Forbidden);
        }
        if !self.below(&place).is_empty() {
            if !recursive {
                return Err(Refused::NotEmpty);
            }
            if !owner {
                return Err(Refused::Forbidden);
            }
        }
        let before = self.clone();
        self.release_for_removal(&place, user, proof)?;
        if condition == Some(false) {
            *self = before;
            return Err(Refused::VersionConflict);
        }
        let (_, _, trash_ms) = self.effective_retention(&place);
        let nodes = self.take(&place);
        let empty = nodes.len() == 1 && nodes[0].1.version.is_none();
        if !permanently && !empty && trash_ms > 0 {
            self.trash.push(TrashedTree { place: place.clone(), nodes, expires_at: self.now + trash_ms });
        }
        self.prune(&place);
        Ok(())
    }

    fn owned(&self, user: usize, place: Option<&ModelPath>) -> Result<ModelPath, Refused> {
        let (place, access) = self.resolve(user, place)?;
        if access == AccessLevel::Owner { Ok(place) } else { Err(Refused::Forbidden) }
    }

    pub(crate) fn share(
        &mut self,
        user: usize,
        place: Option<&ModelPath>,
        with: usize,
        permission: Permission,
    ) -> Result<(), Refused> {
        let place = self.owned(user, place)?;
        if with == user {
            return Err(Refused::InvalidRequest);
        }
        let node = self.nodes.get_mut(&place).expect("it was reached");
        node.grants.insert(with, permission);
        node.implicit = false;
        Ok(())
    }

    pub(crate) fn unshare(&mut self, user: usize, place: Option<&ModelPath>, with: usize) -> Result<(), Refused> {
        let place = self.owned(user, place)?;
        let grants = &mut self.nodes.get_mut(&place).expect("it was reached").grants;
        grants.remove(&with).ok_or(Refused::NotFound)?;
        Ok(())
    }

    /// Whether a user may change a group's members. User 0 is the admin.
    fn manages(&self, user: usize, group: usize) -> Result<bool, Refused> {
        match self.members.get(&(group, user)) {
            _ if user == 0 => Ok(true),
            Some(manager) => Ok(*manager),
            None => Err(Refused::NotFound),
        }
    }

    pub(crate) fn join_group(
        &mut self,
        user: usize,
        group: usize,
        member: usize,
        manager: bool,
    ) -> Result<(), Refused> {
        if !self.manages(user, group)? {
            return Err(Refused::Forbidden);
        }
        self.members.insert((group, member), manager);
        Ok(())
    }

    pub(crate) fn leave_group(&mut self, user: usize, group: usize, member: usize) -> Result<(), Refused> {
        if !self.manages(user, group)? && user != member {
            return Err(Refused::Forbidden);
        }
        self.members.remove(&(group, member)).ok_or(Refused::NotFound)?;
        Ok(())
    }

    pub(crate) fn leave_share(&mut self, user: usize, place: Option<&ModelPath>) -> Result<(), Refused> {
        let (place, _) = self.resolve(user, place)?;
        let grants = &mut self.nodes.get_mut(&place).expect("it was reached").grants;
        grants.remove(&user).ok_or(Refused::NotFound)?;
        self.end_void_lock(&place);
        Ok(())
    }

    pub(crate) fn expire(&mut self) {
        let now = self.now;
        let trashed = self.trash.iter_mut().flat_map(|trashed| trashed.nodes.iter_mut().map(|(_, node)| node));
        for node in self.nodes.values_mut().chain(trashed) {
            node.lock = node.lock.take().filter(|lock| lock.deadline > now);
            node.old.retain(|_, (_, expires_at)| *expires_at > now);
        }
        self.trash.retain(|trashed| trashed.expires_at > now);
        self.end_uploads();
    }

    pub(crate) fn by_id(&self, id: u64) -> Option<&ModelPath> {
        self.nodes.iter().find(|(_, node)| node.id == Some(id)).map(|(place, _)| place)
    }
}
