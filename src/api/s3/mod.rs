//! The S3 API. It has its own port, because bucket names would collide with the routes of the HTTP API.
//!
//! ```text
//! a page's question (cors) → who signs, and over what (signed) → the key's secret → large chunks cut (chunks)
//!   → s3s: signature, which call, its input → one method of `S3Session` → one call of the directory's service → s3s: the answer
//! ```
//!
//! s3s speaks the protocol and knows nothing of files. A service of its own is made for each request, because it has the
//! request's caller in it: that costs a few small allocations, and no call can forget to ask who sent it.

mod attributes;
mod body;
mod buckets;
mod calls;
mod checksums;
mod chunks;
mod context;
mod cors;
mod deleting;
mod error;
mod etag;
mod host;
mod listing;
mod metadata;
mod names;
mod parts;
mod reading;
mod requests;
mod session;
mod signed;
mod tagging;
mod time;
mod writing;

pub(crate) use requests::router;
