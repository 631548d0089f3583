//! What accounts are made and kept by, beside the account itself.

use sha2::Digest as _;

use crate::record::declare::record;
use crate::{AccessKey, ClusterTime, FileId, Permission, Sha256, UserId, WallTime};

record! {
    /// An invitation to make an account: its key is the SHA-256 of what was given away.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Invite as "invitation" {
        /// The admin who made it.
        pub made_by: UserId = 1,
        pub expires_at: ClusterTime = 2,
        pub wall_expires_at: WallTime = 3,
    }
}

/// Stored in the place of a password's hash where there is no password: no hash is so.
pub const NO_PASSWORD: &str = "*";

record! {
    /// What an admin gives to a user who has no password.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct OneTimeCode as "one-time code" {
        pub hash: Sha256 = 1,
        pub expires_at: ClusterTime = 2,
    }
}

record! {
    /// Somebody as an issuer of OpenID Connect knows him or her. No two accounts have the same.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Identity as "identity" {
        /// The issuer's url, as it writes it.
        pub issuer: String = 1,
        /// `sub`: the issuer never gives it to anybody else. A name may pass from one to another.
        pub subject: String = 2,
    }
}

record! {
    /// An account that is being removed: its key is the account.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Removal as "removal of an account" {
        /// Who gets what it had.
        pub heir: UserId = 1,
        /// What was the account's root.
        pub root: FileId = 2,
        /// Files that are the account's still, those that are doomed among them.
        pub files: u64 = 3,
        /// How far the walk below the root has come: a key of `Names`. Nothing before it began.
        pub through: Option<Vec<u8>> = 4,
        /// Everything below the root was handed over.
        pub walked: bool = 5,
    }
}

record! {
    /// What a program acts by for its user. Its key is the access key.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ProgramKey as "access key" {
        pub user: UserId = 1,
        /// What its user calls it.
        pub name: String = 2,
        /// The file or directory that it is bound to, where it is bound to one. That may be gone: then it reaches nothing.
        pub bound_to: Option<FileId> = 3,
        pub permission: Permission = 4,
        /// The secret key, which whoever has the cluster secret can read.
        pub sealed: Vec<u8> = 5,
        pub wall_created_at: WallTime = 6,
        pub expires_at: Option<ClusterTime> = 7,
        pub wall_expires_at: Option<WallTime> = 8,
        /// When it was used last, to the day.
        pub wall_seen_at: Option<WallTime> = 9,
        /// With these it opens nothing but its link, and that only for who meets them.
        pub terms: Option<LinkTerms> = 10,
        /// The key may change bucket settings, publish, delete versions and bypass governance.
        pub manage: bool = 11 since crate::Schema::SECOND,
        /// The access key ID that an imported key had in another store.
        pub imported_id: Option<String> = 12 since crate::Schema::SECOND,
        /// `Entry::deletions` of `bound_to` when the key was made. A delete marker raises that count, which ends the key.
        pub bound_deletions: u64 = 13 since crate::Schema::SECOND,
    }
}

impl ProgramKey {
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
    /// What a link asks for beside its url.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct LinkTerms as "terms of a link" {
        /// An argon2id hash in PHC form; nothing where it asks for no password.
        pub password_hash: Option<String> = 1,
        /// How many downloads it has; nothing for any number.
        pub downloads: Option<u32> = 2,
        /// How many of them are used up.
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
        let (free, most) = (self.free_bytes(), self.max_bytes);
        (size > free).then(|| match free {
            0 => format!("this upload link has reached its size limit ({most} bytes): {advice}"),
            _ => format!("the file exceeds the size limit of this upload link ({free} bytes are left): {advice}"),
        })
    }
}

impl LinkTerms {
    /// Whether one more visitor may download.
    pub fn is_open(&self) -> bool {
        self.downloads.is_none_or(|most| self.downloaded < most)
    }
}
