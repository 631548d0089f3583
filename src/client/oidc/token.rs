//! Validates an identity provider's tokens: signature, audience, validity period and claims.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde_json::{Map, Value};
use subtle::ConstantTimeEq as _;

use super::Claims;
use super::signatures::{ALGORITHMS, install};

/// Tolerated difference between the provider's clock and the cluster's.
const SKEW: u64 = 60;
const LONGEST: usize = 16 * 1024;
/// Maximum number of cached keys per provider.
const MOST_KEYS: usize = 100;
/// Accepted values of the `typ` header. Excludes logout tokens, which have the same keys and audience.
const TYPES: [&str; 3] = ["jwt", "at+jwt", "application/at+jwt"];
/// The claims that name the client that requested a token: in OpenID Connect, RFC 9068, Entra ID's version 1 and Okta.
const REQUESTER_CLAIMS: [&str; 4] = ["azp", "client_id", "appid", "cid"];

/// The reason why a token is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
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
pub(super) struct Head {
    algorithm: Algorithm,
    key_id: Option<String>,
}

/// The values that a token is validated against.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
    /// Other clients that may have requested a token that a program presents.
    pub(super) accepted_clients: &'a [String],
    pub(super) nonce: Option<&'a str>,
    /// The current Unix time, in seconds.
    pub(super) now: u64,
}

/// `advertised` lists the algorithms from the provider's discovery document.
pub(super) fn head(token: &str, announced: &[String]) -> Result<Head, Fault> {
    if token.len() > LONGEST {
        return Err(Fault::Form);
    }
    // The library rejects the algorithm `none`.
    let head = jsonwebtoken::decode_header(token).map_err(|_| Fault::Form)?;
    let typed = head.typ.is_none_or(|typ| TYPES.iter().any(|known| typ.eq_ignore_ascii_case(known)));
    let algorithm = head.alg;
    if !typed {
        return Err(Fault::Form);
    }
    if !ALGORITHMS.contains(&algorithm) || !announced.iter().any(|name| is_named(algorithm, name)) {
        return Err(Fault::Algorithm);
    }
    Ok(Head { algorithm, key_id: head.kid })
}

fn is_named(algorithm: Algorithm, name: &str) -> bool {
    name.parse::<Algorithm>().is_ok_and(|named| named == algorithm)
}

/// A provider's usable signing keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys(Vec<(Option<String>, Algorithm, DecodingKey)>);

/// A raw JSON Web Key Set. Keys are parsed individually, so an unsupported key does not affect the others.
#[derive(Deserialize)]
pub(super) struct KeySet {
    keys: Vec<Value>,
}

impl Keys {
    pub(super) fn of(set: KeySet) -> Self {
        let known = set.keys.into_iter().take(MOST_KEYS).filter_map(|key| {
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
    pub(super) fn find(&self, head: &Head) -> Option<&DecodingKey> {
        let mut fitting = self
            .0
            .iter()
            .filter(|(id, algorithm, _)| *algorithm == head.algorithm && (head.key_id.is_none() || *id == head.key_id));
        let first = fitting.next()?;
        let only = head.key_id.is_some() || fitting.next().is_none();
        only.then_some(&first.2)
    }
}

/// Validates a token and returns its claims.
pub(super) fn read(token: &str, head: &Head, key: &DecodingKey, expected: Expected<'_>) -> Result<Claims, Fault> {
    install();
    let mut validation = Validation::new(head.algorithm);
    validation.set_issuer(&[expected.issuer]);
    validation.set_audience(&[expected.client_id]);
    validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
    // Expiry is checked below, against the cluster's agreed time.
    validation.validate_exp = false;
    let found = jsonwebtoken::decode::<Map<String, Value>>(token, key, &validation);
    let all = found.map_err(|error| match error.kind() {
        ErrorKind::InvalidSignature => Fault::Signature,
        ErrorKind::InvalidIssuer => Fault::Issuer,
        ErrorKind::InvalidAudience => Fault::Audience,
        _ => Fault::Form,
    })?;
    let all = all.claims;

    let seconds = |name: &str| all.get(name).and_then(Value::as_f64);
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 are far below what a float counts")]
    let (earliest, latest) = (expected.now.saturating_sub(SKEW) as f64, (expected.now + SKEW) as f64);
    let holds = seconds("exp").is_some_and(|end| end > earliest);
    if !holds || seconds("nbf").is_some_and(|begin| begin > latest) {
        return Err(Fault::Time);
    }
    // The `events` claim marks a logout token, whatever its `typ`.
    if all.contains_key("events") {
        return Err(Fault::Form);
    }
    let text = |name: &str| all.get(name).and_then(Value::as_str);
    // The library would also accept a list that contains the issuer.
    if text("iss") != Some(expected.issuer) {
        return Err(Fault::Issuer);
    }
    if let Some(nonce) = expected.nonce {
        let same = text("nonce").is_some_and(|said| said.as_bytes().ct_eq(nonce.as_bytes()).into());
        if !same {
            return Err(Fault::Nonce);
        }
        // A token with several audiences must name the requesting client in `azp`.
        let several = all.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
        if text("azp").map_or(several, |by| by != expected.client_id) {
            return Err(Fault::Audience);
        }
    } else if let Some(requester) = REQUESTER_CLAIMS.iter().find_map(|name| all.get(*name)) {
        // The audience alone is not enough: Keycloak adds this client to the audience of other applications' tokens.
        let is_accepted =
            |id: &str| id == expected.client_id || expected.accepted_clients.iter().any(|other| other == id);
        if !requester.as_str().is_some_and(is_accepted) {
            return Err(Fault::Audience);
        }
    }
    let subject = text("sub").ok_or(Fault::Form)?.to_owned();
    Ok(Claims::of_token(subject, all))
}

#[cfg(test)]
mod tests;
