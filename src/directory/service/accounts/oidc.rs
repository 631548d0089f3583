//! Logins through an OpenID Connect provider: a browser returns with an authorization code, or a program presents a
//! token.
//!
//! A user is identified by the provider's subject, which is never reassigned, and never by name. An existing account
//! with the same name is used only after its owner logs in and links the identity.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use subtle::ConstantTimeEq as _;
use tokio::time::Instant;

use super::signup::NOBODY;
use super::{IssuedSession, address_block, hash_of};
use crate::error::{ApiError, ApiResult};
use crate::node::{DirectoryNode, SharedNode};
use crate::service::caller::{Caller, ClientConnection, OperationKey, restoring};
use crate::service::logins::oidc::{ClaimedRights, OidcLogins, with_suffix};
use ringmaster_client::oidc::{IdentityProviderError, OidcClaims, OidcLoginAttempt, describe_error, excerpt};
use ringmaster_domain::query::ClaimsPreview;
use ringmaster_domain::rows::{NO_PASSWORD, OidcIdentity, User};
use ringmaster_domain::{Command, FingerprintInput, Outcome, Proposal, ReadStore, UserId, command, query};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sign_in::{MAX_CODE_BYTES, ProviderCallback, SignInCookie};

/// The evidence of a login at the identity provider.
pub enum OidcCredential {
    /// The browser's sign-in cookie, which holds the authorization code.
    Browser(Option<String>),
    /// A token that the provider has issued to a program.
    Token(String),
}

/// The parameters of an OAuth authorization response.
#[derive(Clone, Debug, Default)]
pub struct OidcCallback {
    pub state: String,
    pub code: Option<String>,
    pub issuer: Option<String>,
    pub error: Option<String>,
    pub error_description: Option<String>,
}

/// The ways in which a user can log in.
pub struct AccountLoginMethods {
    pub identity: Option<OidcIdentity>,
    pub password: bool,
}

/// The URL at which a browser starts single sign-on, and the provider's host; `None` if no provider is configured.
pub fn sign_in_entry_point(node: &DirectoryNode) -> Option<(String, String)> {
    let oidc = node.oidc.as_ref()?;
    let host = url::Url::parse(oidc.provider.name()).ok()?.host_str()?.to_owned();
    Some((format!("{}/oidc/begin", oidc.public_url), host))
}

/// Starts a login. Returns the authorization URL, unless the provider is unavailable, and the sign-in cookie.
///
/// # Errors
/// When no identity provider is configured.
pub async fn begin_sign_in(node: &SharedNode) -> ApiResult<(Option<String>, String)> {
    let oidc = configured(node)?;
    let redirect_uri = format!("{}/oidc/callback", oidc.public_url);
    let mut sign_in = SignInCookie::begin(node.clock.random(), redirect_uri, node.clock.agreed_ms());
    let secrets = OidcAttemptSecrets::of(node, &sign_in);
    let location = match oidc.try_acquire() {
        Ok(_permit) => oidc.provider.authorization(secrets.attempt(&sign_in)).await,
        Err(busy) => Err(IdentityProviderError::Unreachable(busy.detail)),
    };
    if let Err(error) = &location {
        tracing::warn!(%error, "single sign-on is unavailable");
        sign_in.came = ProviderCallback::Unavailable;
    }
    Ok((location.ok(), sign_in.seal(&node.data_key(), node.clock.random())))
}

