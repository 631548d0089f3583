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

pub use claims::OidcClaims;
pub use messages::{describe_error, excerpt};
pub use token::OidcTokenError;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use reqwest::{RequestBuilder, Response, header};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Error as _};
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

use cache::{RefreshPolicy, RefreshingCache};
use ringmaster_platform::clock::SharedClock;
use token::{ExpectedClaims, ProviderKeys};

/// The timeout of a request to the provider, including the time to read the response body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 256 * 1024;
/// Refreshes cached data after an hour, and waits a few seconds after a failure.
const HOURLY: RefreshPolicy =
    RefreshPolicy { max_age: Duration::from_secs(3600), min_interval: Duration::from_secs(5) };
/// Refresh policy for an unknown key: forged tokens cause at most one request per minute.
const UNKNOWN_KEY: RefreshPolicy =
    RefreshPolicy { max_age: Duration::from_secs(60), min_interval: Duration::from_secs(60) };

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
    Token(#[from] OidcTokenError),
}

/// This cluster's client registration at the identity provider.
#[derive(Clone)]
pub struct OidcClientConfig {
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
pub struct IdentityProviderOptions {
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
    client: OidcClientConfig,
    options: IdentityProviderOptions,
    http: reqwest::Client,
    clock: SharedClock,
    discovery: RefreshingCache<DiscoveryDocument>,
    keys: RefreshingCache<ProviderKeys>,
}

/// The fields of a provider's metadata (OpenID Connect Discovery 1.0) that this client uses.
#[derive(Clone, Debug, Deserialize)]
struct DiscoveryDocument {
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
struct OidcTokenResponse {
    id_token: String,
    access_token: Option<String>,
}

/// An error response (RFC 6749, section 5.2).
#[derive(Default, Deserialize)]
struct OAuthErrorResponse {
    #[serde(default)]
    error: String,
    error_description: Option<String>,
}

/// The parameters of one authorization request, which bind the provider's response to it.
#[derive(Clone, Copy, Debug)]
pub struct OidcLoginAttempt<'a> {
    pub state: &'a str,
    pub nonce: &'a str,
    /// SHA-256 of the verifier, in base64url.
    pub challenge: &'a str,
    pub redirect_uri: &'a str,
}

impl IdentityProvider {
    /// # Errors
    /// When no HTTP client can be made.
    pub fn new(client: OidcClientConfig, clock: SharedClock) -> anyhow::Result<Self> {
        Self::with_options(client, IdentityProviderOptions::default(), clock)
    }

