//! The kinds of fault, and the subset of them that a seed selects.

use std::time::Duration;

use fastrand::Rng;

use crate::scenario::{Scenario, ScenarioSize, one_of};

macro_rules! kinds {
    (random { $($kind:ident = $name:literal,)+ } other { $($other:ident = $other_name:literal,)+ }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Kind {
            $($kind,)+
        }

        /// Faults that are counted by themselves, but that no mix selects.
        #[derive(Clone, Copy, Debug)]
        pub(super) enum Special {
            $($other,)+
        }

        /// The counters that a long run must reach.
        pub(crate) const EXPECTED: &[&str] = &[$($name,)+ $($other_name,)+];

        impl Kind {
            const ALL: &[Self] = &[$(Self::$kind),+];

            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                }
            }
        }

        impl Special {
            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$other => $other_name,)+
                }
            }
        }
    };
}

kinds! {
    random {
        BadNetwork = "unreliable network",
        Isolation = "machine isolated",
        Partition = "partition",
        OneWayPartition = "one-way partition",
        CutLink = "link cut",
        Pause = "pause",
        Kill = "kill",
        KillInWork = "kill during disk work",
        Restart = "graceful restart",
        Repacking = "restart with another pack_below",
        CrashLoop = "crash loop",
        ClockJump = "clock jump",
        PowerCut = "power cut",
        PowerCutInWork = "power cut during disk work",
        PowerCutOfSeveral = "power cut of several machines",
        PowerCutOfAll = "power cut of all machines",
        SlowDisk = "slow disk",
        HungDisk = "one of several disks hangs",
        SlowLeader = "slow disk under the leader",
        DiskErrors = "disk errors",
        FullDisk = "full disk",
        FullDirectory = "all directory disks nearly full",
        Rot = "bit rot",
        VanishedFile = "blob file or segment vanishes",
        AbsentFiles = "files absent for one start",
        LostPackIndex = "pack index lost",
        ServerDiskLost = "file server disk lost",
        ServerRollback = "file server disk rolled back",
        NodeDiskLost = "node disk lost",
        NodeRollback = "node disk rolled back",
        StateLost = "node state lost",
        DamagedBlock = "damaged block in a node's index",
    }
    other {
        Aimed = "fault aimed at a rare path",
        LostQuorum = "quorum lost",
        DirectoryRollback = "all node disks rolled back",
        Divergence = "rows vanish from one node",
        AbsentCopies = "last copies absent",
        RottenCopies = "all copies rot",
        LongAbsence = "long absence of a machine or zone",
        OutageAfterAbsence = "outage during a long absence",
        LossAfterAbsence = "permanent failure during a long absence",
        LostDirectory = "all nodes lost after an index backup",
    }
}

impl Kind {
    /// Whether the fault destroys file data or a node's acknowledged state.
    const fn is_destructive(self) -> bool {
        use Kind::{AbsentFiles, NodeDiskLost, NodeRollback, Rot, ServerDiskLost, ServerRollback, VanishedFile};
        matches!(self, Rot | VanishedFile | AbsentFiles | ServerDiskLost | ServerRollback | NodeDiskLost | NodeRollback)
    }
}

pub(super) struct FaultMix {
    /// Each enabled kind, repeated by its weight.
    kinds: Vec<Kind>,
    mean_interval_ms: u64,
}

impl FaultMix {
    pub(super) fn choose(random: &mut Rng, scenario: &Scenario) -> Self {
        if scenario.size == ScenarioSize::Tiny && scenario.has_faults {
            return Self::choose_few(random, scenario);
        }
        let fraction =
            if scenario.has_faults { one_of(random, [0.0, 0.1, 0.1, 0.2, 0.2, 0.2, 0.4, 0.4, 1.0]) } else { 0.0 };
        let mut kinds = Vec::new();
        for &kind in Kind::ALL.iter().filter(|kind| !(kind.is_destructive() && scenario.needs_all_copies())) {
            if random.f64() < fraction {
                kinds.extend(std::iter::repeat_n(kind, one_of(random, [1, 2, 6])));
            }
        }
        Self { kinds, mean_interval_ms: one_of(random, [300, 600, 1000, 2000]) }
    }

    /// Up to three kinds that can affect this cluster.
    fn choose_few(random: &mut Rng, scenario: &Scenario) -> Self {
        let needs_three_nodes =
            |kind: &Kind| matches!(kind, Kind::NodeDiskLost | Kind::NodeRollback | Kind::DamagedBlock);
        let mut kinds = [Kind::ALL, &[Kind::KillInWork, Kind::PowerCutInWork, Kind::DiskErrors]].concat();
        kinds.retain(|kind| scenario.nodes >= 3 || !needs_three_nodes(kind));
        kinds.retain(|kind| *kind != Kind::SlowLeader && *kind != Kind::HungDisk);
        kinds.retain(|kind| !(kind.is_destructive() && scenario.needs_all_copies()));
        if scenario.max_disks > 1 {
            kinds.extend([Kind::HungDisk; 2]);
        }
        random.shuffle(&mut kinds);
        kinds.truncate(one_of(random, [0, 1, 1, 1, 2, 2, 2, 3]));
        Self { kinds, mean_interval_ms: one_of(random, [200, 400, 600]) }
    }

    /// A fault for the last moment, when the most data exists and no later restart helps the cluster to notice it.
    pub(super) fn last(&self, random: &mut Rng, scenario: &Scenario) -> Option<Kind> {
        let kind = match random.u32(..6) {
            0 => Kind::PowerCutOfAll,
            1 => Kind::VanishedFile,
            2 if scenario.size != ScenarioSize::Tiny => Kind::VanishedFile,
            _ => return None,
        };
        (!self.is_empty() && scenario.disaster.is_none()).then_some(kind)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }

    /// The next fault and the time until it begins.
    pub(super) fn next(&self, random: &mut Rng) -> Option<(Duration, Kind)> {
        let kind = *random.choice(&self.kinds)?;
        Some((Duration::from_millis(random.u64(0..=2 * self.mean_interval_ms)), kind))
    }
}