/// Processes the authorization response and returns the updated cookie; `None` if this browser did not start that
/// login.
///
/// # Errors
/// When no identity provider is configured.
pub async fn handle_sign_in_callback(
    node: &SharedNode,
    cookie: Option<String>,
    callback: OidcCallback,
) -> ApiResult<Option<String>> {
    let oidc = configured(node)?;
    let Some(mut sign_in) = open_cookie(node, cookie) else { return Ok(None) };
    let state_matches: bool = sign_in.state(&node.data_key()).as_bytes().ct_eq(callback.state.as_bytes()).into();
    if !state_matches || sign_in.came != ProviderCallback::Nothing {
        return Ok(None);
    }
    let issuer_matches = match oidc.try_acquire() {
        Ok(_permit) => oidc.provider.is_named(callback.issuer.as_deref()).await,
        Err(busy) => Err(IdentityProviderError::Unreachable(busy.detail)),
    };
    let error = callback.error.map(|error| describe_error(&error, callback.error_description.as_deref()));
    match (issuer_matches, callback.code) {
        (Ok(true), _) if error.is_some() => {
            tracing::warn!(error = error.as_deref(), "the identity provider refused a login");
            sign_in.refuse(error);
        }
        (Ok(true), Some(code)) if (1..=MAX_CODE_BYTES).contains(&code.len()) => {
            sign_in.came = ProviderCallback::Code(code)
        }
        (Ok(true), _) => {
            tracing::warn!("an authorization response has no code, or one of more than {MAX_CODE_BYTES} bytes");
            sign_in.refuse(None);
        }
        // The error may be another provider's (RFC 9207, section 2.4), so the user does not see it.
        (Ok(false), _) => {
            tracing::warn!(error = error.as_deref(), "an authorization response has a wrong or missing `iss`");
            sign_in.refuse(None);
        }
        (Err(error), _) => {
            tracing::warn!(%error, "single sign-on is unavailable");
            sign_in.came = ProviderCallback::Unavailable;
        }
    }
    Ok(Some(sign_in.seal(&node.data_key(), node.clock.random())))
}

/// Opens a session for a user whom the provider has authenticated. The first login creates the account.
///
/// # Errors
/// When authentication fails, the name is taken, or signup is not allowed.
pub async fn log_in_with_oidc(
    node: &SharedNode,
    credential: OidcCredential,
    connection: &ClientConnection,
    agent: String,
) -> ApiResult<IssuedSession> {
    let oidc = configured(node)?;
    node.secrets.require_data_key()?;
    let claims = verify_credential(node, credential, connection).await?;
    let identity = identity(oidc, &claims);
    let rights = oidc.rights(&claims);
    let OidcAccount { user, admin, claimed } = match existing_account(node, &identity, &rights).await? {
        Some(account) => account,
        None => {
            let username = distinct_username(node, &identity, oidc.username(&claims)?).await?;
            let (identity, vouched) = (identity.clone(), oidc.allows_signup);
            propose_unauthenticated(
                node,
                connection,
                command::EnrollIdentity { identity: identity.clone(), username, vouched }.into(),
            )
            .await?;
            let account = existing_account(node, &identity, &rights).await?.ok_or_else(unlinked)?;
            tracing::info!(user_id = %account.user.user_id, "created an account at its first single sign-on");
            account
        }
    };
    if user.disabled {
        return Err(ApiError::new(Code::Forbidden, "this account is disabled: ask an admin"));
    }
    oidc.log_missing_claims(&claims, user.user_id, claimed.is_change);
    sync_rights(node, connection, &identity, user.user_id, (admin, claimed)).await?;
    let token = hex::encode(node.clock.random::<32>());
    let (token_hash, from) = (hash_of(&token), connection.address_text());
    let command = command::BeginIdentifiedSession { identity, token_hash, from, agent }.into();
    match node.propose(Proposal::new(command)).await? {
        Outcome::Session { expires_at } => Ok(IssuedSession { token, user: user.user_id, expires_at }),
        other => Err(ApiError::unexpected(&other)),
    }
}

impl Caller {
    /// Links the identity in `credential` to the caller's account, for future logins.
    ///
    /// # Errors
    /// When the caller has not logged in recently, or `credential` is invalid.
    pub async fn link_identity(&self, credential: OidcCredential) -> ApiResult<()> {
        let node = self.node();
        // Authenticate the caller before revealing whether a provider is configured.
        self.require_recent_login().await?;
        let oidc = configured(node)?;
        let claims =
            verify_credential(node, credential, self.connection()).await.map_err(|error| match error.code {
                // `Unauthenticated` would imply that the caller's own session is invalid.
                Code::Unauthenticated => ApiError { code: Code::Forbidden, ..error },
                _ => error,
            })?;
        let identity = identity(oidc, &claims);
        self.change(|user| command::LinkIdentity { user, identity }.into()).await?;
        tracing::info!("a user linked an identity");
        Ok(())
    }

    /// # Errors
    /// When no identity is linked, or it is the caller's only way to log in.
    pub async fn unlink_identity(&self) -> ApiResult<()> {
        self.change(|user| command::UnlinkIdentity { user }.into()).await.map(drop)
    }

