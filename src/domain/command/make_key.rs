use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{LinkTerms, ProgramKey};
use crate::stop::{Stop, require};
use crate::terms::FileRef;
use crate::{AccessKey, Outcome, Permission, RejectionKind, UserId, rules, tables};

record! {
    /// A key by which a program acts for its user, within bounds.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MakeKey as "access key to be made" {
        pub user: UserId = 1,
        /// Fresh, chosen by the node.
        pub access_key: AccessKey = 2,
        pub name: String = 3,
        /// What it is bound to; nothing for all that its user reaches.
        pub bound_to: Option<FileRef> = 4,
        pub permission: Permission = 5,
        /// The secret key, sealed by the node.
        pub sealed: Vec<u8> = 6,
        /// 60,000 to ten years; nothing for a key that does not end by itself.
        pub ttl_ms: Option<u64> = 7,
        /// What its link asks for beside the url. Then it opens nothing else.
        pub terms: Option<LinkTerms> = 8,
    }
}

impl Act for MakeKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::account(change.store, self.user)?;
        rules::check_key(&self.name, &self.sealed)?;
        rules::check_key_ttl(self.ttl_ms)?;
        rules::check_link_terms(self.terms.as_ref(), self.bound_to.is_some(), self.permission)?;
        let taken = tables::program_key(change.store, self.access_key)?.is_some();
        require(!taken, RejectionKind::AlreadyExists, "this access key already exists: create another")?;
        let few = tables::keys_of(change.store, self.user, rules::MAX_KEYS)?.len() < rules::MAX_KEYS;
        let detail = "you have reached the limit of 128 access keys and links: revoke one first";
        require(few, RejectionKind::TooManyRequests, detail)?;
        let mut bound_to = None;
        if let Some(file) = &self.bound_to {
            let mut reached = rules::reach(change.store, self.user, file)?;
            if self.terms.as_ref().is_some_and(|terms| terms.uploads.is_some()) {
                let detail = "an upload link needs a directory, and this is a file";
                require(reached.entry.is_directory(), RejectionKind::InvalidRequest, detail)?;
                let detail = "an upload link needs write access to the directory: ask its owner for write permission";
                require(reached.may_write(), RejectionKind::Forbidden, detail)?;
            }
            change.keep(&mut reached.entry)?;
            bound_to = Some(reached.entry.file_id);
        }
        let row = ProgramKey {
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
        };
        tables::put_program_key(change.store, self.access_key, &row)?;
        Ok(Outcome::Key { access_key: self.access_key, expires_at: row.wall_expires_at })
    }
}
