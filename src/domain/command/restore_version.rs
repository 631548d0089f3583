use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::iam::Action;
use crate::record::declare::record;
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::rules::PathLookup;
use crate::terms::{FileRef, LockProof, Precondition};
use crate::{Outcome, RejectionKind, UserId, Version, rules, tables};

record! {
    /// Creates a new current version with the content of an old version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RestoreVersion as "return of a version" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub version: Version = 3,
        pub precondition: Option<Precondition> = 4,
        pub lock: Option<LockProof> = 5,
    }
}

impl CommandHandler for RestoreVersion {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (precondition, tokens) = (self.precondition.as_ref(), change.tokens(self.lock.as_ref()));
        let resolved = rules::allow_update(change.store, self.user, &self.file, precondition, tokens)?;
        rules::check_not_denied(change.store, self.user, &resolved, Action::GetObjectVersion)?;
        let Some(file) = resolved.entry.file() else {
            return Err(inconsistent(format!("entry {} is not a file", resolved.entry.file_id)));
        };
        require(
            file.current.version != self.version,
            RejectionKind::InvalidRequest,
            "this is the file's current version: choose an older one",
        )?;
        let old = tables::version(change.store, resolved.entry.file_id, self.version)?.ok_or_else(|| {
            reject(
                RejectionKind::NotFound,
                "this version does not exist or is no longer retained: check the file's version history",
            )
        })?;
        let detail = "this version is a delete marker: choose another one";
        require(!old.file.marker, RejectionKind::InvalidRequest, detail)?;
        rules::denied_operations::check_restore(change.store, self.user, &resolved, &old.file)?;
        change.add_content_ref(old.file.content_id)?;
        let again = |version| old.file.copied(version, self.user);
        let (entry, path, access) = change.place_file(PathLookup::Entry(resolved), None, self.user, again)?;
        change.stat(&entry, path, access)
    }
}
