//! Deduplicates the proposals that record the last use of a session or access key, so that concurrent requests cause
//! only one.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use ringmaster_domain::{AccessKey, Command, Sha256, command};

/// After this time, a use that is still unrecorded is proposed again.
const WINDOW: Duration = Duration::from_secs(60);
/// The most credentials whose use is recorded in one window. Further uses are not recorded until the next window.
const MAX_PER_WINDOW: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum UsedCredential {
    /// The SHA-256 of the session's token.
    Session(Sha256),
    Key(AccessKey),
}

impl UsedCredential {
    /// The command that records the use.
    pub(crate) fn command(self) -> Command {
        match self {
            Self::Session(token_hash) => command::TouchSession { token_hash }.into(),
            Self::Key(access_key) => command::TouchKey { access_key }.into(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct RecentTouches(Mutex<(Instant, HashSet<UsedCredential>)>);

impl Default for RecentTouches {
    fn default() -> Self {
        Self(Mutex::new((Instant::now(), HashSet::new())))
    }
}

impl RecentTouches {
    /// Whether this is the credential's first use in the window, and the window has capacity.
    pub(crate) fn should_record(&self, credential: UsedCredential) -> bool {
        let mut recent = self.0.lock();
        if recent.0.elapsed() > WINDOW {
            *recent = (Instant::now(), HashSet::new());
        }
        recent.1.len() < MAX_PER_WINDOW && recent.1.insert(credential)
    }
}
