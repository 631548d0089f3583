//! Which sessions and access keys this node has just told the cluster to be in use, so that a hundred requests at once say so
//! once.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use ringmaster_domain::{AccessKey, Command, Sha256, command};

/// One that was not noted after this long is told of again.
const PATIENCE: Duration = Duration::from_secs(60);
/// Of them within that time; of more nothing is told until it is over.
const REMEMBERED: usize = 4096;

/// What is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum InUse {
    /// SHA-256 of its token.
    Session(Sha256),
    Key(AccessKey),
}

impl InUse {
    /// What tells the cluster.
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
    /// Whether this is the first to tell of it.
    pub(crate) fn begins(&self, in_use: InUse) -> bool {
        let mut told = self.0.lock();
        if told.0.elapsed() > PATIENCE {
            *told = (Instant::now(), HashSet::new());
        }
        told.1.len() < REMEMBERED && told.1.insert(in_use)
    }
}
