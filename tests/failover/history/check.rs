//! Passes the record of each folder to the linearizability checker, `ringmaster-history`, and checks the rules that
//! span folders: fences increase, and file ids are unique.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use ringmaster::protocol::problem::Code;
use ringmaster_history::operation::{
    self as model, Content, ModelCall, ModelETag, ModelPath, ModelReply, ModelTarget, ModelWriteMode, Token, User,
};
use ringmaster_history::{CLOCK_ROUNDING, LinearizabilityVerdict, ModelRetention, OperationHistory, TreeRules};

use super::{Act, Op, Outcome, Refusal, Seen, Tag};

/// All clients act as one user.
const OWNER: User = User(0);
const RULES: TreeRules = TreeRules {
    owner: OWNER,
    // The clients use neither old versions nor the trash.
    retention: ModelRetention { versions_keep: 0, versions: Duration::ZERO, trash: Duration::ZERO },
    refusal_order: &[Code::NotFound, Code::AlreadyExists, Code::Locked, Code::VersionConflict],
};
/// The token of a lock whose response was lost. No client can send it.
const LOST_TOKEN: Token = Token(u32::MAX);

/// The violations in a record: at most one for each folder, and one for each rule that spans folders. A folder on which
/// the search reaches its limit counts as a violation.
pub(crate) fn check(ops: &[Op]) -> Vec<String> {
    let mut translator = RecordTranslator::default();
    let mut folders: BTreeMap<u32, Vec<model::RecordedOperation>> = BTreeMap::new();
    for op in ops {
        folders.entry(op.place).or_default().push(translator.operation(op));
    }
    let violations = folders.into_iter().filter_map(|(folder, operations)| {
        let history = OperationHistory { rules: RULES, operations };
        match history.check() {
            LinearizabilityVerdict::Linearizable => None,
            LinearizabilityVerdict::Violated(explanation) => Some(format!("folder {folder}: {explanation}")),
            LinearizabilityVerdict::Undecided => {
                Some(format!("folder {folder} cannot be checked: the search reached its limit"))
            }
        }
    });
    violations.chain(fences(ops)).chain(ids(ops)).collect()
}

/// Translates recorded requests into operations on the checker's base folder.
#[derive(Default)]
struct RecordTranslator {
    contents: HashMap<Tag, Content>,
}

impl RecordTranslator {
    fn operation(&mut self, op: &Op) -> model::RecordedOperation {
        // Within one microsecond, invocations precede responses, which makes their operations concurrent.
        let moment = |micros, order| model::EventTime { time: Duration::from_micros(micros), order };
        let (invoked, returned) = (moment(op.invoked, 0), moment(op.returned, 1));
        let call = self.call(op);
        let outcome = self.outcome(call, &op.outcome);
        model::RecordedOperation { client: op.client, user: OWNER, session: None, call, invoked, returned, outcome }
    }

    fn call(&mut self, op: &Op) -> ModelCall {
        let token_of = |fence: u64| Token(fence.try_into().expect("a run takes few locks"));
        let target = |slot, fence: Option<u64>| ModelTarget { token: fence.map(token_of), ..path(slot).into() };
        // Real requests take time to commit, so a lock must last its whole period, with no allowance for rounding.
        let period = |micros| Duration::from_micros(micros) + CLOCK_ROUNDING;
        match op.act {
            Act::Write { slot, tag } => ModelCall::Write(target(slot, None), ModelWriteMode::Create, self.content(tag)),
            Act::Put { slot, tag } => {
                ModelCall::Write(target(slot, None), ModelWriteMode::CreateOrUpdate, self.content(tag))
            }
            Act::Update { slot, tag, if_match, token } => {
                let if_match = if_match.map(|(id, version)| ModelETag { id, version });
                ModelCall::Write(
                    ModelTarget { if_match, ..target(slot, token) },
                    ModelWriteMode::Update,
                    self.content(tag),
                )
            }
            Act::Delete { slot, token } => {
                ModelCall::Delete { target: target(slot, token), recursive: false, permanently: false }
            }
            Act::Move { from, to, token } => ModelCall::Move { from: target(from, token), to: path(to) },
            Act::Copy { from, to } => ModelCall::Copy { from: target(from, None), to: path(to), replace: false },
            Act::Lock { slot, ttl } => {
                let token = if let Outcome::Fence(fence) = op.outcome { token_of(fence) } else { LOST_TOKEN };
                ModelCall::Lock { path: path(slot), token, ttl: period(ttl), deep: false }
            }
            Act::Renew { token, ttl } => ModelCall::Renew(token_of(token), period(ttl)),
            Act::Unlock { token } => ModelCall::Unlock(token_of(token)),
            Act::Read { slot } => ModelCall::Read(path(slot), None),
            Act::Stat { slot } => ModelCall::Stat(path(slot)),
            Act::List => ModelCall::List(ModelPath::BASE),
        }
    }

