//! Rules for signups, admin rights and the removal of accounts.

use super::{ResolvedEntry, is_unused, logged_in_account};
use crate::rows::{Invite, OidcIdentity, Usage, User};
use crate::rule_error::{RuleError, reject, require};
use crate::tables;
use crate::terms::{Policy, SignupAdmission, SignupMode};
use crate::{ClusterTime, Fault, Fence, FileId, ReadStore, RejectionKind, Sha256, UserId};

/// The caller's account, which must be an admin's.
pub(crate) fn admin(store: &dyn ReadStore, user: UserId) -> Result<User, RuleError> {
    let user = logged_in_account(store, user)?;
    require(user.admin, RejectionKind::Forbidden, "this operation is for admins only: ask an admin")?;
    Ok(user)
}

/// Looks up the target account of an admin's command.
pub(crate) fn account_by_name(store: &dyn ReadStore, username: &str) -> Result<User, RuleError> {
    let no_account = || reject(RejectionKind::NotFound, "there is no such account: check the username");
    let id = tables::user_id(store, username)?.ok_or_else(no_account)?;
    let user = tables::user(store, id)?.ok_or_else(no_account)?;
    let removed = tables::removal(store, id)?.is_some();
    require(!removed, RejectionKind::NotFound, "this account is being removed: wait until the removal has finished")?;
    Ok(user)
}

/// Refuses to move or remove an entry that is being transferred to a removed account's heir, because the transfer's
/// walk would miss it.
pub(crate) fn check_not_in_handover(store: &dyn ReadStore, resolved: &ResolvedEntry) -> Result<(), RuleError> {
    for (user, removal) in tables::removals(store)? {
        let entry = &resolved.entry;
        let inside = entry.file_id == removal.root || resolved.ancestors.contains(&removal.root);
        require(
            entry.owner != user && !(inside && entry.is_directory() && !removal.walked),
            RejectionKind::Locked,
            "this account is receiving the files of a removed account: try again in a few minutes",
        )?;
    }
    Ok(())
}

/// Whether an account owns or has been granted anything. Sessions do not count.
pub(crate) fn is_in_use(store: &dyn ReadStore, user: &User) -> Result<bool, Fault> {
    let id = user.user_id;
    // Disabling an account or linking an identity to it shows that the name should be kept.
    let is_known = user.admin || user.disabled || user.identity.is_some() || user.code.is_some();
    let root = tables::entry(store, user.root)?;
    Ok(is_known
        || tables::removal(store, id)?.is_some()
        || tables::usage(store, id)? != Usage::default()
        || root.is_none_or(|root| root.properties.is_some())
        || tables::has_children(store, user.root)?
        || tables::retention(store, user.root)?.is_some()
        || !tables::grantees(store, user.root, 1)?.is_empty()
        || !tables::grants_of(store, id, FileId(0), 1)?.is_empty()
        || !tables::groups_of(store, id)?.is_empty()
        || !tables::keys_of(store, id, 1)?.is_empty()
        || !tables::locks_of(store, id, Fence(0), 1)?.is_empty()
        || !tables::uploads_of(store, id, None, 1)?.is_empty()
        || !tables::trash_of(store, id, &[], 1)?.is_empty())
}

/// Checks that this kind of admission may create an account. An invitation itself is validated separately.
pub(crate) fn admit(store: &dyn ReadStore, policy: &Policy, admission: &SignupAdmission) -> Result<(), RuleError> {
    let detail = match (admission, is_unused(store)?, policy.signup()) {
        (SignupAdmission::Setup, true, _) => return Ok(()),
        (SignupAdmission::Setup, false, _) => {
            "the setup code was already used for the first account: sign up without it, or ask an admin"
        }
        (_, true, _) => {
            "the first account needs the setup code: find it in the log of a directory node, or run `ringmaster \
             setup-code`"
        }
        (SignupAdmission::Open, false, SignupMode::Open)
        | (SignupAdmission::Invite(_), false, SignupMode::Open | SignupMode::Invite) => return Ok(()),
        (SignupAdmission::Open, false, SignupMode::Invite) => "signing up requires an invitation: ask an admin for one",
        (_, false, SignupMode::Closed) => "signups are closed: ask an admin to create an account",
    };
    Err(reject(RejectionKind::Forbidden, detail))
}

/// Checks that a user whom an identity provider has authenticated may create an account. `provider_may_enroll` allows
/// this in any signup mode.
pub(crate) fn admit_identified(
    store: &dyn ReadStore,
    policy: &Policy,
    provider_may_enroll: bool,
) -> Result<(), RuleError> {
    if is_unused(store)? {
        return admit(store, policy, &SignupAdmission::Open);
    }
    let open = provider_may_enroll || policy.signup() == SignupMode::Open;
    let detail = "single sign-on does not create accounts on this cluster: ask an admin for an account, log in to it, and link \
         your identity on the account page";
    require(open, RejectionKind::Forbidden, detail)
}

/// The enabled account that is linked to an identity.
pub(crate) fn account_by_identity(store: &dyn ReadStore, identity: &OidcIdentity) -> Result<User, RuleError> {
    let unlinked = || reject(RejectionKind::Unauthenticated, "no account is linked to this identity: log in again");
    let user = tables::user_id_by_identity(store, identity)?.ok_or_else(unlinked)?;
    let user = tables::user(store, user)?.ok_or_else(unlinked)?;
    require(!user.disabled, RejectionKind::Forbidden, "this account is disabled: ask an admin")?;
    Ok(user)
}

/// An unused invitation that has not expired.
pub(crate) fn valid_invite(store: &dyn ReadStore, hash: &Sha256, now: ClusterTime) -> Result<Invite, RuleError> {
    let invite = tables::invite(store, hash)?.filter(|invite| invite.expires_at > now);
    invite.ok_or_else(|| {
        reject(RejectionKind::Forbidden, "this invitation was already used, or has expired: ask for a new one")
    })
}
