//! Imports a bucket from another S3 store, with its history and settings. It is an S3 client of both sides, and knows
//! nothing of logins or terminals. Start with [`import_bucket`].
//!
//! Three mechanisms make it safe to repeat an import. The `journal` records what was imported, so `plan` can
//! distinguish a change at the source from a change at the destination. Every write names the version that it expects
//! to be the latest, so the server refuses duplicate and conflicting writes. Finally, `access` withholds the `Allow`
//! statements of the bucket policy while a version that the source has replaced may be current at the destination.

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
