//! How many files and connections this process may have open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use ringmaster_platform::host;

/// A seed must behave the same on every machine.
const SIMULATED_LIMIT: u64 = 65_536;

/// Raises the limit as far as the machine allows, and says in the log what it is worth. To be called once, at the start,
/// before anything is opened that goes by it.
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

/// What the limit is now.
pub fn allowed() -> u64 {
    if host::is_simulated() {
        return SIMULATED_LIMIT;
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
