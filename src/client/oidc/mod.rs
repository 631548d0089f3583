//! A client for an OpenID Connect identity provider: discovery, signing keys, code exchange and token validation.
//!
//! A provider may be down, slow or dishonest. Responses are therefore bounded in size and time, and cached, and no
//! token can cause more requests than the refresh policy allows. A provider is trusted only for its own issuer name.
//! Tokens of other issuers are refused, as are algorithms with which the public key would suffice to sign.

mod cache;
mod claims;
mod messages;
mod signatures;
mod token;
mod user_info;

pub use claims::Claims;
pub use messages::{describe_error, excerpt};
pub use token::Fault;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use reqwest::{RequestBuilder, Response, header};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Error as _};
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use cache::{Kept, Pace};
use ringmaster_platform::clock::SharedClock;
use token::{Expected, Keys};

/// Includes reading the body.
const ANSWER: Duration = Duration::from_secs(5);
const MOST_BYTES: usize = 256 * 1024;
/// Refreshes cached data after an hour, and waits a few seconds after a failure.
const HOURLY: Pace = Pace { fresh: Duration::from_secs(3600), between: Duration::from_secs(5) };
/// Refresh policy for an unknown key: forged tokens cause at most one request per minute.
const UNKNOWN_KEY: Pace = Pace { fresh: Duration::from_secs(60), between: Duration::from_secs(60) };

/// The reason why an OIDC login failed. The messages are only for the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityProviderError {
    #[error("the identity provider cannot be reached: {0}")]
    Unreachable(String),
    /// The provider or the local configuration needs an operator's attention.
    #[error("unexpected response from the identity provider: {0}")]
    Wrong(String),
    /// The authorization code is used, expired or invalid.
    #[error("the identity provider refused the authorization code: {0}")]
    Refused(String),
    #[error("{0}")]
    Token(#[from] Fault),
}

/// This cluster's client registration at the identity provider.
#[derive(Clone)]
pub struct Client {
    /// The issuer URL, exactly as the provider spells it.
    pub issuer: String,
    pub client_id: String,
    /// `None` for a public client.
    pub secret: Option<String>,
    /// The OAuth scopes to request, separated by spaces.
    pub scope: &'static str,
    /// An additional scope, requested if the provider supports it; empty for none.
    pub more: String,
}

/// Optional settings of an [`IdentityProvider`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Options {
    /// The exact scopes to request. They replace [`OidcClientConfig::scope`], [`OidcClientConfig::more`] and
    /// `optional_scopes`.
    pub scopes: Option<Vec<String>>,
    /// Further scopes to request if the provider lists them as supported.
    pub optional_scopes: Vec<String>,
    /// The UserInfo endpoint is asked if an ID token lacks one of these claims.
    pub user_info_claims: Vec<String>,
    /// Other clients whose tokens [`IdentityProvider::verify`] accepts from programs.
    pub accepted_clients: Vec<String>,
    /// A PEM file with CAs to trust in addition to the system's.
    pub ca_file: Option<PathBuf>,
    /// The URL of an HTTP proxy for `https` requests.
    pub proxy: Option<String>,
}

pub struct IdentityProvider {
    client: Client,
    options: Options,
    http: reqwest::Client,
    clock: SharedClock,
    description: Kept<Description>,
    keys: Kept<Keys>,
}

/// The fields of a provider's metadata (OpenID Connect Discovery 1.0) that this client uses.
#[derive(Clone, Debug, Deserialize)]
struct Description {
    issuer: String,
    #[serde(deserialize_with = "url")]
    authorization_endpoint: Url,
    #[serde(deserialize_with = "url")]
    token_endpoint: Url,
    #[serde(deserialize_with = "url")]
    jwks_uri: Url,
    /// Checked only when it is used, so that a bad value does not prevent logins that need no UserInfo.
    userinfo_endpoint: Option<String>,
    #[serde(default = "rs256")]
    id_token_signing_alg_values_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    authorization_response_iss_parameter_supported: bool,
}

fn url<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Url, D::Error> {
    Url::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Every provider must support RS256.
fn rs256() -> Vec<String> {
    vec!["RS256".to_owned()]
}

/// The response to an authorization code exchange.
#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: Option<String>,
}

/// An error response (RFC 6749, section 5.2).
#[derive(Default, Deserialize)]
struct Refusal {
    #[serde(default)]
    error: String,
    error_description: Option<String>,
}

/// The parameters of one authorization request, which bind the provider's response to it.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    pub state: &'a str,
    pub nonce: &'a str,
    /// SHA-256 of the verifier, in base64url.
    pub challenge: &'a str,
    pub redirect_uri: &'a str,
}

impl IdentityProvider {
    /// # Errors
    /// When no HTTP client can be made.
    pub fn new(client: Client, clock: SharedClock) -> anyhow::Result<Self> {
        Self::with_options(client, Options::default(), clock)
    }

