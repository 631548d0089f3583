//! Imports a bucket from another S3 store, with its history and settings. It is an S3 client of both sides, and knows
//! nothing of logins or terminals. Start with [`import_bucket`].
//!
//! Three things make a repeated import exact. The `journal` records what was imported, so `plan` can tell a change at
//! the source from a change at the destination. Every write names the version that it follows, so the server refuses
//! duplicates and races. And `access` lets the bucket's policy allow requests only while no outdated version is
//! current.

mod access;
mod bucket;
mod compare;
mod endpoint;
mod error;
mod job;
mod journal;
mod keys;
mod listing;
mod minio_policy;
mod object;
mod plan;
mod policy;
mod replay;
mod settings;
mod signature;
mod statement;
mod transfer;
mod xml;

pub use bucket::import_bucket;
pub use endpoint::ImportEndpoint;
pub use error::{ImportError, ImportSide};
pub use job::{ImportFinding, ImportFindingKind, ImportOptions, ImportProgress, ImportSummary, ImportTarget, KEEPABLE};
pub use listing::list_buckets;
pub use signature::SigV4Credentials;
