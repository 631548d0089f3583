use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Invite;
use crate::rule_error::{RuleError, require};
use crate::terms::SignupMode;
use crate::{Outcome, RejectionKind, Sha256, UserId, rules, tables};

/// Maximum pending invitations. Each is for one person and expires within weeks.
const MAX_INVITES: usize = 256;
const MIN_TTL_MS: u64 = 60_000;
const MAX_TTL_MS: u64 = 30 * 24 * 60 * 60 * 1000;

record! {
    /// An invitation to make one account.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MakeInvite as "invitation to be made" {
        /// An admin.
        pub user: UserId = 1,
        /// SHA-256 of the invitation code.
        pub hash: Sha256 = 2,
        /// Lifetime of the invitation: one minute to 30 days.
        pub ttl_ms: u64 = 3,
    }
}

impl CommandHandler for MakeInvite {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        let closed = change.policy.signup() == SignupMode::Closed;
        let detail = "the policy's signup_mode is closed: add the account directly, or set signup_mode to invite";
        require(!closed, RejectionKind::Forbidden, detail)?;
        let bounded = (MIN_TTL_MS..=MAX_TTL_MS).contains(&self.ttl_ms);
        require(
            bounded,
            RejectionKind::InvalidRequest,
            "an invitation must be valid for between one minute and 30 days",
        )?;
        let taken = tables::invite(change.store, &self.hash)?.is_some();
        require(!taken, RejectionKind::AlreadyExists, "this invitation already exists: create another one")?;
        let below_limit = tables::invites(change.store, MAX_INVITES)?.len() < MAX_INVITES;
        let detail = "there are already 256 pending invitations: revoke some, or wait until some expire";
        require(below_limit, RejectionKind::TooManyRequests, detail)?;
        let invite = Invite {
            made_by: self.user,
            expires_at: change.now.plus_ms(self.ttl_ms),
            wall_expires_at: change.wall_in(self.ttl_ms),
        };
        tables::put_invite(change.store, &self.hash, &invite)?;
        Ok(Outcome::Session { expires_at: invite.wall_expires_at })
    }
}
