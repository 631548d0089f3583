//! What bytes are to become.

use ringmaster_domain::terms::{FileRef, LockProof, NewLock, PathRef, Precondition, Purpose, Replace};

/// The file that bytes become.
#[derive(Clone, Debug)]
pub enum Target {
    /// A new one, with its missing parents.
    New(PathRef),
    /// A new one that is locked from the beginning.
    Locked(PathRef, NewLock),
    /// The next version of the file that is at a path, and a new one where nothing is.
    Replacing(PathRef, Replace),
    /// A new version of one that is there.
    Version { file: FileRef, precondition: Option<Precondition>, lock: Option<LockProof> },
}

impl Target {
    /// `shown` are the tokens of locks that the request shows.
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
