//! S3 folder objects, and the directories that exist only for their contents.

use proptest::prelude::*;

use ringmaster_domain::attributes::{NamedText, Tags};
use ringmaster_domain::query::ObjectListQuery;
use ringmaster_domain::response::AccessLevel;
use ringmaster_domain::rows::FolderMetadata;
use ringmaster_domain::terms::{FileRef, VersionChange};
use ringmaster_domain::{Command, ReadStore as _, RejectionKind, Schema, Table, command, query};

use crate::model::actions::{self, FolderAction, Step, USERS};
use crate::model::fixture::{ExpectedResult, Fixture, path_ref, user_id};
use crate::model::reference::{Model, ModelPath};

impl Model {
    fn is_directory(&self, place: &ModelPath) -> bool {
        self.nodes.get(place).is_some_and(|node| node.version.is_none())
    }

    fn may_change(&self, user: usize, place: &ModelPath) -> Result<(), RejectionKind> {
        if self.resolve(user, Some(place))?.1 < AccessLevel::Write {
            return Err(RejectionKind::Forbidden);
        }
        self.check_unlocked(place, user, None)
    }

    fn put_folder(
        &mut self,
        user: usize,
        place: &ModelPath,
        kind: &str,
        exists: Option<bool>,
    ) -> Result<(), RejectionKind> {
        let is_present = self.is_directory(place);
        if is_present { self.may_change(user, place) } else { self.may_put(user, place) }?;
        if exists.is_some_and(|exists| exists != (is_present && !self.nodes[place].implicit)) {
            return Err(RejectionKind::VersionConflict);
        }
        if !is_present {
            self.create(user, place, None)?;
        }
        self.end_void_lock(place);
        let node = self.nodes.get_mut(place).expect("it is there");
        (node.implicit, node.folder) = (false, (kind.to_owned(), None));
        Ok(())
    }

    fn tag_folder(&mut self, user: usize, place: Option<&ModelPath>, tag: Option<char>) -> Result<(), RejectionKind> {
        let (place, _) = self.resolve(user, place)?;
        if !self.is_directory(&place) || self.nodes[&place].implicit {
            return Err(RejectionKind::NotFound);
        }
        self.may_change(user, &place)?;
        self.end_void_lock(&place);
        self.nodes.get_mut(&place).expect("it is there").folder.1 = tag;
        Ok(())
    }

    fn delete_folder(&mut self, user: usize, place: Option<&ModelPath>) -> Result<(), RejectionKind> {
        let (place, _) = self.resolve(user, place)?;
        if !self.is_directory(&place) {
            return Err(RejectionKind::NotFound);
        }
        match self.delete(user, Some(&place), false, None, None, false) {
            Err(RejectionKind::NotEmpty) => {}
            deleted => return deleted,
        }
        self.check_unlocked(&place, user, None)?;
        self.end_void_lock(&place);
        let node = self.nodes.get_mut(&place).expect("it is there");
        (node.implicit, node.folder) = (true, Default::default());
        node.stays = !node.grants.is_empty()
            || !node.properties.is_empty()
            || node.lock.is_some()
            || node.retention != (None, None, None);
        Ok(())
    }
}

fn tags(tag: Option<char>) -> Vec<NamedText> {
    tag.map(|tag| NamedText { name: tag.to_string(), value: String::new() }).into_iter().collect()
}

impl Fixture {
    /// Raises the schema before the first step that needs it, so that a sequence runs under both schemas.
    pub(crate) fn prepare_schema(&mut self, step: &Step) {
        self.model.keeps_parents = step.keeps_parents && step.operation.is_some();
        let is_needed = self.model.keeps_parents || matches!(step.act, actions::Action::Folder(_));
        if is_needed && query::schema(&self.store).expect("no fault in memory") < Some(Schema::SECOND) {
            self.run(command::RaiseSchema { to: command::TargetSchema(Schema::SECOND) }.into())
                .expect("it is the next one");
            self.model.has_second_schema = true;
        }
    }

