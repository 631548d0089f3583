//! The destination of an upload.

use ringmaster_domain::terms::{FileRef, LockProof, NewLock, PathRef, Precondition, Purpose, Replace};

/// The file that uploaded data creates or updates.
#[derive(Clone, Debug)]
pub enum Target {
    /// A new file. Missing parent directories are created.
    New(PathRef),
    /// A new file that is created with a lock.
    Locked(PathRef, NewLock),
    /// The next version of the file at a path, or a new file if there is none.
    Replacing(PathRef, Replace),
    /// A new version of an existing file.
    Version { file: FileRef, precondition: Option<Precondition>, lock: Option<LockProof> },
}

impl Target {
    pub(super) fn purpose(&self, shown: &[LockProof]) -> Purpose {
        let shown = shown.to_vec();
        match self.clone() {
            Self::New(at) => Purpose::Write { at, replace: None, locked: None, shown },
            Self::Locked(at, lock) => Purpose::Write { at, replace: None, locked: Some(lock), shown },
            Self::Replacing(at, replace) => Purpose::Write { at, replace: Some(replace), locked: None, shown },
            Self::Version { file, precondition, lock } => Purpose::Update { file, precondition, lock },
        }
    }
}
