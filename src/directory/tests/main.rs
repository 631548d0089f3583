//! Tests of the data path against real file servers: uploads to several at once, and downloads from any that has a
//! copy, while servers die, stall and drop connections.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "these tests never run in the simulator")]
#![allow(clippy::print_stderr, reason = "seeds must be seen")]

mod content;
mod downloads;
mod flips;
mod proxy;
mod servers;
mod uploads;
