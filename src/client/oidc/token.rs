//! Validates an identity provider's tokens: signature, audience, validity period and claims.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde_json::{Map, Value};
use subtle::ConstantTimeEq as _;

use super::OidcClaims;
use super::signatures::{ALGORITHMS, install};

/// Tolerated difference between the provider's clock and the cluster's.
const MAX_CLOCK_SKEW_SECS: u64 = 60;
const MAX_TOKEN_BYTES: usize = 16 * 1024;
/// Maximum number of cached keys per provider.
const MAX_KEYS: usize = 100;
/// Accepted values of the `typ` header. Excludes logout tokens, which have the same keys and audience.
const ACCEPTED_TYPES: [&str; 3] = ["jwt", "at+jwt", "application/at+jwt"];
/// The claims that name the client that requested a token: in OpenID Connect, RFC 9068, Entra ID's version 1 and Okta.
const REQUESTER_CLAIMS: [&str; 4] = ["azp", "client_id", "appid", "cid"];

/// The reason why a token is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OidcTokenError {
    #[error("the ID token is malformed")]
    Form,
    #[error(
        "the token's signature algorithm is not supported: RS256, ES256 and EdDSA are accepted if the identity \
         provider advertises them"
    )]
    Algorithm,
    #[error("the token is signed with a key that the identity provider does not publish")]
    Key,
    #[error("the token's signature is not valid")]
    Signature,
    #[error("the token is from another issuer")]
    Issuer,
    #[error(
        "the token is for another client: its audience must include `oidc.client_id`, and the client that requested it \
         (`azp`) must be that one or be listed in `oidc.accepted_clients`"
    )]
    Audience,
    #[error(
        "the token has expired or is not valid yet: request a new one from the identity provider, and compare the \
         clocks"
    )]
    Time,
    #[error("the token belongs to another login attempt")]
    Nonce,
}

/// The unverified algorithm and key id of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JwtHeader {
    algorithm: Algorithm,
    key_id: Option<String>,
}

/// The values that a token is validated against.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedClaims<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
    /// Other clients that may have requested a token that a program presents.
    pub(super) accepted_clients: &'a [String],
    pub(super) nonce: Option<&'a str>,
    /// The current Unix time, in seconds.
    pub(super) now: u64,
}

/// `advertised` lists the algorithms from the provider's discovery document.
pub(super) fn parse_header(token: &str, advertised: &[String]) -> Result<JwtHeader, OidcTokenError> {
    if token.len() > MAX_TOKEN_BYTES {
        return Err(OidcTokenError::Form);
    }
    // The library rejects the algorithm `none`.
    let header = jsonwebtoken::decode_header(token).map_err(|_| OidcTokenError::Form)?;
    let has_accepted_type =
        header.typ.is_none_or(|typ| ACCEPTED_TYPES.iter().any(|known| typ.eq_ignore_ascii_case(known)));
    let algorithm = header.alg;
    if !has_accepted_type {
        return Err(OidcTokenError::Form);
    }
    if !ALGORITHMS.contains(&algorithm) || !advertised.iter().any(|name| is_named(algorithm, name)) {
        return Err(OidcTokenError::Algorithm);
    }
    Ok(JwtHeader { algorithm, key_id: header.kid })
}

fn is_named(algorithm: Algorithm, name: &str) -> bool {
    name.parse::<Algorithm>().is_ok_and(|named| named == algorithm)
}

/// A provider's usable signing keys.
#[derive(Clone, Debug, Default)]
pub(super) struct ProviderKeys(Vec<(Option<String>, Algorithm, DecodingKey)>);

/// A raw JSON Web Key Set. Keys are parsed individually, so an unsupported key does not affect the others.
#[derive(Deserialize)]
pub(super) struct JwksDocument {
    keys: Vec<Value>,
}

