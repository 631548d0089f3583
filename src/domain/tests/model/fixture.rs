//! Runs each step on both the state machine and the model, and compares the results.

use std::collections::BTreeMap;

use ringmaster_domain::response::Outcome;
use ringmaster_domain::terms::{
    Etag, FileRef, LockProof, NewContent, NewLock, Operation, Policy, Precondition, Receipt,
};
use ringmaster_domain::{
    BlobId, ClusterId, ClusterTime, Command, CommandResult, CopyId, Depth, Epoch, Fence, FileId, MemoryStore, Proposal,
    RejectionKind, ServerId, Sha256, StampedProposal, Version, WallTime, apply, command, query,
};

use crate::model::actions::{Action, Condition, Copies, GROUPS, Step, Target, Token, USERS};
use crate::model::comparison::{effects, visible_result};
pub(crate) use crate::model::names::{name, path, path_ref, user_id, username};
use crate::model::reference::{Model, ModelPath, Proof, TRASH_MS, VERSIONS_KEEP, VERSIONS_MS};

const OPERATION_TTL_MS: u64 = 6000;
const RECEIPT_TTL_MS: u64 = 1000;
/// The cluster time at which a sequence starts.
const START: u64 = 10_000;

pub(crate) struct Fixture {
    pub(crate) store: MemoryStore,
    pub(crate) model: Model,
    pub(crate) log: Vec<StampedProposal>,
    seen: Vec<u64>,
    /// The user and fence of each granted lock.
    tokens: Vec<(usize, u64)>,
    pub(crate) operations: BTreeMap<(usize, usize), RecordedOperation>,
    blobs: u128,
    pub(crate) copies: u32,
}

/// An operation's fingerprint, result, expiry time and command.
type RecordedOperation = (u8, CommandResult, u64, Command);

/// Whether an idempotency key stands for one that a node generated.
const fn is_node_generated(key: usize) -> bool {
    key % 2 == 1
}

/// The expiry time of a node-generated key, which is the same for every retry.
fn key_expiry(key: usize, known: Option<&RecordedOperation>, now: u64) -> Option<ClusterTime> {
    is_node_generated(key)
        .then(|| ClusterTime(known.map_or(now + OPERATION_TTL_MS, |(_, _, expires_at, _)| *expires_at)))
}

/// The model's prediction for an action: a rejection, or the expected path of a `Stat` and fence of a lock, if any.
pub(crate) type ExpectedResult = Result<(Option<ModelPath>, Option<u64>), RejectionKind>;

