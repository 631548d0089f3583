use super::reach::reach_id;
use crate::machine::command::{LockProof, Precondition};
use crate::machine::rows::{Content, Entry, Lock};
use crate::machine::stop::{LegacyRuleError, reject, require};
use crate::machine::{Fault, FileId, ReadStore, RejectionKind, UserId, tables};

pub(crate) fn check_lock(
    store: &dyn ReadStore,
    user: UserId,
    entry: &Entry,
    content: &Content,
    proof: Option<&LockProof>,
) -> Result<(), LegacyRuleError> {
    let lock = tables::lock(store, entry.file_id)?;

    match (lock, proof) {
        (None, None) => Ok(()),
        (None, Some(proof)) => require(
            proof.fence >= content.last_fence,
            RejectionKind::Locked,
            "this lock has ended and somebody else has locked the file since: read it again, then lock it anew",
        ),
        (Some(_), None) => Err(reject(
            RejectionKind::Locked,
            "the file is locked: send its Lock-Token if the lock is yours, or try again when it has ended",
        )),
        (Some(lock), Some(proof)) => require(
            lock.owner == user && proves(proof, &lock),
            RejectionKind::Locked,
            "the file is locked and this is not the lock's token: try again when the lock has ended",
        ),
    }
}

fn proves(proof: &LockProof, lock: &Lock) -> bool {
    proof.fence == lock.fence && proof.mac_hash == lock.mac_hash
}

pub(crate) fn held_lock(
    store: &dyn ReadStore,
    user: UserId,
    proof: &LockProof,
) -> Result<(FileId, Lock), LegacyRuleError> {
    let ended = || reject(RejectionKind::Locked, "this lock has ended, or the token is not yours: lock the file anew");
    let file = tables::locked_file(store, user, proof.fence)?.ok_or_else(ended)?;
    let lock =
        tables::lock(store, file)?.ok_or_else(|| Fault(format!("the row of the lock on entry {file} is missing")))?;
    if !proves(proof, &lock) || !is_live(store, file)? {
        return Err(ended());
    }
    Ok((file, lock))
}

fn is_live(store: &dyn ReadStore, file: FileId) -> Result<bool, Fault> {
    let owner = tables::known_entry(store, file)?.owner;
    match reach_id(store, owner, file) {
        Ok(_) => Ok(true),
        Err(LegacyRuleError::Rejected(_)) => Ok(false),
        Err(LegacyRuleError::Fault(fault)) => Err(fault),
    }
}

pub(crate) fn check_precondition(entry: &Entry, precondition: Option<&Precondition>) -> Result<(), LegacyRuleError> {
    let holds = match precondition {
        None | Some(Precondition::Exists) => true,
        Some(Precondition::OneOf(etags)) => {
            entry.content().is_some_and(|content| etags.contains(&(entry.file_id, content.version)))
        }
    };
    require(
        holds,
        RejectionKind::VersionConflict,
        "another version is there than If-Match names: read the file again and repeat the change on what is there",
    )
}
