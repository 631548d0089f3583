//! The client-only build uses no Linux-only API outside modules that are compiled for Linux alone.

use std::fs;
use std::path::Path;

use ringmaster_harness::files_below;

const CLIENT_CRATES: [&str; 9] =
    ["backup", "cli", "client", "config", "domain", "platform", "protocol", "trust", "types"];
/// Behind the `server` feature or `cfg(target_os = "linux")`.
const EXEMPT: [&str; 4] =
    ["cli/systemd.rs", "cli/commands/serve", "cli/replacement/acl.rs", "platform/host/fs/linux.rs"];
const LINUX_ONLY: [&str; 9] =
    ["os::linux", "xattr", "statx", "fallocate", "renameat_with", "syncfs", "memfd", "fadvise", "OFlags::TMPFILE"];

#[test]
fn the_client_uses_no_linux_only_calls() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut found = Vec::new();
    for file in CLIENT_CRATES.iter().flat_map(|name| files_below(&source.join(name))) {
        if file.extension().is_some_and(|it| it == "rs") && !EXEMPT.iter().any(|it| file.starts_with(source.join(it))) {
            let text = fs::read_to_string(&file).expect("a source file");
            found.extend(LINUX_ONLY.iter().filter(|call| text.contains(**call)).map(|call| (file.clone(), call)));
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}
