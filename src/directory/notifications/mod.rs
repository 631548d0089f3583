//! S3 bucket notifications. The leader reads the change feeds and posts matching events to webhooks, so no write waits
//! for one.
//!
//! Start with [`leader`], which runs one [`delivery`] per bucket and target. The position of each is replicated about
//! once a second, and a new leader repeats the events after it.

mod delivery;
pub(crate) mod events;
mod filter;
pub(crate) mod leader;
pub(crate) mod webhooks;
