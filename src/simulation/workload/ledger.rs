//! The records that the clients share: the histories, the contents, and the state of each tree according to responses.

use std::collections::BTreeMap;

use super::content::GeneratedContents;
use crate::world::{self, CounterGroup};
use ringmaster_history::operation::{
    CallOutcome, EventTime, ModelCall, ModelETag, ModelPath, ModelReply, ObservedItem, RecordedOperation, Token, User,
};
use ringmaster_history::{OperationHistory, TreeRules};

/// The maximum number of changes of one tree whose outcome the clients leave unknown by choice. Each can double the
/// search.
const MAX_UNKNOWN: u32 = 5;

#[derive(Default)]
pub(super) struct WorkloadLedger {
    pub contents: GeneratedContents,
    /// By the number of the owner.
    pub trees: Vec<TreeLedger>,
    /// The text of each lock token.
    pub tokens: BTreeMap<Token, String>,
    /// The list of parts that was sent for each multipart upload, by the upload's id.
    pub part_lists: BTreeMap<String, serde_json::Value>,
    pub logins: u32,
    last_number: u32,
    counter_names: BTreeMap<[&'static str; 2], &'static str>,
}

/// The history and the last known state of one tree. The state may be out of date: it only helps the clients to choose
/// operations that are likely to succeed.
pub(super) struct TreeLedger {
    pub history: OperationHistory,
    pub files: BTreeMap<ModelPath, ModelETag>,
    /// The latest locks, whether they have ended or not.
    pub locks: Vec<(Token, User, ModelPath)>,
    pub trash: Vec<u64>,
    pub shares: Vec<(ModelPath, User)>,
    unknown: u32,
}

impl WorkloadLedger {
    /// A number that was not returned before.
    pub(super) const fn number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn now(&mut self) -> EventTime {
        EventTime { time: world::now(), order: self.number() }
    }

    pub(super) fn count(&mut self, kind: &'static str, outcome: &'static str) {
        // A process runs one seed, and there are few names.
        let name = self.counter_names.entry([kind, outcome]).or_insert_with(|| format!("{kind}: {outcome}").leak());
        world::count(CounterGroup::Operation, name);
    }
}

impl TreeLedger {
    pub(super) fn new(rules: TreeRules) -> Self {
        let (files, locks, trash, shares) = Default::default();
        Self { history: OperationHistory { rules, operations: Vec::new() }, files, locks, trash, shares, unknown: 0 }
    }

    /// Whether a client may risk another change whose outcome it will never learn.
    pub(super) const fn allows_unknown(&self) -> bool {
        self.unknown < MAX_UNKNOWN
    }

    pub(super) fn record(&mut self, operation: RecordedOperation) {
        match &operation.outcome {
            CallOutcome::Success(reply) => self.learn(&operation, reply),
            CallOutcome::Unknown => self.unknown += u32::from(operation.call.is_change()),
            CallOutcome::Refused(_) | CallOutcome::NoEffect => {}
        }
        self.history.operations.push(operation);
    }

    fn learn(&mut self, operation: &RecordedOperation, reply: &ModelReply) {
        match operation.call {
            ModelCall::Delete { target, permanently, .. } => {
                self.trash.extend(self.files.get(&target.path).filter(|_| !permanently).map(|etag| etag.id));
                self.files.retain(|path, _| !target.path.contains(*path));
            }
            ModelCall::Move { from, to } => {
                let moved = |path: ModelPath| ModelPath { folder: to.folder, file: to.file.or(path.file) };
                let new_path = |path| if from.path.contains(path) { moved(path) } else { path };
                self.files = self.files.iter().map(|(path, etag)| (new_path(*path), *etag)).collect();
            }
            ModelCall::RestoreTrashed { id, .. } | ModelCall::EmptyTrash(Some(id)) => {
                self.trash.retain(|other| *other != id)
            }
            ModelCall::Lock { path, token, .. } => {
                self.locks.drain(..self.locks.len().saturating_sub(2));
                self.locks.push((token, operation.user, path));
            }
            ModelCall::Share(path, user, _) => self.shares.push((path, user)),
            ModelCall::Unshare(path, user) => self.shares.retain(|share| *share != (path, user)),
            ModelCall::Read(_, Some(_)) => return,
            _ => {}
        }
        match reply {
            ModelReply::Item(seen) => self.see(seen),
            ModelReply::Items(listed) => listed.iter().for_each(|seen| self.see(seen)),
            ModelReply::Trash(listed) => self.trash = listed.iter().map(|(id, _)| *id).collect(),
            _ => {}
        }
    }

    fn see(&mut self, seen: &ObservedItem) {
        self.files.extend(seen.version.map(|(version, _)| (seen.path, ModelETag { id: seen.id, version })));
    }
}
