use super::reach::{access_through, not_found, tree_of};
use crate::machine::answer::Access;
use crate::machine::command::PathRef;
use crate::machine::rows::Entry;
use crate::machine::stop::{LegacyRuleError, reject, require};
use crate::machine::{FileId, FilePath, ReadStore, RejectionKind, UserId, tables};

#[derive(Clone, Debug)]
pub(crate) struct LegacyVacantPath {
    pub(crate) owner: UserId,
    pub(crate) path: FilePath,
    pub(crate) nearest: Entry,
    pub(crate) above: Vec<FileId>,
    pub(crate) access: Access,
}

impl LegacyVacantPath {
    pub(crate) fn missing(&self) -> &[String] {
        &self.path.components()[self.above.len() - 1..]
    }
}

pub(crate) fn spot(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<LegacyVacantPath, LegacyRuleError> {
    let owner = tree_of(store, user, at)?;
    let mut above = vec![owner.root];
    let mut id = owner.root;
    for name in at.path.components() {
        match tables::child(store, id, name)? {
            Some(child) => {
                above.push(child);
                id = child;
            }
            None => break,
        }
    }
    let access = access_through(store, user, owner.user_id, &above)?.ok_or_else(not_found)?;
    if above.len() > at.path.components().len() {
        return Err(reject(
            RejectionKind::AlreadyExists,
            "this path is taken: choose another, or use /update for a file",
        ));
    }
    let nearest = tables::known_entry(store, id)?;
    if !nearest.is_directory() {
        let detail = "a file stands where this path needs a directory: choose another path, or move the file away";
        return Err(reject(RejectionKind::AlreadyExists, detail));
    }
    require(
        access >= Access::Write,
        RejectionKind::Forbidden,
        "you may only read this directory: ask its owner for a write grant",
    )?;
    Ok(LegacyVacantPath { owner: owner.user_id, path: at.path.clone(), nearest, above, access })
}
