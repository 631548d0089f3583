use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::rules;
use crate::terms::SignupAdmission;
use crate::{Outcome, RejectionKind};

record! {
    /// Creates an account with an empty tree, if `by` permits the signup. The first account is the cluster's admin.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Enroll as "signup by right" {
        pub username: String = 1,
        /// An argon2id hash in PHC form, 1 to 512 bytes.
        pub password_hash: String = 2,
        pub by: SignupAdmission = 3,
    }
}

impl CommandHandler for Enroll {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admit(change.store, &change.policy, &self.by)?;
        if let SignupAdmission::Invite(hash) = &self.by {
            let invite = rules::valid_invite(change.store, hash, change.now)?;
            crate::tables::delete_invite(change.store, hash, &invite)?;
        }
        let outcome = change.create_account(&self.username, &self.password_hash)?;
        let admin = matches!(outcome, Outcome::User { admin: true, .. });
        require(
            admin == (self.by == SignupAdmission::Setup),
            RejectionKind::Forbidden,
            "the setup code is only for the first account: sign up without it",
        )?;
        if let (SignupAdmission::Open, Outcome::User { user_id, .. }) = (&self.by, &outcome) {
            change.schedule_unused_check(*user_id)?;
        }
        Ok(outcome)
    }
}
