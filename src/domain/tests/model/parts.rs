//! Multipart uploads: their model, and the commands for their actions.

use std::collections::BTreeMap;

use proptest::prelude::*;
use ringmaster_domain::query::{self, UploadStat};
use ringmaster_domain::terms::{NewContent, NewPiece, UploadPurpose};
use ringmaster_domain::{Command, ContentId, RejectionKind, Sha256, command};

use crate::model::actions::{self, Copies, Step, UploadTarget, aim};
use crate::model::fixture::{ExpectedResult, Fixture, user_id};
use crate::model::reference::Model;
use crate::model::uploads::ModelTarget;

const IDLE_MS: u64 = 40_000;
/// A completion expires after a day.
pub(crate) const COMPLETION_TTL_MS: u64 = 24 * 60 * 60 * 1000;
const FIRST_ID: u128 = 1 << 101;

#[derive(Clone, Debug)]
pub(crate) enum PartAction {
    /// Begins an upload, usually in the user's own tree.
    Begin {
        aim: UploadTarget,
        again: bool,
        own: bool,
    },
    Put {
        sent: usize,
        number: u32,
        stale: bool,
    },
    /// Starts a completion with the parts that the bit mask `list` selects.
    Complete {
        sent: usize,
        list: u8,
        aim: Option<UploadTarget>,
        current: bool,
    },
    /// Adds up to `limit` of the remaining pieces.
    Add {
        sent: usize,
        limit: usize,
        right: bool,
    },
    Finish {
        sent: usize,
        aim: Option<UploadTarget>,
        losses_current: bool,
    },
    Abort {
        sent: usize,
    },
    /// Takes the upload's next valid step.
    Advance {
        sent: usize,
        list: u8,
    },
}

pub(crate) fn act() -> impl Strategy<Value = PartAction> {
    let sent = || 0..24_usize;
    let other = || proptest::option::weighted(0.15, aim());
    let usually_true = || proptest::bool::weighted(0.9);
    prop_oneof![
        4 => (aim(), proptest::bool::weighted(0.2), usually_true()).prop_map(|(aim, again, own)| PartAction::Begin { aim, again, own }),
        8 => (sent(), 1..5_u32, proptest::bool::weighted(0.1))
            .prop_map(|(sent, number, stale)| PartAction::Put { sent, number, stale }),
        5 => (sent(), any::<u8>(), other(), usually_true())
            .prop_map(|(sent, list, aim, current)| PartAction::Complete { sent, list, aim, current }),
        5 => (sent(), 1..5_usize, usually_true()).prop_map(|(sent, limit, right)| PartAction::Add { sent, limit, right }),
        4 => (sent(), other(), usually_true()).prop_map(|(sent, aim, losses_current)| PartAction::Finish { sent, aim, losses_current }),
        1 => sent().prop_map(|sent| PartAction::Abort { sent }),
        16 => (sent(), any::<u8>()).prop_map(|(sent, list)| PartAction::Advance { sent, list: list | 6 }),
    ]
}

/// A part's number, size and content id.
type ListedPart = (u32, u64, ContentId);

#[derive(Clone, Debug)]
pub(crate) struct ModelMultipartUpload {
    pub(crate) user: usize,
    pub(crate) expires_at: u64,
    pub(crate) is_closed: bool,
    /// The size and content id of each part, by number.
    parts: BTreeMap<u32, (u64, ContentId)>,
    /// The ordered list of the completion, and the number of its parts that are already pieces.
    list: Option<(Vec<ListedPart>, usize)>,
    goal: ModelTarget,
    begun: UploadPurpose,
}

impl ModelMultipartUpload {
    fn bytes(&self) -> u64 {
        let moved: u64 = self.list.iter().flat_map(|(list, done)| &list[..*done]).map(|(_, size, _)| size).sum();
        moved + self.parts.values().map(|(size, _)| size).sum::<u64>()
    }
}

pub(crate) fn id_of(number: usize) -> ContentId {
    ContentId(FIRST_ID + number as u128)
}

