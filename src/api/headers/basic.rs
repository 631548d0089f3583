//! `Authorization: Basic` (RFC 7617), with an access key's id as the username and its secret as the password.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use ringmaster_directory::service::caller::{Proof, SecretKey};
use ringmaster_domain::AccessKey;

/// Parses the credentials that follow the scheme. Returns `None` unless the username is an access key id.
pub(crate) fn key(shown: &str) -> Option<Proof> {
    let decoded = String::from_utf8(STANDARD.decode(shown.trim()).ok()?).ok()?;
    let (access_key, secret_key) = decoded.split_once(':')?;
    Some(Proof::Key(AccessKey::parse(access_key)?, SecretKey(secret_key.into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_access_key_is_told_from_other_names() {
        let shown = |text: &str| key(&STANDARD.encode(text));
        let access_key = AccessKey(7);
        match shown(&format!("{access_key}:a:b")) {
            Some(Proof::Key(key, SecretKey(secret))) => assert_eq!((key, &*secret), (access_key, "a:b")),
            other => panic!("{other:?}"),
        }
        for wrong in ["ann:password", "", ":", "00000000000000000000000000000007"] {
            assert!(shown(wrong).is_none(), "{wrong}");
        }
        assert!(key("not base64").is_none());
    }

    #[test]
    fn what_is_bent_is_no_key_or_another_one() {
        ringmaster_testkit::fuzz::try_text(&[STANDARD.encode(format!("{}:a:b", AccessKey(7)))], |text| {
            if let Some(Proof::Key(access_key, SecretKey(secret))) = key(text) {
                assert_eq!(STANDARD.encode(format!("{access_key}:{secret}")), text.trim());
            }
        });
    }
}
