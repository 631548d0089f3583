//! Runs the `simulate` program as `scripts/simulate` does, but without optimisations.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// The exit code and everything printed.
fn simulate(arguments: &[&str]) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_simulate")).args(arguments).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    (output.status.code().unwrap(), text.into_owned())
}

#[track_caller]
fn passes(arguments: &[&str]) -> String {
    let (code, text) = simulate(arguments);
    assert_eq!(code, 0, "{text}");
    text
}

#[test]
fn fixed_seeds_pass() {
    let tiny = passes(&["--from=1", "--seeds=40", "--size=tiny", "--counters"]);
    let small = passes(&["--from=41", "--seeds=16", "--size=small"]);
    assert!(tiny.contains("40 seeds from 1,") && small.contains("16 seeds from 41,"), "{tiny}{small}");
    // The fixed seeds must include machines with several disks, and the calls of a mount.
    for counter in ["file server started with several disks", "patch: done", "draft: done", "feed event: seen"] {
        let times = tiny.lines().find_map(|line| line.trim_start().strip_prefix(counter)?.split_whitespace().next());
        assert!(times.is_some_and(|times| times != "0"), "no seed reaches \"{counter}\":\n{tiny}");
    }
}

#[test]
fn fresh_seeds_pass() {
    passes(&["--duration=2m"]);
}

#[test]
fn a_seed_gives_the_same_trace_in_another_process_and_under_load() {
    let replay = || passes(&["--seed=7", "--size=small", "--verbose"]);
    let (idle, is_done) = (replay(), AtomicBool::new(false));
    let loaded = std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let loaded = scope.spawn(replay).join();
        is_done.store(true, Ordering::Relaxed);
        loaded.unwrap()
    });
    assert!(idle.lines().count() > 1000, "{idle}");
    assert_eq!(idle.lines().zip(loaded.lines()).find(|(one, other)| one != other), None);

    let trace = |text: &str| text.lines().last().unwrap().to_owned();
    assert_eq!(trace(&passes(&["--seed=7", "--size=small"])), trace(&idle), "printing changes the run");
    assert_ne!(trace(&passes(&["--seed=8", "--size=tiny"])), trace(&passes(&["--seed=9", "--size=tiny"])));
    passes(&["--from=100", "--seeds=6", "--size=tiny", "--twice"]);
}

#[test]
fn a_failure_names_a_seed_that_replays_it() {
    let (code, text) =
        simulate(&["--from=1", "--seeds=8", "--size=small", "--bug=no_blob_sync", "--bug=no_append_sync"]);
    assert_eq!(code, 1, "{text}");
    let line = text.lines().find(|line| line.contains("replay the shortest")).expect(&text);
    let (check, command) = (line.split('"').nth(1).unwrap(), line.split_once("scripts/simulate ").unwrap().1);
    let (code, timeline) = simulate(&command.split(' ').collect::<Vec<_>>());
    assert_eq!(code, 1, "{timeline}");
    assert!(timeline.contains(&format!("failed the check \"{check}\"")), "{timeline}");
}

#[test]
fn rejects_unknown_bugs_and_trials() {
    let (code, text) = simulate(&["--bug=no_such_bug"]);
    assert!(code == 2 && text.contains("no_append_sync"), "{text}");
    let (code, text) = simulate(&["--trials=no such trial", "--from=1", "--seeds=1", "--size=tiny"]);
    assert!(code == 2 && text.contains("no trial has"), "{text}");
}

#[test]
fn a_chosen_disaster_happens_or_is_rejected() {
    let text = passes(&["--seed=1", "--size=tiny", "--disaster=absent-copies"]);
    assert!(text.contains("disaster: Some(AbsentCopies)"), "{text}");
    let (code, text) = simulate(&["--size=tiny", "--disaster=lost-quorum"]);
    assert!(code == 2 && text.contains("choose a larger --size"), "{text}");
}

#[test]
fn a_failure_after_a_long_absence_reveals_erased_copies_and_unreported_losses() {
    for trial in ["--trials=needed copies are erased", "--trials=unreadable files"] {
        passes(&[trial, "--from=1", "--seeds=100", "--size=tiny", "--disaster=second-failure"]);
    }
}

#[test]
fn a_drain_below_min_copies_is_caught() {
    passes(&["--trials=drain ignores", "--from=1", "--seeds=500", "--size=tiny"]);
}

#[test]
fn the_audit_repairs_a_restored_cluster_that_started_no_sweep() {
    let needs_audit = |seed| {
        let arguments =
            [&format!("--seed={seed}"), "--size=tiny", "--bug=restore_without_sweep", "--bug=no_redundancy_audit"];
        simulate(&arguments).1.contains("not settled: restored cluster")
            && passes(&arguments[..3]).contains("the backup is restored")
    };
    // Few seeds restore a backup into a cluster with fewer copies. The search starts at one that does.
    assert!((95..400).any(needs_audit));
}
