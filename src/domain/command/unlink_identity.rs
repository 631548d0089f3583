use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::NO_PASSWORD;
use crate::stop::{Stop, require};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Removes the external identity from the user's account.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct UnlinkIdentity as "unlinking of an identity" {
        pub user: UserId = 1,
    }
}

impl Act for UnlinkIdentity {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let user = rules::account(change.store, self.user)?;
        require(user.identity.is_some(), RejectionKind::NotFound, "your account is not linked to an identity")?;
        let way_in = user.password_hash != NO_PASSWORD;
        require(way_in, RejectionKind::Forbidden, "set a password first: otherwise you could no longer log in")?;
        let user = change.unlink(user)?;
        tables::put_user(change.store, &user)?;
        Ok(Outcome::Done)
    }
}
