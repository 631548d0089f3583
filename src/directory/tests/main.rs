//! The data path against real file servers: bodies to several at once, and blobs from whichever can give them, while
//! servers die, stall and break off.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "these tests never run in the simulator")]
#![allow(clippy::print_stderr, reason = "seeds must be seen")]

mod content;
mod downloads;
mod flips;
mod proxy;
mod servers;
mod uploads;
