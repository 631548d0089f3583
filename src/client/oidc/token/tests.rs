use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _};
use serde_json::json;

use super::*;

const ISSUER: &str = "https://login.example.org";
const NOW: u64 = 1_900_000_000;

/// A token signed with a discarded key, because ring cannot generate RSA keys.
const SIGNED: &str = "eyJhbGciOiJSUzI1NiIsImtpZCI6InIifQ.eyJpc3MiOiJodHRwczovL2xvZ2luLmV4YW1wbGUub3JnIiwiYXVkIjoicmluZ21hc3RlciIsInN\
1YiI6IjEiLCJleHAiOjIwMDAwMDAwMDB9.ivbxRCQaWGhfif54hvXUmUYXXA_hVtqenEKhaGz7FCbwBPIp1h3wbD2NOnJfTK1RvdQVyG8T8zI-\
DUG_UnFvjVJC6M1rdF-vAyr3n6JUuP3hJqXDuIryBgRrXWho9ynWzodRjfWSaLPbFe-TJzVqXvaPFK0u3MYt6PqrZi5wsbFCphHsyqnmmYu7KG\
Yl1RmnQFjLRO9xZMCvppfXyu1vYh5PEcD-KTpZBBmn_guptyaZj3qpy0o2L6LEBfipCjTkQEo4YgOIGHzhD0ppvfD8TDnBGg8lV0jRT28i11Vi\
EIAVYZxzmM95haQIzUFiRNdxUqErLx1kkc90O2HT5n-dOw";
const MODULUS: &str = "1frxiCz-0hvNyQ-nGaeUh7u4NgeOD0-0AN8PHtyJ0JkUHh1NsVlZE_9urblux3FEq_GlwFth5Oh-EH_76Bohi6ZQIKIXsGnmHLV8vzlEiD2kko\
jAC7T4vAEVAYBRoT7LTyP_cnfqLVqyC-zinBiQt-etI9ApRfWFT0t6Mkv6BBO0ifraYViJUeXMEdmZxFJzOdipuEGEren5g_zUpOyL95ROMspZ\
DBSiELFSgUA6cMcDDWfaH76K0HeBQmjfRhrkGuSdLT-SAydl_ETbglB_mP_lbYpeNs3p-RZNfHkm6IwP8CYSBpHGRnYtenjQVwn3V8sBsZpavF\
TQm_-v0f-zLQ";

fn encoded(part: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(part)
}

/// An identity provider with one key.
struct Signer {
    key: Ed25519KeyPair,
    keys: ProviderKeys,
}

impl Signer {
    fn new(key_id: &str) -> Self {
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a seed of 32 bytes");
        let x = encoded(key.public_key());
        let set = json!({"keys": [
            {"kty": "new", "what": 1},
            {"kty": "oct", "kid": "h", "k": "c2VjcmV0"},
            {"kty": "OKP", "crv": "Ed25519", "kid": key_id, "x": x},
        ]});
        Self { key, keys: ProviderKeys::from_jwks(serde_json::from_value(set).expect("a set of keys")) }
    }

    fn sign(&self, head: &Value, claims: &Value) -> String {
        let message = format!("{}.{}", encoded(head.to_string()), encoded(claims.to_string()));
        format!("{message}.{}", encoded(self.key.sign(message.as_bytes())))
    }

    fn read(&self, token: &str, nonce: Option<&str>) -> Result<OidcClaims, OidcTokenError> {
        read_with(&self.keys, token, nonce)
    }
}

fn read_with(keys: &ProviderKeys, token: &str, nonce: Option<&str>) -> Result<OidcClaims, OidcTokenError> {
    let head = parse_header(token, &["RS256", "ES256", "EdDSA", "HS256", "none"].map(str::to_owned))?;
    let key = keys.find(&head).ok_or(OidcTokenError::Key)?;
    let accepted_clients = &["cli".to_owned()];
    validate(
        token,
        &head,
        key,
        ExpectedClaims { issuer: ISSUER, client_id: "ringmaster", accepted_clients, nonce, now: NOW },
    )
}

