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
use super::{Opened, block, hash_of};
use crate::error::{ApiError, ApiResult};
use crate::node::{App, Node};
use crate::service::caller::{Caller, Connection, OperationName, restoring};
use crate::service::logins::oidc::{OidcLogins, Rights, with_suffix};
use ringmaster_client::oidc::{Attempt, Claims, IdentityProviderError, describe_error, excerpt};
use ringmaster_domain::query::Heard;
use ringmaster_domain::rows::{Identity, NO_PASSWORD, User};
use ringmaster_domain::{Asked, Command, Outcome, Proposal, ReadStore, UserId, command, query};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sign_in::{Came, LONGEST_CODE, SignIn};

/// The evidence of a login at the identity provider.
pub enum Shown {
    /// The browser's sign-in cookie, which holds the authorization code.
    Browser(Option<String>),
    /// A token that the provider has issued to a program.
    Token(String),
}

/// The parameters of an OAuth authorization response.
#[derive(Clone, Debug, Default)]
pub struct Back {
    pub state: String,
    pub code: Option<String>,
    pub issuer: Option<String>,
    pub error: Option<String>,
    pub error_description: Option<String>,
}

/// The ways in which a user can log in.
pub struct WaysIn {
    pub identity: Option<Identity>,
    pub password: bool,
}

/// The URL at which a browser starts single sign-on, and the provider's host; `None` if no provider is configured.
pub fn entrance(node: &Node) -> Option<(String, String)> {
    let by = node.by_issuer.as_ref()?;
    let host = url::Url::parse(by.issuer.name()).ok()?.host_str()?.to_owned();
    Some((format!("{}/oidc/begin", by.public_url), host))
}

/// Starts a login. Returns the authorization URL, unless the provider is unavailable, and the sign-in cookie.
///
/// # Errors
/// When no identity provider is configured.
pub async fn begin_sign_in(node: &App) -> ApiResult<(Option<String>, String)> {
    let by = configured(node)?;
    let redirect_uri = format!("{}/oidc/callback", by.public_url);
    let mut sign_in = SignIn::begin(node.clock.random(), redirect_uri, node.clock.agreed_ms());
    let sent = Sent::of(node, &sign_in);
    let location = match by.place() {
        Ok(_place) => by.issuer.authorization(sent.attempt(&sign_in)).await,
        Err(busy) => Err(IdentityProviderError::Unreachable(busy.detail)),
    };
    if let Err(error) = &location {
        tracing::warn!(%error, "single sign-on is unavailable");
        sign_in.came = Came::Unavailable;
    }
    Ok((location.ok(), sign_in.seal(&node.data_key(), node.clock.random())))
}

/// Processes the authorization response and returns the updated cookie; `None` if this browser did not start that
/// login.
///
/// # Errors
/// When no identity provider is configured.
pub async fn end_sign_in(node: &App, cookie: Option<String>, back: Back) -> ApiResult<Option<String>> {
    let by = configured(node)?;
    let Some(mut sign_in) = opened(node, cookie) else { return Ok(None) };
    let own: bool = sign_in.state(&node.data_key()).as_bytes().ct_eq(back.state.as_bytes()).into();
    if !own || sign_in.came != Came::Nothing {
        return Ok(None);
    }
    let named = match by.place() {
        Ok(_place) => by.issuer.is_named(back.issuer.as_deref()).await,
        Err(busy) => Err(IdentityProviderError::Unreachable(busy.detail)),
    };
    let error = back.error.map(|error| describe_error(&error, back.error_description.as_deref()));
    match (named, back.code) {
        (Ok(true), _) if error.is_some() => {
            tracing::warn!(error = error.as_deref(), "the identity provider refused a login");
            sign_in.refuse(error);
        }
        (Ok(true), Some(code)) if (1..=LONGEST_CODE).contains(&code.len()) => sign_in.came = Came::Code(code),
        (Ok(true), _) => {
            tracing::warn!("an authorization response has no code, or one of more than {LONGEST_CODE} bytes");
            sign_in.refuse(None);
        }
        // The error may be another provider's (RFC 9207, section 2.4), so the user does not see it.
        (Ok(false), _) => {
            tracing::warn!(error = error.as_deref(), "an authorization response has a wrong or missing `iss`");
            sign_in.refuse(None);
        }
        (Err(error), _) => {
            tracing::warn!(%error, "single sign-on is unavailable");
            sign_in.came = Came::Unavailable;
        }
    }
    Ok(Some(sign_in.seal(&node.data_key(), node.clock.random())))
}

