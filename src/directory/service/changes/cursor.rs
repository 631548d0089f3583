//! The text of a feed position, sealed with the cluster's data key (AES-256-GCM).
//!
//! A forged position would reveal changes from before its holder had access. A readable position would reveal how much
//! activity there is in hidden parts of the tree. Each cursor is encrypted with its own derived key, because a busy
//! cluster issues more cursors than one key can safely encrypt with random nonces.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use ringmaster_domain::query::FeedPosition;
use ringmaster_domain::{AccessKey, FileId, UserId};
use ringmaster_protocol::secret::ClusterSecret;

const SALT_BYTES: usize = 16;
/// Four numbers and the tag.
const SEALED_BYTES: usize = 4 * 8 + 16;
/// Keeps the text from starting with a dash, which a command line would take for an option.
const PREFIX: char = 'c';

/// A well-formed cursor that has not been verified.
#[derive(Clone, Copy)]
pub(super) struct SealedFeedCursor {
    salt: [u8; SALT_BYTES],
    sealed: [u8; SEALED_BYTES],
}

impl SealedFeedCursor {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
        let (salt, sealed) = bytes.split_first_chunk()?;
        Some(Self { salt: *salt, sealed: sealed.try_into().ok()? })
    }
}

/// Everything that a cursor is bound to.
pub(super) struct FeedCursorBinding {
    pub(super) data_key: ClusterSecret,
    /// The cluster's id, which a restore changes.
    pub(super) cluster: String,
    pub(super) user: UserId,
    pub(super) key: Option<AccessKey>,
}

impl FeedCursorBinding {
    pub(super) fn seal(&self, position: FeedPosition, salt: [u8; SALT_BYTES]) -> String {
        let FeedPosition { generation, epoch, file_id, next } = position;
        let mut sealed = [generation.into(), epoch, file_id.0, next].map(u64::to_be_bytes).concat();
        let (cipher, nonce) = self.cipher(&salt);
        cipher.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).expect("32 bytes can be sealed");
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode([&salt[..], &sealed].concat()))
    }

    pub(super) fn open(&self, mut cursor: SealedFeedCursor) -> Option<FeedPosition> {
        let (cipher, nonce) = self.cipher(&cursor.salt);
        let plain = cipher.open_in_place(nonce, Aad::empty(), &mut cursor.sealed).ok()?;
        let numbers: [[u8; 8]; 4] = plain.as_chunks().0.try_into().ok()?;
        let [generation, epoch, file_id, next] = numbers.map(u64::from_be_bytes);
        Some(FeedPosition { generation: generation.try_into().ok()?, epoch, file_id: FileId(file_id), next })
    }

    fn cipher(&self, salt: &[u8]) -> (LessSafeKey, Nonce) {
        let access_key = self.key.map(|key| key.0.to_be_bytes().to_vec()).unwrap_or_default();
        let parts = [salt, self.cluster.as_bytes(), &self.user.0.to_be_bytes(), &access_key];
        let key = UnboundKey::new(&AES_256_GCM, &self.data_key.mac("change cursor", &parts));
        (LessSafeKey::new(key.expect("the cipher takes 256 bits")), Nonce::assume_unique_for_key([0; NONCE_LEN]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_opens_only_under_its_binding() {
        let data_key = |byte| ClusterSecret::from_bytes([byte; 32]);
        let own = || FeedCursorBinding { data_key: data_key(1), cluster: "one".to_owned(), user: UserId(1), key: None };
        let position = FeedPosition { generation: 1, epoch: 2, file_id: FileId(3), next: 4 };
        let cursor = SealedFeedCursor::parse(&own().seal(position, [7; SALT_BYTES])).expect("it is well-formed");
        assert_eq!(own().open(cursor), Some(position));
        for other in [
            FeedCursorBinding { data_key: data_key(2), ..own() },
            FeedCursorBinding { cluster: "restored".to_owned(), ..own() },
            FeedCursorBinding { user: UserId(2), ..own() },
            FeedCursorBinding { key: Some(AccessKey(0)), ..own() },
        ] {
            assert_eq!(other.open(cursor), None);
        }
    }
}
