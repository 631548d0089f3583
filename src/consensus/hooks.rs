//! The rare paths that the simulator counts in this crate, and the bugs that it can inject.

ringmaster_types::rare_paths! {
    /// Paths of consensus that a long simulation must reach.
    pub enum ConsensusRarePath {
        SnapshotTaken = "snapshot taken",
        SnapshotSent = "snapshot sent",
        SnapshotResumed = "snapshot transfer resumed",
        SnapshotInstalled = "snapshot installed",
        VoteSaved = "vote saved",
        LogTruncated = "log truncated",
        LogPurged = "log purged",
        StateMovedAside = "damaged state moved aside",
        StateRestored = "state restored from own snapshot",
        StateRebuilt = "state rebuilt from a peer",
        CorruptionDetected = "checksum error detected",
        FullCheck = "full check",
        DivergenceDetected = "divergence detected",
        StateOutvoted = "state outvoted",
        RollbackDetected = "rollback detected",
        /// A node appends the first of the two entries that change the voters.
        JointMembership = "joint membership",
        JointMembershipInherited = "joint membership inherited",
        NodeRemoved = "removed node stopped",
        LeadershipTransferred = "leadership transferred",
        SlowLeaderStepsDown = "slow leader steps down",
        DirectoryFull = "directory full",
        ClusterRecovered = "cluster recovered",
        NodeSuperseded = "node superseded",
    }
}

ringmaster_types::simulated_bugs! {
    /// Bugs that the simulator injects into consensus and must detect. Some variants turn off a safeguard that would
    /// otherwise hide another bug.
    pub enum ConsensusBug {
        /// Log entries are acknowledged without a sync.
        NoAppendSync = "no_append_sync",
        /// A vote is granted without a sync.
        NoVoteSync = "no_vote_sync",
        /// A truncation of the log is not synced.
        NoTruncationSync = "no_truncation_sync",
        /// The files of purged entries are deleted before the purge mark is synced.
        NoPurgeSync = "no_purge_sync",
        /// The first log of a recovered cluster is not synced.
        NoRecoveredLogSync = "no_recovered_log_sync",
        /// A node participates although its disk was rolled back.
        NoRollbackCheck = "no_rollback_check",
        /// A state database is opened without checking that none of its earlier writes is missing.
        NoContinuityCheck = "no_continuity_check",
        /// Nodes do not compare their states, neither by the running hash of changes nor by a hash of all rows.
        NoReplicaComparison = "no_replica_comparison",
        /// Snapshots are sent and installed without verifying their checksums, and a checksum error does not mark the
        /// state as corrupt.
        NoBlockVerification = "no_block_verification",
        /// The log is purged beyond the entries that two verified states have applied.
        PurgeWithoutWitness = "purge_without_witness",
        /// A repeated `cluster add` succeeds while the membership is still joint.
        AddReturnsWhileJoint = "add_returns_while_joint",
    }
}
