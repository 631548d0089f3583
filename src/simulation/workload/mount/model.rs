//! The files, the draft and the events that the acknowledged calls must have produced.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::call::{MountCall, MountFileName, MountReply, accepted, expect_refusal};
use super::feed::ModelFeedEvent;
use super::leases::LeaseModel;
use ringmaster_protocol::changes::ChangeType;
use ringmaster_protocol::fs::{HandleResponse, InodeChangeResponse, InodeInfo};
use ringmaster_protocol::problem::Code;

pub(super) struct MountModelFile {
    pub id: u64,
    pub version: u64,
    pub bytes: Vec<u8>,
    uid: Option<u32>,
}

impl MountModelFile {
    pub(super) fn compare(&self, inode: &InodeInfo) -> anyhow::Result<()> {
        let expected = (self.id, self.version, self.bytes.len() as u64, self.uid);
        let found = (inode.file_id, inode.version, inode.size, inode.posix.uid);
        ensure!(found == expected, "id, version, size and uid of {} are {found:?} instead of {expected:?}", inode.name);
        Ok(())
    }
}

/// A draft outlives its file, as an open file outlives its name.
pub(super) struct ModelDraft {
    pub id: u64,
    pub file_id: u64,
    pub bytes: Vec<u8>,
    /// The version that it can replace; any if it started empty.
    base: Option<u64>,
}

#[derive(Default)]
pub(super) struct MountModel {
    pub files: BTreeMap<MountFileName, MountModelFile>,
    pub draft: Option<ModelDraft>,
    pub leases: LeaseModel,
    pub events: Vec<ModelFeedEvent>,
}

impl MountModel {
    /// Checks the reply to a call that was first sent at `sent`, and applies the call. Calls must come in commit order.
    pub(super) fn apply(
        &mut self,
        call: MountCall,
        sent: Duration,
        reply: &MountReply,
        has_faults: bool,
    ) -> anyhow::Result<()> {
        if let MountCall::Patch { lease: Some(lease), .. } = call
            && self.leases.is_fenced(lease, reply)?
        {
            return Ok(());
        }
        match call {
            MountCall::Create(to) | MountCall::Rename { to, no_replace: true, .. } if self.files.contains_key(&to) => {
                expect_refusal(reply, Some(Code::AlreadyExists))
            }
            MountCall::Create(at) => {
                let InodeChangeResponse { inode, .. } = accepted(reply)?;
                self.files.insert(at, MountModelFile { id: inode.file_id, version: 1, bytes: Vec::new(), uid: None });
                self.report(ChangeType::Created, at, None).compare(&inode)
            }
            MountCall::Unlink(at) => {
                let InodeChangeResponse { inode, .. } = accepted(reply)?;
                self.report(ChangeType::Deleted, at, None).compare(&inode)?;
                self.files.remove(&at);
                Ok(())
            }
            MountCall::Rename { from, to, .. } => {
                let InodeChangeResponse { inode, .. } = accepted(reply)?;
                if self.files.contains_key(&to) {
                    self.report(ChangeType::Deleted, to, None);
                }
                let file = self.files.remove(&from);
                self.files.extend(file.map(|file| (to, file)));
                self.report(ChangeType::Moved, to, Some(from)).compare(&inode)
            }
            MountCall::SetUid(at, uid) => {
                self.file(at).uid = Some(uid);
                self.report(ChangeType::Attributes, at, None).compare(&accepted(reply)?)
            }
            MountCall::Replace(at, bytes) => {
                self.update(at, bytes.into());
                expect_refusal(reply, None)
            }
            MountCall::Patch { at, edit, draft, .. } => {
                let (file, draft) = (&self.files[&at], draft.and(self.draft.as_ref()));
                let is_stale = draft.and_then(|draft| draft.base).is_some_and(|base| base != file.version);
                // A draft cannot be committed after a file server may have lost copies.
                if is_stale || (draft.is_some() && has_faults && reply.is_err()) {
                    return expect_refusal(reply, Some(Code::VersionConflict));
                }
                let mut bytes = draft.map_or(&file.bytes, |draft| &draft.bytes).clone();
                if draft.is_some() {
                    self.draft = None;
                }
                edit.apply(&mut bytes);
                self.update(at, bytes).compare(&accepted(reply)?)
            }
            MountCall::OpenDraft { at, file_id, empty } => {
                let file = &self.files[&at];
                let (base, bytes) = if empty { (None, Vec::new()) } else { (Some(file.version), file.bytes.clone()) };
                self.draft = Some(ModelDraft { id: accepted::<HandleResponse>(reply)?.id, file_id, bytes, base });
                Ok(())
            }
            MountCall::PatchDraft(_, edit) => {
                let bytes = &mut self.draft.as_mut().context("no draft is open")?.bytes;
                edit.apply(bytes);
                let HandleResponse { size, .. } = accepted(reply)?;
                ensure!(size == bytes.len() as u64, "the draft has {size} bytes instead of {}", bytes.len());
                Ok(())
            }
            MountCall::CloseDraft(_) => {
                self.draft = None;
                expect_refusal(reply, None)
            }
            MountCall::RenewLease(lease) => self.leases.renew(lease, sent, reply),
            MountCall::EndLease(lease) => self.leases.end(lease, reply),
            MountCall::Lock(lock) => self.leases.lock(lock, reply),
        }
    }

    fn file(&mut self, at: MountFileName) -> &mut MountModelFile {
        self.files.get_mut(&at).expect("calls name existing files")
    }

    fn update(&mut self, at: MountFileName, bytes: Vec<u8>) -> &MountModelFile {
        let file = self.file(at);
        (file.bytes, file.version) = (bytes, file.version + 1);
        self.report(ChangeType::Updated, at, None)
    }

    /// Expects an event about the file as it is now.
    fn report(&mut self, change: ChangeType, at: MountFileName, from: Option<MountFileName>) -> &MountModelFile {
        let file = &self.files[&at];
        let (version, size) = (Some(file.version), Some(file.bytes.len() as u64));
        self.events.push(ModelFeedEvent {
            change,
            file_id: file.id,
            path: at.path(),
            from: from.map(MountFileName::path),
            version,
            size,
        });
        file
    }
}
