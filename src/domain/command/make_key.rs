use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{AccessKeyRow, LinkTerms};
use crate::rule_error::{RuleError, require};
use crate::terms::FileRef;
use crate::{AccessKey, Outcome, Permission, RejectionKind, UserId, rules, tables};

record! {
    /// Creates an access key, with which a program acts for its user within a scope.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MakeKey as "access key to be made" {
        pub user: UserId = 1,
        /// Fresh, chosen by the node.
        pub access_key: AccessKey = 2,
        pub name: String = 3,
        /// The entry to which the key is restricted; `None` for everything that its user can access.
        pub bound_to: Option<FileRef> = 4,
        pub permission: Permission = 5,
        /// The secret key, sealed by the node.
        pub sealed: Vec<u8> = 6,
        /// One minute to ten years; `None` for a key that never expires.
        pub ttl_ms: Option<u64> = 7,
        /// The conditions of a link, such as a password. A key with terms works only as that link.
        pub terms: Option<LinkTerms> = 8,
        /// See [`AccessKeyRow::manage`]. It needs write permission.
        pub manage: bool = 9 since Schema::SECOND,
        /// The ID of an imported key, from which [`AccessKeyRow::key_of`] derives `access_key`.
        pub imported_id: Option<String> = 10 since Schema::SECOND,
    }
}

impl MakeKey {
    fn check_options(&self) -> Result<(), RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        let is_plain = !self.manage && self.imported_id.is_none();
        require(is_plain || self.terms.is_none(), invalid, "a link cannot be imported or have the manage right")?;
        let detail = "a read-only key cannot have the manage right: give it write permission";
        require(!self.manage || self.permission == Permission::Write, invalid, detail)?;
        let is_derived = self.imported_id.as_deref().is_none_or(|id| AccessKeyRow::key_of(id) == Some(self.access_key));
        require(is_derived, invalid, AccessKeyRow::ID_RULE)
    }
}

impl CommandHandler for MakeKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::logged_in_account(change.store, self.user)?;
        rules::check_key(&self.name, &self.sealed)?;
        rules::check_key_ttl(self.ttl_ms)?;
        rules::check_link_terms(self.terms.as_ref(), self.bound_to.is_some(), self.permission)?;
        self.check_options()?;
        let taken = tables::access_key(change.store, self.access_key)?.is_some();
        require(!taken, RejectionKind::AlreadyExists, "this access key already exists: create another")?;
        let below_limit = tables::keys_of(change.store, self.user, rules::MAX_KEYS)?.len() < rules::MAX_KEYS;
        let detail = "you have reached the limit of 128 access keys and links: revoke one first";
        require(below_limit, RejectionKind::TooManyRequests, detail)?;
        let (mut bound_to, mut bound_deletions) = (None, 0);
        if let Some(file) = &self.bound_to {
            let mut resolved = rules::resolve(change.store, self.user, file)?;
            if self.terms.as_ref().is_some_and(|terms| terms.uploads.is_some()) {
                let detail = "an upload link needs a directory, and this is a file";
                require(resolved.entry.is_directory(), RejectionKind::InvalidRequest, detail)?;
                let detail = "an upload link needs write access to the directory: ask its owner for write permission";
                require(resolved.may_write(), RejectionKind::Forbidden, detail)?;
            }
            change.make_explicit(&mut resolved.entry)?;
            (bound_to, bound_deletions) = (Some(resolved.entry.file_id), resolved.entry.deletions);
        }
        let row = AccessKeyRow {
            user: self.user,
            name: self.name.clone(),
            bound_to,
            permission: self.permission,
            sealed: self.sealed.clone(),
            wall_created_at: change.wall,
            expires_at: self.ttl_ms.map(|ttl_ms| change.now.plus_ms(ttl_ms)),
            wall_expires_at: self.ttl_ms.map(|ttl_ms| change.wall_in(ttl_ms)),
            wall_seen_at: None,
            terms: self.terms.clone().map(|terms| LinkTerms { downloaded: 0, ..terms }),
            manage: self.manage,
            imported_id: self.imported_id.clone(),
            bound_deletions,
        };
        tables::put_access_key(change.store, self.access_key, &row)?;
        Ok(Outcome::Key { access_key: self.access_key, expires_at: row.wall_expires_at })
    }
}