fn secret(fence: u64) -> Sha256 {
    let mut bytes = [7; 32];
    bytes[..8].copy_from_slice(&fence.to_be_bytes());
    Sha256(bytes)
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let mut fixture = Self {
            store: MemoryStore::new(),
            model: Model::new(USERS),
            log: Vec::new(),
            seen: Vec::new(),
            tokens: Vec::new(),
            operations: BTreeMap::new(),
            blobs: 0,
            copies: 2,
        };
        fixture.model.now = START;
        let bootstrap = Command::Bootstrap(command::Bootstrap {
            cluster_id: ClusterId(1),
            name: "model".to_owned(),
            policy: policy(2),
        });
        fixture.run(bootstrap).expect("the policy is valid");
        for user in 0..USERS {
            let signup =
                Command::Signup(command::Signup { username: username(user), password_hash: "hash".to_owned() });
            fixture.run(signup).expect("the name is free");
        }
        for group in USERS..USERS + GROUPS {
            fixture.run(command::AddGroup { user: user_id(0), name: name(group) }.into()).expect("the name is free");
        }
        for name in 0..2 {
            fixture.server(name).expect("a server may register");
        }
        fixture
    }

    /// Proposes a command without comparing its result with the model.
    pub(crate) fn run(&mut self, command: Command) -> CommandResult {
        self.propose(Proposal::new(command))
    }

    fn propose(&mut self, proposal: Proposal) -> CommandResult {
        let stamped = StampedProposal { at: ClusterTime(self.model.now), wall: WallTime(self.model.now + 5), proposal };
        self.log.push(stamped.clone());
        assert!(self.log.len() < 10_000, "a job finds no end");
        let before = self.store.clone();
        let result = apply(&mut self.store, self.log.len() as u64, &stamped).expect("no fault in memory");
        // Starting a sweep advances the clock.
        self.model.now = self.model.now.max(query::cluster_time(&self.store).expect("no fault in memory").0);
        assert!(result.is_ok() || effects(&before).eq(effects(&self.store)), "{stamped:?} was refused and took effect");
        result
    }

    pub(crate) fn target(&self, target: &Target) -> (FileRef, Option<ModelPath>) {
        match target {
            Target::Path { owner, names } => (FileRef::Path(path_ref(*owner, names)), Some((*owner, names.clone()))),
            Target::Seen(pick) => {
                let id = self.seen.get(pick % self.seen.len().max(1)).copied().unwrap_or(999);
                (FileRef::Id(FileId(id)), self.model.by_id(id).cloned())
            }
        }
    }

    pub(crate) fn token(&self, token: &Token) -> (Option<LockProof>, Proof) {
        let given = |(_, fence): &(usize, u64)| {
            (Some(LockProof { fence: Fence(*fence), mac_hash: secret(*fence) }), Some((*fence, true)))
        };
        match token {
            Token::None => (None, None),
            Token::Newest => self.tokens.last().map_or((None, None), given),
            Token::Any(pick) => self.tokens.get(pick % self.tokens.len().max(1)).map_or((None, None), given),
            Token::Forged(fence) => {
                (Some(LockProof { fence: Fence(*fence), mac_hash: secret(1 << 60) }), Some((*fence, false)))
            }
        }
    }

    pub(crate) fn condition(
        &self,
        condition: Condition,
        place: Option<&ModelPath>,
    ) -> (Option<Precondition>, Option<bool>) {
        let node = place.and_then(|place| self.model.nodes.get(place));
        match condition {
            Condition::None => (None, None),
            Condition::Exists => (Some(Precondition { exists: true, one_of: Vec::new() }), None),
            Condition::Version(right) => {
                let known = node.and_then(|node| Some((node.id?, node.version?)));
                let right = right && known.is_some();
                let (id, version) = known.unwrap_or((1, 1));
                let version = if right { version } else { version + 1 };
                let etag = Etag { file_id: FileId(id), version: Version(version) };
                (Some(Precondition { exists: false, one_of: vec![etag] }), Some(right))
            }
        }
    }

    /// A commit's content, and whether its copies are good.
    pub(crate) fn content(&mut self, copies: Copies) -> (NewContent, bool) {
        let ring = query::ring(&self.store).expect("no fault in memory");
        let mut chosen: Vec<_> = ring.servers.iter().filter(|server| server.is_eligible()).collect();
        let turn = self.log.len() % chosen.len().max(1);
        chosen.rotate_left(turn);
        chosen.truncate(self.copies as usize);
        let mut good = !chosen.is_empty();
        let blob = match copies {
            Copies::UsedBlob if self.blobs > 0 => 1,
            _ => {
                self.blobs += 1;
                self.blobs
            }
        };
        // The model does not track whether the first blob is still referenced on these servers.
        good &= !matches!(copies, Copies::WrongEpoch | Copies::TooOld);
        let age = if matches!(copies, Copies::TooOld) { RECEIPT_TTL_MS + 1 } else { RECEIPT_TTL_MS };
        let mut receipts: Vec<_> = chosen
            .iter()
            .map(|server| Receipt {
                server_id: server.server_id,
                epoch: Epoch(server.epoch.0 + u64::from(matches!(copies, Copies::WrongEpoch))),
                copy_id: CopyId(self.log.len() as u128),
                received_at: ClusterTime(self.model.now - age),
            })
            .collect();
        if receipts.is_empty() {
            receipts.push(Receipt {
                server_id: ServerId(99),
                epoch: Epoch(1),
                copy_id: CopyId(1),
                received_at: ClusterTime(self.model.now),
            });
        }
        let content = NewContent {
            blob_id: BlobId(blob),
            size: self.log.len() as u64,
            sha256: secret(self.log.len() as u64),
            content_type: "text/plain".to_owned(),
            receipts,
            attributes: None,
        };
        (content, good)
    }

    /// Runs one step, and panics if the state machine and the model disagree.
    pub(crate) fn step(&mut self, step: &Step) {
        let step = &self.as_sender(step);
        self.prepare_schema(step);
        self.model.revoke_locks();
        let before = self.model.clone();
        // A step with an operation also presents the most recent lock tokens.
        let last = self.tokens.iter().rev().take(8).map(|(_, fence)| *fence);
        let fences: Vec<u64> =
            last.filter(|it| step.operation.is_some() && before.may_present(step.user, *it)).collect();
        self.model.presented_fences = fences.clone();
        let (command, verdict) = match self.prepare_command(step) {
            Some(both) => both,
            None => return,
        };
        // Equal fingerprints must belong to equal requests.
        let first = step.operation.and_then(|(key, fingerprint)| {
            let known = self.operations.get(&(step.user, key))?;
            (known.0 == fingerprint).then(|| known.3.clone())
        });
        let command = first.unwrap_or(command);
        let request = command.clone();
        let proposal = Proposal {
            operation: step.operation.map(|(key, fingerprint)| Operation {
                user: user_id(step.user),
                id: format!("key{key}"),
                fingerprint: Sha256([fingerprint; 32]),
                until: key_expiry(key, self.operations.get(&(step.user, key)), self.model.now),
                keeps_parents: step.keeps_parents,
                from: String::new(),
                shown: fences
                    .iter()
                    .map(|fence| LockProof { fence: Fence(*fence), mac_hash: secret(*fence) })
                    .collect(),
            }),
            key: None,
            session: None,
            permit: None,
            client: None,
            command,
        };
        let result = self.propose(proposal);
        if let Some((key, fingerprint)) = step.operation {
            if let Some((known_fingerprint, known, expires_at, _)) = self.operations.get(&(step.user, key)) {
                self.model = before;
                match known_fingerprint == &fingerprint {
                    _ if is_node_generated(key) && *expires_at <= self.model.now => {
                        let kind = result.as_ref().map_err(|rejection| rejection.kind);
                        assert_eq!(kind, Err(RejectionKind::OutcomeUnknown), "a name has run out");
                    }
                    true => assert_eq!(
                        visible_result(result),
                        visible_result(known.clone()),
                        "an operation was answered otherwise"
                    ),
                    false => {
                        let kind = result.as_ref().map_err(|rejection| rejection.kind);
                        let wanted = Err(RejectionKind::IdempotencyKeyReused);
                        assert_eq!(kind, wanted, "an operation was answered otherwise");
                    }
                }
                return;
            }
            if result.as_ref().err().is_none_or(|rejection| rejection.kind.is_final()) {
                let expires_at = self.model.now + OPERATION_TTL_MS;
                self.operations.insert((step.user, key), (fingerprint, result.clone(), expires_at, request));
            }
        }
        self.compare(step, before, result, verdict);
    }

    fn compare(&mut self, step: &Step, before: Model, result: CommandResult, verdict: ExpectedResult) {
        match (result, verdict) {
            // The model does not know whether the reused blob is still referenced, so it accepts this rejection.
            (Err(rejection), Ok(_)) if rejection.kind == RejectionKind::StaleReceipt && step.uses_old_blob() => {
                self.model = before
            }
            (Err(rejection), Err(kind)) if rejection.kind == kind => {}
            (Ok(outcome), Ok((place, fence))) => {
                if let Outcome::Locked { fence: given, .. } = outcome {
                    assert_eq!(Some(given.0), fence, "{step:?}");
                    self.tokens.push((step.user, given.0));
                }
                if let Outcome::Upload { upload_id, offset, .. } = outcome {
                    self.assert_offset(upload_id, offset);
                }
                if let Outcome::Stat(stat) = outcome {
                    let place = place.expect("a stat has a place");
                    assert_eq!((&stat.owner, stat.path.components()), (&username(place.0), &place.1[..]), "{step:?}");
                    assert_eq!(Some(stat.access), self.model.access(step.user, &place), "{step:?}");
                    let node = self.model.nodes.get_mut(&place).expect("the model put it there");
                    node.id = Some(stat.file_id.0);
                    let reported = stat.content.map(|content| (content.version.0, content.size));
                    assert_eq!(reported, node.version.map(|version| (version, node.content)), "{step:?}");
                    let lock = self.model.active_lock(&place).map(|lock| lock.fence);
                    assert_eq!(stat.lock.map(|lock| lock.fence.0), lock, "{step:?}");
                    self.seen.push(stat.file_id.0);
                }
            }
            (result, verdict) => panic!("{step:?}: the state machine says {result:?}, the model {verdict:?}"),
        }
    }

    /// Builds a step's command and applies it to the model. Returns `None` if there is no result to compare.
    fn prepare_command(&mut self, step: &Step) -> Option<(Command, ExpectedResult)> {
        let user = user_id(step.user);
        let stat = |place: ModelPath| (Some(place), None);
        let stale = |good: bool, verdict: ExpectedResult| match verdict {
            Ok(_) if !good => Err(RejectionKind::StaleReceipt),
            verdict => verdict,
        };
        Some(match &step.act {
            Action::Mkdir { owner, names } => {
                let verdict = self.model.mkdir(step.user, &(*owner, names.clone())).map(stat);
                (Command::Mkdir(command::Mkdir { user, at: path_ref(*owner, names), keeps_nothing: false }), verdict)
            }
            Action::Write { owner, names, copies } => {
                let (content, good) = self.content(*copies);
                let place = (*owner, names.clone());
                let verdict = stale(good, self.model.may_put(step.user, &place).map(|()| stat(place.clone())));
                if verdict.is_ok() {
                    self.model.create(step.user, &place, Some(content.size)).expect("the place is free");
                }
                (Command::Write(command::Write::new(user, path_ref(*owner, names), content)), verdict)
            }
            Action::Update { target, token, condition, copies } => {
                let (content, good) = self.content(*copies);
                let (file, place) = self.target(target);
                let (lock, proof) = self.token(token);
                let (precondition, matches) = self.condition(*condition, place.as_ref());
                let allowed = self.model.may_update(step.user, place.as_ref(), proof, matches);
                let verdict = stale(good, allowed.map(stat));
                if let Ok((Some(place), _)) = &verdict {
                    self.model.supersede(place, content.size);
                }
                (Command::Update(command::Update { user, file, content, precondition, lock }), verdict)
            }
            Action::Move { target, owner, names, token } => {
                let (from, place) = self.target(target);
                let (lock, proof) = self.token(token);
                let to = (*owner, names.clone());
                let verdict = self.model.relocate(step.user, place.as_ref(), &to, proof).map(stat);
                (
                    Command::Move(command::Move { lock, ..command::Move::new(user, from, path_ref(*owner, names)) }),
                    verdict,
                )
            }
            Action::Copy { target, owner, names } => {
                let (from, place) = self.target(target);
                let verdict = self.model.copy(step.user, place.as_ref(), &(*owner, names.clone())).map(stat);
                (Command::CopyFile(command::CopyFile::new(user, from, path_ref(*owner, names))), verdict)
            }
            Action::RestoreVersion { target, by, token, condition } => {
                let (file, place) = self.target(target);
                let (lock, proof) = self.token(token);
                let (precondition, matches) = self.condition(*condition, place.as_ref());
                let node = place.as_ref().and_then(|place| self.model.nodes.get(place));
                let current = node.and_then(|node| node.version).unwrap_or(1);
                let version = Version(current.saturating_sub(*by));
                let allowed = self.model.may_update(step.user, place.as_ref(), proof, matches);
                let verdict = allowed.and_then(|place| Ok((self.model.older_content(&place, *by)?, place)));
                if let Ok((content, place)) = &verdict {
                    self.model.supersede(place, *content);
                }
                let command = command::RestoreVersion { user, file, version, precondition, lock };
                (command.into(), verdict.map(|(_, place)| stat(place)))
            }
            Action::RestoreTrashed { seen, names } => {
                let id = self.seen.get(seen % self.seen.len().max(1)).copied().unwrap_or(999);
                let verdict = self.model.restore_trashed(step.user, id, names.as_ref()).map(stat);
                let to = names.as_ref().map(path);
                (command::RestoreTrashed { user, file_id: FileId(id), to }.into(), verdict)
            }
            Action::EmptyTrash { seen } => {
                let id = seen.map(|seen| self.seen.get(seen % self.seen.len().max(1)).copied().unwrap_or(999));
                let verdict = self.model.empty_trash(step.user, id).map(|()| (None, None));
                (command::EmptyTrash { user, file_id: id.map(FileId) }.into(), verdict)
            }
            Action::Delete { target, recursive, token, condition, permanently } => {
                let (file, place) = self.target(target);
                let (lock, proof) = self.token(token);
                let (precondition, matches) = self.condition(*condition, place.as_ref());
                let verdict = self.model.delete(step.user, place.as_ref(), *recursive, proof, matches, *permanently);
                let command = Command::Delete(command::Delete {
                    user,
                    file,
                    recursive: *recursive,
                    precondition,
                    lock,
                    permanently: *permanently,
                    break_locks: false,
                });
                (command, verdict.map(|()| (None, None)))
            }
            Action::Folder(act) => self.prepare_folder_command(step.user, act),
            Action::SetProperties { target, change } => {
                self.prepare_properties_command(step, self.target(target), change)
            }
            Action::SetRetention { target, values } => {
                let (directory, place) = self.target(target);
                let verdict = self.model.set_retention(step.user, place.as_ref(), *values).map(|()| (None, None));
                let (versions_keep, versions_ms, trash_ms) = *values;
                let command = command::SetRetention { user, directory, versions_keep, versions_ms, trash_ms };
                (command.into(), verdict)
            }
            Action::Share { target, with, permission } => {
                let (file, place) = self.target(target);
                let verdict = self.model.share(step.user, place.as_ref(), *with, *permission);
                let command = Command::Share(command::Share { user, file, with: name(*with), permission: *permission });
                (command, verdict.map(|()| (None, None)))
            }
            Action::Unshare { target, with } => {
                let (file, place) = self.target(target);
                let verdict = self.model.unshare(step.user, place.as_ref(), *with);
                (Command::Unshare(command::Unshare { user, file, with: name(*with) }), verdict.map(|()| (None, None)))
            }
            Action::LeaveShare { target } => {
                let (file, place) = self.target(target);
                let verdict = self.model.leave_share(step.user, place.as_ref());
                (Command::LeaveShare(command::LeaveShare { user, file, group: None }), verdict.map(|()| (None, None)))
            }
            Action::JoinGroup { group, member, manager } => {
                let verdict = self.model.join_group(step.user, *group, *member, *manager);
                let (group, username) = (name(*group), username(*member));
                let command = command::SetGroupMember { user, group, username, manager: *manager };
                (command.into(), verdict.map(|()| (None, None)))
            }
            Action::LeaveGroup { group, member } => {
                let verdict = self.model.leave_group(step.user, *group, *member);
                let (group, username) = (name(*group), username(*member));
                (command::DropGroupMember { user, group, username }.into(), verdict.map(|()| (None, None)))
            }
            Action::Lock { target, ttl_ms, deep } => {
                let (file, place) = self.target(target);
                let mac_hash = secret(self.model.fence + 1);
                let verdict = self.model.lock(step.user, place.as_ref(), *ttl_ms, *deep);
                let depth = if *deep { Depth::Infinity } else { Depth::Zero };
                let lock = NewLock { depth, ..NewLock::plain(*ttl_ms, mac_hash) };
                let command = Command::Lock(command::Lock { user, file, lock });
                (command, verdict.map(|fence| (None, Some(fence))))
            }
            Action::Renew { token, ttl_ms } => {
                let (Some(lock), proof) = self.token(token) else { return None };
                let verdict = self.model.renew(step.user, proof, *ttl_ms);
                (
                    Command::Renew(command::Renew { user, lock, ttl_ms: *ttl_ms }),
                    verdict.map(|fence| (None, Some(fence))),
                )
            }
            Action::BreakLock { target } => {
                let (file, place) = self.target(target);
                let verdict = self.model.break_lock(step.user, place.as_ref()).map(|()| (None, None));
                (command::BreakLock { user, file }.into(), verdict)
            }
            Action::Unlock { token } => {
                let (Some(lock), proof) = self.token(token) else { return None };
                let verdict = self.model.unlock(step.user, proof);
                (Command::Unlock(command::Unlock { user, lock }), verdict.map(|()| (None, None)))
            }
            Action::Begin { aim } => self.begin(step.user, aim),
            Action::BeginAgain { sent } => return self.begin_again(step.user, *sent),
            Action::Add { sent, extents, tail, right, copies } => {
                return self.add(step.user, *sent, (extents, *tail), *right, *copies);
            }
            Action::AddAgain { sent } => return self.add_again(step.user, *sent),
            Action::Finish { sent, aim, losses_current, size_matches } => {
                self.finish(step.user, *sent, aim.as_ref(), (*losses_current, *size_matches))
            }
            Action::Abort { sent } => self.abort(step.user, *sent),
            Action::Parts(act) => return self.part_act(step.user, act),
            job => {
                self.job(job);
                return None;
            }
        })
    }
}

pub(crate) fn policy(copies: u32) -> Policy {
    Policy {
        copies,
        operation_ttl_ms: OPERATION_TTL_MS,
        receipt_ttl_ms: RECEIPT_TTL_MS,
        versions_keep: VERSIONS_KEEP,
        versions_ms: VERSIONS_MS,
        trash_ms: TRASH_MS,
        ..Policy::default()
    }
}
