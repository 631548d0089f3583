//! Clusters of real processes, driven as users, operators and accidents would.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print what they measured")]

mod absence;
mod accounts;
mod admin;
mod alone;
mod any_node;
mod backup;
mod bad_input;
mod clocks;
mod containers;
mod crash;
mod crowd;
mod dav;
mod detection;
#[allow(dead_code, reason = "shared with tests/failover, which uses the rest")]
mod dice;
mod doors;
mod extents;
#[path = "../fetched/mod.rs"]
mod fetched;
mod floods;
mod group_commit;
mod groups;
mod guests;
mod holds;
mod idempotency;
mod integrity;
#[allow(dead_code, reason = "shared with tests/failover, which uses the rest")]
mod islands;
#[path = "../issuer/mod.rs"]
mod issuer;
mod joining;
mod kept;
mod keys;
mod kills;
mod large;
mod liars;
mod locking;
mod looking;
mod lost;
mod machine;
mod manners;
#[path = "../fileserver_support/tls.rs"]
#[allow(dead_code, unreachable_pub, reason = "shared with the tests of the file server, which use the rest")]
mod member_tls;
mod migration;
mod modes;
mod monitoring;
mod orders;
mod origins;
mod page;
mod partition;
mod parts;
mod placement;
mod planted;
mod privacy;
mod properties;
mod proxies;
mod reference;
mod repair;
mod reports;
mod retention;
mod room;
mod s3;
mod schedule;
mod sdks;
mod secrets;
mod send_once;
mod services;
mod sessions;
mod shown;
mod sign_in;
#[path = "../skip/mod.rs"]
mod skip;
mod strangers;
mod streaming;
#[allow(dead_code, reason = "shared with tests/failover, which uses the rest")]
mod support;
mod sync;
mod tls;
mod traced;
mod trash;
mod unwritable;
mod upheaval;
mod users;
mod verbs;
mod versions;
mod wholeness;
