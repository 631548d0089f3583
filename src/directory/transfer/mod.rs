//! The data path: streams file contents between clients and file servers in constant memory.
//!
//! Start with `store_file` and `read_file`, which connect a transfer to placement and to the replicated state. The
//! public modules below them know nothing about Raft, paths or permissions: the caller names the blob, its size and its
//! servers.
//!
//! The body of an `async fn` is compiled in every crate that polls it. Other crates therefore enter the upload path
//! only through functions that are not generic, are never inlined and return a boxed future.

pub(crate) mod active_reads;
pub mod aligned;
pub(crate) mod blob_ids;
pub(crate) mod cache;
pub mod digest;
pub mod download;
pub(crate) mod locations;
pub(crate) mod read_file;
pub(crate) mod read_slices;
pub(crate) mod refill;
pub mod replay;
pub mod retry;
pub mod sections;
pub(crate) mod store_file;
pub mod upload;
