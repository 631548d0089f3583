//! Identifiers and small values. Raw integers and strings are converted to these types at the API boundary.

use std::fmt;

use crate::Fault;
use crate::record::declare::{numbered, record, transparent};
use crate::record::{FieldPayload, RecordValue, RecordWriter, WireType, bad};

/// The largest id, version or fence that a backup may contain: the largest safe integer in JSON.
pub const MAX_ID: u64 = (1 << 53) - 1;

macro_rules! number {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        transparent!($name, u64);
    };
}

macro_rules! wide {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u128);

        impl $name {
            /// Reads exactly 32 lower-case hexadecimal digits, the only spelling that `Display` writes.
            pub fn parse(text: &str) -> Option<Self> {
                let canonical = text.len() == 32
                    && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
                canonical.then(|| u128::from_str_radix(text, 16).ok().map(Self)).flatten()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({:032x})", stringify!($name), self.0)
            }
        }

        /// 16 big-endian bytes.
        impl RecordValue for $name {
            const WIRE: WireType = WireType::Bytes;

            fn put(&self, out: &mut RecordWriter) {
                out.bytes(&self.0.to_be_bytes());
            }

            fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
                let bytes = payload.bytes()?.try_into().map_err(|_| bad(stringify!($name)))?;
                Ok(Self(u128::from_be_bytes(bytes)))
            }
        }
    };
}

number! {
    /// A directory node. Chosen by the operator, never reused.
    NodeId
}
number! {
    /// A file server's id, assigned at its first registration and bound to the UUID in its data directory.
    ServerId
}
number! {
    /// Raised each time a file server comes back after having been declared down. Starts at 1.
    Epoch
}
number! {
    /// The id of a file or directory. It never changes and is never reused.
    FileId
}
number! {
    /// An account.
    UserId
}
number! {
    /// A group of users. Groups and accounts share one id space, so a grant's id identifies either.
    GroupId
}

impl GroupId {
    /// The group's id as the recipient of a grant.
    pub const fn grantee(self) -> UserId {
        UserId(self.0)
    }
}

number! {
    /// One version of one file's content: 1, 2, 3…
    Version
}
number! {
    /// A lock's fencing token, from a replicated counter that only grows.
    Fence
}
number! {
    /// Milliseconds of cluster time: it only runs while the cluster has a leader, never runs backwards,
    /// and no wall clock moves it. All deadlines are in it.
    ClusterTime
}
number! {
    /// Unix milliseconds by the leader's wall clock. For display only, never for decisions.
    WallTime
}

wide! {
    /// An immutable byte sequence that file versions reference.
    ContentId
}
wide! {
    /// The bytes of one extent, as the file servers know them.
    BlobId
}
wide! {
    /// One copy of a blob on one server. New for each attempt, so that a late `DELETE` cannot hit a newer copy.
    CopyId
}
wide! {
    /// The identity of a cluster, generated at bootstrap.
    ClusterId
}
wide! {
    /// The identity of a file server's data directory, generated when the directory is initialized.
    ServerUuid
}
wide! {
    /// A random id for one registration of a file server, persisted before the request is sent. Knowing the last one
    /// proves that a server has the admitted data directory, not an older image or a clone.
    Incarnation
}

wide! {
    /// An MD5 digest, which S3 clients compare. No security property depends on it.
    Md5
}

wide! {
    /// The random, public id of an access key.
    AccessKey
}

wide! {
    /// The random id of a join token.
    TokenId
}

wide! {
    /// The id of a hold, which suspends garbage deletion during a backup.
    HoldId
}

wide! {
    /// Combined with the cluster secret to derive the secret part of a lock token. A node can thus reproduce the token,
    /// but a reader of the store cannot.
    LockSeed
}

/// A one-way 64-bit fingerprint that identifies a cluster secret without revealing it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SecretId(pub u64);

impl SecretId {
    /// Reads exactly 16 lower-case hexadecimal digits, the only spelling that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let id = u64::from_str_radix(text, 16).ok().map(Self)?;
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for SecretId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

transparent!(SecretId, u64);

impl Version {
    /// The next version.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl ClusterTime {
    /// Adds `ms` milliseconds, saturating at the maximum.
    #[must_use]
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

/// An Ed25519 key for verifying signatures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey(pub [u8; 32]);

impl RecordValue for PublicKey {
    const WIRE: WireType = WireType::Bytes;

    fn put(&self, out: &mut RecordWriter) {
        out.bytes(&self.0);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        payload.bytes()?.try_into().map(Self).map_err(|_| bad("public key"))
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_hexadecimal(f, &self.0)
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({self})")
    }
}

fn write_hexadecimal(f: &mut fmt::Formatter<'_>, bytes: &[u8; 32]) -> fmt::Result {
    bytes.as_chunks().0.iter().try_for_each(|half| write!(f, "{:032x}", u128::from_be_bytes(*half)))
}

/// A SHA-256 digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sha256(pub [u8; 32]);

impl RecordValue for Sha256 {
    const WIRE: WireType = WireType::Bytes;

    fn put(&self, out: &mut RecordWriter) {
        out.bytes(&self.0);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        payload.bytes()?.try_into().map(Self).map_err(|_| bad("SHA-256"))
    }
}

impl fmt::Display for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_hexadecimal(f, &self.0)
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sha256({self})")
    }
}

record! {
    /// One finished copy of a blob. It *counts* only while its server is up or draining, `epoch` is that server's
    /// current one, and nobody has found it damaged or missing.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct Replica as "replica" {
        pub server_id: ServerId = 1,
        pub epoch: Epoch = 2,
        pub copy_id: CopyId = 3,
        /// Reported as damaged or missing, and not verified since.
        pub damaged: bool = 4,
    }
}

record! {
    /// Identifies an extent by its content and start offset.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct ExtentAt as "place of an extent" {
        pub content_id: ContentId = 1,
        pub offset: u64 = 2,
    }
}

impl ContentId {
    /// A content committed as a single blob reuses the blob's id, which is already unique.
    pub const fn of(blob: BlobId) -> Self {
        Self(blob.0)
    }

    /// The position of the content's first extent.
    pub const fn start(self) -> ExtentAt {
        ExtentAt { content_id: self, offset: 0 }
    }
}

impl fmt::Display for ExtentAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.content_id, self.offset)
    }
}

record! {
    /// One copy of a blob on one file server, whether or not a record names it.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct CopyAt as "copy" {
        pub server_id: ServerId = 1,
        pub blob_id: BlobId = 2,
        pub copy_id: CopyId = 3,
    }
}

numbered! {
    /// The access that a grant allows. `Write` includes `Read`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Permission as "permission" {
        Read = 1,
        Write = 2,
    }
}

numbered! {
    /// The scope of a directory lock.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Depth as "depth" {
        /// Locks only the directory's list of entries and its properties.
        Zero = 1,
        /// Also locks all descendants, including those created later.
        Infinity = 2,
    }
}
