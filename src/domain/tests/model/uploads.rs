//! Multi-extent uploads: their model, and the commands for their actions.

use ringmaster_domain::terms::{FileRef, NewContent, NewExtent, UploadPurpose};
use ringmaster_domain::{Command, ContentId, RejectionKind, command, query};

use crate::model::actions::{Copies, UploadTarget};
use crate::model::fixture::{ExpectedResult, Fixture, path_ref, user_id};
use crate::model::reference::{Model, ModelPath, Proof};

/// An upload expires after this time without new data.
const IDLE_MS: u64 = 8000;
/// Above all blob ids, which single-extent contents use as their ids.
const FIRST_ID: u128 = 1 << 100;

/// An open or closed upload in the model.
#[derive(Clone, Debug)]
pub(crate) struct ModelUpload {
    pub(crate) user: usize,
    pub(crate) extents: Vec<u64>,
    pub(crate) tail: u64,
    pub(crate) expires_at: u64,
    pub(crate) is_closed: bool,
    aim: ModelTarget,
    /// The original purpose, for a retry of `BeginUpload`.
    begun: UploadPurpose,
    /// The last addition, for a retry.
    last: Option<command::AddExtents>,
}

/// The file that an upload creates or updates.
#[derive(Clone, Debug)]
pub(crate) enum ModelTarget {
    Write(ModelPath),
    /// A file that is given by id is followed through moves. The last field is the id and version from `If-Match`,
    /// which are checked when the upload finishes.
    Update(Option<u64>, Option<ModelPath>, Proof, Option<(u64, u64)>),
}

pub(crate) fn id_of(number: usize) -> ContentId {
    ContentId(FIRST_ID + number as u128)
}

impl ModelUpload {
    fn size(&self) -> u64 {
        self.extents.iter().sum()
    }

    pub(crate) fn offset(&self) -> u64 {
        self.size() + self.tail
    }

    /// Adds the extents and the tail if they are valid, and returns whether they were.
    fn add(&mut self, extents: &[u64], tail: u64) -> bool {
        let ended = !self.size().is_multiple_of(64) || (self.size() == 0 && !self.extents.is_empty());
        let last = extents.len().saturating_sub(1);
        let well_formed = extents.iter().enumerate().all(|(position, size)| {
            let aligned = *size > 0 && size.is_multiple_of(64);
            let alone = extents.len() == 1 && self.extents.is_empty() && tail == 0;
            aligned || (position == last && tail == 0 && (*size > 0 || alone))
        });
        let covers_tail = extents.iter().sum::<u64>() + tail >= self.tail;
        let fits = well_formed && covers_tail && !ended;
        if fits {
            self.extents.extend(extents);
            self.tail = tail;
        }
        fits
    }
}

impl Model {
    /// Checks that `user` may finish an upload into this target.
    pub(crate) fn check_target(&self, user: usize, goal: &ModelTarget) -> Result<ModelPath, RejectionKind> {
        match goal {
            ModelTarget::Write(place) => self.may_put(user, place).map(|()| place.clone()),
            ModelTarget::Update(id, place, proof, named) => {
                let followed = id.and_then(|id| self.by_id(id).cloned());
                let place = if id.is_some() { followed.as_ref() } else { place.as_ref() };
                let node = place.and_then(|place| self.nodes.get(place));
                let current = node.and_then(|node| Some((node.id?, node.version?)));
                self.may_update(user, place, *proof, named.map(|named| current == Some(named)))
            }
        }
    }

    fn open_upload(&mut self, user: usize, number: usize) -> Result<&mut ModelUpload, RejectionKind> {
        let upload = self.uploads.get_mut(number).filter(|upload| !upload.is_closed && upload.user == user);
        upload.ok_or(RejectionKind::NotFound)
    }

    pub(crate) fn end_uploads(&mut self) {
        for upload in self.uploads.iter_mut().filter(|upload| upload.expires_at <= self.now) {
            upload.is_closed = true;
        }
        for upload in self.parts.iter_mut().filter(|upload| upload.expires_at <= self.now) {
            upload.is_closed = true;
        }
    }
}

impl Fixture {
    /// The index of one of the uploads that were ever begun, or an unused index if there are none.
    fn upload_index(&self, pick: usize) -> usize {
        pick % self.model.uploads.len().max(1)
    }

