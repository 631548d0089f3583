//! File operations for all APIs. Read this first when you write an API.
//!
//! An API implements one protocol and has no business rules: it parses a request, builds a
//! [`Caller`](super::caller::Caller), calls one of its methods, and encodes the result.
//!
//! ```text
//! let caller = Caller::new(node, CallerCredential::Token(hash), connection).with_idempotency_key(key)?;
//! let file = FileRef::Path(path_ref("/photos/cat.jpg", None)?);
//! let stat = caller.stat(file.clone()).await?;
//! let (head, bytes) = caller.open(file, None, |stat, content| Ok((head(stat, content), 0..content.size))).await?;
//! ```
//!
//! - Each call is one linearizable read or one commit, which also checks permissions. Do not read first to decide
//!   whether to change: pass a precondition, which the commit checks.
//! - Each change takes effect once, under the client's idempotency key or a generated one. A request with several
//!   changes sets no key, or one for each (`caller.clone().with_idempotency_key(…)`).
//! - An error has a code, a message for the user and a cause for the log. The API maps the code to its protocol.
//! - The body of a rejected request may still be arriving: drain it or close the connection, as the protocol requires.
//!   `admit` rejects before any byte is read.

mod buckets;
mod described;
mod folders;
mod inodes;
#[cfg(feature = "next-schema")]
mod labels;
mod leases;
mod lifecycle;
mod locks;
mod look;
mod mounts;
mod names;
mod objects;
mod one_blob;
mod open;
mod parts;
mod patches;
mod policies;
mod properties;
mod retention;
mod search;
mod sharing;
mod store;
mod tags;
mod target;
mod trash;
mod tree;
mod uploads;
mod versions;

pub use crate::transfer::store_file::ExtentAhead;
pub use described::Described;
pub use inodes::{ChangedInode, NewInode};
pub use locks::{Held, LockToken, Locking};
pub use look::Paging;
pub use names::{known_length, path_ref};
pub use objects::{ChangedVersion, ObjectDeletion};
pub use one_blob::Announced;
pub use parts::NewPart;
pub use patches::{Destination, NewEdit, NewPatch};
pub use retention::Retention;
pub use store::{Length, Storing};
pub use target::Target;
pub use tree::{Copy, Deletion, Move, Over};
pub use uploads::{Begun, NewUpload, Received, Upload, awaits_commit, check_became, digest_so_far, resume_offset};