fn digest(list: &[ListedPart]) -> Sha256 {
    let mut bytes = [3; 32];
    list.iter().for_each(|(number, ..)| bytes[*number as usize] = 9);
    bytes[10] = u8::try_from(list.iter().fold(0, |sum, (_, _, id)| (sum * 7 + id.0) % 251)).expect("it is small");
    Sha256(bytes)
}

impl Model {
    fn open_multipart(&mut self, user: usize, number: usize) -> Result<&mut ModelMultipartUpload, RejectionKind> {
        let sent = self.parts.get_mut(number).filter(|sent| !sent.is_closed && sent.user == user);
        sent.ok_or(RejectionKind::NotFound)
    }
}

impl PartAction {
    const fn sent(&self) -> Option<usize> {
        match self {
            Self::Begin { .. } => None,
            Self::Put { sent, .. }
            | Self::Complete { sent, .. }
            | Self::Add { sent, .. }
            | Self::Finish { sent, .. }
            | Self::Advance { sent, .. }
            | Self::Abort { sent } => Some(*sent),
        }
    }
}

impl Fixture {
    /// Usually assigns a multipart step to the user who began the upload, because completing an upload takes many
    /// steps.
    pub(crate) fn as_sender(&self, step: &Step) -> Step {
        let sent = if let actions::Action::Parts(act) = &step.act { act.sent() } else { None };
        let known = sent.filter(|sent| sent % 8 != 0).and_then(|sent| self.model.parts.get(self.multipart_index(sent)));
        Step { user: known.map_or(step.user, |known| known.user), ..step.clone() }
    }

    /// Selects one of the three newest multipart uploads.
    fn multipart_index(&self, sent: usize) -> usize {
        self.model.parts.len().saturating_sub(1 + sent / 8 % 3)
    }

    pub(crate) fn part_act(&mut self, user: usize, act: &PartAction) -> Option<(Command, ExpectedResult)> {
        let number = self.multipart_index(act.sent().unwrap_or_default());
        Some(match act {
            PartAction::Begin { aim: UploadTarget::Write { names, .. }, again, own: true } => {
                return self.begin_parts(user, &UploadTarget::Write { owner: user, names: names.clone() }, *again);
            }
            PartAction::Begin { aim, again, .. } => return self.begin_parts(user, aim, *again),
            PartAction::Put { number: part, stale, .. } => self.put_part(user, number, *part, *stale),
            PartAction::Complete { list, aim, current, .. } => {
                return self.complete_parts(user, number, *list, aim.as_ref(), *current);
            }
            PartAction::Add { limit, right, .. } => return self.add_pieces(user, number, *limit, *right),
            PartAction::Finish { aim, losses_current, .. } => {
                return self.finish_parts(user, number, aim.as_ref(), *losses_current);
            }
            PartAction::Advance { list, .. } => return self.advance(user, number, *list),
            PartAction::Abort { .. } => {
                let verdict = match self.model.open_multipart(user, number) {
                    Ok(known) if known.list.is_some() => Err(RejectionKind::ChangeUnderWay),
                    Ok(known) => {
                        known.is_closed = true;
                        Ok((None, None))
                    }
                    Err(_) => Ok((None, None)),
                };
                (command::EndUpload { user: user_id(user), upload_id: id_of(number) }.into(), verdict)
            }
        })
    }

