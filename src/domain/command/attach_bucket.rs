use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::{Fault, Outcome, ReadStore, RejectionKind, UserId, rules, tables};

record! {
    /// Attaches or detaches a bucket that another user has published under a cluster-wide name. While it is attached,
    /// that name resolves to the bucket in this user's S3 requests. Attaching grants no access.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AttachBucket as "attached bucket" {
        pub user: UserId = 1,
        pub name: String = 2,
        pub attach: bool = 3,
    }
}

impl CommandHandler for AttachBucket {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::logged_in_account(change.store, self.user)?;
        let unknown = || {
            let detail =
                "no bucket that is shared with you has published this name: ask its owner to share and publish it";
            reject(RejectionKind::NotFound, detail)
        };
        let bucket = rules::published_bucket(change.store, &self.name)?.ok_or_else(unknown)?;
        let mut row = tables::bucket(change.store, bucket.file_id)?.ok_or_else(unknown)?;
        row.attached.retain(|user| *user != self.user);
        if self.attach {
            let detail = "this is your own bucket, so it needs no attaching";
            require(bucket.owner != self.user, RejectionKind::InvalidRequest, detail)?;
            // A policy or an ACL may name the user. Otherwise the user needs a share.
            let is_shared = split_rejection(rules::resolve_as(change.store, self.user, bucket.file_id))?.is_ok();
            if !is_shared && !row.has_policy && row.acl.is_none() {
                return Err(unknown());
            }
            if row.attached.len() >= rules::MAX_ATTACHED {
                row.attached = existing(change.store, &row.attached)?;
            }
            let detail = "100 users have already attached this bucket: ask its owner to share it with a group";
            require(row.attached.len() < rules::MAX_ATTACHED, RejectionKind::QuotaExceeded, detail)?;
            row.attached.insert(row.attached.partition_point(|user| *user < self.user), self.user);
        }
        tables::put_bucket(change.store, bucket.file_id, &row)?;
        Ok(Outcome::Done)
    }
}

/// The users whose accounts have not been removed.
fn existing(store: &dyn ReadStore, users: &[UserId]) -> Result<Vec<UserId>, Fault> {
    users.iter().filter_map(|user| tables::user(store, *user).map(|row| row.map(|_| *user)).transpose()).collect()
}
