//! The S3 API. It has its own port, because bucket names would collide with the routes of the HTTP API.
//!
//! ```text
//! CORS preflight (cors) → access key and signature (signed), or a form's policy (form) → large chunks cut (chunks)
//!   → opaque headers taken out (prepared) → s3s: operation → headers and parameters (allowed) → permissions (gate)
//!   → XML body checked (documents) → s3s: input
//!   → one method of `S3Session` (calls) → the directory's service → s3s: response → missing fields added (responses)
//! ```
//!
//! s3s implements the protocol and knows nothing about files. Each request gets its own s3s service, which contains the
//! caller. This costs a few small allocations, and ensures that no handler runs without a caller.

mod acl;
mod acl_request;
mod allowed;
mod attributes;
mod body;
mod bucket_creation;
mod buckets;
mod calls;
mod checksums;
mod chunks;
mod conditions;
mod context;
mod copying;
mod cors;
mod deleting;
mod documents;
mod error;
mod etag;
mod folders;
mod form;
mod gate;
mod health;
mod host;
mod lifecycle;
mod listed_metadata;
mod listing;
mod metadata;
mod names;
mod notifications;
mod object_lock;
mod origin;
mod owners;
mod parts;
mod payload;
mod policy;
mod policy_context;
mod prepared;
mod reading;
mod requests;
mod responses;
mod session;
mod settings;
mod settings_unset;
mod signature_throttle;
mod signed;
mod tagging;
mod time;
mod uploads;
mod version_ids;
mod versions;
mod writing;

pub(crate) use requests::router;