    /// As [`Self::new`], with optional settings.
    ///
    /// # Errors
    /// If the CA file or the proxy URL cannot be used.
    pub fn with_options(client: Client, options: Options, clock: SharedClock) -> anyhow::Result<Self> {
        let mut builder = ringmaster_trust::for_users(options.ca_file.as_deref()).map_err(|error| {
            let Some(file) = &options.ca_file else { return error };
            anyhow!(
                "cannot read CA certificates in PEM from {} (`oidc.ca_file`): {}",
                file.display(),
                error.root_cause()
            )
        })?;
        if let Some(proxy) = &options.proxy {
            // The library's error could repeat a password in the URL.
            let proxy =
                reqwest::Proxy::https(proxy.as_str()).map_err(|_| anyhow!("`oidc.proxy` is not a valid URL"))?;
            builder = builder.proxy(proxy);
        }
        // Redirects stay disabled: the discovery document names each endpoint.
        let http = builder
            .retry(reqwest::retry::never())
            .connect_timeout(ANSWER)
            .timeout(ANSWER)
            .user_agent(concat!("ringmaster/", env!("CARGO_PKG_VERSION")))
            .build()?;
        Ok(Self { client, options, http, clock, description: Kept::default(), keys: Kept::default() })
    }

    pub fn name(&self) -> &str {
        &self.client.issuer
    }