    /// # Errors
    /// When the credentials are invalid.
    pub async fn login_methods(&self) -> ApiResult<AccountLoginMethods> {
        let user = self.read_with_session(|store, session| query::user_by_id(store, session.user)).await?;
        let user = user.ok_or_else(unlinked)?;
        Ok(AccountLoginMethods { password: user.password_hash != NO_PASSWORD, identity: user.identity })
    }
}

fn configured(node: &DirectoryNode) -> ApiResult<&OidcLogins> {
    let detail = "single sign-on is not configured (`oidc.issuer`): log in with a password";
    node.oidc.as_ref().ok_or_else(|| ApiError::new(Code::NotFound, detail))
}

fn identity(oidc: &OidcLogins, claims: &OidcClaims) -> OidcIdentity {
    OidcIdentity { issuer: oidc.provider.name().to_owned(), subject: claims.subject.clone() }
}

fn open_cookie(node: &DirectoryNode, cookie: Option<String>) -> Option<SignInCookie> {
    SignInCookie::open(&node.data_key(), &cookie?, node.clock.agreed_ms())
}

/// Verifies the credential and returns its claims. Failures count against the client's address, like wrong passwords.
async fn verify_credential(
    node: &SharedNode,
    credential: OidcCredential,
    connection: &ClientConnection,
) -> ApiResult<OidcClaims> {
    let oidc = configured(node)?;
    let attempt = node.login_throttle.begin_anonymous(address_block(connection), Instant::now())?;
    let _permit = oidc.try_acquire()?;
    let (found, by_browser) = match credential {
        OidcCredential::Token(token) => (oidc.provider.verify(&token, None).await, false),
        OidcCredential::Browser(cookie) => {
            let sign_in = open_cookie(node, cookie).ok_or_else(no_pending_sign_in)?;
            let code = match &sign_in.came {
                ProviderCallback::Code(code) => code,
                ProviderCallback::Nothing => return Err(no_pending_sign_in()),
                ProviderCallback::Unavailable => return Err(unavailable()),
                ProviderCallback::Refused => {
                    let reason = sign_in.refusal().map(|reason| format!(" ({reason})")).unwrap_or_default();
                    let detail = format!(
                        "the identity provider refused the login{reason}: try again, or log in with a password"
                    );
                    return Err(ApiError::new(Code::Forbidden, detail));
                }
            };
            let secrets = OidcAttemptSecrets::of(node, &sign_in);
            (oidc.provider.redeem(code, &secrets.verifier, secrets.attempt(&sign_in)).await, true)
        }
    };
    let error = match found {
        Ok(claims) => return Ok(claims),
        Err(error) => error,
    };
    Err(match &error {
        IdentityProviderError::Unreachable(_) => unavailable().because(&error),
        IdentityProviderError::Refused(_) => {
            // Warn here, because the request log reports this response status only at level `debug`.
            tracing::warn!(%error, "a single sign-on failed");
            attempt.finish(false, Instant::now());
            no_pending_sign_in().because(&error)
        }
        IdentityProviderError::Token(fault) if !by_browser => {
            attempt.finish(false, Instant::now());
            ApiError::new(Code::Unauthenticated, fault.to_string())
        }
        // The data came directly from the provider, so the client is not at fault.
        IdentityProviderError::Token(_) | IdentityProviderError::Wrong(_) => {
            let detail = "the identity provider sent an invalid response: log in with a password, and ask an admin to \
                search this node's log for this request id";
            ApiError::new(Code::IssuerUnavailable, detail).because(&error)
        }
    })
}

/// The state, nonce and PKCE values derived for one login attempt.
struct OidcAttemptSecrets {
    state: String,
    nonce: String,
    verifier: String,
    challenge: String,
}

impl OidcAttemptSecrets {
    fn of(node: &DirectoryNode, sign_in: &SignInCookie) -> Self {
        let verifier = sign_in.verifier(&node.data_key());
        let challenge = URL_SAFE_NO_PAD.encode(sha256(&verifier).0);
        Self { state: sign_in.state(&node.data_key()), nonce: sign_in.nonce(&node.data_key()), verifier, challenge }
    }

    fn attempt<'a>(&'a self, sign_in: &'a SignInCookie) -> OidcLoginAttempt<'a> {
        let Self { state, nonce, challenge, .. } = self;
        OidcLoginAttempt { state, nonce, challenge, redirect_uri: &sign_in.redirect_uri }
    }
}