    /// As [`Self::new`], with optional settings.
    ///
    /// # Errors
    /// If the CA file or the proxy URL cannot be used.
    pub fn with_options(
        client: OidcClientConfig,
        options: IdentityProviderOptions,
        clock: SharedClock,
    ) -> anyhow::Result<Self> {
        let mut builder = ringmaster_trust::user_client_builder(options.ca_file.as_deref()).map_err(|error| {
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
            .connect_timeout(RESPONSE_TIMEOUT)
            .timeout(RESPONSE_TIMEOUT)
            .user_agent(concat!("ringmaster/", env!("CARGO_PKG_VERSION")))
            .build()?;
        Ok(Self {
            client,
            options,
            http,
            clock,
            discovery: RefreshingCache::default(),
            keys: RefreshingCache::default(),
        })
    }

    pub fn name(&self) -> &str {
        &self.client.issuer
    }

    /// Returns the URL at which a browser logs in to obtain an authorization code.
    ///
    /// # Errors
    /// If discovery fails.
    pub async fn authorization(&self, attempt: OidcLoginAttempt<'_>) -> Result<String, IdentityProviderError> {
        let DiscoveryDocument { authorization_endpoint: mut url, scopes_supported, .. } = self.discovery().await?;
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
    pub async fn is_named(&self, reported: Option<&str>) -> Result<bool, IdentityProviderError> {
        match reported {
            Some(reported) => Ok(reported == self.client.issuer),
            None => Ok(!self.discovery().await?.authorization_response_iss_parameter_supported),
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
        attempt: OidcLoginAttempt<'_>,
    ) -> Result<OidcClaims, IdentityProviderError> {
        let discovery = self.discovery().await?;
        let request = self.token_request(
            &discovery,
            &[
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", attempt.redirect_uri),
                ("code_verifier", verifier),
            ],
        );
        let response = request.send().await.map_err(|error| unreachable(&error))?;
        let (status, body) = (response.status(), read(response).await?);
        if status.is_success() {
            let tokens: OidcTokenResponse = parse("the token response", &body)?;
            let claims = self.verify(&tokens.id_token, Some(attempt.nonce)).await?;
            return self.add_user_info(claims, &discovery, tokens.access_token.as_deref()).await;
        }
        let refusal: OAuthErrorResponse = serde_json::from_slice(&body).unwrap_or_default();
        // Some providers repeat the code in the description.
        let explanation = refusal.error_description.map(|text| text.replace(code, "[code]"));
        let reported = format!("{status}, {}", describe_error(&refusal.error, explanation.as_deref()));
        Err(match refusal.error.as_str() {
            "invalid_grant" => IdentityProviderError::Refused(reported),
            _ if status.is_server_error() => IdentityProviderError::Unreachable(reported),
            _ => IdentityProviderError::Wrong(format!(
                "the token endpoint returned {reported}; check the client id, the secret and the redirect URL"
            )),
        })
    }

    /// Builds a token request. The client secret goes in the `Authorization` header, unless the provider only accepts
    /// it in the form.
    fn token_request(&self, discovery: &DiscoveryDocument, fields: &[(&str, &str)]) -> RequestBuilder {
        let mut form = Serializer::new(String::new());
        form.extend_pairs(fields);
        let mut request = self.http.post(discovery.token_endpoint.clone()).header(header::ACCEPT, "application/json");
        let methods = &discovery.token_endpoint_auth_methods_supported;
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
    pub async fn verify(&self, token: &str, nonce: Option<&str>) -> Result<OidcClaims, IdentityProviderError> {
        let discovery = self.discovery().await?;
        let head = token::parse_header(token, &discovery.id_token_signing_alg_values_supported)?;
        let mut keys = self.keys(&discovery, HOURLY).await?;
        if keys.find(&head).is_none() {
            keys = self.keys(&discovery, UNKNOWN_KEY).await?;
        }
        let key = keys.find(&head).ok_or(OidcTokenError::Key)?;
        let (issuer, client_id, now) = (&self.client.issuer, &self.client.client_id, self.clock.agreed_ms() / 1000);
        let accepted_clients = &self.options.accepted_clients;
        Ok(token::validate(token, &head, key, ExpectedClaims { issuer, client_id, accepted_clients, nonce, now })?)
    }

    async fn discovery(&self) -> Result<DiscoveryDocument, IdentityProviderError> {
        self.discovery.get(HOURLY, &self.clock, self.fetch_discovery()).await
    }

    async fn fetch_discovery(&self) -> Result<DiscoveryDocument, IdentityProviderError> {
        let issuer = &self.client.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let found: DiscoveryDocument = self.fetch(&url).await?;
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

    async fn keys(
        &self,
        discovery: &DiscoveryDocument,
        policy: RefreshPolicy,
    ) -> Result<ProviderKeys, IdentityProviderError> {
        let fetch = async { Ok(ProviderKeys::from_jwks(self.fetch(discovery.jwks_uri.as_str()).await?)) };
        self.keys.get(policy, &self.clock, fetch).await
    }

    async fn fetch<T: DeserializeOwned>(&self, url: &str) -> Result<T, IdentityProviderError> {
        let response = self.http.get(url).send().await.map_err(|error| unreachable(&error))?;
        match response.status() {
            status if status.is_success() => parse(url, &read(response).await?),
            status if status.is_server_error() => {
                Err(IdentityProviderError::Unreachable(format!("{url} returned {status}")))
            }
            status => Err(IdentityProviderError::Wrong(format!("{url} returned {status}"))),
        }
    }
}

/// Reads a body of at most `MAX_RESPONSE_BYTES`.
async fn read(mut response: Response) -> Result<Vec<u8>, IdentityProviderError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| unreachable(&error))? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(IdentityProviderError::Wrong(format!("a response is longer than {MAX_RESPONSE_BYTES} bytes")));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn parse<T: DeserializeOwned>(what: &str, body: &[u8]) -> Result<T, IdentityProviderError> {
    serde_json::from_slice(body)
        .map_err(|error| IdentityProviderError::Wrong(format!("{what} is malformed: {}", excerpt(&error.to_string()))))
}

fn unreachable(error: &reqwest::Error) -> IdentityProviderError {
    IdentityProviderError::Unreachable(ringmaster_trust::describe_external_error(error, "`oidc.ca_file`"))
}