    pub(crate) fn aim(&self, aim: &UploadTarget) -> (UploadPurpose, ModelTarget) {
        match aim {
            UploadTarget::Write { owner, names } => {
                (UploadPurpose::write(path_ref(*owner, names)), ModelTarget::Write((*owner, names.clone())))
            }
            UploadTarget::Update { target, token, condition } => {
                let (file, place) = self.target(target);
                let (lock, proof) = self.token(token);
                let (precondition, _) = self.condition(*condition, place.as_ref());
                let tag = precondition.as_ref().and_then(|condition| condition.one_of.first());
                let named = tag.map(|tag| (tag.file_id.0, tag.version.0));
                let id = match &file {
                    FileRef::Id(id) => Some(id.0),
                    FileRef::Path(_) => None,
                };
                (UploadPurpose::Update { file, precondition, lock }, ModelTarget::Update(id, place, proof, named))
            }
        }
    }

    fn hash(&self) -> Vec<u8> {
        // The value differs after each step.
        self.log.len().to_be_bytes().to_vec()
    }

    pub(crate) fn begin(&mut self, user: usize, aim: &UploadTarget) -> (Command, ExpectedResult) {
        let (purpose, goal) = self.aim(aim);
        let upload_id = id_of(self.model.uploads.len());
        let verdict = self.model.check_target(user, &goal).map(|_| (None, None));
        if verdict.is_ok() {
            let expires_at = self.model.now + IDLE_MS;
            let begun = purpose.clone();
            let upload = ModelUpload {
                user,
                extents: Vec::new(),
                tail: 0,
                expires_at,
                is_closed: false,
                aim: goal,
                begun,
                last: None,
            };
            self.model.uploads.push(upload);
        }
        (self.begin_command(user, upload_id, purpose).into(), verdict)
    }

    fn begin_command(&self, user: usize, upload_id: ContentId, purpose: UploadPurpose) -> command::BeginUpload {
        command::BeginUpload {
            user: user_id(user),
            upload_id,
            content_type: "text/plain".to_owned(),
            length: None,
            idle_ms: IDLE_MS,
            hash: self.hash(),
            purpose,
            attributes: None,
        }
    }

    /// Retries `BeginUpload`. The upload's user gets its current offset, and other users cannot reuse the id.
    pub(crate) fn begin_again(&self, user: usize, pick: usize) -> Option<(Command, ExpectedResult)> {
        let number = self.upload_index(pick);
        let upload = self.model.uploads.get(number).filter(|upload| !upload.is_closed)?;
        let verdict = if upload.user == user { Ok((None, None)) } else { Err(RejectionKind::AlreadyExists) };
        Some((self.begin_command(user, id_of(number), upload.begun.clone()).into(), verdict))
    }

    pub(crate) fn add(
        &mut self,
        user: usize,
        pick: usize,
        (sizes, tail): (&[u64], u64),
        right: bool,
        copies: Copies,
    ) -> Option<(Command, ExpectedResult)> {
        let number = self.upload_index(pick);
        let mut good = true;
        let mut extents = Vec::new();
        for (position, size) in sizes.iter().enumerate() {
            let copies = if position > 0 && matches!(copies, Copies::UsedBlob) { Copies::Good } else { copies };
            let (NewContent { blob_id, sha256, receipts, .. }, fine) = self.content(copies);
            good &= fine;
            extents.push(NewExtent { blob_id, size: *size, sha256, receipts });
        }
        let known = self.model.uploads.get(number).map_or((0, 0), |upload| (upload.size(), upload.tail));
        if (sizes.is_empty() && tail == 0) || (known == (0, 0) && !right) {
            return None;
        }
        let at = if right { known.0 } else { known.0.saturating_sub(64) };
        let had = if right || at != known.0 { known.1 } else { known.1 + 1 };
        let (upload_id, hash) = (id_of(number), self.hash());
        let tail_bytes = vec![7; usize::try_from(tail).expect("it is short")];
        let command = command::AddExtents {
            user: user_id(user),
            upload_id,
            at,
            had,
            extents,
            hash,
            tail: tail_bytes,
            length: None,
        };
        let unaligned = |size: &u64| !size.is_multiple_of(64) || *size == 0;
        let last = sizes.len().saturating_sub(1);
        // The command's own shape is validated before its offset.
        let well_formed =
            sizes.iter().enumerate().all(|(position, size)| !unaligned(size) || (position == last && tail == 0));
        let expires_at = self.model.now + IDLE_MS;
        let verdict = self.model.open_upload(user, number).and_then(|upload| {
            if !well_formed {
                return Err(RejectionKind::InvalidRequest);
            }
            if !right {
                return Err(RejectionKind::VersionConflict);
            }
            let mut longer = upload.clone();
            if !longer.add(sizes, tail) {
                return Err(RejectionKind::InvalidRequest);
            }
            if !good {
                return Err(RejectionKind::StaleReceipt);
            }
            longer.expires_at = expires_at;
            longer.last = Some(command.clone());
            *upload = longer;
            Ok((None, None))
        });
        Some((command.into(), verdict))
    }

