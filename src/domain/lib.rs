//! The replicated state machine: files, users, grants, locks, file servers, the ring, and the rules between them.
//!
//! This crate is pure and synchronous. It must not use async, I/O, clocks, randomness, logging, floating point or hash
//! maps: time and new ids arrive as arguments, so that every replica that applies the same log stores the same bytes.
//!
//! Start with [`apply()`], which runs one [`Command`]. [`query`] reads the state, [`plan()`] derives repair work from
//! it, and [`check()`] verifies its invariants.
//!
//! Later releases may add fields and variants to rows, commands and query results. Match them with `..` and `_`.

mod allowance;
pub mod apply;
pub mod attributes;
pub mod audit;
pub mod backup_retention;
mod change;
pub mod check;
mod client;
pub mod command;
mod feed;
mod fingerprint;
pub mod health;
pub mod iam;
mod id_floor;
mod idempotency;
pub mod memory;
pub mod overlay;
mod permit;
pub mod placement;
pub mod plan;
pub mod posix;
pub mod proposal;
pub mod query;
#[cfg(test)]
mod record_tests;
pub mod recovery;
pub mod redundancy;
pub mod response;
pub mod restored;
mod row_cache;
pub mod rows;
mod rule_error;
mod rules;
pub mod safe_mode;
#[doc(hidden)]
pub mod salvage;
mod scope;
mod segments;
#[doc(hidden)]
pub mod simulation;
pub mod store;
mod tables;
pub mod terms;

pub use apply::apply;
pub use check::check;
pub use client::{ClientInfo, ClientRequest, PolicyHeader, RequestOrigin};
pub use command::Command;
pub use fingerprint::{FingerprintInput, PolicyUpdate};
pub use memory::MemoryStore;
pub use overlay::StoreOverlay;
pub use permit::Permit;
pub use plan::plan;
pub use proposal::{AdmittedProposal, LogEntry, Proposal, StampedProposal, admit, check_frame, stamp};
pub use response::{CommandResult, Outcome, Rejection, RejectionKind, decode_result, encode_result};
pub use ringmaster_types::ids::*;
pub use ringmaster_types::{CopySum, FilePath, Generation, GenerationRelation, PathError, Schema, ids, path};
use ringmaster_types::{injected_bug, record};
pub use rules::is_bucket_name;
pub use rules::limits::min_extent_bytes;
pub use rules::resolve::ACCESS_KEY_NOT_ALLOWED;
pub use rules::slices_digest;
pub use scope::{AccessScope, ScopedStore};
pub use store::{Fault, ReadStore, Store, Table};
