//! The build scripts respect the user's Cargo configuration.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs `use_rocksdb` in a working copy with a cached library and the given Cargo configuration. Returns the
/// configuration afterwards, and the exported library folder.
fn use_rocksdb(config: Option<&str>) -> (String, String) {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    for path in ["scripts/lib", ".cargo", "ringmaster/rocksdb/1-key"] {
        fs::create_dir_all(root.join(path)).unwrap();
    }
    for path in ["scripts/rocksdb", "scripts/lib/env.sh"] {
        std::os::unix::fs::symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join(path), root.join(path)).unwrap();
    }
    fs::write(root.join("Cargo.lock"), "name = \"librocksdb-sys\"\nversion = \"1\"\n").unwrap();
    fs::write(root.join("ringmaster/rocksdb/1-key/librocksdb.a"), "").unwrap();
    let config_path = root.join(".cargo/config.toml");
    if let Some(config) = config {
        fs::write(&config_path, config).unwrap();
    }
    // The cache key is a digest of the compiler's version and options.
    let script = "sha256sum() { cat >/dev/null; echo key; }; export -f sha256sum
        . scripts/lib/env.sh; use_rocksdb dev >&2; printf %s \"$ROCKSDB_LIB_DIR\"";
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).current_dir(root).env("XDG_CACHE_HOME", root).env_remove("ROCKSDB_LIB_DIR");
    let output = bash.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    (fs::read_to_string(config_path).unwrap(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn only_an_unedited_generated_configuration_is_replaced() {
    let (generated, old_library) = use_rocksdb(None);
    assert!(old_library.ends_with("1-key") && generated.contains(&old_library), "{generated}");
    let (updated, library) = use_rocksdb(Some(&generated));
    assert_eq!(updated, generated.replace(&old_library, &library));

    for (own, uses_cache) in [
        ("[build]\njobs = 1\n".to_owned(), true),
        (format!("{generated}[build]\njobs = 1\n"), true),
        (generated.replace(&old_library, "/opt/rocksdb"), false),
        ("[env]\nROCKSDB_LIB_DIR='/opt/rocksdb'\n".to_owned(), false),
    ] {
        let (config, library) = use_rocksdb(Some(&own));
        assert_eq!((config, !library.is_empty()), (own, uses_cache));
    }
}
