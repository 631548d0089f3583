//! The state machine of release 279eb89, which replays log entries that a stopped node had not applied.
//!
//! This is a frozen copy of that commit's `src/domain`, without its comments, queries, responses and restore commands.
//! Do not change its behavior: an entry must have exactly the effect that it had on the nodes that did apply it.

#![allow(dead_code, reason = "replay discards the outcomes of commands")]
#![cfg_attr(not(feature = "server"), allow(unused_imports, reason = "backups need the rows, and no replay"))]

mod answer;
mod apply;
mod command;
pub(crate) mod record;
pub(crate) mod rows;
mod rules;
mod stop;
pub(crate) mod tables;

use answer::{Answer, Outcome, Rejection, RejectionKind};
pub(crate) use apply::apply;
use command::Command;
pub(crate) use command::Policy;
use ringmaster_domain::ids::*;
use ringmaster_domain::{Fault, FilePath, ReadStore, Store, Table, overlay, path, store};
