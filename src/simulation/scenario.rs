//! The configuration that a seed selects: the shape of the cluster, its policy and its timers.
//!
//! Timers are seconds where the product's defaults are minutes or days, so that repair and garbage collection race with
//! clients and faults within one short run.

use std::net::IpAddr;
use std::time::Duration;

use fastrand::Rng;

use crate::world::millis;

/// The order of magnitude of a run. Most bugs need few machines and operations, and small runs cost the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ScenarioSize {
    Tiny,
    Small,
    Medium,
    Large,
}

impl ScenarioSize {
    fn choose(random: &mut Rng) -> Self {
        match random.u32(0..100) {
            0..70 => Self::Tiny,
            70..92 => Self::Small,
            92..99 => Self::Medium,
            _ => Self::Large,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Tiny => "tiny",
            Self::Small => "small",
            Self::Medium => "medium",
            Self::Large => "large",
        }
    }
}

/// A fault that goes beyond what the cluster survives. It must then stop or fail without deleting anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Disaster {
    /// All directory nodes but one are lost, and the operator recovers the survivor.
    LostQuorum,
    /// The disks of all directory nodes are rolled back, and the file servers stay as they are.
    DirectoryRollback,
    /// Rows vanish from one node, which then becomes the leader.
    Divergence,
    /// The last copies of some blobs are absent for a while.
    AbsentCopies,
    /// All copies of a blob rot.
    RottenCopies,
    /// A machine or zone is off for long. Then another one fails, and the first returns.
    SecondFailure,
    /// All directory nodes are lost, and the operator restores an index-only backup.
    IndexRestore,
}

impl Disaster {
    fn choose(random: &mut Rng, size: ScenarioSize, nodes: u64, servers: u64) -> Option<Self> {
        let disaster = match random.u32(..100) {
            0..5 if nodes > 1 => Self::LostQuorum,
            5..11 => Self::DirectoryRollback,
            11..17 if nodes > 2 => Self::Divergence,
            17..21 => Self::AbsentCopies,
            21..23 => Self::RottenCopies,
            23..28 if servers > 1 => Self::SecondFailure,
            28..32 => Self::IndexRestore,
            _ => return None,
        };
        disaster.fits(size).then_some(disaster)
    }

    /// The disasters of the directory take ten seconds or more.
    pub(crate) fn fits(self, size: ScenarioSize) -> bool {
        size != ScenarioSize::Tiny || matches!(self, Self::AbsentCopies | Self::RottenCopies | Self::SecondFailure)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub size: ScenarioSize,
    /// False for a run without faults and administration, which helps to debug the workload.
    pub has_faults: bool,
    pub disaster: Option<Disaster>,
    /// Directory nodes and machines with file servers at the start.
    pub nodes: u64,
    pub servers: u64,
    /// The disks of the first of those machines. The others have up to as many.
    pub max_disks: u8,
    /// The machines with file servers are assigned to this many zones in turn. With 1, they name no zone.
    pub zones: u8,
    pub clients: u64,
    /// Operations of all clients together, spread over `duration`.
    pub operations: u64,
    /// How long clients, faults and the operator are active.
    pub duration: Duration,
    pub storage: ScenarioStorage,
    pub timers: ScenarioTimers,
    /// Log entries between snapshots.
    pub snapshot_after: u64,
    pub snapshot_piece_bytes: u64,
    /// Whether the log is purged as soon as a snapshot covers it.
    pub purges_log: bool,
}

/// The initial policy, and how bytes are stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScenarioStorage {
    pub copies: u32,
    pub min_copies: u32,
    pub extent_bytes: u64,
    pub part_min_bytes: u64,
    /// Blobs up to this size are packed.
    pub pack_below: u64,
    pub versions_keep: u32,
    /// Versions and trash outlive the run.
    pub has_trash: bool,
    pub file_cache_bytes: u64,
}

/// The timers of a scenario, each named after its configuration key or policy value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScenarioTimers {
    pub raft_heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    pub heartbeat: Duration,
    pub dead_after: Duration,
    pub lone_after: Duration,
    pub out_after: Duration,
    pub repair_interval: Duration,
    pub inventory: Duration,
    pub scrub: Duration,
    pub linger: Duration,
    pub grace: Duration,
    pub quarantine: Duration,
    pub receipt_ttl: Duration,
}

/// Longer than any run.
pub(crate) const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

/// One of `values`, each as likely as the others.
pub(crate) fn one_of<T: Copy, const N: usize>(random: &mut Rng, values: [T; N]) -> T {
    values[random.usize(..N)]
}

impl Scenario {
    /// Draws scenarios until one has `disaster`, if that is given. The size must allow it.
    pub(crate) fn choose(
        random: &mut Rng,
        size: Option<ScenarioSize>,
        disaster: Option<Disaster>,
        has_faults: bool,
    ) -> Self {
        loop {
            let drawn = ScenarioSize::choose(random);
            let scenario = Self::of_size(random, size.unwrap_or(drawn), has_faults);
            if disaster.is_none() || scenario.disaster == disaster {
                return scenario;
            }
        }
    }

