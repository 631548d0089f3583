//! User-defined properties in the reference model.

use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{Command, RejectionKind, command, query};

use crate::model::actions::{PropertyChange, Step};
use crate::model::fixture::{ExpectedResult, Fixture, path, user_id, username};
use crate::model::reference::{IfMatch, Model, ModelPath, Proof};

/// Maximum total size of one entry's property names and values.
const MAX_BYTES: usize = 64 * 1024;

impl PropertyChange {
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (String, String)> {
        self.set.iter().map(|(name, length)| (name.to_string(), "v".repeat(*length)))
    }
}

impl Model {
    fn set_properties(
        &mut self,
        user: usize,
        place: Option<&ModelPath>,
        change: &PropertyChange,
        proof: Proof,
        condition: IfMatch,
    ) -> Result<(), RejectionKind> {
        let place = place.filter(|place| self.nodes.contains_key(place)).ok_or(RejectionKind::NotFound)?.clone();
        let access = self.access(user, &place).ok_or(RejectionKind::NotFound)?;
        if access < ringmaster_domain::response::AccessLevel::Write {
            return Err(RejectionKind::Forbidden);
        }
        let mut names: Vec<char> =
            change.set.iter().map(|(name, _)| *name).chain(change.remove.iter().copied()).collect();
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        let bytes: usize = change.pairs().map(|(name, value)| name.len() + value.len()).sum();
        if all == 0 || names.len() < all || bytes > MAX_BYTES {
            return Err(RejectionKind::InvalidRequest);
        }
        self.check_unlocked(&place, user, proof)?;
        if condition == Some(false) {
            return Err(RejectionKind::VersionConflict);
        }
        let mut properties = self.nodes[&place].properties.clone();
        for name in &change.remove {
            properties.remove(&name.to_string());
        }
        properties.extend(change.pairs());
        if properties.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_BYTES {
            return Err(RejectionKind::InvalidRequest);
        }
        self.end_void_lock(&place);
        let node = self.nodes.get_mut(&place).expect("it is there");
        (node.properties, node.implicit) = (properties, false);
        Ok(())
    }
}

impl Fixture {
    pub(crate) fn prepare_properties_command(
        &mut self,
        step: &Step,
        (file, place): (FileRef, Option<ModelPath>),
        change: &PropertyChange,
    ) -> (Command, ExpectedResult) {
        let (lock, proof) = self.token(&change.token);
        let (precondition, matches) = self.condition(change.condition, place.as_ref());
        let verdict = self.model.set_properties(step.user, place.as_ref(), change, proof, matches);
        let set = change.pairs().map(|(name, value)| Property { name, value }).collect();
        let remove = change.remove.iter().map(char::to_string).collect();
        let command = command::SetProperties { user: user_id(step.user), file, set, remove, precondition, lock };
        (command.into(), verdict.map(|()| (None, None)))
    }

    /// Asserts that every entry has the same properties as in the model.
    pub(crate) fn assert_properties_as_modelled(&self) {
        for (place, node) in &self.model.nodes {
            let file = FileRef::Path(PathRef { owner: Some(username(place.0)), path: path(&place.1) });
            let found = query::properties(&self.store, user_id(place.0), &file).expect("no fault in memory");
            let found = found.expect("it is there").properties.into_iter();
            assert!(found.map(|one| (one.name, one.value)).eq(node.properties.clone()), "{place:?}");
        }
    }
}
