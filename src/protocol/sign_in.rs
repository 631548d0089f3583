//! The state of an OpenID Connect login in progress, which the browser carries in an encrypted cookie.
//!
//! Nothing is stored, so the browser may return to any node. The cookie proves that this browser began the login, which
//! prevents login CSRF. The state, nonce and PKCE verifier derive from one random seed that only the cookie contains.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use super::secret::ClusterSecret;

/// The name of the cookie.
pub const COOKIE: &str = "ringmaster-sign-in";
/// The time allowed for logging in at the identity provider, in milliseconds.
pub const LIFETIME_MS: u64 = 10 * 60 * 1000;
/// The longest accepted authorization code, in bytes. Browsers limit a cookie to 4,096 bytes.
pub const MAX_CODE_BYTES: usize = 2048;
/// The number of random bytes that each encryption needs.
pub const SEAL_BYTES: usize = SALT_BYTES + NONCE_LEN;
/// Each cookie has its own salted key, because unauthenticated clients can request more cookies than one key may safely
/// encrypt.
const SALT_BYTES: usize = 16;

/// The contents of the cookie.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInCookie {
    seed: [u8; 32],
    /// The URL to which the provider redirects the browser.
    pub redirect_uri: String,
    /// The expiry time, in milliseconds since 1970 by the cluster's agreed time.
    ends_ms: u64,
    pub came: ProviderCallback,
    /// The provider's error, if it refused the login. Nodes of earlier releases ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refusal: Option<String>,
}

/// The result with which the browser returned from the identity provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProviderCallback {
    #[default]
    Nothing,
    Code(String),
    /// The provider refused the login.
    Refused,
    /// The provider was unreachable.
    Unavailable,
}

impl SignInCookie {
    pub fn begin(seed: [u8; 32], redirect_uri: String, now_ms: u64) -> Self {
        Self {
            seed,
            redirect_uri,
            ends_ms: now_ms.saturating_add(LIFETIME_MS),
            came: ProviderCallback::Nothing,
            refusal: None,
        }
    }

    /// Records that the provider refused the login. `reason` must be at most half of `MAX_CODE_BYTES` to fit the
    /// cookie.
    pub fn refuse(&mut self, reason: Option<String>) {
        self.came = ProviderCallback::Refused;
        self.refusal = reason;
    }

    /// The reason that was passed to [`Self::refuse`].
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    /// The `state` parameter, which ties the callback to this login.
    pub fn state(&self, cluster: &ClusterSecret) -> String {
        self.derived(cluster, "sign-in state")
    }

    /// The `nonce` parameter, which ties the provider's token to this login.
    pub fn nonce(&self, cluster: &ClusterSecret) -> String {
        self.derived(cluster, "sign-in nonce")
    }

    /// The PKCE verifier (RFC 7636), which proves to the provider that the code is redeemed by the client that began
    /// the login.
    pub fn verifier(&self, cluster: &ClusterSecret) -> String {
        self.derived(cluster, "sign-in verifier")
    }

    fn derived(&self, cluster: &ClusterSecret, label: &str) -> String {
        URL_SAFE_NO_PAD.encode(cluster.mac(label, &[&self.seed]))
    }

    /// The cookie's value.
    ///
    /// # Panics
    /// Never: the key has the cipher's length, and the input is far below its limits.
    pub fn seal(&self, cluster: &ClusterSecret, random: [u8; SEAL_BYTES]) -> String {
        let mut sealed = serde_json::to_vec(self).expect("texts and numbers are JSON");
        let (salt, nonce) = random.split_first_chunk::<SALT_BYTES>().expect("it is longer");
        let nonce = Nonce::try_assume_unique_for_key(nonce).expect("the rest is the nonce");
        key(cluster, salt)
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed)
            .expect("some bytes can be sealed");
        URL_SAFE_NO_PAD.encode([&random[..], &sealed].concat())
    }

    /// Decrypts a cookie. `None` if it is not from this cluster or has expired.
    pub fn open(cluster: &ClusterSecret, cookie: &str, now_ms: u64) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(cookie).ok()?;
        let (salt, rest) = bytes.split_first_chunk::<SALT_BYTES>()?;
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>()?;
        let mut sealed = sealed.to_vec();
        let opened = key(cluster, salt).open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut sealed);
        let sign_in: Self = serde_json::from_slice(opened.ok()?).ok()?;
        (now_ms < sign_in.ends_ms).then_some(sign_in)
    }
}

fn key(cluster: &ClusterSecret, salt: &[u8; SALT_BYTES]) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, &cluster.derive(&format!("sign-in {}", hex::encode(salt))));
    LessSafeKey::new(key.expect("the cipher takes 256 bits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_opens_at_every_node_of_its_cluster_for_ten_minutes() {
        let cluster = |byte| ClusterSecret::from_bytes([byte; 32]);
        let begun = SignInCookie::begin([7; 32], "https://files.example.org/oidc/callback".to_owned(), 1000);
        let returned = SignInCookie { came: ProviderCallback::Code("c".repeat(MAX_CODE_BYTES)), ..begun.clone() };
        let mut refused = begun.clone();
        refused.refuse(Some("\\".repeat(MAX_CODE_BYTES / 2)));
        for sign_in in [&begun, &returned, &refused] {
            let cookie = sign_in.seal(&cluster(1), [9; SEAL_BYTES]);
            assert!(cookie.len() < 3500, "{}", cookie.len());
            assert_eq!(SignInCookie::open(&cluster(1), &cookie, 1000).as_ref(), Some(sign_in));
            assert_eq!(SignInCookie::open(&cluster(1), &cookie, 1000 + LIFETIME_MS), None);
            assert_eq!(SignInCookie::open(&cluster(2), &cookie, 1000), None);
            assert_eq!(SignInCookie::open(&cluster(1), &cookie[..30], 1000), None);
            assert_eq!(
                SignInCookie::open(&cluster(1), &cookie.replace('C', "D"), 1000).is_some(),
                !cookie.contains('C')
            );
        }
        // The state, nonce and verifier are independent of each other.
        let values = [begun.state(&cluster(1)), begun.nonce(&cluster(1)), begun.verifier(&cluster(1))];
        assert!(values[0] != values[1] && values[1] != values[2] && values.iter().all(|text| text.len() == 43));
        assert_eq!(begun.state(&cluster(1)), returned.state(&cluster(1)));
    }
}
