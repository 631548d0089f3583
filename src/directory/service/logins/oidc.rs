//! The configured identity provider: the meaning of its claims, and the limit on logins that wait for it.

mod names;

pub(crate) use names::with_suffix;

use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::error::{ApiError, ApiResult};
use ringmaster_client::oidc::{IdentityProvider, IdentityProviderOptions, OidcClaims, OidcClientConfig};
use ringmaster_config::{DirectoryConfig, GroupMapping, OidcSignupMode};
use ringmaster_domain::UserId;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::local;
use ringmaster_protocol::problem::Code;

/// The most logins that wait for the provider. It is below the limit on all logins, so a hung provider cannot block
/// password logins.
const MAX_PENDING_LOGINS: usize = 16;

pub(crate) struct OidcLogins {
    pub(crate) provider: IdentityProvider,
    /// The base URL for browser logins, without a trailing slash.
    pub(crate) public_url: String,
    /// Whether every user of the provider may get an account, regardless of the signup policy.
    pub(crate) allows_signup: bool,
    username_claim: String,
    /// The claim and the value that identify an admin.
    admin: Option<(String, String)>,
    /// A claim that names groups; empty for none.
    groups_claim: String,
    group_map: Vec<GroupMapping>,
    permits: Semaphore,
}

/// The rights that a login's claims give a user. `None` means unknown: the user keeps the current ones.
#[derive(Clone, Debug)]
pub(crate) struct ClaimedRights {
    pub(crate) admin: Option<bool>,
    /// Local names of groups, which need not exist.
    pub(crate) groups: Option<Vec<String>>,
}

impl OidcLogins {
    /// `None` if no provider is configured.
    ///
    /// # Errors
    /// If the client secret or the CA file cannot be read, or other users may read the secret.
    pub(crate) fn new(config: &DirectoryConfig, clock: SharedClock) -> anyhow::Result<Option<Self>> {
        let oidc = &config.oidc;
        let Some(issuer) = oidc.issuer.clone() else { return Ok(None) };
        let read = |file: &std::path::PathBuf| {
            local::read_secret(file).map(|text| text.trim().to_owned()).with_context(|| {
                format!(
                    "cannot read {} (`oidc.client_secret_file`): put the client secret in that file",
                    file.display()
                )
            })
        };
        let secret = oidc.client_secret_file.as_ref().map(read).transpose()?;
        let scope = if oidc.username_claim == "email" { "openid profile email" } else { "openid profile" };
        let more = oidc.groups_claim.clone();
        let client = OidcClientConfig { issuer, client_id: oidc.client_id.clone(), secret, scope, more };
        let mut options = IdentityProviderOptions::default();
        options.scopes.clone_from(&oidc.scopes);
        options.optional_scopes = vec![oidc.admin_claim.clone()];
        if oidc.userinfo {
            let configured = [&oidc.username_claim, &oidc.admin_claim, &oidc.groups_claim];
            options.user_info_claims = configured.into_iter().filter(|claim| !claim.is_empty()).cloned().collect();
        }
        options.accepted_clients.clone_from(&oidc.accepted_clients);
        options.ca_file.clone_from(&oidc.ca_file);
        options.proxy.clone_from(&oidc.proxy);
        let admin = Some((oidc.admin_claim.clone(), oidc.admin_value.clone())).filter(|(claim, _)| !claim.is_empty());
        Ok(Some(Self {
            provider: IdentityProvider::with_options(client, options, clock)?,
            public_url: config.public_url(),
            allows_signup: oidc.signup == OidcSignupMode::Open,
            username_claim: oidc.username_claim.clone(),
            admin,
            groups_claim: oidc.groups_claim.clone(),
            group_map: oidc.group_map.clone(),
            permits: Semaphore::new(MAX_PENDING_LOGINS),
        }))
    }

    /// A permit for one call to the provider.
    ///
    /// # Errors
    /// When too many calls are in flight.
    pub(crate) fn try_acquire(&self) -> ApiResult<SemaphorePermit<'_>> {
        let detail = "too many logins are waiting for the identity provider: try again in a few seconds, or log in \
            with a password";
        self.permits
            .try_acquire()
            .map_err(|_| ApiError::new(Code::Overloaded, detail).retry_after(Duration::from_secs(5)))
    }

    /// The preferred name for a new account.
    ///
    /// # Errors
    /// If the provider did not send the configured claim.
    pub(crate) fn username(&self, claims: &OidcClaims) -> ApiResult<String> {
        let claim = &self.username_claim;
        if let Some(claimed) = claims.text(claim) {
            return Ok(names::username(claimed, &claims.subject));
        }
        if claims.user_info_failed() {
            let detail =
                "the identity provider did not return your profile: try again, or ask an admin to check the log";
            return Err(ApiError::new(Code::IssuerUnavailable, detail));
        }
        tracing::warn!(claim, "cannot create an account: the identity provider did not send the username claim");
        let detail = format!(
            "the identity provider did not send the claim `{claim}`, which names new accounts: ask an admin to check \
             `oidc.username_claim` and `oidc.scopes`"
        );
        Err(ApiError::new(Code::Forbidden, detail))
    }

    /// Interprets the admin and groups claims. A claim that is not configured gives no rights.
    pub(crate) fn rights(&self, claims: &OidcClaims) -> ClaimedRights {
        let is_known = |claim: &str| claims.why_unknown(claim).is_none();
        let admin = match &self.admin {
            Some((claim, value)) => is_known(claim).then(|| claims.has(claim, value)),
            None => Some(false),
        };
        let groups = match self.groups_claim.as_str() {
            "" => Some(Vec::new()),
            claim => is_known(claim).then(|| names::groups(&claims.texts(claim), &self.group_map)),
        };
        ClaimedRights { admin, groups }
    }

    /// Logs each configured claim that is unknown or absent. `is_change` says whether this login changes the user's
    /// rights.
    pub(crate) fn log_missing_claims(&self, claims: &OidcClaims, user_id: UserId, is_change: bool) {
        let admin_claim = self.admin.as_ref().map(|(claim, _)| claim).filter(|claim| **claim != self.groups_claim);
        for claim in admin_claim.into_iter().chain([&self.groups_claim]).filter(|claim| !claim.is_empty()) {
            let absent = "the identity provider did not send a configured claim: it counts as empty";
            match claims.why_unknown(claim) {
                Some(reason) => {
                    tracing::warn!(%user_id, claim, reason, "a claim is unknown: the rights that depend on it are unchanged");
                }
                None if claims.contains(claim) => {}
                None if is_change => tracing::warn!(%user_id, claim, "{absent}"),
                None => tracing::info!(%user_id, claim, "{absent}"),
            }
        }
    }
}
