//! The hooks through which production code gets injected bugs, tuned constants and entropy, and reports events.

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use fastrand::Rng;

use crate::world::{self, CounterGroup};
use crate::{checks, faults};
use ringmaster_consensus::simulation as consensus;
use ringmaster_directory::simulation as directory;
use ringmaster_domain::simulation as domain;
use ringmaster_fileserver::simulation as fileserver;
use ringmaster_types::injected_bug::{self, InjectedBug};
use ringmaster_types::simulation::{self, SimulationHooks};

pub(super) fn bug_names() -> Vec<&'static str> {
    let simulated = [
        consensus::ConsensusBug::NAMES,
        directory::DirectoryBug::NAMES,
        fileserver::FileServerBug::NAMES,
        domain::RedundancyBug::NAMES,
        domain::HealthBug::NAMES,
    ]
    .concat();
    simulated.into_iter().chain(InjectedBug::all().map(InjectedBug::name)).collect()
}

pub(super) fn rare_paths() -> Vec<&'static str> {
    [
        consensus::ConsensusRarePath::NAMES,
        directory::DirectoryRarePath::NAMES,
        domain::DomainRarePath::NAMES,
        fileserver::FileServerRarePath::NAMES,
    ]
    .concat()
}

static ENTROPY: AtomicU64 = AtomicU64::new(0);

/// The next byte of the process's replacement for the kernel's random numbers.
pub fn entropy_byte() -> u8 {
    Rng::with_seed(ENTROPY.fetch_add(1, Relaxed)).u8(..)
}

/// Makes this process belong to one seed. Of the bugs that are an [`InjectedBug`], only the last takes effect.
pub(super) fn install(seed: u64, bugs: &[String]) {
    ENTROPY.store(Rng::with_seed(seed).u64(..), Relaxed);
    bugs.iter().filter_map(|name| name.parse().ok()).for_each(injected_bug::set);
    simulation::install(Box::leak(Box::new(SeedHooks { seed, bugs: bugs.to_vec() })));
}

struct SeedHooks {
    seed: u64,
    bugs: Vec<String>,
}

impl SimulationHooks for SeedHooks {
    fn is_injected(&self, bug: &'static str) -> bool {
        self.bugs.iter().any(|name| name == bug)
    }

    fn reached(&self, path: &'static str) {
        if !checks::is_checking() {
            world::count(CounterGroup::RarePath, path);
            faults::reached(path);
        }
    }

    /// Small values are more likely, because they reach a boundary sooner.
    fn tuned(&self, name: &'static str, range: RangeInclusive<u64>) -> u64 {
        let mut random = Rng::with_seed(self.seed ^ (u64::from(crc32c::crc32c(name.as_bytes())) << 32));
        random.u64(range.clone()).min(random.u64(range))
    }

    fn observe(&self, event: &dyn Any) {
        checks::observe(event);
    }
}
