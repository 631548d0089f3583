//! The limit on this process's open files and connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use ringmaster_platform::host;

/// The limit in a simulated process. It is fixed, so that a simulation with a given seed behaves the same on every
/// machine.
const SIMULATED_LIMIT: u64 = 65_536;

/// Raises the soft limit to the hard limit, and logs and returns it. Call this once at startup, before opening anything
/// that is sized by the limit.
pub fn raise() -> u64 {
    let before = getrlimit(Resource::Nofile);
    if before.current != before.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: before.maximum, ..before })
    {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    let allowed = allowed();
    tracing::info!(allowed, before = before.current, "open file limit (files and connections)");
    allowed
}

/// Returns the current limit.
pub fn allowed() -> u64 {
    if host::is_simulated() {
        return SIMULATED_LIMIT;
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
