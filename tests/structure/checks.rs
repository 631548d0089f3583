//! Checks the rules of the source tree that neither Cargo nor clippy can. It only reads text, so it builds in seconds.
//!
//! `rules` has the rules. `examples` gives each of them a violation to find, so that a rule cannot stop working
//! unnoticed. `gate` checks which tests `scripts/test` selects.

mod examples;
mod gate;
mod rules;
mod source;

use std::fs;
use std::path::Path;
use std::process::Command;

use source::SourceFile;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this package is in tests/structure")
}

fn sources() -> Vec<SourceFile> {
    let files = source::read(&root().join("src"));
    assert!(files.len() > 5, "the sources were not found");
    files
}

/// The folder name and the manifest of each crate in `src/`.
fn manifests() -> Vec<(String, String)> {
    let folders = fs::read_dir(root().join("src")).expect("src/ exists").map(|entry| entry.expect("an entry"));
    let read = |folder: fs::DirEntry| {
        Some((folder.file_name().into_string().ok()?, fs::read_to_string(folder.path().join("Cargo.toml")).ok()?))
    };
    let manifests: Vec<_> = folders.filter_map(read).collect();
    assert!(manifests.len() > 5, "the manifests were not found");
    manifests
}

#[track_caller]
fn assert_no_problems(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

#[test]
fn crates_depend_only_on_lower_layers() {
    assert_no_problems(&manifests().iter().flat_map(|(name, text)| rules::layers(name, text)).collect::<Vec<_>>());
}

#[test]
fn confined_libraries_stay_in_their_crates() {
    assert_no_problems(&manifests().iter().flat_map(|(name, text)| rules::confined(name, text)).collect::<Vec<_>>());
}

#[test]
fn modules_have_no_cycle() {
    assert_no_problems(&rules::cycles(&sources()));
}

#[test]
fn apis_call_only_the_service() {
    assert_no_problems(&rules::api_calls_the_service(&sources()));
}

#[test]
fn the_state_machine_is_synchronous_and_does_no_io() {
    assert_no_problems(&rules::pure_state_machine(&sources()));
}

#[test]
fn files_are_short_and_modules_have_specific_names() {
    assert_no_problems(&rules::sizes_and_names(&sources()));
}

#[test]
fn every_crate_and_folder_has_a_description() {
    assert_no_problems(&rules::descriptions(&sources()));
}

#[test]
fn no_file_contains_machine_specific_paths() {
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(root()).output();
    let names: Vec<String> = match listed.ok().filter(|output| output.status.success()) {
        Some(listed) => String::from_utf8_lossy(&listed.stdout).split_terminator('\0').map(str::to_owned).collect(),
        // A source archive has no git index.
        None => ["src", "tests", "benches", "scripts", "docs"]
            .iter()
            .flat_map(|folder| source::files_below(&root().join(folder)))
            .map(|path| path.display().to_string())
            .collect(),
    };
    assert!(names.len() > 100, "the files were not found");
    // Binary files cannot be read as text, nor can files whose deletion is not yet committed.
    let check = |name: &String| Some(rules::machine_paths(name, &fs::read_to_string(root().join(name)).ok()?));
    assert_no_problems(&names.iter().filter_map(check).flatten().collect::<Vec<_>>());
}
