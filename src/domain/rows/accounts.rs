//! Rows related to accounts: invitations, identities, removals, access keys and links.

use sha2::Digest as _;

use crate::record::declare::record;
use crate::{AccessKey, ClusterTime, FileId, Permission, Sha256, UserId, WallTime};

record! {
    /// An invitation to create an account, keyed by the SHA-256 of its code.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Invite as "invitation" {
        /// The admin who made it.
        pub made_by: UserId = 1,
        pub expires_at: ClusterTime = 2,
        pub wall_expires_at: WallTime = 3,
    }
}

/// Replaces the password hash of an account without a password. It is never a valid hash.
pub const NO_PASSWORD: &str = "*";

record! {
    /// A code that an admin issues so that a user can set a password.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OneTimeCode as "one-time code" {
        pub hash: Sha256 = 1,
        pub expires_at: ClusterTime = 2,
    }
}

record! {
    /// A user's identity at an OpenID Connect provider. It is unique among accounts.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct OidcIdentity as "identity" {
        /// The issuer URL, exactly as the provider spells it.
        pub issuer: String = 1,
        /// The `sub` claim. Unlike a username, it is never reassigned.
        pub subject: String = 2,
    }
}

record! {
    /// The progress of an account's removal, keyed by the user id.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AccountRemoval as "removal of an account" {
        /// The user who receives the account's files.
        pub heir: UserId = 1,
        /// The account's former root directory.
        pub root: FileId = 2,
        /// The number of files that the account still owns, including those that wait to be reaped.
        pub files: u64 = 3,
        /// The position of the walk below the root, as a key of `Names`. `None` before the walk starts.
        pub through: Option<Vec<u8>> = 4,
        /// Everything below the root was handed over.
        pub walked: bool = 5,
    }
}

record! {
    /// The credentials with which a program acts for a user, keyed by the access key.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AccessKeyRow as "access key" {
        pub user: UserId = 1,
        /// The name that the user gave the key.
        pub name: String = 2,
        /// The entry to which the key is restricted, if any. If that entry is gone, the key can access nothing.
        pub bound_to: Option<FileId> = 3,
        pub permission: Permission = 4,
        /// The encrypted secret key. Decrypting it requires the cluster secret.
        pub sealed: Vec<u8> = 5,
        pub wall_created_at: WallTime = 6,
        pub expires_at: Option<ClusterTime> = 7,
        pub wall_expires_at: Option<WallTime> = 8,
        /// The time of last use, accurate to a day.
        pub wall_seen_at: Option<WallTime> = 9,
        /// If set, the key works only as a link, and only for visitors who meet these terms.
        pub terms: Option<LinkTerms> = 10,
        /// The key may change bucket settings, publish, delete versions and bypass governance.
        pub manage: bool = 11 since crate::Schema::SECOND,
        /// The access key ID that an imported key had in another store.
        pub imported_id: Option<String> = 12 since crate::Schema::SECOND,
        /// `Entry::deletions` of `bound_to` when the key was made. A delete marker raises that count, which ends the
        /// key.
        pub bound_deletions: u64 = 13 since crate::Schema::SECOND,
    }
}

impl AccessKeyRow {
    /// Describes the access key IDs that [`Self::key_of`] accepts.
    pub const ID_RULE: &str = "an access key must have 3 to 128 characters: letters, digits and . _ - + = @ ~";

    /// The row key for an access key ID as clients send it, or `None` if the ID is invalid.
    ///
    /// A generated ID is the row key in hexadecimal. Any other ID is hashed, so imported keys need no index.
    pub fn key_of(id: &str) -> Option<AccessKey> {
        AccessKey::parse(id).or_else(|| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+=@~".contains(&byte);
            if !(3..=128).contains(&id.len()) || !id.bytes().all(is_allowed) {
                return None;
            }
            let hash = sha2::Sha256::new().chain_update("imported access key:").chain_update(id).finalize();
            Some(AccessKey(u128::from_be_bytes(*hash.first_chunk()?)))
        })
    }

    /// The access key ID that clients send for the row stored under `key`.
    pub fn id(&self, key: AccessKey) -> String {
        self.imported_id.clone().unwrap_or_else(|| key.to_string())
    }
}

record! {
    /// The password and limits of a link.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct LinkTerms as "terms of a link" {
        /// An argon2id hash in PHC form; `None` if the link needs no password.
        pub password_hash: Option<String> = 1,
        /// The download limit; `None` means unlimited.
        pub downloads: Option<u32> = 2,
        /// The number of downloads so far.
        pub downloaded: u32 = 3,
        /// Present for an upload link, whose visitors add files to its directory and read nothing.
        pub uploads: Option<UploadTerms> = 4 since crate::Schema::SECOND,
    }
}

record! {
    /// The limits of an upload link and their use. Deleting an uploaded file does not lower the counts.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct UploadTerms as "limits of an upload link" {
        pub max_files: u32 = 1,
        /// The total size of all files, in bytes.
        pub max_bytes: u64 = 2,
        /// The number of files received so far.
        pub files: u32 = 3,
        /// Their total size.
        pub bytes: u64 = 4,
    }
}

impl UploadTerms {
    /// How many more bytes the link accepts.
    pub const fn free_bytes(&self) -> u64 {
        self.max_bytes.saturating_sub(self.bytes)
    }

    /// Why the link refuses one more file of `size` bytes, if it does.
    pub fn refusal(&self, size: u64) -> Option<String> {
        let advice = "ask the person who sent you the link for a new one";
        if self.files >= self.max_files {
            return Some(format!("this upload link has reached its file limit ({}): {advice}", self.max_files));
        }
        let (free, max) = (self.free_bytes(), self.max_bytes);
        (size > free).then(|| match free {
            0 => format!("this upload link has reached its size limit ({max} bytes): {advice}"),
            _ => format!("the file exceeds the size limit of this upload link ({free} bytes are left): {advice}"),
        })
    }
}

impl LinkTerms {
    /// Whether one more visitor may download.
    pub fn is_open(&self) -> bool {
        self.downloads.is_none_or(|max| self.downloaded < max)
    }
}
