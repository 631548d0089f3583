//! The issuer that lets users in beside their passwords: what is configured of it, and how many wait for it at once.

use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::error::{ApiError, ApiResult};
use ringmaster_client::oidc::{Claims, Client, IdentityProvider};
use ringmaster_config::{DirectoryConfig, IssuerSignup};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::local;
use ringmaster_protocol::problem::Code;

/// Logins that may wait for the issuer: a part of those that a node has in hand, so that one that hangs leaves places for
/// passwords.
const WAITING: usize = 16;

pub(crate) struct OidcLogins {
    pub(crate) issuer: IdentityProvider,
    /// Where browsers log in, without a slash at its end.
    pub(crate) public_url: String,
    /// Whoever the issuer lets in may have an account, whatever the policy says.
    pub(crate) vouched: bool,
    username_claim: String,
    /// A claim, and what it is for an admin.
    admin: Option<(String, String)>,
    /// A claim that names groups; empty for none.
    groups_claim: String,
    places: Semaphore,
}

/// What the issuer says of somebody's rights here.
#[derive(Clone, Debug)]
pub(crate) struct Word {
    pub(crate) admin: bool,
    /// Names of groups, which need not be here.
    pub(crate) groups: Vec<String>,
}

impl OidcLogins {
    /// Nothing where none is configured.
    ///
    /// # Errors
    /// When the client's secret cannot be read, or may be read by others.
    pub(crate) fn new(config: &DirectoryConfig, clock: SharedClock) -> anyhow::Result<Option<Self>> {
        let oidc = &config.oidc;
        let Some(issuer) = oidc.issuer.clone() else { return Ok(None) };
        let read = |file: &std::path::PathBuf| {
            local::read_secret(file).map(|text| text.trim().to_owned()).with_context(|| {
                format!(
                    "cannot read {}, which `oidc.client_secret_file` names: put the client's secret there",
                    file.display()
                )
            })
        };
        let secret = oidc.client_secret_file.as_ref().map(read).transpose()?;
        let scope = if oidc.username_claim == "email" { "openid profile email" } else { "openid profile" };
        let more = oidc.groups_claim.clone();
        let client = Client { issuer, client_id: oidc.client_id.clone(), secret, scope, more };
        let admin = Some((oidc.admin_claim.clone(), oidc.admin_value.clone())).filter(|(claim, _)| !claim.is_empty());
        Ok(Some(Self {
            issuer: IdentityProvider::new(client, clock)?,
            public_url: config.public_url(),
            vouched: oidc.signup == IssuerSignup::Open,
            username_claim: oidc.username_claim.clone(),
            admin,
            groups_claim: oidc.groups_claim.clone(),
            places: Semaphore::new(WAITING),
        }))
    }

    /// A place among those who wait for the issuer.
    ///
    /// # Errors
    /// When there is none.
    pub(crate) fn place(&self) -> ApiResult<SemaphorePermit<'_>> {
        let detail = "too many logins wait for the issuer: try again in some seconds, or log in with a password";
        self.places.try_acquire().map_err(|_| ApiError::new(Code::Overloaded, detail).after(Duration::from_secs(5)))
    }

    /// What the issuer calls somebody, as a username here: in small letters, and without the domain that some write behind
    /// it. Who it is does not go by this, so nobody gets in by a name that is like another's.
    pub(crate) fn username(&self, claims: &Claims) -> ApiResult<String> {
        let named = claims.text(&self.username_claim).map(|name| name.split('@').next().unwrap_or(name).to_lowercase());
        named.ok_or_else(|| {
            let claim = &self.username_claim;
            let detail = format!("the issuer does not say what to call you: have an admin look at its claim {claim}");
            ApiError::new(Code::Forbidden, detail)
        })
    }

    /// What the issuer says of somebody's rights. Groups are called as here, in small letters, and without the slash that
    /// Keycloak writes before them.
    pub(crate) fn word(&self, claims: &Claims) -> Word {
        let admin = self.admin.as_ref().is_some_and(|(claim, value)| claims.has(claim, value));
        let groups = claims.texts(&self.groups_claim).into_iter();
        let groups = groups.map(|name| name.strip_prefix('/').unwrap_or(name).to_lowercase()).collect();
        Word { admin, groups }
    }
}