    fn outcome(&mut self, call: ModelCall, outcome: &Outcome) -> model::CallOutcome {
        let described = match call {
            ModelCall::Write(ModelTarget { path, .. }, ..) | ModelCall::Read(path, _) | ModelCall::Stat(path) => path,
            ModelCall::Move { to, .. } | ModelCall::Copy { to, .. } => to,
            _ => ModelPath::BASE,
        };
        model::CallOutcome::Success(match *outcome {
            Outcome::File(file) => ModelReply::Item(self.item(described, file, None)),
            Outcome::Stat(file, fence) => ModelReply::Item(self.item(described, file, fence)),
            Outcome::Bytes(tag) => ModelReply::Content(self.content(tag)),
            Outcome::Listing(rows) => {
                let rows = rows.into_iter().enumerate().filter_map(|(slot, row)| Some((path(slot), row?)));
                ModelReply::Items(rows.map(|(path, (file, fence))| self.item(path, file, fence)).collect())
            }
            Outcome::Fence(fence) => ModelReply::Fence(fence),
            Outcome::Done => ModelReply::Done,
            // The real folder is created with its first file, whereas the checker's always exists.
            Outcome::Refused(Refusal::NotFound) if matches!(call, ModelCall::List(_)) => ModelReply::Items(Vec::new()),
            Outcome::Refused(Refusal::NotFound) => return model::CallOutcome::Refused(Code::NotFound),
            Outcome::Refused(Refusal::Exists) => return model::CallOutcome::Refused(Code::AlreadyExists),
            Outcome::Refused(Refusal::Locked) => return model::CallOutcome::Refused(Code::Locked),
            Outcome::Refused(Refusal::Conflict) => return model::CallOutcome::Refused(Code::VersionConflict),
            Outcome::NotDone => return model::CallOutcome::NoEffect,
            Outcome::Unknown => return model::CallOutcome::Unknown,
        })
    }

    fn item(&mut self, path: ModelPath, file: Seen, fence: Option<u64>) -> model::ObservedItem {
        let version = Some((file.version, self.content(file.tag)));
        model::ObservedItem { path, id: file.id, version, locked_by: fence.map(|_| OWNER), fence }
    }

    fn content(&mut self, tag: Tag) -> Content {
        let next = Content(self.contents.len() as u32);
        *self.contents.entry(tag).or_insert(next)
    }
}

const fn path(slot: usize) -> ModelPath {
    ModelPath { folder: None, file: Some(slot as u8) }
}

/// Fences only grow: that of a lock that was asked for after another was given is above it, on whatever file.
fn fences(ops: &[Op]) -> Option<String> {
    let given = |op: &&Op| matches!(op.act, Act::Lock { .. });
    let fence = |op: &Op| if let Outcome::Fence(fence) = op.outcome { Some(fence) } else { None };
    let mut asked: Vec<(&Op, u64)> = ops.iter().filter(given).filter_map(|op| Some((op, fence(op)?))).collect();
    let mut answered = asked.clone();
    asked.sort_by_key(|(op, _)| op.invoked);
    answered.sort_by_key(|(op, _)| op.returned);
    let mut answered = answered.into_iter().peekable();
    let mut highest: Option<(&Op, u64)> = None;
    for (op, fence) in asked {
        while let Some(earlier) = answered.next_if(|(earlier, _)| earlier.returned < op.invoked) {
            highest = highest.filter(|(_, fence)| *fence > earlier.1).or(Some(earlier));
        }
        if let Some((earlier, before)) = highest
            && before >= fence
        {
            return Some(format!(
                "a fence did not grow: {before} was given by {earlier:?}, and {fence} later by {op:?}"
            ));
        }
    }
    None
}

/// The id of a file is given once.
fn ids(ops: &[Op]) -> Option<String> {
    let mut made: HashMap<u64, &Op> = HashMap::new();
    for op in ops {
        if let (Act::Write { .. }, Outcome::File(seen)) = (&op.act, &op.outcome)
            && let Some(other) = made.insert(seen.id, op)
        {
            return Some(format!("file id {} was given twice: by {other:?} and by {op:?}", seen.id));
        }
    }
    None
}
