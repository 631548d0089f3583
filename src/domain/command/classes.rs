//! Which commands need an admin, and which carry new blobs. The matches have no default, so a new command does not
//! compile until it is classified.

use super::Command;
use crate::terms::{NewContent, NewExtent, Receipt};

/// The blobs that a node stores before it proposes a command. Their ids and receipts differ between attempts.
pub(crate) enum NewBlobs<'a> {
    None,
    Content(&'a mut NewContent),
    Extents(&'a mut [NewExtent]),
}

impl Command {
    /// Whether `apply` must check that the requesting user, named in the proposal's `Operation`, is an admin. These
    /// commands have no field for that user. Nodes also propose some of them on their own behalf, without an
    /// `Operation`. Every other command checks its own user, or cannot be requested by one.
    #[rustfmt::skip]
    pub(crate) const fn needs_admin_operation(&self) -> bool {
        use Command::*;
        match self {
            SetPolicy(_) | SetQuota(_) | Drain(_) | Undrain(_) | AwaitReturn(_) | RemoveServer(_) | StartSweep(_)
            | StopSweep(_) | Hold(_) | Release(_) | CheckState(_) | WriteOff(_) => true,
            NoteBackup(_) | NotePositions(_) | AddAccount(_) | AddExtents(_) | AddGroup(_) | AddPieces(_) | AdmitKey(_) | AdvanceNotifications(_)
            | AdvanceSweep(_) | AnswerShare(_) | ApplyLifecycle(_) | AttachBucket(_) | BeginIdentifiedSession(_)
            | BeginParts(_) | BeginSession(_) | BeginUpload(_) | Bootstrap(_) | BreakLock(_) | ChangePolicy(_)
            | CloseDraft(_) | CloseSession(_) | Compact(_) | CompleteParts(_) | Condemn(_) | Confirm(_) | CopyFile(_)
            | CountDownload(_) | CreateBucket(_) | Delete(_) | DeleteFolder(_) | DeleteObject(_) | Deleted(_)
            | DropGroupMember(_) | EmptyTrash(_) | EndCredentials(_) | EndLease(_) | EndSessions(_) | EndUpload(_)
            | Enroll(_) | EnrollIdentity(_) | Expire(_) | FinishUpload(_) | FollowRotation(_) | FreeBucketName(_)
            | HandOver(_) | HeedIssuer(_) | LeaveSafeMode(_) | LeaveShare(_) | LinkIdentity(_) | Lock(_) | MakeInode(_)
            | MakeInvite(_) | MakeKey(_) | Mkdir(_) | Move(_) | NoteClock(_) | OpenDraft(_) | OpenSession(_) | Patch(_)
            | PatchDraft(_) | PinContent(_) | PutFolder(_) | PutPart(_) | Quarantine(_) | RaiseSchema(_) | Reap(_)
            | Recount(_) | RegisterOnMachine(_) | RegisterServer(_) | Rehome(_) | RemoveAccount(_) | RemoveGroup(_)
            | Rename(_) | Renew(_) | RenewLease(_) | Report(_) | ReportRewind(_) | ResetAdmin(_) | ResetPassword(_)
            | Restore(_) | RestoreContent(_) | RestoreDone(_) | RestoreTrashed(_) | RestoreVersion(_) | RevokeInvite(_)
            | RevokeKey(_) | RotateSecret(_) | ServerDown(_) | ServerFull(_) | SetAccount(_) | SetAsksFirst(_)
            | SetBucket(_) | SetGroupMember(_) | SetInode(_) | SetMachine(_) | SetNotifications(_) | SetPassword(_)
            | SetProperties(_) | SetPublicAccessBlock(_) | SetRangeLock(_) | SetRetention(_) | SetSafeMode(_)
            | SetTags(_) | SetVersion(_) | SettlePatches(_) | Share(_) | Signup(_) | Subscribe(_) | TouchKey(_)
            | TouchSession(_) | Unlink(_) | UnlinkIdentity(_) | Unlock(_) | Unshare(_) | Update(_) | WrapKey(_)
            | Write(_) => false,
            #[cfg(feature = "next-schema")]
            Label(_) => false,
        }
    }

    #[rustfmt::skip]
    pub(crate) fn new_blobs(&mut self) -> NewBlobs<'_> {
        use Command::*;
        match self {
            Write(write) => NewBlobs::Content(&mut write.content),
            Update(update) => NewBlobs::Content(&mut update.content),
            PutPart(part) => NewBlobs::Content(&mut part.content),
            RestoreContent(restore) => NewBlobs::Content(&mut restore.content),
            Patch(patch) => NewBlobs::Extents(patch.edit.data.as_mut_slice()),
            PatchDraft(patch) => NewBlobs::Extents(patch.edit.data.as_mut_slice()),
            MakeInode(make) => NewBlobs::Extents(make.data.as_mut_slice()),
            AddExtents(add) => NewBlobs::Extents(&mut add.extents),
            Compact(compact) => NewBlobs::Extents(std::slice::from_mut(&mut compact.data)),
            NoteBackup(_) | NotePositions(_) | AddAccount(_) | AddGroup(_) | AddPieces(_) | AdmitKey(_) | AdvanceNotifications(_) | AdvanceSweep(_)
            | AnswerShare(_) | ApplyLifecycle(_) | AttachBucket(_) | AwaitReturn(_) | BeginIdentifiedSession(_)
            | BeginParts(_) | BeginSession(_) | BeginUpload(_) | Bootstrap(_) | BreakLock(_) | ChangePolicy(_)
            | CheckState(_) | CloseDraft(_) | CloseSession(_) | CompleteParts(_) | Condemn(_) | Confirm(_) | CopyFile(_)
            | CountDownload(_) | CreateBucket(_) | Delete(_) | DeleteFolder(_) | DeleteObject(_) | Deleted(_) | Drain(_)
            | DropGroupMember(_) | EmptyTrash(_) | EndCredentials(_) | EndLease(_) | EndSessions(_) | EndUpload(_)
            | Enroll(_) | EnrollIdentity(_) | Expire(_) | FinishUpload(_) | FollowRotation(_) | FreeBucketName(_)
            | HandOver(_) | HeedIssuer(_) | Hold(_) | LeaveSafeMode(_) | LeaveShare(_) | LinkIdentity(_) | Lock(_)
            | MakeInvite(_) | MakeKey(_) | Mkdir(_) | Move(_) | NoteClock(_) | OpenDraft(_) | OpenSession(_)
            | PinContent(_) | PutFolder(_) | Quarantine(_) | RaiseSchema(_) | Reap(_) | Recount(_)
            | RegisterOnMachine(_) | RegisterServer(_) | Rehome(_) | Release(_) | RemoveAccount(_) | RemoveGroup(_)
            | WriteOff(_)
            | RemoveServer(_) | Rename(_) | Renew(_) | RenewLease(_) | Report(_) | ReportRewind(_) | ResetAdmin(_)
            | ResetPassword(_) | Restore(_) | RestoreDone(_) | RestoreTrashed(_) | RestoreVersion(_) | RevokeInvite(_)
            | RevokeKey(_) | RotateSecret(_) | ServerDown(_) | ServerFull(_) | SetAccount(_) | SetAsksFirst(_)
            | SetBucket(_) | SetGroupMember(_) | SetInode(_) | SetMachine(_) | SetNotifications(_) | SetPassword(_)
            | SetPolicy(_) | SetProperties(_) | SetPublicAccessBlock(_) | SetQuota(_) | SetRangeLock(_)
            | SetRetention(_) | SetSafeMode(_) | SetTags(_) | SetVersion(_) | SettlePatches(_) | Share(_) | Signup(_)
            | StartSweep(_) | StopSweep(_) | Subscribe(_) | TouchKey(_) | TouchSession(_) | Undrain(_) | Unlink(_)
            | UnlinkIdentity(_) | Unlock(_) | Unshare(_) | WrapKey(_) => NewBlobs::None,
            #[cfg(feature = "next-schema")]
            Label(_) => NewBlobs::None,
        }
    }

    /// The receipts of the command's new blob, if it carries exactly one.
    #[doc(hidden)]
    pub fn receipts_mut(&mut self) -> Option<&mut Vec<Receipt>> {
        match self.new_blobs() {
            NewBlobs::Content(content) => Some(&mut content.receipts),
            NewBlobs::Extents([extent]) => Some(&mut extent.receipts),
            NewBlobs::Extents(_) | NewBlobs::None => None,
        }
    }
}
