//! Deduplicates the proposals that record the last use of a session or access key, so that concurrent requests cause
//! only one.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use ringmaster_domain::{AccessKey, Command, Sha256, command};

/// After this time, a use that is still unrecorded is proposed again.
const PATIENCE: Duration = Duration::from_secs(60);
/// Further uses are not recorded until the next window.
const REMEMBERED: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum InUse {
    /// The SHA-256 of the session's token.
    Session(Sha256),
    Key(AccessKey),
}

impl InUse {
    /// The command that records the use.
    pub(crate) fn command(self) -> Command {
        match self {
            Self::Session(token_hash) => command::TouchSession { token_hash }.into(),
            Self::Key(access_key) => command::TouchKey { access_key }.into(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Touches(Mutex<(Instant, HashSet<InUse>)>);

impl Default for Touches {
    fn default() -> Self {
        Self(Mutex::new((Instant::now(), HashSet::new())))
    }
}

impl Touches {
    /// Whether this is the credential's first use in the window, and the window has capacity.
    pub(crate) fn begins(&self, in_use: InUse) -> bool {
        let mut told = self.0.lock();
        if told.0.elapsed() > PATIENCE {
            *told = (Instant::now(), HashSet::new());
        }
        told.1.len() < REMEMBERED && told.1.insert(in_use)
    }
}