fn claims() -> Value {
    json!({"iss": ISSUER, "aud": "ringmaster", "sub": "1", "exp": NOW + 10, "nonce": "n", "roles": ["a", "b"], "on": true})
}

fn with(name: &str, value: Value) -> Value {
    let mut claims = claims();
    claims[name] = value;
    claims
}

#[test]
fn valid_token_yields_its_claims() {
    let (signer, head) = (Signer::new("k"), json!({"alg": "EdDSA", "kid": "k"}));
    for nonce in [None, Some("n")] {
        let claims = signer.read(&signer.sign(&head, &claims()), nonce).expect("it holds");
        assert_eq!((claims.subject.as_str(), claims.text("nonce")), ("1", Some("n")));
        assert!(claims.has("roles", "b") && claims.has("on", "true") && claims.has("sub", "1"));
        assert!(!claims.has("roles", "c") && !claims.has("on", "on") && !claims.has("off", "true"));
    }
    // A token needs no `kid` if there is only one key.
    signer.read(&signer.sign(&json!({"alg": "EdDSA"}), &claims()), None).expect("it holds");
    let several = with("aud", json!(["ringmaster", "other"]));
    signer.read(&signer.sign(&head, &several), None).expect("a program may bring it");
    assert_eq!(
        signer.read(&signer.sign(&head, &several), Some("n")),
        Err(OidcTokenError::Audience),
        "nobody says who has asked"
    );
}

#[test]
fn rejects_tokens_that_another_client_requested() {
    let (signer, head) = (Signer::new("k"), json!({"alg": "EdDSA", "kid": "k"}));
    let fault = |claim: &str, client: Value, nonce| signer.read(&signer.sign(&head, &with(claim, client)), nonce).err();
    for claim in ["azp", "client_id", "appid", "cid"] {
        assert_eq!(fault(claim, json!("ringmaster"), None), None, "{claim}");
        assert_eq!(fault(claim, json!("cli"), None), None, "{claim}");
        assert_eq!(fault(claim, json!("wiki"), None), Some(OidcTokenError::Audience), "{claim}");
        assert_eq!(fault(claim, json!(["wiki"]), None), Some(OidcTokenError::Audience), "{claim}");
    }
    assert_eq!(
        fault("azp", json!("cli"), Some("n")),
        Some(OidcTokenError::Audience),
        "only this client starts browser logins"
    );
}

#[test]
fn rejects_invalid_tokens_with_the_reason() {
    let (signer, head) = (Signer::new("k"), json!({"alg": "EdDSA", "kid": "k"}));
    for (claims, fault) in [
        (with("iss", json!("https://other.example.org")), OidcTokenError::Issuer),
        (with("iss", json!([ISSUER, "https://other.example.org"])), OidcTokenError::Issuer),
        (with("aud", json!("other")), OidcTokenError::Audience),
        (with("aud", json!(["other"])), OidcTokenError::Audience),
        (with("aud", Value::Null), OidcTokenError::Form),
        (with("azp", json!("other")), OidcTokenError::Audience),
        (with("exp", json!(NOW - 61)), OidcTokenError::Time),
        (with("exp", json!("never")), OidcTokenError::Form),
        (with("exp", Value::Null), OidcTokenError::Form),
        (with("nbf", json!(NOW + 61)), OidcTokenError::Time),
        (with("nonce", json!("m")), OidcTokenError::Nonce),
        (with("nonce", Value::Null), OidcTokenError::Nonce),
        (with("sub", json!(1)), OidcTokenError::Form),
        (with("events", json!({})), OidcTokenError::Form),
    ] {
        assert_eq!(signer.read(&signer.sign(&head, &claims), Some("n")), Err(fault), "{claims}");
    }
    for (head, fault) in [
        (json!({"alg": "none"}), OidcTokenError::Form),
        (json!({"alg": "HS256", "kid": "h"}), OidcTokenError::Algorithm),
        (json!({"alg": "RS512", "kid": "k"}), OidcTokenError::Algorithm),
        (json!({"alg": "RS256", "kid": "k"}), OidcTokenError::Key),
        (json!({"alg": "EdDSA", "kid": "other"}), OidcTokenError::Key),
        (json!({"alg": "EdDSA", "kid": "k", "typ": "logout+jwt"}), OidcTokenError::Form),
        (json!({"alg": "EdDSA", "kid": "k", "crit": ["exp"], "exp": 1}), OidcTokenError::Form),
    ] {
        assert_eq!(signer.read(&signer.sign(&head, &claims()), None), Err(fault), "{head}");
    }
    let token = signer.sign(&head, &claims());
    let (rest, signature) = token.rsplit_once('.').expect("it has three parts");
    let other = encoded(claims().to_string().replace("\"1\"", "\"2\""));
    let forged = format!("{}.{other}.{signature}", rest.split_once('.').expect("two parts").0);
    assert_eq!(signer.read(&forged, None), Err(OidcTokenError::Signature));
    for text in ["", "a", "a.b", "a.b.c", &format!("{rest}."), rest, &"x".repeat(MAX_TOKEN_BYTES + 1)] {
        assert!(matches!(signer.read(text, None), Err(OidcTokenError::Form | OidcTokenError::Signature)), "{text:.20}");
    }
    // A supported algorithm is rejected if the provider does not advertise it.
    assert_eq!(super::parse_header(&token, &["RS256".to_owned()]), Err(OidcTokenError::Algorithm));
}

