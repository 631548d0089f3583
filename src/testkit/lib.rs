//! Test support that needs no running cluster: input fuzzing, injected bugs, skipped tests, third-party packages.
//!
//! Only tests depend on this crate, and it depends on no product crate except `ringmaster-types`, so that the tests of
//! any crate can use it without building more. Real processes are in `ringmaster-harness`.

pub mod fuzz;
pub mod packages;
pub mod random;
pub mod rerun;
pub mod skip;

use std::path::{Path, PathBuf};

/// The root of the repository.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is in src/testkit")
}

/// The output folder of the profile that built the running test, such as `target/debug`.
pub fn build_folder() -> PathBuf {
    let program = std::env::current_exe().expect("the test program has a path");
    program.ancestors().nth(2).expect("Cargo puts test programs in deps/").to_owned()
}
