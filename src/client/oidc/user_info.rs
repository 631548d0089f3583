//! The UserInfo request (OpenID Connect Core 5.3). In the code flow, a provider may send profile claims only there.

use reqwest::header;
use serde_json::{Map, Value};
use url::Url;

use super::claims::UserInfoClaims;
use super::{
    DiscoveryDocument, IdentityProvider, IdentityProviderError, OidcClaims, excerpt, parse, read, unreachable,
};

impl IdentityProvider {
    /// Adds the UserInfo response to the claims of an ID token that lacks a wanted claim.
    ///
    /// A failed request does not fail the login, because the ID token has authenticated the user. The missing claims
    /// are then unknown.
    ///
    /// # Errors
    /// If the response is about another user.
    pub(super) async fn add_user_info(
        &self,
        claims: OidcClaims,
        discovery: &DiscoveryDocument,
        access_token: Option<&str>,
    ) -> Result<OidcClaims, IdentityProviderError> {
        let is_needed = self.options.user_info_claims.iter().any(|name| !claims.contains(name));
        let Some(endpoint) = discovery.userinfo_endpoint.as_deref().filter(|_| is_needed) else {
            return Ok(claims.with(UserInfoClaims::Complete(Map::new())));
        };
        match self.user_info(endpoint, access_token).await {
            Ok(response) if response.get("sub").and_then(Value::as_str) == Some(claims.subject.as_str()) => {
                Ok(claims.with(UserInfoClaims::Complete(response)))
            }
            Ok(_) => Err(IdentityProviderError::Wrong("UserInfo and the ID token differ in `sub`".to_owned())),
            Err(error) => {
                tracing::warn!(%error, "the UserInfo request failed; if the ID token has all claims, set `oidc.userinfo = false`");
                Ok(claims.with(UserInfoClaims::Failed))
            }
        }
    }

    async fn user_info(
        &self,
        endpoint: &str,
        access_token: Option<&str>,
    ) -> Result<Map<String, Value>, IdentityProviderError> {
        let wrong = IdentityProviderError::Wrong;
        let url = Url::parse(endpoint).map_err(|error| wrong(format!("`userinfo_endpoint` is not a URL: {error}")))?;
        self.require_tls(&url)?;
        let access_token = access_token.ok_or_else(|| wrong("the token response has no access token".to_owned()))?;
        let request = self.http.get(url).bearer_auth(access_token).header(header::ACCEPT, "application/json");
        let response = request.send().await.map_err(|error| unreachable(&error))?;
        let headers = response.headers();
        let value_of =
            |name: header::HeaderName| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if !response.status().is_success() {
            // RFC 6750 puts the error into this header.
            let challenge = excerpt(&value_of(header::WWW_AUTHENTICATE).replace(access_token, "[token]"));
            return Err(wrong(format!("UserInfo returned {} {challenge}", response.status())));
        }
        if value_of(header::CONTENT_TYPE).starts_with("application/jwt") {
            return Err(wrong("UserInfo is signed or encrypted: have the provider send plain JSON".to_owned()));
        }
        parse("the UserInfo response", &read(response).await?)
    }
}
