//! No log entry or backup row can stop a cluster: every decodable input gets a result with bounded work, and causes no
//! fault later. Faults are reserved for unreadable storage.

mod commands;
mod counting;
mod fixture;
mod keys;
mod reads;
mod recount;
mod restored;
mod salvage;
mod source;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use proptest::prelude::*;
use ringmaster_domain::{ClusterTime, Proposal, StampedProposal, WallTime};

use crate::faults::fixture::Fixture;
use crate::faults::source::Source;

/// `RINGMASTER_TEST_FAULT_CASES` sets the number of cases; a thorough run uses a million. A failure prints the shortest
/// input that still fails.
fn config() -> ProptestConfig {
    let cases = std::env::var("RINGMASTER_TEST_FAULT_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(500);
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

fn steps(max: usize) -> impl Strategy<Value = Vec<Vec<u8>>> {
    proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..64), 1..max)
}

/// The commands of the golden records.
static GOLDEN: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/records.txt");
    let text = std::fs::read_to_string(file).expect("the golden file is there");
    let lines = text.lines().filter(|line| line.starts_with("command."));
    lines.map(|line| hex::decode(line.rsplit(' ').next().unwrap_or_default()).expect("it is hexadecimal")).collect()
});

fn populated() -> Fixture {
    let mut fixture = Fixture::bootstrapped();
    for name in ["a", "b", "c"] {
        fixture.signup(name);
    }
    fixture.servers(5);
    fixture.write_large();
    fixture.run(commands::bucket_with_rules()).expect("the name is free");
    fixture
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn arbitrary_entries_cause_no_fault(steps in steps(24), last in proptest::collection::vec(any::<u8>(), 0..200)) {
        let mut fixture = populated();
        for step in &steps {
            fixture.step(step, false);
        }
        let mut s = Source::new(&last);
        fixture.run_leader_jobs(&mut s);
        fixture.run_queries(&mut s);
        fixture.assert_consistent();
    }

    #[test]
    fn damaged_entries_cause_no_fault(
        damages in proptest::collection::vec((0..200_usize, any::<prop::sample::Index>(), any::<u8>(), any::<u64>()), 1..60),
    ) {
        let mut fixture = populated();
        for (line, place, byte, at) in damages {
            let mut bytes = GOLDEN[line % GOLDEN.len()].clone();
            let place = place.index(bytes.len());
            bytes[place] = byte;
            if let Ok(proposal) = Proposal::decode(&bytes) {
                let at = if byte % 16 == 0 { at } else { at % 100_000 };
                fixture.apply(&StampedProposal { at: ClusterTime(at), wall: WallTime(at), proposal }).ok();
            }
        }
        fixture.run_leader_jobs(&mut Source::new(&[]));
        fixture.run_queries(&mut Source::new(&[1, 2, 3]));
    }

    #[test]
    fn arbitrary_restored_rows_cause_no_fault(
        rows in steps(24),
        after in steps(16),
        last in proptest::collection::vec(any::<u8>(), 0..200),
    ) {
        let mut fixture = Fixture::bootstrapped();
        fixture.servers(5);
        for step in &rows {
            fixture.step(step, true);
        }
        fixture.seal();
        for step in &after {
            fixture.step(step, false);
        }
        let mut s = Source::new(&last);
        fixture.run_leader_jobs(&mut s);
        fixture.run_leader_jobs(&mut s);
        fixture.run_queries(&mut s);
    }
}

/// Checks the generator's coverage, without which the tests above would prove little.
#[test]
fn every_command_is_generated_and_accepted() {
    let mut seed = 1_u64;
    let mut bytes = move || {
        // SplitMix64: with the top bytes of a linear generator some steps never follow each other.
        let mut eight = || {
            seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            (mixed ^ (mixed >> 31)).to_be_bytes()
        };
        (0..8).flat_map(|_| eight()).collect::<Vec<u8>>()
    };
    let mut taken = BTreeSet::new();
    for round in 0..1000 {
        let restoring = round % 3 == 0;
        let mut fixture = if restoring { Fixture::bootstrapped() } else { populated() };
        if restoring {
            fixture.servers(5);
            (0..20).for_each(|_| fixture.step(&bytes(), true));
            fixture.seal();
        }
        // Some commands need state that several other commands have created.
        (0..400).for_each(|_| fixture.step(&bytes(), false));
        taken.append(&mut fixture.accepted);
        if taken.len() == commands::COMMAND_COUNT {
            return;
        }
    }
    let missing: Vec<_> = (0..commands::COMMAND_COUNT).filter(|place| !taken.contains(place)).collect();
    assert!(missing.is_empty(), "never taken: {missing:?}");
}
