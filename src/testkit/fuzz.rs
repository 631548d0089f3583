//! Fuzzes parsers with random bytes and with mutations of valid input.
//!
//! Each parser is fuzzed for a fraction of a second, or for `RINGMASTER_TEST_BENT_SECS`. If only `PROPTEST_RNG_SEED` is
//! set, the number of inputs is fixed instead, so that every run tries the same ones. A failing input is minimized and
//! printed. `docs/develop/testing.md` has the command for a long run.

use std::fmt;
use std::time::{Duration, Instant};

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Default fuzzing time per parser.
const DEFAULT_DURATION: Duration = Duration::from_millis(150);
/// Number of cases in a round. The budget is checked between rounds.
const CASES: u32 = 64;
/// Rounds with a fixed seed: what the fastest parser completes in [`DEFAULT_DURATION`] in a debug build, rounded up.
const SEEDED_ROUNDS: u32 = 400;
/// The same for tests that write each input to a file.
const SEEDED_FILE_ROUNDS: u32 = 12;
/// Length limit for random inputs. Valid inputs may be longer.
const MAX_RANDOM_LEN: usize = 300;
/// Inputs are short, so a parser that takes longer is looping. The limit is generous because machines are shared.
const MAX_CASE_DURATION: Duration = Duration::from_secs(5);

/// An input that prints as an escaped byte string.
#[derive(Clone)]
struct FuzzInput(Vec<u8>);

impl fmt::Debug for FuzzInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.0.escape_ascii())
    }
}

/// One change to a valid input. Ranges are clamped to the end of the input.
#[derive(Clone, Debug)]
enum Mutation {
    Set(Index, u8),
    Flip(Index, u8),
    Cut(Index),
    Remove(Index, usize),
    Insert(Index, Vec<u8>),
    /// Repeats a range in place: start, length and number of repetitions.
    Repeat(Index, usize, usize),
}

impl Mutation {
    fn any() -> impl Strategy<Value = Self> {
        let place = || any::<Index>();
        prop_oneof![
            (place(), any::<u8>()).prop_map(|(at, byte)| Self::Set(at, byte)),
            // Boundary values of lengths and numbers, and delimiters.
            (place(), select(&[0, 1, 0x7f, 0x80, 0xff, b'0', b'9', b'"', b'<', b',', b';'][..]))
                .prop_map(|(at, byte)| Self::Set(at, byte)),
            (place(), 0..8_u8).prop_map(|(at, bit)| Self::Flip(at, bit)),
            place().prop_map(Self::Cut),
            (place(), 1..20_usize).prop_map(|(at, length)| Self::Remove(at, length)),
            (place(), prop::collection::vec(any::<u8>(), 1..20)).prop_map(|(at, bytes)| Self::Insert(at, bytes)),
            (place(), 1..40_usize, 1..60_usize).prop_map(|(at, length, times)| Self::Repeat(at, length, times)),
        ]
    }

    fn apply(&self, bytes: &mut Vec<u8>) {
        let place = |at: &Index, bytes: &Vec<u8>| if bytes.is_empty() { 0 } else { at.index(bytes.len()) };
        let part = |at: &Index, length: usize, bytes: &Vec<u8>| {
            let start = place(at, bytes);
            start..(start + length).min(bytes.len())
        };
        match self {
            Self::Set(at, byte) => {
                let at = place(at, bytes);
                bytes.splice(at..(at + 1).min(bytes.len()), [*byte]);
            }
            Self::Flip(at, bit) => {
                let at = place(at, bytes);
                bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << bit);
            }
            Self::Cut(at) => bytes.truncate(place(at, bytes)),
            Self::Remove(at, length) => drop(bytes.drain(part(at, *length, bytes))),
            Self::Insert(at, more) => {
                let at = place(at, bytes);
                bytes.splice(at..at, more.iter().copied());
            }
            Self::Repeat(at, length, times) => {
                let part = part(at, *length, bytes);
                let (end, again) = (part.end, bytes[part].repeat(*times));
                bytes.splice(end..end, again);
            }
        }
    }
}

