//! The records that the clients share: the histories, the contents, and the state of each tree according to responses.

use std::collections::BTreeMap;

use super::content::Contents;
use crate::world::{self, Group};
use ringmaster_history::operation::{Call, ETag, Moment, Operation, Outcome, Path, Reply, Seen, Token, User};
use ringmaster_history::{History, Rules};

/// The maximum number of changes of one tree whose outcome the clients leave unknown by choice. Each can double the
/// search.
const MOST_UNKNOWN: u32 = 5;

#[derive(Default)]
pub(super) struct Ledger {
    pub contents: Contents,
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
    pub history: History,
    pub files: BTreeMap<Path, ETag>,
    /// The latest locks, whether they have ended or not.
    pub locks: Vec<(Token, User, Path)>,
    pub trash: Vec<u64>,
    pub shares: Vec<(Path, User)>,
    unknown: u32,
}

impl Ledger {
    /// A number that was not returned before.
    pub(super) const fn number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn now(&mut self) -> Moment {
        Moment { time: world::now(), order: self.number() }
    }

    pub(super) fn count(&mut self, kind: &'static str, outcome: &'static str) {
        // A process runs one seed, and there are few names.
        let name = self.counter_names.entry([kind, outcome]).or_insert_with(|| format!("{kind}: {outcome}").leak());
        world::count(Group::Operation, name);
    }
}

impl TreeLedger {
    pub(super) fn new(rules: Rules) -> Self {
        let (files, locks, trash, shares) = Default::default();
        Self { history: History { rules, operations: Vec::new() }, files, locks, trash, shares, unknown: 0 }
    }

    /// Whether a client may risk another change whose outcome it will never learn.
    pub(super) const fn allows_unknown(&self) -> bool {
        self.unknown < MOST_UNKNOWN
    }

    pub(super) fn record(&mut self, operation: Operation) {
        match &operation.outcome {
            Outcome::Success(reply) => self.learn(&operation, reply),
            Outcome::Unknown => self.unknown += u32::from(operation.call.is_change()),
            Outcome::Refused(_) | Outcome::NoEffect => {}
        }
        self.history.operations.push(operation);
    }

    fn learn(&mut self, operation: &Operation, reply: &Reply) {
        match operation.call {
            Call::Delete { target, permanently, .. } => {
                self.trash.extend(self.files.get(&target.path).filter(|_| !permanently).map(|etag| etag.id));
                self.files.retain(|path, _| !target.path.contains(*path));
            }
            Call::Move { from, to } => {
                let moved = |path: Path| Path { folder: to.folder, file: to.file.or(path.file) };
                let new_path = |path| if from.path.contains(path) { moved(path) } else { path };
                self.files = self.files.iter().map(|(path, etag)| (new_path(*path), *etag)).collect();
            }
            Call::RestoreTrashed { id, .. } | Call::EmptyTrash(Some(id)) => self.trash.retain(|other| *other != id),
            Call::Lock { path, token, .. } => {
                self.locks.drain(..self.locks.len().saturating_sub(2));
                self.locks.push((token, operation.user, path));
            }
            Call::Share(path, user, _) => self.shares.push((path, user)),
            Call::Unshare(path, user) => self.shares.retain(|share| *share != (path, user)),
            Call::Read(_, Some(_)) => return,
            _ => {}
        }
        match reply {
            Reply::Item(seen) => self.see(seen),
            Reply::Items(listed) => listed.iter().for_each(|seen| self.see(seen)),
            Reply::Trash(listed) => self.trash = listed.iter().map(|(id, _)| *id).collect(),
            _ => {}
        }
    }

    fn see(&mut self, seen: &Seen) {
        self.files.extend(seen.version.map(|(version, _)| (seen.path, ETag { id: seen.id, version })));
    }
}
