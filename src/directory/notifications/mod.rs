//! S3 bucket notifications. The leader reads the change feeds and posts matching events to webhooks, so no write waits
//! for one.
//!
//! Start with [`leader`], which runs one [`delivery`] per bucket and webhook. Each delivery commits its position in the
//! feed about once a second. A new leader resumes from the committed position, so it may send some events again.

mod delivery;
pub(crate) mod events;
mod filter;
pub(crate) mod leader;
pub(crate) mod webhooks;
