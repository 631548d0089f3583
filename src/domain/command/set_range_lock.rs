use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::RangeLock;
use crate::rule_error::{RuleError, require};
use crate::tables::{self, MAX_LEASED_FILES};
use crate::{FileId, Outcome, RejectionKind, UserId, rules};

record! {
    /// Takes, converts or releases an advisory lock, as `F_SETLK` does. Taking one returns the file's attributes as of
    /// this commit. A release needs no access, because the file may have been deleted.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetRangeLock as "change of a range lock" {
        pub user: UserId = 1,
        pub file_id: FileId = 2,
        pub lock: RangeLock = 3,
        pub unlock: bool = 4,
    }
}

impl CommandHandler for SetRangeLock {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut lease = rules::own_lease(change.store, self.user, self.lock.lease)?;
        require(self.lock.start < self.lock.end, RejectionKind::InvalidRequest, "a locked range must not be empty")?;
        let locks = tables::range_locks(change.store, self.file_id)?;
        let outcome = if self.unlock {
            Outcome::Done
        } else {
            let resolved = rules::resolve_id(change.store, self.user, self.file_id)?;
            let detail = "an exclusive lock requires write access to the file: ask its owner";
            require(!self.lock.exclusive || resolved.may_write(), RejectionKind::Forbidden, detail)?;
            let is_free = !locks.iter().any(|lock| lock.conflicts_with(&self.lock));
            require(is_free, RejectionKind::Locked, "another process has locked this range: try again later")?;
            Outcome::Inode {
                inode: Box::new(resolved.entry.inode(change.store, resolved.access)?),
                parents: Vec::new(),
            }
        };
        let locks = self.applied_to(locks);
        lease.files.retain(|file| *file != self.file_id);
        if locks.iter().any(|lock| lock.lease == self.lock.lease) {
            lease.files.insert(lease.files.partition_point(|file| *file < self.file_id), self.file_id);
        }
        let detail = "a file can have 1,000 locked ranges, and a mount 400 locked files: release a lock";
        require(
            locks.len() <= MAX_RANGES && lease.files.len() <= MAX_LEASED_FILES,
            RejectionKind::TooManyRequests,
            detail,
        )?;
        tables::put_range_locks(change.store, self.file_id, locks)?;
        tables::put_lease(change.store, self.user, self.lock.lease, &lease)?;
        Ok(outcome)
    }
}

/// Maximum locked ranges per file. They share one row.
const MAX_RANGES: usize = 1000;

impl SetRangeLock {
    /// Cuts the range out of the holder's locks, and adds the new lock merged with its neighbours of the same type.
    fn applied_to(&self, locks: Vec<RangeLock>) -> Vec<RangeLock> {
        let (RangeLock { start, end, exclusive, .. }, mut new) = (self.lock, self.lock);
        let mut result = Vec::with_capacity(locks.len() + 2);
        for lock in locks {
            if !lock.has_holder_of(&new) || lock.end < start || lock.start > end {
                result.push(lock);
            } else if !self.unlock && lock.exclusive == exclusive {
                (new.start, new.end) = (new.start.min(lock.start), new.end.max(lock.end));
            } else {
                let parts = [RangeLock { end: start, ..lock }, RangeLock { start: end, ..lock }];
                result.extend(parts.into_iter().filter(|part| part.start < part.end));
            }
        }
        result.extend((!self.unlock).then_some(new));
        result
    }
}
