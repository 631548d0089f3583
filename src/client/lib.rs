//! HTTP clients for directory nodes ([`DirectoryClient`]), file servers ([`blobs`]) and identity providers ([`oidc`]).
//!
//! This crate depends on no server code. Start with [`DirectoryClient`]. It sends a call to one node and retries at the
//! next if that node is unreachable, interrupts the response, or reports 503 or an unknown outcome. Every retry carries
//! the same `Idempotency-Key`, so a change takes effect once. Every call ends by its deadline.

mod accounts;
mod admin;
mod attempt;
mod backup;
pub mod blobs;
mod buckets;
mod calls;
mod changes;
mod directory;
mod download;
mod error;
mod fs;
mod groups;
mod known_cluster;
mod links;
mod liveness;
mod lost;
mod member_url;
mod members;
mod nodes;
pub mod oidc;
mod parallel;
mod parts;
mod probes;
mod properties;
mod request;
pub mod request_id;
mod response;
mod resumable;
mod retention;
mod retry;
mod source;
mod spool;
mod upload;
mod versions;

pub use backup::restored_row;
pub use calls::PageOptions;
pub use directory::DirectoryClient;
pub use download::{DownloadSummary, ReadHead, ReadOptions};
pub use error::{ClientError, ClientErrorKind};
pub use fs::FileRangeData;
pub use known_cluster::KnownCluster;
pub use retry::ClientTimeouts;
pub use source::{ProgressCallback, SourceReader, UploadSource};
pub use upload::{UpdateOptions, WriteOptions, etag};
