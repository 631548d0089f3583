//! Compatibility gate for the public Rust API.
//!
//! Each frozen release has a generated module that uses every public item of that release. This program stops compiling
//! when one of those items is removed or changed; additions pass. `scripts/freeze-release` generates the modules and
//! appends their declarations to this file.

// The frozen API is that of the default features.
#![cfg(feature = "server")]

use std::fs;
use std::path::Path;

#[test]
fn includes_every_frozen_release() {
    let source = include_str!("rust_api.rs");
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/releases");
    for entry in fs::read_dir(releases).unwrap() {
        let entry = entry.unwrap();
        if entry.path().is_dir() {
            let release = entry.file_name().into_string().unwrap();
            let attribute = format!("#[path = \"compat/releases/{release}/rust_api.rs\"]");
            assert!(
                source.lines().any(|line| line == attribute),
                "the Rust API of release {release} is not checked; generate it with scripts/lib/freeze/rust_api.py"
            );
        }
    }
}

#[rustfmt::skip]
#[path = "compat/releases/33ec411/rust_api.rs"]
mod release_33ec411;

#[rustfmt::skip]
#[path = "compat/releases/547e35b/rust_api.rs"]
mod release_547e35b;
