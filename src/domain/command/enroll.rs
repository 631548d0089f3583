use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rules;
use crate::stop::{Stop, require};
use crate::terms::Admission;
use crate::{Outcome, RejectionKind};

record! {
    /// Creates an account with an empty tree, if `by` permits the signup. The first account is the cluster's admin.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Enroll as "signup by right" {
        pub username: String = 1,
        /// An argon2id hash in PHC form, 1 to 512 bytes.
        pub password_hash: String = 2,
        pub by: Admission = 3,
    }
}

impl Act for Enroll {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::admit(change.store, &change.policy, &self.by)?;
        if let Admission::Invite(hash) = &self.by {
            let invite = rules::standing_invite(change.store, hash, change.now)?;
            crate::tables::delete_invite(change.store, hash, &invite)?;
        }
        let outcome = change.open_account(&self.username, &self.password_hash)?;
        let admin = matches!(outcome, Outcome::User { admin: true, .. });
        require(
            admin == (self.by == Admission::Setup),
            RejectionKind::Forbidden,
            "the setup code is only for the first account: sign up without it",
        )?;
        if let (Admission::Open, Outcome::User { user_id, .. }) = (&self.by, &outcome) {
            change.watch_account(*user_id)?;
        }
        Ok(outcome)
    }
}