    fn begin_parts(&mut self, user: usize, aim: &UploadTarget, again: bool) -> Option<(Command, ExpectedResult)> {
        let begin = |number, purpose| command::BeginParts {
            user: user_id(user),
            upload_id: id_of(number),
            content_type: String::new(),
            idle_ms: IDLE_MS,
            purpose,
            attributes: None,
        };
        if again && let Some(last) = self.model.parts.last() {
            if last.is_closed {
                return None;
            }
            let verdict = if last.user == user { Ok((None, None)) } else { Err(RejectionKind::AlreadyExists) };
            return Some((begin(self.model.parts.len() - 1, last.begun.clone()).into(), verdict));
        }
        let (purpose, goal) = self.aim(aim);
        let command = begin(self.model.parts.len(), purpose.clone());
        let verdict = self.model.check_target(user, &goal).map(|_| (None, None));
        if verdict.is_ok() {
            let expires_at = self.model.now + IDLE_MS;
            let (parts, list) = (BTreeMap::new(), None);
            self.model.parts.push(ModelMultipartUpload {
                user,
                expires_at,
                is_closed: false,
                parts,
                list,
                goal,
                begun: purpose,
            });
        }
        Some((command.into(), verdict))
    }

    fn advance(&mut self, user: usize, number: usize, bits: u8) -> Option<(Command, ExpectedResult)> {
        let Some(known) = self.model.parts.get(number).filter(|known| !known.is_closed) else {
            let names = vec![format!("part{}", self.model.parts.len())];
            return self.begin_parts(user, &UploadTarget::Write { owner: user, names }, false);
        };
        match &known.list {
            None if known.parts.len() < 2 => Some(self.put_part(user, number, 1 + u32::from(bits % 4), false)),
            None => self.complete_parts(user, number, bits, None, true),
            Some((list, done)) if *done < list.len() || !known.parts.is_empty() => {
                self.add_pieces(user, number, usize::from(bits % 3), true)
            }
            Some(_) => self.finish_parts(user, number, None, true),
        }
    }

    fn put_part(&mut self, user: usize, number: usize, part: u32, stale: bool) -> (Command, ExpectedResult) {
        let (content, good) = self.content(if stale { Copies::TooOld } else { Copies::Good });
        let content = NewContent { content_type: String::new(), ..content };
        let (size, content_id) = (content.size, ContentId::of(content.blob_id));
        let expires_at = self.model.now + IDLE_MS;
        let verdict = self.model.open_multipart(user, number).and_then(|known| {
            if known.list.is_some() {
                return Err(RejectionKind::ChangeUnderWay);
            }
            if !good {
                return Err(RejectionKind::StaleReceipt);
            }
            known.parts.insert(part, (size, content_id));
            known.expires_at = expires_at;
            Ok((None, None))
        });
        (command::PutPart { user: user_id(user), upload_id: id_of(number), number: part, content }.into(), verdict)
    }

    fn complete_parts(
        &mut self,
        user: usize,
        number: usize,
        bits: u8,
        aim: Option<&UploadTarget>,
        current: bool,
    ) -> Option<(Command, ExpectedResult)> {
        let known = self.model.parts.get(number)?;
        let named = |part: u32| bits & 1 << part != 0;
        // A repeated completion often has the same list.
        let list: Vec<_> = match &known.list {
            Some((list, _)) if !named(0) => list.clone(),
            _ => known
                .parts
                .iter()
                .filter(|(part, _)| named(**part))
                .map(|(part, (size, id))| (*part, *size, *id))
                .collect(),
        };
        if list.is_empty() {
            return None;
        }
        let found =
            query::multipart_upload(&self.store, user_id(known.user), id_of(number)).expect("no fault in memory");
        let revision = found.map_or(0, |found| found.parts.revision) + u64::from(!current);
        let (purpose, goal) = aim.map(|aim| self.aim(aim)).unzip();
        let size = list.iter().map(|(_, size, _)| size).sum();
        let list_digest = digest(&list);
        let command = command::CompleteParts {
            user: user_id(user),
            upload_id: id_of(number),
            revision,
            digest: list_digest,
            pieces: list.len() as u64,
            size,
            purpose,
            attributes: None,
        };
        let expires_at = self.model.now + COMPLETION_TTL_MS;
        let verdict = self.model.open_multipart(user, number).cloned().and_then(|known| {
            if let Some((before, _)) = &known.list {
                return if digest(before) == list_digest {
                    Ok((None, None))
                } else {
                    Err(RejectionKind::ChangeUnderWay)
                };
            }
            if !current {
                return Err(RejectionKind::StaleState);
            }
            self.model.check_target(user, &goal.unwrap_or(known.goal))?;
            let known = &mut self.model.parts[number];
            (known.list, known.expires_at) = (Some((list, 0)), expires_at);
            Ok((None, None))
        });
        Some((command.into(), verdict))
    }

