use crate::machine::answer::Access;
use crate::machine::command::{FileRef, PathRef};
use crate::machine::path::MAX_COMPONENTS;
use crate::machine::rows::{Entry, NO_PARENT, TRASH, User};
use crate::machine::stop::{LegacyRuleError, reject};
use crate::machine::{Fault, FileId, FilePath, Permission, ReadStore, RejectionKind, UserId, tables};

#[derive(Clone, Debug)]
pub(crate) struct LegacyResolvedEntry {
    pub(crate) entry: Entry,
    pub(crate) path: FilePath,
    pub(crate) access: Access,
    pub(crate) inherited: Option<Access>,
}

impl LegacyResolvedEntry {
    pub(crate) fn is_owner(&self) -> bool {
        self.access == Access::Owner
    }

    pub(crate) fn may_write(&self) -> bool {
        self.access >= Access::Write
    }

    pub(crate) fn may_take_out(&self) -> bool {
        self.inherited.is_some_and(|access| access >= Access::Write)
    }
}

pub(crate) fn not_found() -> LegacyRuleError {
    reject(
        RejectionKind::NotFound,
        "there is no such file or directory, or it is not shared with you: GET /all lists what you can reach",
    )
}

pub(crate) fn standing(store: &dyn ReadStore, user: UserId) -> Result<User, LegacyRuleError> {
    tables::user(store, user)?
        .ok_or_else(|| reject(RejectionKind::Unauthenticated, "there is no such account: log in again"))
}

pub(super) fn tree_of(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<User, LegacyRuleError> {
    let caller = standing(store, user)?;
    match &at.owner {
        None => Ok(caller),
        Some(name) if *name == caller.username => Ok(caller),
        Some(name) => {
            let id = tables::user_id(store, name)?.ok_or_else(not_found)?;
            Ok(tables::user(store, id)?
                .ok_or_else(|| Fault(format!("the username of account {id} refers to a missing account")))?)
        }
    }
}

pub(crate) fn access_through(
    store: &dyn ReadStore,
    user: UserId,
    owner: UserId,
    ids: &[FileId],
) -> Result<Option<Access>, Fault> {
    if user == owner {
        return Ok(Some(Access::Owner));
    }
    let mut best = None;
    for id in ids {
        best = best.max(tables::grant(store, user, *id)?.map(access_of));
        if best == Some(Access::Write) {
            break;
        }
    }
    Ok(best)
}

fn access_of(permission: Permission) -> Access {
    match permission {
        Permission::Read => Access::Read,
        Permission::Write => Access::Write,
    }
}

pub(crate) fn reach(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
) -> Result<LegacyResolvedEntry, LegacyRuleError> {
    match file {
        FileRef::Id(id) => reach_id(store, user, *id),
        FileRef::Path(at) => reach_path(store, user, at),
    }
}

fn reach_path(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<LegacyResolvedEntry, LegacyRuleError> {
    let owner = tree_of(store, user, at)?;
    let mut above = Vec::with_capacity(at.path.components().len());
    let mut id = owner.root;
    for name in at.path.components() {
        above.push(id);
        id = tables::child(store, id, name)?.ok_or_else(not_found)?;
    }
    let entry = tables::known_entry(store, id)?;
    judge(store, user, entry, at.path.clone(), &above)
}

pub(crate) fn reach_id(
    store: &dyn ReadStore,
    user: UserId,
    id: FileId,
) -> Result<LegacyResolvedEntry, LegacyRuleError> {
    standing(store, user)?;
    let entry = tables::entry(store, id)?.ok_or_else(not_found)?;
    let mut above = Vec::new();
    let mut names = Vec::new();
    let (mut parent, mut name) = (entry.parent, entry.name.clone());
    while parent != NO_PARENT {
        if parent == TRASH {
            return Err(not_found());
        }
        if above.len() > MAX_COMPONENTS {
            return Err(Fault(format!("entry {id} is nested too deeply, or is its own ancestor")).into());
        }
        above.push(parent);
        names.push(name);
        let directory = tables::known_entry(store, parent)?;
        (parent, name) = (directory.parent, directory.name);
    }
    names.reverse();
    judge(
        store,
        user,
        entry,
        FilePath::from_components(names).ok_or_else(|| Fault("a stored path is too long".to_owned()))?,
        &above,
    )
}

fn judge(
    store: &dyn ReadStore,
    user: UserId,
    entry: Entry,
    path: FilePath,
    above: &[FileId],
) -> Result<LegacyResolvedEntry, LegacyRuleError> {
    let inherited = access_through(store, user, entry.owner, above)?;
    let own = access_through(store, user, entry.owner, &[entry.file_id])?;
    let access = inherited.max(own).ok_or_else(not_found)?;
    Ok(LegacyResolvedEntry { entry, path, access, inherited })
}
