//! Golden scenarios: scripts for a cluster, in `src/domain/tests/golden/scenarios/*.txt`.
//!
//! A line that starts with `>` is a command or a query (`world.rs` and `maintenance.rs` list them), `# ` starts a
//! comment, and the other lines are the expected output. `UPDATE_GOLDEN=1 cargo test -p ringmaster-domain scenarios`
//! regenerates the output; review the diff before you commit it. Every invariant is checked after each command.

mod maintenance;
mod script;
mod world;

use std::fmt::Write as _;
use std::path::Path;

use world::World;

/// Runs a scenario and returns its text with the actual output.
fn replay(text: &str) -> String {
    let mut world = World::default();
    let mut out = String::new();
    for line in text.lines() {
        let Some(command) = line.strip_prefix('>') else {
            // Drop the old output, but keep blank lines and comments. A line such as `#5 …` is output that starts with
            // an entry's id.
            if line.is_empty() || line.starts_with("# ") {
                writeln!(out, "{line}").expect("a string takes all");
            }
            continue;
        };
        writeln!(out, "{line}").expect("a string takes all");
        for output in world.run(command.trim()) {
            writeln!(out, "{output}").expect("a string takes all");
        }
    }
    out
}

#[test]
fn scenarios_match_their_golden_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/scenarios");
    let mut files: Vec<_> = std::fs::read_dir(&folder)
        .expect("the scenarios are there")
        .map(|file| file.expect("the folder can be read").path())
        .filter(|path| path.extension().is_some_and(|end| end == "txt"))
        .collect();
    files.sort();
    assert!(!files.is_empty(), "there are no scenarios");
    for file in files {
        let told = std::fs::read_to_string(&file).expect("a scenario can be read");
        let went = replay(&told);
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&file, &went).expect("a scenario can be written");
        } else {
            assert_eq!(told, went, "{} went another way (UPDATE_GOLDEN=1 accepts it)", file.display());
        }
    }
}
