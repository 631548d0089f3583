//! The size and settings of a test cluster.
//!
//! A cluster runs with the shipped defaults (except for [`crate::RESERVE`]) unless its test asks for something else.

use std::time::Duration;

/// The size and settings of a test cluster.
pub struct Setup {
    pub nodes: usize,
    pub servers: usize,
    /// Added to the environment of every directory node, such as `("RINGMASTER__RAFT__SYNC_DELAY", "2ms")`.
    pub environment: Vec<(&'static str, String)>,
    /// Whether small copies are packed.
    pub packs: bool,
    /// Whether each file server names a machine of its own.
    pub machines: bool,
}

impl Setup {
    /// `raft.election_max` under [`Self::with_long_election_timeout`].
    pub const LONG_ELECTION_TIMEOUT: Duration = Duration::from_millis(1_500);

    /// A cluster of `nodes` directory nodes and `servers` file servers with the shipped defaults.
    pub fn new(nodes: usize, servers: usize) -> Self {
        Self { nodes, servers, environment: Vec::new(), packs: true, machines: true }
    }

    /// Sets an environment variable for every directory node, replacing an earlier value.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl ToString) -> Self {
        self.environment.retain(|(known, _)| *known != key);
        self.environment.push((key, value.to_string()));
        self
    }

    /// Stores every copy in its own file, however small it is.
    #[must_use]
    pub fn without_packs(self) -> Self {
        Self { packs: false, ..self }
    }

    /// Leaves `server.machine` unset, so that all file servers are on the machine `127.0.0.1`.
    ///
    /// For tests of that default, and for releases that do not know the key.
    #[must_use]
    pub fn on_one_machine(self) -> Self {
        Self { machines: false, ..self }
    }

    /// Starts repair within seconds of a file server being declared down, instead of after one or ten minutes.
    ///
    /// For tests that wait for the copies of a dead server to be replaced. The longer period also limits how long a
    /// server may take to verify its copies after a power cut.
    #[must_use]
    pub fn with_short_grace_periods(self) -> Self {
        self.with_grace_periods("500ms", "2s")
    }

    /// Starts repair as soon as a file server is declared down.
    ///
    /// For tests that inspect the state at that moment. Prefer [`Self::with_short_grace_periods`].
    #[must_use]
    pub fn without_grace_periods(self) -> Self {
        self.with_grace_periods("0s", "0s")
    }

    /// Sets `detection.lone_after` and `detection.out_after`.
    #[must_use]
    pub fn with_grace_periods(self, lone_after: &str, out_after: &str) -> Self {
        self.with("RINGMASTER__DETECTION__LONE_AFTER", lone_after).with("RINGMASTER__DETECTION__OUT_AFTER", out_after)
    }

    /// Makes every read reach a file server.
    ///
    /// For tests that read a file of up to 64 KiB again in order to check its copies or their servers.
    #[must_use]
    pub fn without_file_cache(self) -> Self {
        self.with("RINGMASTER__STORAGE__FILE_CACHE", 0)
    }

    /// Keeps a stall of up to a second on a busy machine from causing an election.
    ///
    /// For tests that assert that no election happens.
    #[must_use]
    pub fn with_long_election_timeout(self) -> Self {
        let longest = format!("{}ms", Self::LONG_ELECTION_TIMEOUT.as_millis());
        self.with("RINGMASTER__RAFT__ELECTION_MIN", "1200ms").with("RINGMASTER__RAFT__ELECTION_MAX", longest)
    }
}
