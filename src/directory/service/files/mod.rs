//! File operations for all APIs. Read this first when you write an API.
//!
//! A door speaks one protocol and has no rule of its own: it parses a request, makes a [`Caller`](super::caller::Caller) of who
//! sent it, calls one method of that, and puts the answer into the protocol's words.
//!
//! ```text
//! let caller = Caller::new(node, Proof::Token(hash), connection).under(idempotency_key)?;
//! let file = FileRef::Path(path_ref("/photos/cat.jpg", None)?);
//! let stat = caller.stat(file.clone()).await?;
//! let (head, bytes) = caller.open(file, None, |stat, content| Ok((head(stat, content), 0..content.size))).await?;
//! ```
//!
//! - Each call is one consistent read or one commit, which also checks the rights. Do not look first to decide whether to
//!   change: give the change its precondition, and it is refused in the commit.
//! - Each change takes effect once, under the client's name for it or one of its own. A request that makes several changes
//!   names none of them, or each by itself (`caller.clone().under(…)`).
//! - An error has a code, a sentence for the user and a cause for the log; the door chooses how its protocol says the code.
//! - A body that is refused may still be coming: read on or close, as the protocol has it. `admit` refuses before a byte is
//!   asked for.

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
