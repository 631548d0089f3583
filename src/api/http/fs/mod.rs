//! `/patch` and the `/fs` routes, which a mount uses. Their JSON is in `protocol::fs`.

pub(super) mod inodes;
pub(super) mod leases;
pub(super) mod patches;
pub(super) mod read;
pub(super) mod wire;