/// An account, and the effect of a login's claims on it.
struct OidcAccount {
    user: User,
    /// Whether the provider makes the user an admin.
    admin: bool,
    claimed: ClaimsPreview,
}

/// Adds a suffix to a name that belongs to another user of the same provider. Any other account with that name may be
/// this user's own, so the name is left for `EnrollIdentity` to refuse, with the advice to link the account.
async fn distinct_username(node: &SharedNode, identity: &OidcIdentity, username: String) -> ApiResult<String> {
    let name = username.clone();
    let holder = node.handle().read(move |store: &dyn ReadStore| query::user_by_name(store, &name)).await?;
    let holder = holder.and_then(|user| user.identity);
    let is_namesake = holder.is_some_and(|other| other.issuer == identity.issuer && other.subject != identity.subject);
    Ok(if is_namesake { with_suffix(&username, &identity.subject) } else { username })
}

/// Finds the account of an identity. Where the provider's claims leave the admin right or the groups unknown, the
/// account's current values are kept.
async fn existing_account(
    node: &SharedNode,
    identity: &OidcIdentity,
    rights: &ClaimedRights,
) -> ApiResult<Option<OidcAccount>> {
    let (identity, rights) = (identity.clone(), rights.clone());
    let read = move |store: &dyn ReadStore| {
        let existing_account = match query::user_by_identity(store, &identity)? {
            Some(user) => {
                let admin = rights.admin.unwrap_or(user.admin && user.admin_by_issuer);
                let groups: Vec<String> = match rights.groups {
                    Some(groups) => groups,
                    // The query is rejected only for an account that cannot log in.
                    None => {
                        query::groups_of(store, user.user_id)?.into_iter().flatten().map(|group| group.name).collect()
                    }
                };
                let claimed = query::claims_preview(store, &user, admin, &groups)?;
                Some(OidcAccount { user, admin, claimed })
            }
            None => None,
        };
        Ok((existing_account, query::is_restoring(store)?))
    };
    match node.handle().read(read).await? {
        (_, true) => Err(restoring()),
        (known, false) => Ok(known),
    }
}

/// Updates the user's provider-managed admin right and groups to match the claims.
async fn sync_rights(
    node: &SharedNode,
    connection: &ClientConnection,
    identity: &OidcIdentity,
    user_id: UserId,
    (admin, claimed): (bool, ClaimsPreview),
) -> ApiResult<()> {
    let ClaimsPreview { is_change, groups, unknown, full } = claimed;
    if !unknown.is_empty() {
        let (count, some) = (unknown.len(), unknown.iter().take(10).map(|name| excerpt(name)).collect::<Vec<_>>());
        let detail = "ignoring claimed groups that do not exist: create them, or map them with `oidc.group_map`";
        tracing::info!(%user_id, count, ?some, "{detail}");
    }
    if !full.is_empty() {
        let detail = "ignoring claimed groups: they already have 500 members, or the user is already in 100 groups";
        tracing::warn!(%user_id, ?full, "{detail}");
    }
    if is_change {
        propose_unauthenticated(
            node,
            connection,
            command::HeedIssuer { identity: identity.clone(), admin, groups }.into(),
        )
        .await?;
        tracing::info!(%user_id, says_admin = admin, "updated a user's rights from the identity provider's claims");
    }
    Ok(())
}

/// Proposes a command for a client that is not logged in yet. The operation records its address in the audit log.
async fn propose_unauthenticated(node: &SharedNode, connection: &ClientConnection, command: Command) -> ApiResult<()> {
    let name = OperationKey::for_signup(node, None, "", connection);
    let operation = Some(name.operation(node, NOBODY, &FingerprintInput::change(command.clone())));
    node.propose(Proposal { operation, ..Proposal::new(command) }).await.map(drop)
}

fn unlinked() -> ApiError {
    ApiError::new(Code::Unauthenticated, "the account has just changed: log in again")
}

fn no_pending_sign_in() -> ApiError {
    let detail = "this single sign-on attempt was not started in this browser, was already used, or took longer than \
        ten minutes: start the login again";
    ApiError::new(Code::Unauthenticated, detail)
}

fn unavailable() -> ApiError {
    let detail = "the identity provider does not respond: try again in a minute, or log in with a password";
    ApiError::new(Code::IssuerUnavailable, detail)
}
