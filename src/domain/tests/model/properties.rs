//! User-defined properties in the reference model.

use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{Command, RejectionKind, command, query};

use crate::model::acts::{Said, Step};
use crate::model::reference::{IfMatch, Model, Place, Proof};
use crate::model::stage::{Stage, Verdict, path, user_id, username};

/// Maximum total size of one entry's property names and values.
const MAX_BYTES: usize = 64 * 1024;

impl Said {
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (String, String)> {
        self.set.iter().map(|(name, length)| (name.to_string(), "v".repeat(*length)))
    }
}

impl Model {
    fn say(
        &mut self,
        user: usize,
        place: Option<&Place>,
        said: &Said,
        proof: Proof,
        condition: IfMatch,
    ) -> Result<(), RejectionKind> {
        let place = place.filter(|place| self.nodes.contains_key(place)).ok_or(RejectionKind::NotFound)?.clone();
        let access = self.access(user, &place).ok_or(RejectionKind::NotFound)?;
        if access < ringmaster_domain::response::Access::Write {
            return Err(RejectionKind::Forbidden);
        }
        let mut names: Vec<char> = said.set.iter().map(|(name, _)| *name).chain(said.remove.iter().copied()).collect();
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        let bytes: usize = said.pairs().map(|(name, value)| name.len() + value.len()).sum();
        if all == 0 || names.len() < all || bytes > MAX_BYTES {
            return Err(RejectionKind::InvalidRequest);
        }
        self.unlocked(&place, user, proof)?;
        if condition == Some(false) {
            return Err(RejectionKind::VersionConflict);
        }
        let mut properties = self.nodes[&place].properties.clone();
        for name in &said.remove {
            properties.remove(&name.to_string());
        }
        properties.extend(said.pairs());
        if properties.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_BYTES {
            return Err(RejectionKind::InvalidRequest);
        }
        self.end_void_lock(&place);
        let node = self.nodes.get_mut(&place).expect("it is there");
        (node.properties, node.implicit) = (properties, false);
        Ok(())
    }
}

impl Stage {
    pub(crate) fn cue_properties(
        &mut self,
        step: &Step,
        (file, place): (FileRef, Option<Place>),
        said: &Said,
    ) -> (Command, Verdict) {
        let (lock, proof) = self.token(&said.token);
        let (precondition, matches) = self.condition(said.condition, place.as_ref());
        let verdict = self.model.say(step.user, place.as_ref(), said, proof, matches);
        let set = said.pairs().map(|(name, value)| Property { name, value }).collect();
        let remove = said.remove.iter().map(char::to_string).collect();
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
