//! Recognizes a node's data directory that needs the upgrade.

use std::path::Path;

use anyhow::bail;
use serde_json::Value;

pub(crate) const IDENTITY: &str = "node.json";
/// The folder in which the converted data is built.
pub(crate) const STAGING: &str = "upgrading";
/// The field of `node.json` that every release after 279eb89 writes.
pub(crate) const PROMISED_SCHEMA: &str = "promised_schema";

/// The content of `node.json`, if release 279eb89 wrote it. An unreadable file is left to the node to report.
pub(crate) fn old_identity(dir: &Path) -> Option<Value> {
    let identity: Value = serde_json::from_slice(&std::fs::read(dir.join(IDENTITY)).ok()?).ok()?;
    let is_old = identity["format"] == 1 && identity["role"] == "directory" && identity.get(PROMISED_SCHEMA).is_none();
    is_old.then_some(identity)
}

/// Whether the converted data is complete and verified, but not yet all in place.
pub(crate) fn is_half_switched(dir: &Path) -> bool {
    matches!(dir.join(IDENTITY).try_exists(), Ok(false)) && dir.join(STAGING).join(IDENTITY).exists()
}

/// Checks that a node's data directory does not need the upgrade. It changes nothing.
///
/// # Errors
/// When it does, with the command to run.
pub fn require_upgraded(dir: &Path) -> anyhow::Result<()> {
    let shown = ringmaster_platform::shell::quote_path(dir);
    if old_identity(dir).is_some() {
        bail!(
            "{shown} was written by release 279eb89 and has to be converted first. Nothing was changed. Stop the whole \
             cluster and run `ringmaster upgrade {shown}` (see docs/operate/upgrading.md)"
        );
    }
    if is_half_switched(dir) {
        bail!("the upgrade of {shown} was interrupted. Nothing is lost: run `ringmaster upgrade {shown}` again");
    }
    Ok(())
}
