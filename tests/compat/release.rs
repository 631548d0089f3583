//! The frozen releases and their files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::de::DeserializeOwned;
use tempfile::TempDir;

/// One folder of `tests/compat/releases`.
pub(crate) struct Release {
    pub(crate) commit: String,
    folder: PathBuf,
}

impl Release {
    /// All frozen releases. There is at least one, so a loop over them always checks something.
    pub(crate) fn all() -> Vec<Self> {
        let entries = fs::read_dir(repository().join("tests/compat/releases")).expect("the releases folder exists");
        let mut releases: Vec<Self> = entries
            .map(|entry| entry.expect("a folder entry"))
            .map(|entry| Self { commit: entry.file_name().to_string_lossy().into_owned(), folder: entry.path() })
            .collect();
        assert!(!releases.is_empty(), "no release is frozen");
        releases.sort_by(|a, b| a.commit.cmp(&b.commit));
        releases
    }

    /// Release 279eb89. Only its stored data is frozen, and that opens after `ringmaster upgrade`.
    pub(crate) fn legacy() -> Self {
        Self { commit: "279eb89".to_owned(), folder: repository().join("tests/compat/legacy/279eb89") }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub(crate) fn json<T: DeserializeOwned>(&self, name: &str) -> T {
        serde_json::from_str(&read(&self.path(name))).unwrap_or_else(|error| panic!("{}/{name}: {error}", self.commit))
    }

    /// Unpacks `<fixture>.tar.gz` with its file modes, which the servers check on secrets.
    pub(crate) fn unpack(&self, fixture: &str) -> TempDir {
        let folder = TempDir::new().expect("a temporary folder");
        let archive = self.path(&format!("{fixture}.tar.gz"));
        output(Command::new("tar").arg("--no-same-owner").arg("-xzpf").arg(archive).arg("-C").arg(folder.path()));
        folder
    }
}

pub(crate) fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {}: {error}", file.display()))
}

/// The current binary, run in `home` and isolated from the caller's settings and login file.
pub(crate) fn ringmaster(home: &Path) -> Command {
    let mut command = Command::new(ringmaster_harness::this_release());
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("RINGMASTER_")) {
        command.env_remove(name);
    }
    command.current_dir(home).env("HOME", home).env_remove("XDG_CONFIG_HOME");
    command
}

/// Runs a command that must succeed and returns its standard output.
pub(crate) fn output(command: &mut Command) -> String {
    let result = command.output().unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    let stdout = String::from_utf8_lossy(&result.stdout).into_owned();
    assert!(result.status.success(), "{command:?} failed:\n{stdout}{}", String::from_utf8_lossy(&result.stderr));
    stdout
}

/// Asks a server process to shut down.
pub(crate) fn terminate(pid: u32) {
    output(Command::new("kill").args(["-TERM", &pid.to_string()]));
}