#[test]
fn each_algorithm_is_checked() {
    let keys =
        |key: Value| ProviderKeys::from_jwks(serde_json::from_value(json!({ "keys": [key] })).expect("a set of keys"));
    let rsa = keys(json!({"kty": "RSA", "kid": "r", "use": "sig", "alg": "RS256", "n": MODULUS, "e": "AQAB"}));
    assert_eq!(read_with(&rsa, SIGNED, None).map(|claims| claims.subject), Ok("1".to_owned()));
    let (rest, signature) = SIGNED.rsplit_once('.').expect("it has three parts");
    let forged = format!("{rest}.{}", signature.chars().rev().collect::<String>());
    assert!(matches!(read_with(&rsa, &forged, None), Err(OidcTokenError::Signature | OidcTokenError::Form)));
    let seals = keys(json!({"kty": "RSA", "kid": "r", "use": "enc", "n": MODULUS, "e": "AQAB"}));
    assert_eq!(read_with(&seals, SIGNED, None), Err(OidcTokenError::Key));

    let random = SystemRandom::new();
    let made = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).expect("a key");
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, made.as_ref(), &random).expect("the same");
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let point = keys(json!({"kty": "EC", "crv": "P-256", "kid": "e", "x": encoded(x), "y": encoded(y)}));
    let message =
        format!("{}.{}", encoded(json!({"alg": "ES256", "kid": "e"}).to_string()), encoded(claims().to_string()));
    let signature = key.sign(&random, message.as_bytes()).expect("signed");
    let token = format!("{message}.{}", encoded(signature));
    assert_eq!(read_with(&point, &token, None).map(|claims| claims.subject), Ok("1".to_owned()));
}

/// A login token is untrusted input, and the key set comes from the identity provider.
#[test]
fn fuzz_tokens_and_keys() {
    let signer = Signer::new("k");
    let token = signer.sign(&json!({"alg": "EdDSA", "kid": "k"}), &claims());
    ringmaster_testkit::fuzz::try_text(&[&token, SIGNED], |text| {
        // The last base64 character has unused bits, so a changed signature may still be valid.
        let is_same =
            text.rsplit_once('.').map(|(signed, _)| signed) == token.rsplit_once('.').map(|(signed, _)| signed);
        assert!(signer.read(text, None).is_err() || is_same, "{text}");
    });
    let keys = json!({"keys": [
        {"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": encoded(signer.key.public_key())},
        {"kty": "RSA", "kid": "r", "n": MODULUS, "e": "AQAB", "use": "sig"},
    ]});
    ringmaster_testkit::fuzz::try_bytes(&[keys.to_string()], |bytes| {
        let Ok(set) = serde_json::from_slice::<JwksDocument>(bytes) else { return };
        drop(read_with(&ProviderKeys::from_jwks(set), &token, None));
    });
}
