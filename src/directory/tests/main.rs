//! The data path against real file servers: bodies to several at once, and blobs from whichever can give them, while
//! servers die, stall and break off.
#![allow(clippy::print_stderr, reason = "seeds must be seen")]

mod content;
mod downloads;
mod proxy;
mod servers;
mod uploads;
