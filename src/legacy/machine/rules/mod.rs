//! Path resolution, permissions and locks.

mod hold;
mod reach;
mod spot;

pub(crate) use hold::{check_lock, check_precondition, held_lock};
pub(crate) use reach::{LegacyResolvedEntry, reach, reach_id, standing};
pub(crate) use spot::{LegacyVacantPath, spot};

use super::command::{FileRef, LockProof, Precondition};
use super::stop::{LegacyRuleError, reject, require};
use super::{ReadStore, RejectionKind, UserId};

pub(crate) fn allow_update(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    precondition: Option<&Precondition>,
    lock: Option<&LockProof>,
) -> Result<LegacyResolvedEntry, LegacyRuleError> {
    let reached = reach(store, user, file)?;
    let Some(content) = reached.entry.content() else {
        return Err(reject(RejectionKind::InvalidRequest, "this is a directory: name a file below it"));
    };
    require(
        reached.may_write(),
        RejectionKind::Forbidden,
        "you may only read this file: ask its owner for a write grant",
    )?;
    check_lock(store, user, &reached.entry, content, lock)?;
    check_precondition(&reached.entry, precondition)?;
    Ok(reached)
}
