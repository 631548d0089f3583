//! Random sequences in which file servers fail, return, corrupt copies and drain, while the leader keeps repairing and
//! any of its steps may fail. The guarantees of `domain::plan` are checked after each log entry, and against the
//! simulated disks once the faults stop.

mod actions;
mod convergence;
mod injected_bugs;
mod late;
mod leader;
mod machines;
mod order;
mod sim;
mod uploads;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ringmaster_domain::command;

use actions::{Action, action_sequence};
use machines::SeededRng;
use ringmaster_domain::Command;
use ringmaster_domain::rows::SweepKind;
use sim::Sim;

fn run_actions(actions: &[Action]) -> Sim {
    let mut sim = Sim::new();
    for act in actions {
        sim.act(act);
    }
    sim
}

/// `RINGMASTER_TEST_PLAN_CASES` or `PROPTEST_CASES` sets the number of random cases. A failure prints the shortest
/// sequence that still fails, which can become a test of its own.
fn config() -> ProptestConfig {
    let mut config =
        ProptestConfig { failure_persistence: None, max_shrink_iters: 20_000, ..ProptestConfig::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases =
            std::env::var("RINGMASTER_TEST_PLAN_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(40);
    }
    if ringmaster_testkit::rerun::inject_from_env() {
        // Catching an injected bug must not depend on luck, and needs no shrinking.
        config.rng_seed = RngSeed::Fixed(1);
        config.cases = 150;
        config.max_shrink_iters = 0;
    }
    config
}

proptest! {
    #![proptest_config(config())]

    /// Checks the ring, the valid copies and the recorded copies after every log entry.
    #[test]
    fn no_entry_of_the_log_breaks_a_promise(actions in action_sequence()) {
        run_actions(&actions);
    }

    /// Failed servers stay down. Every repairable extent is fully replicated, the others wait, and no orphans remain.
    #[test]
    fn all_that_can_be_is_whole_when_trouble_ends(actions in action_sequence(), seed in any::<u64>()) {
        let mut sim = run_actions(&actions);
        let mut rng = SeededRng(seed);
        sim.settle(&mut rng);
        sim.assert_fully_replicated();
    }

    /// Failed servers return with their data, so files without a reachable copy become available again.
    #[test]
    fn unreachable_files_return_with_their_disks(actions in action_sequence(), seed in any::<u64>()) {
        let mut sim = run_actions(&actions);
        let mut rng = SeededRng(seed);
        sim.settle(&mut rng);
        let before: Vec<_> = sim.files.iter().filter(|file| sim.entry(**file).is_some()).copied().collect();
        sim.restart_all();
        sim.run_rounds(&mut rng);
        sim.assert_fully_replicated();
        prop_assert!(before.iter().all(|file| sim.entry(*file).is_some()));
    }

    /// With all servers up, a rebalance evens out the primaries and places backups on their primaries' successors.
    #[test]
    fn rebalance_leaves_a_balanced_ring(actions in action_sequence(), seed in any::<u64>()) {
        let mut sim = run_actions(&actions);
        let mut rng = SeededRng(seed);
        sim.settle(&mut rng);
        sim.restart_all();
        sim.run_rounds(&mut rng);
        sim.propose(Command::StartSweep(command::StartSweep { kind: SweepKind::Balance })).expect("a walk may begin");
        sim.run_rounds(&mut rng);
        sim.assert_fully_replicated();
        sim.assert_balanced();
    }
}