    pub(crate) fn prepare_folder_command(&mut self, actor: usize, act: &FolderAction) -> (Command, ExpectedResult) {
        let user = user_id(actor);
        match act {
            FolderAction::Put { owner, names, content_type, exists } => {
                let place = (*owner, names.clone());
                let verdict = self.model.put_folder(actor, &place, content_type, *exists);
                let metadata = FolderMetadata { content_type: (*content_type).to_owned(), attributes: None };
                let command = command::PutFolder { user, at: path_ref(*owner, names), metadata, exists: *exists };
                (command.into(), verdict.map(|()| (Some(place), None)))
            }
            FolderAction::Tag { target, tag } => {
                // The command takes only paths. An unknown id becomes a path that no sequence creates.
                let place = self.target(target).1.unwrap_or_else(|| (actor, vec!["absent".to_owned()]));
                let verdict = self.model.tag_folder(actor, Some(&place), *tag);
                let (at, change) = (path_ref(place.0, &place.1), VersionChange::Tags(Tags(tags(*tag))));
                let command = command::SetVersion { user, at, folder: true, version: None, change };
                (command.into(), verdict.map(|()| (None, None)))
            }
            FolderAction::Delete { target } => {
                let (directory, place) = self.target(target);
                let reached = self.model.resolve(actor, place.as_ref()).ok();
                // The model has no bucket names, and a share publishes a top-level directory only if its name is free.
                let found = reached.and_then(|(place, _)| {
                    let at = FileRef::Path(path_ref(place.0, &place.1));
                    query::stat(&self.store, user_id(place.0), &at).expect("no fault").ok()
                });
                let key = found.map(|stat| stat.file_id.0.to_be_bytes());
                let is_bucket =
                    key.is_some_and(|key| self.store.get(Table::Buckets, &key).expect("no fault").is_some());
                let verdict = match is_bucket {
                    true => Err(RejectionKind::InvalidRequest),
                    false => self.model.delete_folder(actor, place.as_ref()),
                };
                (
                    command::DeleteFolder { user, directory, modified_at: None, bypass_governance: false }.into(),
                    verdict.map(|()| (None, None)),
                )
            }
        }
    }

    /// S3 lists the files and explicit directories of the model, and each directory is implicit or has the modelled
    /// metadata.
    pub(crate) fn assert_objects_as_modelled(&self) {
        for user in 0..USERS {
            let mut keys = Vec::new();
            for (place, node) in self.model.nodes.iter().filter(|(place, _)| place.0 == user && !place.1.is_empty()) {
                if node.version.is_some() {
                    keys.push(place.1.join("/"));
                    continue;
                }
                let directory = FileRef::Path(path_ref(user, &place.1));
                let stat = query::stat(&self.store, user_id(user), &directory).expect("no fault in memory");
                assert_eq!(stat.map(|stat| stat.implicit).ok(), Some(node.implicit), "{place:?}");
                let found = query::folder(&self.store, user_id(user), &directory).expect("no fault in memory").ok();
                let found = found.map(|(_, found)| (found.content_type, found.attributes.unwrap_or_default().tags));
                let expected = (!node.implicit).then(|| (node.folder.0.clone(), tags(node.folder.1)));
                assert_eq!(found, expected, "{place:?}");
                keys.extend(expected.map(|_| place.1.join("/") + "/"));
            }
            keys.sort_unstable();
            let wanted = ObjectListQuery { limit: 1000, ..ObjectListQuery::default() };
            let page = query::objects(&self.store, user_id(user), &path_ref(user, &Vec::new()), &wanted);
            let page = page.expect("no fault in memory").expect("a root can be listed");
            assert_eq!(page.objects.into_iter().map(|object| object.key).collect::<Vec<_>>(), keys);
        }
    }
}

/// One user fills and empties a few directories, which the general sequences rarely do.
pub(crate) fn step_sequence() -> impl Strategy<Value = Vec<Step>> {
    use actions::{Action, Condition, Copies, Target, Token};
    let names = |max| proptest::collection::vec(prop_oneof![Just("a"), Just("b")].prop_map(str::to_owned), 1..=max);
    let target = move |max| names(max).prop_map(|names| Target::Path { owner: 0, names });
    let act = prop_oneof![
        4 => names(3).prop_map(|names| Action::Write { owner: 0, names, copies: Copies::Good }),
        8 => (target(3), any::<bool>()).prop_map(|(target, recursive)| {
            Action::Delete { target, recursive, token: Token::None, condition: Condition::None, permanently: false }
        }),
        2 => (target(3), names(3)).prop_map(|(target, names)| Action::Move { target, owner: 0, names, token: Token::None }),
        1 => (0..1000_usize).prop_map(|seen| Action::RestoreTrashed { seen, names: None }),
        1 => target(2).prop_map(|target| Action::Share { target, with: 1, permission: ringmaster_domain::Permission::Read }),
        1 => target(2).prop_map(|target| Action::SetRetention { target, values: (Some(1), None, None) }),
        3 => (names(2), any::<Option<bool>>())
            .prop_map(|(names, exists)| Action::Folder(FolderAction::Put { owner: 0, names, content_type: "a/b", exists })),
        1 => target(2).prop_map(|target| Action::Folder(FolderAction::Tag { target, tag: Some('t') })),
        4 => target(2).prop_map(|target| Action::Folder(FolderAction::Delete { target })),
    ];
    proptest::collection::vec((act, any::<bool>()), 1..60).prop_map(|steps| {
        let step = |(number, (act, keeps_parents)): (usize, (Action, bool))| Step {
            user: 0,
            act,
            operation: Some((2 * number, 0)),
            keeps_parents,
        };
        steps.into_iter().enumerate().map(step).collect()
    })
}