    /// Retries the last addition, which has already been applied.
    pub(crate) fn add_again(&mut self, user: usize, pick: usize) -> Option<(Command, ExpectedResult)> {
        let number = self.upload_index(pick);
        let last = self.model.uploads.get(number)?.last.clone()?;
        let verdict = self.model.open_upload(user, number).map(|_| (None, None));
        Some((command::AddExtents { user: user_id(user), ..last }.into(), verdict))
    }

    pub(crate) fn finish(
        &mut self,
        user: usize,
        pick: usize,
        aim: Option<&UploadTarget>,
        (losses_current, size_matches): (bool, bool),
    ) -> (Command, ExpectedResult) {
        let number = self.upload_index(pick);
        let (purpose, goal) = aim.map(|aim| self.aim(aim)).unzip();
        let losses = query::losses(&self.store).expect("no fault in memory") + u64::from(!losses_current);
        let size = self.model.uploads.get(number).map_or(0, ModelUpload::size) + u64::from(!size_matches);
        let command = command::FinishUpload {
            user: user_id(user),
            upload_id: id_of(number),
            size,
            sha256: None,
            losses,
            purpose,
            attributes: None,
        };
        let verdict = self.model.open_upload(user, number).map(|upload| upload.clone()).and_then(|upload| {
            if upload.extents.is_empty() || upload.tail > 0 || !size_matches {
                return Err(RejectionKind::VersionConflict);
            }
            if !losses_current {
                return Err(RejectionKind::StaleReceipt);
            }
            let goal = goal.unwrap_or(upload.aim);
            let place = self.model.check_target(user, &goal)?;
            match goal {
                ModelTarget::Write(_) => drop(self.model.create(user, &place, Some(size))?),
                ModelTarget::Update(..) => self.model.supersede(&place, size),
            }
            self.model.uploads[number].is_closed = true;
            Ok((Some(place), None))
        });
        (command.into(), verdict)
    }

    pub(crate) fn abort(&mut self, user: usize, pick: usize) -> (Command, ExpectedResult) {
        let number = self.upload_index(pick);
        if let Ok(upload) = self.model.open_upload(user, number) {
            upload.is_closed = true;
        }
        (command::EndUpload { user: user_id(user), upload_id: id_of(number) }.into(), Ok((None, None)))
    }

    /// Asserts that the reported offset of an upload matches the model.
    pub(crate) fn assert_offset(&self, upload_id: ContentId, offset: u64) {
        if let Some(bytes) = self.bytes_in_parts(upload_id) {
            assert_eq!(offset, bytes, "{upload_id}");
            return;
        }
        let number = usize::try_from(upload_id.0 - FIRST_ID).expect("it was begun here");
        assert_eq!(offset, self.model.uploads[number].offset(), "upload {number}");
    }

    /// Pins the content of one of the uploads, and ignores a rejection.
    pub(crate) fn pin(&mut self, pick: usize) {
        let content_id = id_of(self.upload_index(pick));
        self.run(command::PinContent { user: user_id(0), content_id, ttl_ms: IDLE_MS }.into()).ok();
    }

    /// Asserts that a user's list of uploads matches that user's open uploads in the model.
    pub(crate) fn assert_listed(&self, user: usize) {
        let page = query::uploads(&self.store, user_id(user), None, 1000).expect("no fault in memory");
        let listed = page.expect("an account").uploads;
        let (multipart, listed): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|listed| listed.upload.parts.is_some());
        self.assert_parts_listed(user, &multipart);
        let listed: Vec<_> = listed.iter().map(|listed| (listed.upload_id, listed.offset(), listed.extents)).collect();
        let own = self.model.uploads.iter().enumerate().filter(|(_, upload)| !upload.is_closed && upload.user == user);
        let known: Vec<_> =
            own.map(|(number, upload)| (id_of(number), upload.offset(), upload.extents.len() as u64)).collect();
        assert_eq!(listed, known, "of user {user}");
    }
}