    fn of_size(random: &mut Rng, size: ScenarioSize, has_faults: bool) -> Self {
        let (nodes, servers, clients, operations, milliseconds) = match size {
            ScenarioSize::Tiny => (one_of(random, [1, 1, 3]), 2..=random.u64(2..=3), 2..=2, 6..=12, 800..=2000),
            ScenarioSize::Small => (one_of(random, [1, 3, 3]), 1..=3, 2..=3, 10..=40, 2000..=6000),
            ScenarioSize::Medium => (one_of(random, [1, 2, 3, 3, 3, 3]), 2..=5, 2..=4, 40..=150, 6000..=20_000),
            ScenarioSize::Large => (one_of(random, [3, 3, 4, 5]), 3..=7, 3..=6, 150..=600, 20_000..=60_000),
        };
        let servers = random.u64(servers.clone()).max(random.u64(servers));
        let disaster = Disaster::choose(random, size, nodes, servers).filter(|_| has_faults);
        let duration = millis(random, milliseconds);
        Self {
            size,
            has_faults,
            disaster,
            nodes,
            servers,
            max_disks: match disaster {
                // Copies are replaced within the other machine only if it has a second disk.
                Some(Disaster::SecondFailure) => one_of(random, [1, 2, 2]),
                _ => one_of(random, [1, 1, 1, 1, 2, 3]),
            },
            zones: one_of(random, [1, 1, 1, 2, 2, 3]),
            clients: random.u64(clients),
            operations: random.u64(operations),
            duration: if disaster.is_some() { duration + duration.min(Duration::from_secs(3)) } else { duration },
            storage: ScenarioStorage::choose(random, servers, disaster),
            timers: ScenarioTimers::choose(random, size),
            snapshot_after: one_of(random, [5, 10, 15, 50, 50_000]),
            snapshot_piece_bytes: one_of(random, [2 << 10, 8 << 10, 1 << 20]),
            purges_log: random.u32(..4) > 0,
        }
    }

    /// Whether the index will go back in time. A copy that is safe to destroy now may be the last one that it then
    /// names.
    pub(crate) const fn rewinds(&self) -> bool {
        matches!(self.disaster, Some(Disaster::LostQuorum | Disaster::DirectoryRollback | Disaster::IndexRestore))
    }

    /// Whether the disaster needs the redundancy that ordinary faults may otherwise use up.
    pub(crate) const fn needs_all_copies(&self) -> bool {
        self.rewinds() || matches!(self.disaster, Some(Disaster::SecondFailure))
    }

    /// The zone of a machine with file servers, or of one of its drives.
    pub(crate) fn zone_of(&self, address: IpAddr) -> Option<u8> {
        let IpAddr::V4(address) = address else { return None };
        (self.zones > 1).then(|| address.octets()[3] % self.zones)
    }
}

impl ScenarioStorage {
    fn choose(random: &mut Rng, servers: u64, disaster: Option<Disaster>) -> Self {
        // Only copies with several checksummed chunks of 64 KiB can be merged.
        let has_large_extents = random.u32(..8) == 0 || disaster == Some(Disaster::RottenCopies);
        let fewest = if disaster == Some(Disaster::SecondFailure) { 2 } else { 1 };
        let copies = one_of(random, [fewest, 2, 2, 2, 2, 3]).min(servers as u32);
        Self {
            copies,
            min_copies: one_of(random, [1, copies.min(2), copies]),
            extent_bytes: if has_large_extents {
                128 << 10
            } else {
                one_of(random, [4 << 10, 4 << 10, 8 << 10, 16 << 10])
            },
            part_min_bytes: one_of(random, [1 << 10, 6 << 10]),
            pack_below: one_of(random, [0, 1 << 10, 4 << 10, 4 << 10, 64 << 10]),
            versions_keep: one_of(random, [0, 0, 1, 5]),
            has_trash: random.bool(),
            file_cache_bytes: one_of(random, [0, 64 << 10, 32 << 20]),
        }
    }
}

impl ScenarioTimers {
    fn choose(random: &mut Rng, size: ScenarioSize) -> Self {
        let speed = if size == ScenarioSize::Tiny { 4 } else { 1 };
        let raft_heartbeat = Duration::from_millis(one_of(random, [100, 200, 200]));
        let heartbeat = Duration::from_millis(if speed > 1 { 300 } else { one_of(random, [500, 1000]) });
        let lone_after = millis(random, 0..=3000) / speed;
        Self {
            raft_heartbeat,
            election_min: raft_heartbeat * 4,
            election_max: raft_heartbeat * 5,
            heartbeat,
            dead_after: heartbeat * random.u32(2..=4),
            lone_after,
            out_after: lone_after + millis(random, 0..=3000) / speed,
            repair_interval: millis(random, 300..=1500 / u64::from(speed)),
            inventory: millis(random, 1000..=3000) / speed.min(2),
            scrub: if random.bool() { WEEK } else { millis(random, 2000..=10_000) },
            linger: millis(random, 200..=2000) / speed,
            grace: millis(random, 500..=3000) / speed,
            quarantine: millis(random, 0..=2000) / speed,
            receipt_ttl: millis(random, 1000..=4000 / u64::from(speed)),
        }
    }
}