/// Opens a session for a user whom the provider has authenticated. The first login creates the account.
///
/// # Errors
/// When authentication fails, the name is taken, or signup is not allowed.
pub async fn log_in_by_issuer(node: &App, shown: Shown, by: &Connection, agent: String) -> ApiResult<Opened> {
    let issuer = configured(node)?;
    node.secrets.is_open()?;
    let claims = prove(node, shown, by).await?;
    let identity = identity(issuer, &claims);
    let rights = issuer.rights(&claims);
    let Account { user, admin, heard } = match known(node, &identity, &rights).await? {
        Some(account) => account,
        None => {
            let username = distinct_username(node, &identity, issuer.username(&claims)?).await?;
            let (identity, vouched) = (identity.clone(), issuer.vouched);
            change(node, by, command::EnrollIdentity { identity: identity.clone(), username, vouched }.into()).await?;
            let account = known(node, &identity, &rights).await?.ok_or_else(unlinked)?;
            tracing::info!(user_id = %account.user.user_id, "created an account at its first single sign-on");
            account
        }
    };
    if user.disabled {
        return Err(ApiError::new(Code::Forbidden, "this account is disabled: ask an admin"));
    }
    issuer.log_missing_claims(&claims, user.user_id, heard.is_change);
    heed(node, by, &identity, user.user_id, (admin, heard)).await?;
    let token = hex::encode(node.clock.random::<32>());
    let (token_hash, from) = (hash_of(&token), by.from());
    let command = command::BeginIdentifiedSession { identity, token_hash, from, agent }.into();
    match node.propose(Proposal::new(command)).await? {
        Outcome::Session { expires_at } => Ok(Opened { token, user: user.user_id, expires_at }),
        other => Err(ApiError::unexpected(&other)),
    }
}

