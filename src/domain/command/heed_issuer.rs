use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{OidcIdentity, User};
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, rules, tables};

record! {
    /// Updates a user's admin right and groups from an identity provider's claims. Rights and memberships that a local
    /// admin granted are unaffected.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct HeedIssuer as "word of an issuer" {
        pub identity: OidcIdentity = 1,
        pub admin: bool = 2,
        /// Names of the user's groups; at most 100. The user leaves all other groups that the provider granted.
        pub groups: Vec<String> = 3,
    }
}

impl CommandHandler for HeedIssuer {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    /// Returns the account if it or its groups have changed.
    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let detail = "the identity provider lists more than the maximum of 100 groups: have it send only the groups used in \
             this cluster";
        require(self.groups.len() <= rules::MAX_GROUPS_OF_USER, RejectionKind::InvalidRequest, detail)?;
        let user = rules::account_by_identity(change.store, &self.identity)?;
        let changes = rules::group_changes_from_claims(change.store, user.user_id, &self.groups)?;
        change.sync_provider_groups(user.user_id, &changes)?;
        let admin = match rules::admin_change_from_claims(&user, self.admin) {
            Some(admin) => {
                tables::put_user(change.store, &User { admin, admin_by_issuer: admin, ..user.clone() })?;
                admin
            }
            None if changes.is_change() => user.admin,
            None => return Ok(Outcome::Done),
        };
        Ok(Outcome::User { user_id: user.user_id, username: user.username, admin })
    }
}