impl ProviderKeys {
    pub(super) fn from_jwks(set: JwksDocument) -> Self {
        let known = set.keys.into_iter().take(MAX_KEYS).filter_map(|key| {
            let key: Jwk = serde_json::from_value(key).ok()?;
            let algorithm = match &key.algorithm {
                AlgorithmParameters::RSA(_) => Algorithm::RS256,
                AlgorithmParameters::EllipticCurve(point) if point.curve == EllipticCurve::P256 => Algorithm::ES256,
                AlgorithmParameters::OctetKeyPair(pair) if pair.curve == EllipticCurve::Ed25519 => Algorithm::EdDSA,
                _ => return None,
            };
            let signs = key.common.public_key_use.as_ref().is_none_or(|usage| *usage == PublicKeyUse::Signature);
            let decoding = DecodingKey::from_jwk(&key).ok()?;
            signs.then_some((key.common.key_id, algorithm, decoding))
        });
        Self(known.collect())
    }

    /// Finds a token's key. Without a key id, exactly one key must match the algorithm.
    pub(super) fn find(&self, header: &JwtHeader) -> Option<&DecodingKey> {
        let mut matching = self.0.iter().filter(|(id, algorithm, _)| {
            *algorithm == header.algorithm && (header.key_id.is_none() || *id == header.key_id)
        });
        let first = matching.next()?;
        let only = header.key_id.is_some() || matching.next().is_none();
        only.then_some(&first.2)
    }
}

/// Validates a token and returns its claims.
pub(super) fn validate(
    token: &str,
    header: &JwtHeader,
    key: &DecodingKey,
    expected: ExpectedClaims<'_>,
) -> Result<OidcClaims, OidcTokenError> {
    install();
    let mut validation = Validation::new(header.algorithm);
    validation.set_issuer(&[expected.issuer]);
    validation.set_audience(&[expected.client_id]);
    validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
    // Expiry is checked below, against the cluster's agreed time.
    validation.validate_exp = false;
    let found = jsonwebtoken::decode::<Map<String, Value>>(token, key, &validation);
    let claims = found.map_err(|error| match error.kind() {
        ErrorKind::InvalidSignature => OidcTokenError::Signature,
        ErrorKind::InvalidIssuer => OidcTokenError::Issuer,
        ErrorKind::InvalidAudience => OidcTokenError::Audience,
        _ => OidcTokenError::Form,
    })?;
    let claims = claims.claims;

    let seconds = |name: &str| claims.get(name).and_then(Value::as_f64);
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 are far below what a float counts")]
    let (earliest, latest) =
        (expected.now.saturating_sub(MAX_CLOCK_SKEW_SECS) as f64, (expected.now + MAX_CLOCK_SKEW_SECS) as f64);
    let is_unexpired = seconds("exp").is_some_and(|end| end > earliest);
    if !is_unexpired || seconds("nbf").is_some_and(|begin| begin > latest) {
        return Err(OidcTokenError::Time);
    }
    // The `events` claim marks a logout token, whatever its `typ`.
    if claims.contains_key("events") {
        return Err(OidcTokenError::Form);
    }
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    // The library would also accept a list that contains the issuer.
    if text("iss") != Some(expected.issuer) {
        return Err(OidcTokenError::Issuer);
    }
    if let Some(nonce) = expected.nonce {
        let same = text("nonce").is_some_and(|claimed| claimed.as_bytes().ct_eq(nonce.as_bytes()).into());
        if !same {
            return Err(OidcTokenError::Nonce);
        }
        // A token with several audiences must name the requesting client in `azp`.
        let several = claims.get("aud").and_then(Value::as_array).is_some_and(|audiences| audiences.len() > 1);
        if text("azp").map_or(several, |party| party != expected.client_id) {
            return Err(OidcTokenError::Audience);
        }
    } else if let Some(requester) = REQUESTER_CLAIMS.iter().find_map(|name| claims.get(*name)) {
        // The audience alone is not enough: Keycloak adds this client to the audience of other applications' tokens.
        let is_accepted =
            |id: &str| id == expected.client_id || expected.accepted_clients.iter().any(|other| other == id);
        if !requester.as_str().is_some_and(is_accepted) {
            return Err(OidcTokenError::Audience);
        }
    }
    let subject = text("sub").ok_or(OidcTokenError::Form)?.to_owned();
    Ok(OidcClaims::of_token(subject, claims))
}

#[cfg(test)]
mod tests;