impl Caller {
    /// Links the identity in `credential` to the caller's account, for future logins.
    ///
    /// # Errors
    /// When the caller has not logged in recently, or `credential` is invalid.
    pub async fn link_identity(&self, shown: Shown) -> ApiResult<()> {
        let node = self.node();
        // Authenticate the caller before revealing whether a provider is configured.
        self.has_just_logged_in().await?;
        let issuer = configured(node)?;
        let claims = prove(node, shown, self.connection()).await.map_err(|error| match error.code {
            // `Unauthenticated` would imply that the caller's own session is invalid.
            Code::Unauthenticated => ApiError { code: Code::Forbidden, ..error },
            _ => error,
        })?;
        let identity = identity(issuer, &claims);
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
    pub async fn ways_in(&self) -> ApiResult<WaysIn> {
        let user = self.read_in_person(|store, session| query::user_by_id(store, session.user)).await?;
        let user = user.ok_or_else(unlinked)?;
        Ok(WaysIn { password: user.password_hash != NO_PASSWORD, identity: user.identity })
    }
}

fn configured(node: &Node) -> ApiResult<&OidcLogins> {
    let detail = "single sign-on is not configured (`oidc.issuer`): log in with a password";
    node.by_issuer.as_ref().ok_or_else(|| ApiError::new(Code::NotFound, detail))
}

fn identity(by: &OidcLogins, claims: &Claims) -> Identity {
    Identity { issuer: by.issuer.name().to_owned(), subject: claims.subject.clone() }
}

fn opened(node: &Node, cookie: Option<String>) -> Option<SignIn> {
    SignIn::open(&node.data_key(), &cookie?, node.clock.agreed_ms())
}

/// Verifies the credential and returns its claims. Failures count against the client's address, like wrong passwords.
async fn prove(node: &App, shown: Shown, by: &Connection) -> ApiResult<Claims> {
    let issuer = configured(node)?;
    let guess = node.guesses.begin_unnamed(block(by), Instant::now())?;
    let _place = issuer.place()?;
    let (found, by_browser) = match shown {
        Shown::Token(token) => (issuer.issuer.verify(&token, None).await, false),
        Shown::Browser(cookie) => {
            let sign_in = opened(node, cookie).ok_or_else(none_under_way)?;
            let code = match &sign_in.came {
                Came::Code(code) => code,
                Came::Nothing => return Err(none_under_way()),
                Came::Unavailable => return Err(unavailable()),
                Came::Refused => {
                    let reason = sign_in.refusal().map(|reason| format!(" ({reason})")).unwrap_or_default();
                    let detail = format!(
                        "the identity provider refused the login{reason}: try again, or log in with a password"
                    );
                    return Err(ApiError::new(Code::Forbidden, detail));
                }
            };
            let sent = Sent::of(node, &sign_in);
            (issuer.issuer.redeem(code, &sent.verifier, sent.attempt(&sign_in)).await, true)
        }
    };
    let error = match found {
        Ok(claims) => return Ok(claims),
        Err(error) => error,
    };
    Err(match &error {
        IdentityProviderError::Unreachable(_) => unavailable().because(&error),
        IdentityProviderError::Refused(_) => {
            // The request's own log line has level `debug` for this status.
            tracing::warn!(%error, "a single sign-on failed");
            guess.ends(false, Instant::now());
            none_under_way().because(&error)
        }
        IdentityProviderError::Token(fault) if !by_browser => {
            guess.ends(false, Instant::now());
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
struct Sent {
    state: String,
    nonce: String,
    verifier: String,
    challenge: String,
}

impl Sent {
    fn of(node: &Node, sign_in: &SignIn) -> Self {
        let verifier = sign_in.verifier(&node.data_key());
        let challenge = URL_SAFE_NO_PAD.encode(sha256(&verifier).0);
        Self { state: sign_in.state(&node.data_key()), nonce: sign_in.nonce(&node.data_key()), verifier, challenge }
    }

    fn attempt<'a>(&'a self, sign_in: &'a SignIn) -> Attempt<'a> {
        let Self { state, nonce, challenge, .. } = self;
        Attempt { state, nonce, challenge, redirect_uri: &sign_in.redirect_uri }
    }
}

/// An account, and the effect of a login's claims on it.
struct Account {
    user: User,
    /// Whether the provider makes the user an admin.
    admin: bool,
    heard: Heard,
}

/// Adds a suffix to a name that belongs to another user of the same provider. Any other account with that name may be this
/// user's own, so the name is left for `EnrollIdentity` to refuse, with the advice to link the account.
async fn distinct_username(node: &App, identity: &Identity, username: String) -> ApiResult<String> {
    let name = username.clone();
    let holder = node.handle().read(move |store: &dyn ReadStore| query::user_by_name(store, &name)).await?;
    let holder = holder.and_then(|user| user.identity);
    let is_namesake = holder.is_some_and(|other| other.issuer == identity.issuer && other.subject != identity.subject);
    Ok(if is_namesake { with_suffix(&username, &identity.subject) } else { username })
}

/// Finds the account of an identity. Unknown rights are replaced with the current ones, which therefore stay as they are.
async fn known(node: &App, identity: &Identity, rights: &Rights) -> ApiResult<Option<Account>> {
    let (identity, rights) = (identity.clone(), rights.clone());
    let look = move |store: &dyn ReadStore| {
        let known = match query::user_by_identity(store, &identity)? {
            Some(user) => {
                let admin = rights.admin.unwrap_or(user.admin && user.admin_by_issuer);
                let groups: Vec<String> = match rights.groups {
                    Some(groups) => groups,
                    // The query is rejected only for an account that cannot log in.
                    None => {
                        query::groups_of(store, user.user_id)?.into_iter().flatten().map(|group| group.name).collect()
                    }
                };
                let heard = query::heard(store, &user, admin, &groups)?;
                Some(Account { user, admin, heard })
            }
            None => None,
        };
        Ok((known, query::is_restoring(store)?))
    };
    match node.handle().read(look).await? {
        (_, true) => Err(restoring()),
        (known, false) => Ok(known),
    }
}

/// Updates the user's provider-managed admin right and groups to match the claims.
async fn heed(
    node: &App,
    by: &Connection,
    identity: &Identity,
    user_id: UserId,
    (admin, heard): (bool, Heard),
) -> ApiResult<()> {
    let Heard { is_change, groups, unknown, full } = heard;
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
        change(node, by, command::HeedIssuer { identity: identity.clone(), admin, groups }.into()).await?;
        tracing::info!(%user_id, says_admin = admin, "updated a user's rights from the identity provider's claims");
    }
    Ok(())
}

/// Proposes a command for a client that is not logged in yet. The operation records its address in the audit log.
async fn change(node: &App, by: &Connection, command: Command) -> ApiResult<()> {
    let name = OperationName::of_signup(node, None, "", by);
    let operation = Some(name.operation(node, NOBODY, &Asked::change(command.clone())));
    node.propose(Proposal { operation, ..Proposal::new(command) }).await.map(drop)
}

fn unlinked() -> ApiError {
    ApiError::new(Code::Unauthenticated, "the account has just changed: log in again")
}

fn none_under_way() -> ApiError {
    let detail = "this single sign-on attempt was not started in this browser, was already used, or took longer than \
        ten minutes: start the login again";
    ApiError::new(Code::Unauthenticated, detail)
}

fn unavailable() -> ApiError {
    let detail = "the identity provider does not respond: try again in a minute, or log in with a password";
    ApiError::new(Code::IssuerUnavailable, detail)
}
