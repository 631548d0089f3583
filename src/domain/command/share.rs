use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Grant;
use crate::rule_error::{RuleError, require};
use crate::rules::{self, Grantee};
use crate::terms::FileRef;
use crate::{FileId, Outcome, Permission, ReadStore, RejectionKind, UserId, tables};

record! {
    /// Grants access to an entry that the user owns. A second grant to the same user or group replaces the first.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Share as "share" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        /// The name of the receiving user or group.
        pub with: String = 3,
        pub permission: Permission = 4,
    }
}

impl CommandHandler for Share {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (mut resolved, grantee) = rules::resolve_share(change.store, self.user, &self.file, &self.with)?;
        require(
            grantee.id != self.user,
            RejectionKind::InvalidRequest,
            "you cannot share with yourself: choose another user",
        )?;
        let (file_id, permission) = (resolved.entry.file_id, self.permission);
        let waits = match tables::any_grant(change.store, grantee.id, file_id)? {
            // Changing the permission of an accepted share needs no new acceptance.
            Some(before) => before.waits,
            None => {
                let waits = !grantee.is_group && rules::needs_acceptance(change.store, self.user, grantee.id)?;
                check_share_limit(change.store, &grantee, waits)?;
                waits
            }
        };
        match permission {
            Permission::Write if grantee.is_group => change.revoke_locks_in(resolved.entry.owner)?,
            Permission::Write => change.revoke_locks_of(grantee.id)?,
            Permission::Read => {}
        }
        change.make_explicit(&mut resolved.entry)?;
        tables::put_grant(change.store, &Grant { user: grantee.id, file_id, permission, waits })?;
        change.publish_shared(&resolved.entry)?;
        Ok(Outcome::Granted { file_id, username: grantee.name, permission, group: grantee.is_group })
    }
}

/// Checks that the grantee can receive another share.
fn check_share_limit(store: &dyn ReadStore, grantee: &Grantee, waits: bool) -> Result<(), RuleError> {
    let (limit, detail) = if grantee.is_group {
        let detail = "that group already has the maximum of 250 shares: share a parent directory, or ask a group manager to \
             leave some shares";
        (rules::MAX_GROUP_GRANTS, detail)
    } else {
        let detail = "that user already has the maximum of 1,000 shares: share a parent directory, or ask the user to leave \
             some shares";
        (rules::MAX_GRANTS, detail)
    };
    let grants = tables::grants_of(store, grantee.id, FileId(0), limit)?;
    require(grants.len() < limit, RejectionKind::TooManyRequests, detail)?;
    // Pending shares have a lower limit, so that unsolicited shares cannot crowd out others.
    let waiting = grants.iter().filter(|grant| grant.waits).count();
    let detail = "that user already has the maximum of 100 pending shares: ask the user to accept or decline them";
    require(!waits || waiting < rules::MAX_PENDING_SHARES, RejectionKind::TooManyRequests, detail)
}
