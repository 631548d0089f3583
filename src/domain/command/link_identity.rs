use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{OidcIdentity, User};
use crate::rule_error::{RuleError, reject, require};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Links an external identity to an account, as an additional way to log in.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LinkIdentity as "linking of an identity" {
        pub user: UserId = 1,
        pub identity: OidcIdentity = 2,
    }
}

impl CommandHandler for LinkIdentity {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let user = rules::logged_in_account(change.store, self.user)?;
        rules::check_identity(&self.identity)?;
        match tables::user_id_by_identity(change.store, &self.identity)? {
            Some(own) if own == self.user => return Ok(Outcome::Done),
            Some(_) => {
                let detail = "this identity is linked to another account: log in with single sign-on, and unlink that account \
                     first";
                return Err(reject(RejectionKind::AlreadyExists, detail));
            }
            None => {}
        }
        let other = "your account is linked to another identity: unlink that identity first";
        require(user.identity.is_none(), RejectionKind::AlreadyExists, other)?;
        tables::put_user(change.store, &User { identity: Some(self.identity.clone()), ..user })?;
        Ok(Outcome::Done)
    }
}
