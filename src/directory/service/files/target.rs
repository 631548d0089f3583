//! The destination of an upload.

use ringmaster_domain::terms::{FileRef, LockProof, NewLock, PathRef, Precondition, ReplaceConditions, UploadPurpose};

/// The file that uploaded data creates or updates.
#[derive(Clone, Debug)]
pub enum StoreTarget {
    /// A new file. Missing parent directories are created.
    New(PathRef),
    /// A new file that is created with a lock.
    Locked(PathRef, NewLock),
    /// The next version of the file at a path, or a new file if there is none.
    Replacing(PathRef, ReplaceConditions),
    /// A new version of an existing file.
    Version { file: FileRef, precondition: Option<Precondition>, lock: Option<LockProof> },
}

impl StoreTarget {
    pub(super) fn purpose(&self, lock_tokens: &[LockProof]) -> UploadPurpose {
        let lock_tokens = lock_tokens.to_vec();
        match self.clone() {
            Self::New(at) => UploadPurpose::Write { at, replace: None, locked: None, shown: lock_tokens },
            Self::Locked(at, lock) => {
                UploadPurpose::Write { at, replace: None, locked: Some(lock), shown: lock_tokens }
            }
            Self::Replacing(at, replace) => {
                UploadPurpose::Write { at, replace: Some(replace), locked: None, shown: lock_tokens }
            }
            Self::Version { file, precondition, lock } => UploadPurpose::Update { file, precondition, lock },
        }
    }
}