    /// Returns the URL at which a browser logs in to obtain an authorization code.
    ///
    /// # Errors
    /// If discovery fails.
    pub async fn authorization(&self, attempt: Attempt<'_>) -> Result<String, IdentityProviderError> {
        let Description { authorization_endpoint: mut url, scopes_supported, .. } = self.description().await?;
        let scope = self.scope(&scopes_supported);
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.client.client_id)
            .append_pair("redirect_uri", attempt.redirect_uri)
            .append_pair("scope", &scope)
            .append_pair("state", attempt.state)
            .append_pair("nonce", attempt.nonce)
            .append_pair("code_challenge", attempt.challenge)
            .append_pair("code_challenge_method", "S256");
        Ok(url.into())
    }

    /// The `scope` parameter of an authorization request.
    fn scope(&self, supported: &[String]) -> String {
        if let Some(scopes) = &self.options.scopes {
            return scopes.join(" ");
        }
        let mut scopes: Vec<&str> = self.client.scope.split(' ').collect();
        for optional in std::iter::once(&self.client.more).chain(&self.options.optional_scopes) {
            if supported.contains(optional) && !scopes.contains(&optional.as_str()) {
                scopes.push(optional);
            }
        }
        scopes.join(" ")
    }

    /// Checks the `iss` parameter of an authorization response (RFC 9207), because a browser may arrive with another
    /// provider's code.
    ///
    /// # Errors
    /// If the parameter is absent and discovery fails.
    pub async fn is_named(&self, said: Option<&str>) -> Result<bool, IdentityProviderError> {
        match said {
            Some(said) => Ok(said == self.client.issuer),
            None => Ok(!self.description().await?.authorization_response_iss_parameter_supported),
        }
    }

    /// Exchanges an authorization code for the user's claims, from the ID token and, if needed, from UserInfo.
    ///
    /// # Errors
    /// If the provider refuses the code, the ID token is invalid, or UserInfo describes another user.
    pub async fn redeem(
        &self,
        code: &str,
        verifier: &str,
        attempt: Attempt<'_>,
    ) -> Result<Claims, IdentityProviderError> {
        let description = self.description().await?;
        let request = self.redemption(
            &description,
            &[
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", attempt.redirect_uri),
                ("code_verifier", verifier),
            ],
        );
        let answer = request.send().await.map_err(|error| unreachable(&error))?;
        let (status, body) = (answer.status(), read(answer).await?);
        if status.is_success() {
            let tokens: Tokens = parse("the token response", &body)?;
            let claims = self.verify(&tokens.id_token, Some(attempt.nonce)).await?;
            return self.complete(claims, &description, tokens.access_token.as_deref()).await;
        }
        let refusal: Refusal = serde_json::from_slice(&body).unwrap_or_default();
        // Some providers repeat the code in the description.
        let explanation = refusal.error_description.map(|text| text.replace(code, "[code]"));
        let said = format!("{status}, {}", describe_error(&refusal.error, explanation.as_deref()));
        Err(match refusal.error.as_str() {
            "invalid_grant" => IdentityProviderError::Refused(said),
            _ if status.is_server_error() => IdentityProviderError::Unreachable(said),
            _ => IdentityProviderError::Wrong(format!(
                "the token endpoint returned {said}; check the client id, the secret and the redirect URL"
            )),
        })
    }

    /// Builds a token request. The client secret goes in the `Authorization` header, unless the provider only accepts
    /// it in the form.
    fn redemption(&self, description: &Description, fields: &[(&str, &str)]) -> RequestBuilder {
        let mut form = Serializer::new(String::new());
        form.extend_pairs(fields);
        let mut request = self.http.post(description.token_endpoint.clone()).header(header::ACCEPT, "application/json");
        let methods = &description.token_endpoint_auth_methods_supported;
        let in_form = methods.iter().any(|method| method == "client_secret_post")
            && !methods.iter().any(|method| method == "client_secret_basic");
        match &self.client.secret {
            Some(secret) if !in_form => {
                let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
                request = request.basic_auth(encoded(&self.client.client_id), Some(encoded(secret)));
            }
            secret => {
                form.append_pair("client_id", &self.client.client_id);
                if let Some(secret) = secret {
                    form.append_pair("client_secret", secret);
                }
            }
        }
        request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form.finish())
    }

    /// Verifies a token's signature, issuer, validity period and audience, and returns its claims. `nonce` is that of
    /// the browser login, or `None` for a token that a program presents.
    ///
    /// # Errors
    /// If the token is invalid, or the provider's keys cannot be fetched.
    pub async fn verify(&self, token: &str, nonce: Option<&str>) -> Result<Claims, IdentityProviderError> {
        let description = self.description().await?;
        let head = token::head(token, &description.id_token_signing_alg_values_supported)?;
        let mut keys = self.keys(&description, HOURLY).await?;
        if keys.find(&head).is_none() {
            keys = self.keys(&description, UNKNOWN_KEY).await?;
        }
        let key = keys.find(&head).ok_or(Fault::Key)?;
        let (issuer, client_id, now) = (&self.client.issuer, &self.client.client_id, self.clock.agreed_ms() / 1000);
        let accepted_clients = &self.options.accepted_clients;
        Ok(token::read(token, &head, key, Expected { issuer, client_id, accepted_clients, nonce, now })?)
    }

    async fn description(&self) -> Result<Description, IdentityProviderError> {
        self.description.get(HOURLY, &self.clock, self.describe()).await
    }

    async fn describe(&self) -> Result<Description, IdentityProviderError> {
        let issuer = &self.client.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let found: Description = self.fetch(&url).await?;
        if found.issuer != *issuer {
            let named = excerpt(&found.issuer);
            return Err(IdentityProviderError::Wrong(format!(
                "its discovery document names the issuer \"{named}\": `oidc.issuer` must match it exactly"
            )));
        }
        for endpoint in [&found.authorization_endpoint, &found.token_endpoint, &found.jwks_uri] {
            self.require_tls(endpoint)?;
        }
        Ok(found)
    }

    /// Allows plain HTTP only at the issuer's own origin, which the configuration restricts to loopback.
    fn require_tls(&self, endpoint: &Url) -> Result<(), IdentityProviderError> {
        let is_own = Url::parse(&self.client.issuer).is_ok_and(|issuer| issuer.origin() == endpoint.origin());
        if endpoint.scheme() == "https" || is_own {
            return Ok(());
        }
        Err(IdentityProviderError::Wrong(format!("the endpoint {} does not use TLS", excerpt(endpoint.as_str()))))
    }

    async fn keys(&self, description: &Description, pace: Pace) -> Result<Keys, IdentityProviderError> {
        let fetch = async { Ok(Keys::of(self.fetch(description.jwks_uri.as_str()).await?)) };
        self.keys.get(pace, &self.clock, fetch).await
    }

    async fn fetch<T: DeserializeOwned>(&self, url: &str) -> Result<T, IdentityProviderError> {
        let answer = self.http.get(url).send().await.map_err(|error| unreachable(&error))?;
        match answer.status() {
            status if status.is_success() => parse(url, &read(answer).await?),
            status if status.is_server_error() => {
                Err(IdentityProviderError::Unreachable(format!("{url} returned {status}")))
            }
            status => Err(IdentityProviderError::Wrong(format!("{url} returned {status}"))),
        }
    }
}

/// Reads a body of at most `MAX_RESPONSE_BYTES`.
async fn read(mut answer: Response) -> Result<Vec<u8>, IdentityProviderError> {
    let mut body = Vec::new();
    while let Some(piece) = answer.chunk().await.map_err(|error| unreachable(&error))? {
        if body.len() + piece.len() > MOST_BYTES {
            return Err(IdentityProviderError::Wrong(format!("a response is longer than {MOST_BYTES} bytes")));
        }
        body.extend_from_slice(&piece);
    }
    Ok(body)
}

fn parse<T: DeserializeOwned>(what: &str, body: &[u8]) -> Result<T, IdentityProviderError> {
    serde_json::from_slice(body)
        .map_err(|error| IdentityProviderError::Wrong(format!("{what} is malformed: {}", excerpt(&error.to_string()))))
}

fn unreachable(error: &reqwest::Error) -> IdentityProviderError {
    IdentityProviderError::Unreachable(ringmaster_trust::why_external(error, "`oidc.ca_file`"))
}
