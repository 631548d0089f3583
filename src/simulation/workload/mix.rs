//! The workload of one seed: a random subset of the operations, with random weights and client behaviour.

use std::time::Duration;

use fastrand::Rng;

use crate::scenario::{Scenario, ScenarioSize, ScenarioStorage, WEEK, one_of};
use crate::world::millis;
use ringmaster_history::ModelRetention;
use ringmaster_history::operation::ModelPath;

/// A file and a folder that only the audit uses.
pub(super) const SPARE_FILE: ModelPath = ModelPath { folder: None, file: Some(3) };
pub(super) const SPARE_FOLDER: ModelPath = ModelPath { folder: Some(2), file: None };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientActivity {
    Write,
    Resumable,
    Multipart,
    /// An upload whose session ends meanwhile.
    EndSession,
    /// An upload that is deleted, and then repeated or replaced.
    Reuse,
    Read,
    Stat,
    List,
    MakeFolder,
    Move,
    Copy,
    Delete,
    Versions,
    Trash,
    Lock,
    Share,
}

/// Each activity, the fraction of the seeds that have it, and its greatest weight.
const ACTIVITIES: [(ClientActivity, f64, u32); 16] = [
    (ClientActivity::Write, 1.0, 16),
    (ClientActivity::Resumable, 0.5, 8),
    (ClientActivity::Multipart, 0.35, 5),
    (ClientActivity::EndSession, 0.3, 6),
    (ClientActivity::Reuse, 0.3, 6),
    (ClientActivity::Read, 1.0, 12),
    (ClientActivity::Stat, 0.5, 3),
    (ClientActivity::List, 0.5, 3),
    (ClientActivity::MakeFolder, 0.2, 2),
    (ClientActivity::Move, 0.5, 5),
    (ClientActivity::Copy, 0.5, 5),
    (ClientActivity::Delete, 0.7, 6),
    (ClientActivity::Versions, 0.4, 5),
    (ClientActivity::Trash, 0.4, 5),
    (ClientActivity::Lock, 0.3, 8),
    (ClientActivity::Share, 0.35, 5),
];

/// Fields of type `f64` are probabilities for each operation that they apply to.
#[derive(Debug)]
pub(super) struct WorkloadMix {
    weights: Vec<(ClientActivity, u32)>,
    pub users: u32,
    /// The users with the lowest numbers each own a tree.
    pub trees: u32,
    pub files: Vec<ModelPath>,
    pub folders: Vec<ModelPath>,
    pub lock_ttl: Duration,
    /// The timeout for the first attempt of a request.
    pub timeout: Duration,
    pub keyed: f64,
    pub conditional: f64,
    /// Reads the item at once after changing it.
    pub reads_back: f64,
    /// Sends a request again some time after its response.
    pub repeats: f64,
    /// Waits for seconds before it retries an unknown outcome, or gives up.
    pub hesitates: f64,
    /// Sends or receives a body in pieces, with pauses.
    pub trickles: f64,
    /// Interrupts a request within its body.
    pub abandons: f64,
    /// Chooses the size of a file near a multiple of the extent size.
    large: f64,
    storage: ScenarioStorage,
}

impl WorkloadMix {
    pub(super) fn choose(random: &mut Rng, scenario: &Scenario) -> Self {
        let mut weights = Vec::new();
        let is_tiny = scenario.size == ScenarioSize::Tiny;
        for (activity, fraction, max_weight) in ACTIVITIES {
            // A few operations interact only if they are of few kinds.
            if random.f64() < if is_tiny { fraction.powf(1.5) } else { fraction } {
                weights.push((activity, random.u32(max_weight.div_ceil(4)..=max_weight)));
            }
        }
        let trees = match scenario.size {
            ScenarioSize::Tiny => 1,
            ScenarioSize::Small => one_of(random, [1, 1, 1, 2]),
            ScenarioSize::Medium | ScenarioSize::Large => random.u32(1..=3),
        };
        let shares = weights.iter().any(|(activity, _)| *activity == ClientActivity::Share);
        let folders = (0..2).map(|folder| ModelPath { folder: Some(folder), file: None }).collect();
        let in_folder = |folder| (0..3).map(move |file| ModelPath { folder, file: Some(file) });
        let mut files: Vec<ModelPath> = [None, Some(0), Some(1)].into_iter().flat_map(in_folder).collect();
        random.shuffle(&mut files);
        files.truncate(if is_tiny { random.usize(2..=3) } else { one_of(random, [2, 3, 4, 6, 9]) });
        Self {
            weights,
            users: trees.max(if shares { one_of(random, [2, 2, 3]) } else { 1 }),
            trees,
            files,
            folders,
            lock_ttl: Duration::from_millis(one_of(random, [1000, 1000, 2000, 3_600_000])),
            timeout: Duration::from_millis(one_of(random, [100, 500, 1500, 4000, 12_000])),
            keyed: one_of(random, [0.3, 0.8, 1.0]),
            conditional: one_of(random, [0.0, 0.1, 0.4]),
            reads_back: one_of(random, [0.0, 0.2, 0.6]),
            repeats: one_of(random, [0.0, 0.1, 0.4]),
            hesitates: one_of(random, [0.0, 0.2, 0.6]),
            trickles: one_of(random, [0.0, 0.1, 0.4]),
            abandons: one_of(random, [0.0, 0.0, 0.1, 0.25]),
            large: one_of(random, [0.05, 0.25, 0.6]),
            storage: scenario.storage,
        }
    }

    pub(super) fn has(&self, activity: ClientActivity) -> bool {
        self.weights.iter().any(|(other, _)| *other == activity)
    }

    pub(super) fn activity(&self, random: &mut Rng) -> ClientActivity {
        let mut rest = random.u32(..self.weights.iter().map(|(_, weight)| weight).sum::<u32>());
        let mut weights = self.weights.iter();
        let chosen = weights.find(|(_, weight)| rest.checked_sub(*weight).map(|less| rest = less).is_none());
        chosen.expect("the weights add up to more").0
    }

    /// A size in bytes, often at or next to a boundary of the storage.
    pub(super) fn size(&self, random: &mut Rng) -> u64 {
        let ScenarioStorage { extent_bytes, pack_below, .. } = self.storage;
        let boundary = if random.f64() < self.large {
            extent_bytes * random.u64(1..=(96 * 1024 / extent_bytes).clamp(2, 5))
        } else {
            one_of(random, [0, 64, 512, 2048, pack_below.min(8 * 1024)])
        };
        match random.u32(..6) {
            0 => boundary,
            1 => boundary + 1,
            2 => boundary.saturating_sub(1),
            _ => random.u64(boundary / 2..=boundary + boundary / 4 + 100),
        }
    }

    /// The retention of one tree, which is set on its base folder and so does not follow changes of the policy.
    pub(super) fn retention(&self, random: &mut Rng) -> ModelRetention {
        let mut period = || if random.u32(..4) == 0 { millis(random, 300..=3000) } else { WEEK };
        let has_trash = self.storage.has_trash || self.has(ClientActivity::Trash);
        let min_versions = if self.has(ClientActivity::Versions) { 2 } else { 0 };
        ModelRetention {
            versions_keep: self.storage.versions_keep.max(min_versions) as usize,
            versions: period(),
            trash: if has_trash { period() } else { Duration::ZERO },
        }
    }
}
