//! Random stories of file servers that die, return, rot and drain, with a leader that works all the while and whose
//! every step may go wrong. The promises of `domain::plan` are held against each entry of the log, and against what is
//! on the simulated disks once the trouble is over.

mod acts;
mod calm;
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

use acts::{Act, story};
use machines::Dice;
use ringmaster_domain::Command;
use ringmaster_domain::rows::SweepKind;
use sim::Sim;

fn tell(story: &[Act]) -> Sim {
    let mut sim = Sim::new();
    for act in story {
        sim.act(act);
    }
    sim
}

/// `RINGMASTER_TEST_PLAN_CASES` or `PROPTEST_CASES` sets the number of random cases. A failure prints the shortest story
/// that still fails, which can become a test of its own.
fn config() -> ProptestConfig {
    let mut config =
        ProptestConfig { failure_persistence: None, max_shrink_iters: 20_000, ..ProptestConfig::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases =
            std::env::var("RINGMASTER_TEST_PLAN_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(40);
    }
    if ringmaster_testkit::rerun::begin() {
        // Catching an injected bug must not depend on luck, and needs no shrinking.
        config.rng_seed = RngSeed::Fixed(1);
        config.cases = 150;
        config.max_shrink_iters = 0;
    }
    config
}

proptest! {
    #![proptest_config(config())]

    /// The ring, what counts, and what is named: looked at after every entry of the log.
    #[test]
    fn no_entry_of_the_log_breaks_a_promise(story in story()) {
        tell(&story);
    }

    /// The dead stay dead: what can be whole is whole, the rest waits, and nothing is left over.
    #[test]
    fn all_that_can_be_is_whole_when_trouble_ends(story in story(), seed in any::<u64>()) {
        let mut sim = tell(&story);
        let mut dice = Dice(seed);
        sim.calm(&mut dice);
        sim.assert_whole();
    }

    /// The dead return with what they have: files of which no copy could be reached are there again.
    #[test]
    fn what_was_out_of_reach_comes_back_with_its_disk(story in story(), seed in any::<u64>()) {
        let mut sim = tell(&story);
        let mut dice = Dice(seed);
        sim.calm(&mut dice);
        let before: Vec<_> = sim.files.iter().filter(|file| sim.entry(**file).is_some()).copied().collect();
        sim.all_return();
        sim.rounds(&mut dice);
        sim.assert_whole();
        prop_assert!(before.iter().all(|file| sim.entry(*file).is_some()));
    }

    /// Everybody is there: a walk levels the primaries and puts backups at their primaries' successors.
    #[test]
    fn a_walk_for_balance_leaves_a_level_ring(story in story(), seed in any::<u64>()) {
        let mut sim = tell(&story);
        let mut dice = Dice(seed);
        sim.calm(&mut dice);
        sim.all_return();
        sim.rounds(&mut dice);
        sim.propose(Command::StartSweep(command::StartSweep { kind: SweepKind::Balance })).expect("a walk may begin");
        sim.rounds(&mut dice);
        sim.assert_whole();
        sim.assert_level();
    }
}
