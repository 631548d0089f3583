use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::posix::PosixChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::terms::{FileRef, LockProof};
use crate::{Outcome, UserId, rules};

record! {
    /// Changes POSIX attributes without making a version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetInode as "attributes of an inode" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub set: PosixChange = 3,
        pub lock: Option<LockProof> = 4,
    }
}

impl CommandHandler for SetInode {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut resolved = rules::resolve(change.store, self.user, &self.file)?;
        rules::check_update(change.store, self.user, &resolved, None, change.tokens(self.lock.as_ref()))?;
        change.end_void_lock(&resolved.entry)?;
        let base = resolved.entry.posix();
        // The modification time stored in a version under object lock is not changed. The new time is then only in the
        // POSIX attributes, which mounts show.
        if resolved.entry.file().is_some_and(|file| rules::check_destroy(&file.current, change.clocks(), false).is_ok())
        {
            resolved.entry.set_version_mtime(self.set.mtime);
        }
        change.set_posix(&mut resolved.entry, base, &self.set)?;
        Ok(Outcome::Inode {
            inode: Box::new(resolved.entry.inode(change.store, resolved.access)?),
            parents: Vec::new(),
        })
    }
}
