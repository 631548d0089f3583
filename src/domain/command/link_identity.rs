use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{Identity, User};
use crate::stop::{Stop, reject, require};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Links an external identity to an account, as an additional way to log in.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LinkIdentity as "linking of an identity" {
        pub user: UserId = 1,
        pub identity: Identity = 2,
    }
}

impl Act for LinkIdentity {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let user = rules::account(change.store, self.user)?;
        rules::check_identity(&self.identity)?;
        match tables::identified(change.store, &self.identity)? {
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