fn bytes(valid: Vec<Vec<u8>>) -> impl Strategy<Value = FuzzInput> {
    let random = prop::collection::vec(any::<u8>(), 0..MAX_RANDOM_LEN);
    // Some inputs get no mutation, so that valid input is covered too.
    let mutated = (select(valid), prop::collection::vec(Mutation::any(), 0..5)).prop_map(|(mut bytes, mutations)| {
        mutations.iter().for_each(|mutation| mutation.apply(&mut bytes));
        bytes
    });
    prop_oneof![1 => random, 9 => mutated].prop_map(FuzzInput)
}

/// Returns a function that reports, given the number of completed rounds, whether the budget is spent.
fn budget(seeded_rounds: u32) -> impl Fn(u32) -> bool {
    let duration = std::env::var("RINGMASTER_TEST_BENT_SECS")
        .ok()
        .map(|text| Duration::from_secs(text.parse().expect("RINGMASTER_TEST_BENT_SECS is a number")));
    let (begun, seed) = (Instant::now(), Config::default().rng_seed);
    move |rounds| match (duration, seed) {
        (None, RngSeed::Fixed(_)) => rounds >= seeded_rounds,
        _ => begun.elapsed() >= duration.unwrap_or(DEFAULT_DURATION),
    }
}

/// Calls `read` with random bytes and mutations of `valid`. `read` reports a bug by panicking.
#[track_caller]
pub fn try_bytes<V: AsRef<[u8]>>(valid: &[V], read: impl Fn(&[u8])) {
    try_bytes_until(valid, read, Config::default().rng_seed, budget(SEEDED_ROUNDS));
}

/// Like `try_bytes`, for a `read` that is slow because it writes each input to a file.
#[track_caller]
pub fn try_file_contents<V: AsRef<[u8]>>(valid: &[V], read: impl Fn(&[u8])) {
    try_bytes_until(valid, read, Config::default().rng_seed, budget(SEEDED_FILE_ROUNDS));
}

/// Runs rounds of [`CASES`] inputs, at least one, until `is_done`.
#[track_caller]
fn try_bytes_until<V: AsRef<[u8]>>(valid: &[V], read: impl Fn(&[u8]), seed: RngSeed, is_done: impl Fn(u32) -> bool) {
    let strategy = bytes(valid.iter().map(|valid| valid.as_ref().to_vec()).collect());
    let config = Config { cases: CASES, failure_persistence: None, rng_seed: seed, ..Config::default() };
    let mut runner = TestRunner::new(config.clone());
    for round in 1.. {
        // A runner that has reached its number of cases runs no more, so each round needs a new one. Its generator
        // derives from the previous one, because starting from a fixed seed again would repeat the inputs.
        runner = TestRunner::new_with_rng(config.clone(), runner.new_rng());
        let result = runner.run(&strategy, |FuzzInput(bytes)| {
            let begun = Instant::now();
            read(&bytes);
            prop_assert!(begun.elapsed() < MAX_CASE_DURATION, "it took {:?}", begun.elapsed());
            Ok(())
        });
        if let Err(failure) = result {
            panic!("{failure}");
        }
        if is_done(round) {
            return;
        }
    }
}

/// Like `try_bytes`, for parsers of text.
#[track_caller]
pub fn try_text<V: AsRef<[u8]>>(valid: &[V], read: impl Fn(&str)) {
    try_bytes(valid, |bytes| read(&String::from_utf8_lossy(bytes)));
}

#[test]
fn every_round_tries_more_inputs_and_a_seed_repeats_them() {
    let inputs_of = |seed: RngSeed| {
        let inputs = std::cell::RefCell::new(Vec::<Vec<u8>>::new());
        try_bytes_until(&["valid"], |bytes| inputs.borrow_mut().push(bytes.to_vec()), seed, |rounds| rounds == 2);
        inputs.into_inner()
    };
    let inputs = inputs_of(RngSeed::Fixed(1));
    let (first, second) = inputs.split_at(CASES as usize);
    assert_eq!(first.len(), second.len());
    assert_ne!(first, second);
    assert_eq!(inputs, inputs_of(RngSeed::Fixed(1)));
    assert_ne!(inputs_of(RngSeed::Random), inputs_of(RngSeed::Random));
}
