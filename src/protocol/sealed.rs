//! Encrypts the secrets that a node must be able to read again (AES-256-GCM).
//!
//! Passwords and login tokens are stored as hashes. An access key's secret cannot be, because S3 clients send only a
//! signature, and verifying that needs the secret itself. It is encrypted with the cluster's data key and bound to its
//! access key.
//!
//! The data key is stored too, wrapped by the cluster secret. A rotation of that secret therefore re-encrypts only one
//! row.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::key_ring::KeyRing;
use super::secret::ClusterSecret;
use ringmaster_types::AccessKey;
use ringmaster_types::WrappedKey;

/// The number of random bytes that each encryption needs.
pub const SEAL_BYTES: usize = NONCE_LEN;

const SECRETS: &str = "sealed secrets";
const DATA_KEY: &str = "data key";

/// Encrypts the secret of an access key for storage.
pub fn seal(data_key: &ClusterSecret, access_key: AccessKey, secret: &str, random: [u8; SEAL_BYTES]) -> Vec<u8> {
    encrypt(data_key, SECRETS, &access_key.0.to_be_bytes(), secret.as_bytes(), random)
}

/// Decrypts a secret. `None` if it was sealed under another data key, or for another access key.
pub fn unseal(data_key: &ClusterSecret, access_key: AccessKey, sealed: &[u8]) -> Option<String> {
    String::from_utf8(decrypt(data_key, SECRETS, &access_key.0.to_be_bytes(), sealed)?).ok()
}

/// Encrypts the data key for storage.
pub fn wrap(secret: &ClusterSecret, data_key: &ClusterSecret, random: [u8; SEAL_BYTES]) -> WrappedKey {
    WrappedKey { by: secret.id(), sealed: encrypt(secret, DATA_KEY, &[], data_key.bytes(), random) }
}

/// Decrypts the data key. `None` if no key of the ring has wrapped it.
pub fn unwrap(ring: &KeyRing, wrapped: &WrappedKey) -> Option<ClusterSecret> {
    let data_key = decrypt(ring.find(wrapped.by)?, DATA_KEY, &[], &wrapped.sealed)?;
    Some(ClusterSecret::from_bytes(data_key.try_into().ok()?))
}

/// # Panics
/// Never: the key has the cipher's length, and the input is far below its limits.
fn encrypt(
    master_key: &ClusterSecret,
    purpose: &str,
    associated_data: &[u8],
    secret: &[u8],
    random: [u8; SEAL_BYTES],
) -> Vec<u8> {
    let mut sealed = secret.to_vec();
    key(master_key, purpose)
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(random), Aad::from(associated_data), &mut sealed)
        .expect("a secret of some bytes can be sealed");
    [&random[..], &sealed].concat()
}

fn decrypt(master_key: &ClusterSecret, purpose: &str, associated_data: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (random, sealed) = sealed.split_first_chunk::<SEAL_BYTES>()?;
    let mut sealed = sealed.to_vec();
    let nonce = Nonce::assume_unique_for_key(*random);
    let secret = key(master_key, purpose).open_in_place(nonce, Aad::from(associated_data), &mut sealed).ok()?;
    Some(secret.to_vec())
}

fn key(master_key: &ClusterSecret, purpose: &str) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, &master_key.derive(purpose));
    LessSafeKey::new(key.expect("the cipher takes 256 bits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unseals_only_with_same_data_key_and_access_key() {
        let cluster = |byte| ClusterSecret::from_bytes([byte; 32]);
        let sealed = seal(&cluster(1), AccessKey(7), "secret", [9; SEAL_BYTES]);
        assert!(!sealed.windows(6).any(|part| part == b"secret"));
        assert_eq!(unseal(&cluster(1), AccessKey(7), &sealed).as_deref(), Some("secret"));
        assert_eq!(unseal(&cluster(2), AccessKey(7), &sealed), None);
        assert_eq!(unseal(&cluster(1), AccessKey(8), &sealed), None);
        for place in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[place] ^= 1;
            assert_eq!(unseal(&cluster(1), AccessKey(7), &damaged), None, "{place}");
        }
        assert_eq!(unseal(&cluster(1), AccessKey(7), &sealed[..5]), None);
    }

    /// Later releases must be able to read stored secrets.
    #[test]
    fn sealed_format_is_stable() {
        let sealed = seal(&ClusterSecret::from_bytes([5; 32]), AccessKey(7), "secret", [9; SEAL_BYTES]);
        assert_eq!(hex::encode(sealed), "0909090909090909090909093ca71f9609621898de11f7194c2a4e8e11f611c3d530");
    }

    #[test]
    fn any_ring_with_the_wrapping_key_unwraps_the_data_key() {
        let secret = |byte| ClusterSecret::from_bytes([byte; 32]);
        let ring =
            |bytes: &[u8]| KeyRing::new(bytes.iter().copied().map(secret).collect(), Vec::new()).expect("a ring");
        let wrapped = wrap(&secret(1), &secret(9), [3; SEAL_BYTES]);
        for bytes in [&[1][..], &[1, 2], &[2, 1]] {
            assert_eq!(unwrap(&ring(bytes), &wrapped).map(|key| key.id()), Some(secret(9).id()), "{bytes:?}");
        }
        assert!(unwrap(&ring(&[2]), &wrapped).is_none());
        let other = WrappedKey { by: secret(2).id(), ..wrapped.clone() };
        assert!(unwrap(&ring(&[2]), &other).is_none(), "its name opens nothing");
        assert_eq!(
            hex::encode(&wrapped.sealed),
            "030303030303030303030303eca43f7ecbf0d433f3c3385ae0b6e63b4e6c820d322645721d7378d753320c9f9ee031a020cee942a9aaffa0935cbcfb",
            "it is read by later programs"
        );
    }
}
