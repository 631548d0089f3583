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
mod folders;
mod inodes;
#[cfg(feature = "next-schema")]
mod labels;
mod leases;
mod lifecycle;
mod listing;
mod locks;
mod metadata;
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

pub use crate::transfer::store_file::OutOfOrderExtent;
pub use inodes::{ChangedInode, NewInode};
pub use listing::PageParams;
pub use locks::{AcquiredLock, LockParams, LockToken};
pub use metadata::ContentMetadata;
pub use names::{check_name_length, path_ref};
pub use objects::{ChangedVersion, ObjectDeletion};
pub use one_blob::DeclaredBody;
pub use parts::PartRequest;
pub use patches::{NewEdit, NewPatch, WritePosition};
pub use retention::RetentionOverrides;
pub use store::{DeclaredLength, StoreRequest};
pub use target::StoreTarget;
pub use tree::{CopyParams, DeleteParams, MoveParams, OverwriteMode};
pub use uploads::{
    NewUpload, ReceiveOutcome, ResumableUploadState, StartedUpload, awaits_commit, check_completed_target,
    digest_so_far, resume_offset,
};
