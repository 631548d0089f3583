//! `Authorization: Basic` (RFC 7617), with an access key's id as the username and its secret as the password.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use ringmaster_directory::service::caller::{CallerCredential, SecretKey};
use ringmaster_domain::AccessKey;

/// Parses the credentials that follow the scheme. Returns `None` unless the username is an access key id.
pub(crate) fn key(credentials: &str) -> Option<CallerCredential> {
    let decoded = String::from_utf8(STANDARD.decode(credentials.trim()).ok()?).ok()?;
    let (access_key, secret_key) = decoded.split_once(':')?;
    Some(CallerCredential::Key(AccessKey::parse(access_key)?, SecretKey(secret_key.into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_access_key_usernames() {
        let credentials = |text: &str| key(&STANDARD.encode(text));
        let access_key = AccessKey(7);
        match credentials(&format!("{access_key}:a:b")) {
            Some(CallerCredential::Key(key, SecretKey(secret))) => assert_eq!((key, &*secret), (access_key, "a:b")),
            other => panic!("{other:?}"),
        }
        for wrong in ["ann:password", "", ":", "00000000000000000000000000000007"] {
            assert!(credentials(wrong).is_none(), "{wrong}");
        }
        assert!(key("not base64").is_none());
    }

    #[test]
    fn fuzz_basic_credentials() {
        ringmaster_testkit::fuzz::try_text(&[STANDARD.encode(format!("{}:a:b", AccessKey(7)))], |text| {
            if let Some(CallerCredential::Key(access_key, SecretKey(secret))) = key(text) {
                assert_eq!(STANDARD.encode(format!("{access_key}:{secret}")), text.trim());
            }
        });
    }
}
