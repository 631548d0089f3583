//! Multi-extent uploads whose servers fail between the first extent and the last.

use ringmaster_domain::query::{self, UploadStat};
use ringmaster_domain::rows::Part;
use ringmaster_domain::terms::{FileRef, NewContent, NewExtent, NewPiece, UploadPurpose};
use ringmaster_domain::{Command, ContentId, Sha256, command};

use crate::plan::sim::{ADA, Sim};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

impl Sim {
    fn uploads(&self) -> Vec<UploadStat> {
        self.all_uploads().into_iter().filter(|known| known.upload.parts.is_none()).collect()
    }

    fn all_uploads(&self) -> Vec<UploadStat> {
        query::uploads(&self.store, ADA, None, 1000).expect("no fault in memory").expect("an account").uploads
    }

    fn multipart_ids(&self) -> Vec<ContentId> {
        let all = self.all_uploads().into_iter();
        all.filter(|known| known.upload.parts.is_some()).map(|known| known.upload_id).collect()
    }

    pub(crate) fn put_part(&mut self, upload: usize, number: u32, lost: u8, late: bool) {
        let upload_id = match self.multipart_ids().get(upload) {
            Some(known) => *known,
            None => {
                let upload_id = ContentId(self.fresh());
                let (content_type, purpose) = (String::new(), UploadPurpose::write(self.new_path()));
                let begin = command::BeginParts {
                    user: ADA,
                    upload_id,
                    content_type,
                    idle_ms: DAY_MS,
                    purpose,
                    attributes: None,
                };
                self.propose(begin.into()).expect("the place is free");
                upload_id
            }
        };
        let Some(content) = self.upload(lost) else { return };
        self.commit(command::PutPart { user: ADA, upload_id, number, content }.into(), late);
    }

    /// Completes an upload with all its parts, two pieces at a time. A late command may arrive after the upload has
    /// become a file.
    pub(crate) fn complete(&mut self, upload: usize, steps: usize, late: bool) {
        let Some(upload_id) = self.multipart_ids().get(upload).copied() else { return };
        for _ in 0..steps {
            let known = query::multipart_upload(&self.store, ADA, upload_id).expect("no fault in memory");
            let Ok(known) = known else { return };
            let page = query::parts(&self.store, ADA, upload_id, None, 1000).expect("no fault in memory");
            let parts = page.expect("it is ada's").parts;
            let (user, digest) = (ADA, Sha256([4; 32]));
            let command = match known.parts.completing {
                None if parts.is_empty() => return,
                None => {
                    let (revision, pieces) = (known.parts.revision, parts.len() as u64);
                    let size = parts.iter().map(|(_, part)| part.size).sum();
                    command::CompleteParts {
                        user,
                        upload_id,
                        revision,
                        digest,
                        pieces,
                        size,
                        purpose: None,
                        attributes: None,
                    }
                    .into()
                }
                Some(_) if !parts.is_empty() => {
                    let pieces = parts.iter().take(2);
                    let piece =
                        |(number, part): &(u32, Part)| NewPiece { number: *number, content_id: part.content_id };
                    command::AddPieces { user, upload_id, digest, pieces: pieces.map(piece).collect() }.into()
                }
                Some(completing) => {
                    let losses = query::losses(&self.store).expect("no fault in memory");
                    let size = completing.size;
                    command::FinishUpload {
                        user,
                        upload_id,
                        size,
                        sha256: None,
                        losses,
                        purpose: None,
                        attributes: None,
                    }
                    .into()
                }
            };
            self.commit(command, late);
        }
    }

    /// Adds extents. If the command is late, another addition may commit first.
    pub(crate) fn send_extents(&mut self, upload: usize, extents: u8, lost: u8, late: bool) {
        let (upload_id, size) = match self.uploads().get(upload) {
            Some(known) => (known.upload_id, known.size),
            None => (self.begin(), 0),
        };
        let mut new = Vec::new();
        for _ in 0..extents {
            let Some(content) = self.upload(lost) else { return };
            let NewContent { blob_id, sha256, receipts, .. } = content;
            new.push(NewExtent { blob_id, size: 64, sha256, receipts });
        }
        let hash = self.fresh().to_be_bytes().to_vec();
        let add = command::AddExtents {
            user: ADA,
            upload_id,
            at: size,
            had: 0,
            extents: new,
            hash,
            tail: Vec::new(),
            length: None,
        };
        self.commit(add.into(), late);
    }

    fn begin(&mut self) -> ContentId {
        let upload_id = ContentId(self.fresh());
        let begin = command::BeginUpload {
            user: ADA,
            upload_id,
            content_type: String::new(),
            length: None,
            idle_ms: DAY_MS,
            hash: vec![1],
            purpose: UploadPurpose::write(self.new_path()),
            attributes: None,
        };
        self.propose(begin.into()).expect("the place is free");
        upload_id
    }

    /// Builds `FinishUpload` from the current state, even if the command arrives later.
    pub(crate) fn finish(&mut self, upload: usize, file: Option<usize>, late: bool) {
        let Some(known) = self.uploads().into_iter().nth(upload) else { return };
        let file = file.and_then(|file| self.pick(file)).map(FileRef::Id);
        let finish = command::FinishUpload {
            user: ADA,
            upload_id: known.upload_id,
            size: known.size,
            sha256: Some(Sha256([2; 32])),
            losses: query::losses(&self.store).expect("no fault in memory"),
            purpose: file.map(|file| UploadPurpose::Update { file, precondition: None, lock: None }),
            attributes: None,
        };
        self.commit(Command::FinishUpload(finish), late);
    }

    pub(crate) fn abort(&mut self, upload: usize) {
        if let Some(known) = self.uploads().into_iter().nth(upload) {
            self.propose(command::EndUpload { user: ADA, upload_id: known.upload_id }.into()).expect("it is ada's");
        }
    }
}