    fn add_pieces(
        &mut self,
        user: usize,
        number: usize,
        limit: usize,
        right: bool,
    ) -> Option<(Command, ExpectedResult)> {
        let known = self.model.parts.get(number)?;
        let (list, done) = known.list.clone().unwrap_or_default();
        let next: Vec<_> = list.iter().skip(done).take(limit).copied().collect();
        let digest = if right { digest(&list) } else { Sha256([0; 32]) };
        let pieces = next.iter().map(|(number, _, content_id)| NewPiece { number: *number, content_id: *content_id });
        let (upload_id, pieces) = (id_of(number), pieces.collect());
        let command = command::AddPieces { user: user_id(user), upload_id, digest, pieces };
        let verdict = self.model.open_multipart(user, number).and_then(|known| {
            let Some((list, done)) = known.list.as_mut().filter(|_| right) else {
                return Err(RejectionKind::ChangeUnderWay);
            };
            *done += next.len();
            // Parts that the list skips are dropped.
            let last = next.last().map_or(0, |(part, ..)| *part);
            let is_complete = *done == list.len();
            known.parts.retain(|part, _| *part > last && !is_complete);
            Ok((None, None))
        });
        Some((command.into(), verdict))
    }

    fn finish_parts(
        &mut self,
        user: usize,
        number: usize,
        aim: Option<&UploadTarget>,
        losses_current: bool,
    ) -> Option<(Command, ExpectedResult)> {
        let list = self.model.parts.get(number)?.list.clone().unwrap_or_default().0;
        let size: u64 = list.iter().map(|(_, size, _)| size).sum();
        let (purpose, goal) = aim.map(|aim| self.aim(aim)).unzip();
        let losses = query::losses(&self.store).expect("no fault in memory") + u64::from(!losses_current);
        let (user_id, upload_id) = (user_id(user), id_of(number));
        let command =
            command::FinishUpload { user: user_id, upload_id, size, sha256: None, losses, purpose, attributes: None };
        let verdict = self.model.open_multipart(user, number).cloned().and_then(|known| {
            let is_complete =
                known.list.as_ref().is_some_and(|(list, done)| *done == list.len() && known.parts.is_empty());
            if !is_complete {
                return Err(RejectionKind::VersionConflict);
            }
            if !losses_current {
                return Err(RejectionKind::StaleReceipt);
            }
            let goal = goal.unwrap_or(known.goal);
            let place = self.model.check_target(user, &goal)?;
            match goal {
                ModelTarget::Write(_) => drop(self.model.create(user, &place, Some(size))?),
                ModelTarget::Update(..) => self.model.supersede(&place, size),
            }
            self.model.parts[number].is_closed = true;
            Ok((Some(place), None))
        });
        Some((command.into(), verdict))
    }

    /// The total size of an upload's parts, or `None` if it is not a multipart upload.
    pub(crate) fn bytes_in_parts(&self, id: ContentId) -> Option<u64> {
        let number = usize::try_from(id.0.checked_sub(FIRST_ID)?).expect("it was begun here");
        Some(self.model.parts[number].bytes())
    }

    pub(crate) fn assert_parts_listed(&self, user: usize, listed: &[UploadStat]) {
        let listed: Vec<_> = listed.iter().map(|listed| (listed.upload_id, listed.size)).collect();
        let own = self.model.parts.iter().enumerate().filter(|(_, sent)| !sent.is_closed && sent.user == user);
        let known: Vec<_> = own.map(|(number, sent)| (id_of(number), sent.bytes())).collect();
        assert_eq!(listed, known, "of user {user}");
    }
}
