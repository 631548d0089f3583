//! Request fingerprints: the fields that must match for a request to count as a retry of an earlier one.
//!
//! A fingerprint is stored for a day and may be compared by a later release, so its input has a stable encoding, like
//! all stored data. The input is the command without the fields that vary between attempts. Requests whose command is
//! rebuilt for each attempt have their own variant. `src/domain/tests/golden/requests.txt` pins the encodings.

use super::command::{NewBlobs, Patch, PatchDraft};
use super::record::Record;
use super::record::declare::{choice, record};
use super::terms::{FileRef, NewContent, Policy, SignupMode};
use super::{BlobId, Command, ContentId, Permission, Proposal, Schema, Sha256, WallTime};

choice! {
    /// The part of a request that is hashed into its fingerprint. It has no `Debug`, because it can hold a password.
    #[derive(Clone, PartialEq, Eq)]
    pub enum FingerprintInput as "request" {
        /// A command, without the blob ids and receipts of a particular attempt.
        Change(Box<Proposal>) = 1,
        /// A command that was rejected before its data arrived.
        Refused(Box<Proposal>) = 2,
        Policy(PolicyUpdate) = 3,
        /// A signup. Its command has a password hash with a fresh salt in each attempt.
        Signup {
            username: String = 1,
            password: String = 2,
            setup_code: Option<String> = 3,
            invite: Option<String> = 4,
        } = 4,
        /// A password change. Its command has a fresh salt too.
        Password {
            old: String = 1,
            new: String = 2,
        } = 5,
        /// A new access key. Its command has a freshly sealed secret and a relative lifetime.
        Key {
            name: String = 1,
            bound_to: Option<FileRef> = 2,
            permission: Permission = 3,
            expires_at: Option<WallTime> = 4,
            password: Option<String> = 5,
            downloads: Option<u32> = 6,
            manage: bool = 7,
            imported_id: Option<String> = 8,
            imported_secret: Option<String> = 9,
        } = 6,
        /// A new upload link. Its command varies like that of a key.
        UploadLink {
            name: String = 1,
            folder: Option<FileRef> = 2,
            expires_at: Option<WallTime> = 3,
            password: Option<String> = 4,
            max_files: u32 = 5,
            max_bytes: u64 = 6,
        } = 7,
    }
}

record! {
    /// The values of the policy that a request changes.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct PolicyUpdate as "request for a policy" {
        pub copies: Option<u32> = 1,
        pub garbage_linger_ms: Option<u64> = 2,
        pub garbage_grace_ms: Option<u64> = 3,
        pub operation_ttl_ms: Option<u64> = 4,
        pub session_ttl_ms: Option<u64> = 5,
        pub receipt_ttl_ms: Option<u64> = 6,
        pub rebalance_percent: Option<u32> = 7,
        pub versions_keep: Option<u32> = 8,
        pub versions_ms: Option<u64> = 9,
        pub trash_ms: Option<u64> = 10,
        pub quota_bytes: Option<u64> = 11,
        pub quota_files: Option<u64> = 12,
        pub extent_bytes: Option<u64> = 13,
        pub part_min_bytes: Option<u64> = 20,
        pub signup_mode: Option<SignupMode> = 30,
        pub audit_ms: Option<u64> = 31,
        pub audit_bytes: Option<u64> = 32,
        pub audit_files: Option<bool> = 33,
        pub garbage_quarantine_ms: Option<u64> = 40 since Schema::SECOND,
        pub min_copies: Option<u32> = 41 since Schema::SECOND,
    }
}

impl PolicyUpdate {
    /// `old` with these values in place of its own.
    pub fn applied_to(&self, old: &Policy) -> Policy {
        Policy {
            copies: self.copies.unwrap_or(old.copies),
            garbage_linger_ms: self.garbage_linger_ms.unwrap_or(old.garbage_linger_ms),
            garbage_grace_ms: self.garbage_grace_ms.unwrap_or(old.garbage_grace_ms),
            operation_ttl_ms: self.operation_ttl_ms.unwrap_or(old.operation_ttl_ms),
            session_ttl_ms: self.session_ttl_ms.unwrap_or(old.session_ttl_ms),
            receipt_ttl_ms: self.receipt_ttl_ms.unwrap_or(old.receipt_ttl_ms),
            rebalance_percent: self.rebalance_percent.unwrap_or(old.rebalance_percent),
            versions_keep: self.versions_keep.unwrap_or(old.versions_keep),
            versions_ms: self.versions_ms.unwrap_or(old.versions_ms),
            trash_ms: self.trash_ms.unwrap_or(old.trash_ms),
            quota_bytes: self.quota_bytes.unwrap_or(old.quota_bytes),
            quota_files: self.quota_files.unwrap_or(old.quota_files),
            extent_bytes: self.extent_bytes.unwrap_or(old.extent_bytes),
            part_min_bytes: self.part_min_bytes.unwrap_or(old.part_min_bytes),
            signup_mode: self.signup_mode.or(old.signup_mode),
            audit_ms: self.audit_ms.or(old.audit_ms),
            audit_bytes: self.audit_bytes.or(old.audit_bytes),
            audit_files: self.audit_files.unwrap_or(old.audit_files),
            garbage_quarantine_ms: self.garbage_quarantine_ms.or(old.garbage_quarantine_ms),
            min_copies: self.min_copies.or(old.min_copies),
            raises_copies: old.raises_copies && self.copies.is_none(),
            raises_min_copies: old.raises_min_copies && self.min_copies.is_none(),
        }
    }
}

impl FingerprintInput {
    pub fn change(command: Command) -> Self {
        Self::Change(Box::new(stripped(command, |content| {
            content.blob_id = BlobId(0);
            content.receipts.clear();
        })))
    }

    pub fn refused(command: Command) -> Self {
        Self::Refused(Box::new(stripped(command, |content| {
            *content = NewContent {
                blob_id: BlobId(0),
                size: 0,
                sha256: Sha256([0; 32]),
                content_type: String::new(),
                receipts: Vec::new(),
                attributes: None,
            };
        })))
    }

    /// The encoding, which is equal exactly for equal requests.
    pub fn bytes(&self) -> Vec<u8> {
        self.to_bytes()
    }
}

fn stripped(mut command: Command, strip: impl FnOnce(&mut NewContent)) -> Proposal {
    match command.new_blobs() {
        NewBlobs::None => {}
        NewBlobs::Content(content) => strip(content),
        NewBlobs::Extents(extents) => {
            for extent in extents {
                (extent.blob_id, extent.receipts) = (BlobId(0), Vec::new());
            }
        }
    }
    match &mut command {
        // The node chooses these for each attempt.
        Command::BeginUpload(begin) => (begin.upload_id, begin.idle_ms, begin.hash) = (ContentId(0), 0, Vec::new()),
        Command::BeginParts(begin) => (begin.upload_id, begin.idle_ms) = (ContentId(0), 0),
        // A node drops `seen` before schema 3, and the schema can rise between two attempts.
        Command::Patch(Patch { edit, seen, .. }) => (edit.max_size, *seen) = (0, Vec::new()),
        Command::PatchDraft(PatchDraft { edit, .. }) => edit.max_size = 0,
        _ => {}
    }
    Proposal::new(command)
}

#[cfg(test)]
mod tests;
