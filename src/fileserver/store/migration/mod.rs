//! Migrates the data folder of an earlier release to the current format. Each step may be interrupted at any point and
//! resumes at the next start.
//!
//! 1. `leaves`: the files of format 1 move to their directories, before anything is served.
//! 2. `small`: small copies are moved into packs, while the server is running.
//! 3. `trailers`: the other copies of formats 1 and 2 keep their checksums in a second file, the *sidecar*. These are
//!    moved to a trailer at the end of the data file. Until then `sidecars` serves those copies.
//!
//! Nothing outside this folder knows what a sidecar is.

mod leaves;
mod sidecars;
mod small;
mod trailers;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::BlobStore;

pub(super) use self::sidecars::SidecarLeaves;

impl BlobStore {
    /// Runs the online steps until `stop` returns true. Call it after [`Self::count`]. Returns false if packing failed,
    /// which may leave a copy stored twice until a retry.
    pub(crate) fn migrate(self: &Arc<Self>, stop: impl Fn() -> bool) -> bool {
        let packed = self.migrate_small(&stop);
        match &packed {
            Ok(0) => {}
            Ok(copies) => tracing::info!(copies, "migrated small copies from individual files to pack segments"),
            Err(error) => tracing::warn!(%error, "some small copies are still served from individual files; retrying"),
        }
        match self.migrate_large(&stop) {
            Ok(0) => {}
            Ok(copies) => tracing::info!(copies, "migrated large copies from two files to one"),
            Err(error) => tracing::warn!(
                %error,
                "some copies are still served from two files: the next start retries their migration"
            ),
        }
        packed.is_ok()
    }
}
