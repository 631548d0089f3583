//! The file with the cluster secret, which is a ring of keys while the secret is being changed.
//!
//! ```text
//! 64 hexadecimal digits       the active key
//! 64 hexadecimal digits       also trusted: the next or the previous key
//! stolen 16 digits            the id of a compromised key, whose credentials are revoked
//! ```
//!
//! The file normally has one line. No key ever appears in an error or a log.

use std::fmt::Write as _;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::secret::ClusterSecret;
use ringmaster_platform::fs;
use ringmaster_types::SecretId;

/// Maximum keys that are trusted at once. A rotation needs two, and one more if it is restarted.
pub const MAX_KEYS: usize = 4;
/// Maximum ids of stolen keys in a file.
const MAX_STOLEN: usize = 16;
const STOLEN_PREFIX: &str = "stolen ";
const ADVICE: &str = "copy the file from another directory node, or generate a secret with `openssl rand -hex 32`";

/// One or more cluster secrets. The first is active, and all are trusted.
#[derive(Clone, Debug)]
pub struct KeyRing {
    keys: Vec<ClusterSecret>,
    stolen: Vec<SecretId>,
}

impl KeyRing {
    /// # Errors
    /// When there is no key, there are too many, or a key is repeated or listed as stolen.
    pub fn new(keys: Vec<ClusterSecret>, stolen: Vec<SecretId>) -> anyhow::Result<Self> {
        ensure!(!keys.is_empty(), "it has no key: {ADVICE}");
        ensure!(keys.len() <= MAX_KEYS, "it has more than {MAX_KEYS} keys: remove the oldest, which are at the end");
        ensure!(stolen.len() <= MAX_STOLEN, "it lists more than {MAX_STOLEN} stolen keys: remove the oldest");
        let ids: Vec<SecretId> = keys.iter().map(ClusterSecret::id).collect();
        for (at, id) in ids.iter().enumerate() {
            ensure!(!ids[..at].contains(id), "it has the key {id} twice: remove one of the two lines");
            ensure!(
                !stolen.contains(id),
                "it has the key {id} and also lists it as stolen: remove the line with the key"
            );
        }
        Ok(Self { keys, stolen })
    }

    /// # Errors
    /// As [`Self::new`], and when a line is neither a key nor the id of a stolen key. White space and empty lines are
    /// ignored.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let (mut keys, mut stolen) = (Vec::new(), Vec::new());
        for (at, line) in text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.is_empty()) {
            let number = at + 1;
            match line.strip_prefix(STOLEN_PREFIX) {
                Some(id) => stolen.push(SecretId::parse(id.trim()).with_context(|| {
                    format!(
                        "line {number} is not a valid stolen key id, as written by `ringmaster key-rotate --stolen`"
                    )
                })?),
                None => {
                    keys.push(ClusterSecret::parse(line).with_context(|| format!("line {number} is not a valid key"))?)
                }
            }
        }
        Self::new(keys, stolen)
    }

    /// # Errors
    /// When the file cannot be read, others may read it, or it holds no key ring.
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        let text = fs::read_secret(file).map_err(|error| {
            // A file that exists must be repaired, not replaced: a new secret locks the node out of its cluster.
            let advice = if error.kind() == io::ErrorKind::NotFound { format!(": {ADVICE}") } else { String::new() };
            anyhow::Error::new(error).context(format!("cannot read the cluster secret {}{advice}", file.display()))
        })?;
        Self::parse(&text).with_context(|| format!("the cluster secret {} is not valid", file.display()))
    }

    /// Replaces the file atomically, and preserves its owner.
    ///
    /// # Errors
    /// When the file or its folder cannot be written, as on a read-only mount.
    pub fn write(&self, file: &Path) -> io::Result<()> {
        // Follow a symbolic link, so that the link itself is not replaced.
        let file = fs::canonicalize(file)?;
        let temp = temp_path(&file);
        let written = self.write_to(&temp, &file).and_then(|()| fs::rename(&temp, &file));
        if written.is_err() {
            let _ = fs::remove_file(&temp);
        }
        written?;
        fs::sync_folder(fs::folder_of(&file))
    }

    fn write_to(&self, temp: &Path, file: &Path) -> io::Result<()> {
        let owner = fs::metadata(file)?;
        let mut created = fs::create_private(temp)?;
        let own = created.metadata()?;
        if (own.uid(), own.gid()) != (owner.uid(), owner.gid()) {
            created.set_owner(owner.uid(), owner.gid())?;
        }
        created.write_all(self.text().as_bytes())?;
        created.sync_all()
    }

    /// Checks that [`Self::write`] could replace the file now.
    ///
    /// # Errors
    /// When no temporary file can be created beside it.
    pub fn check_writable(file: &Path) -> io::Result<()> {
        let temp = temp_path(&fs::canonicalize(file)?);
        fs::create_private(&temp)?;
        fs::remove_file(temp)
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for key in &self.keys {
            let _ = writeln!(text, "{}", key.text());
        }
        for id in &self.stolen {
            let _ = writeln!(text, "{STOLEN_PREFIX}{id}");
        }
        text
    }

    /// The key in use.
    pub fn first(&self) -> &ClusterSecret {
        &self.keys[0]
    }

    /// All trusted keys, the active one first.
    pub fn keys(&self) -> &[ClusterSecret] {
        &self.keys
    }

    /// The ids of all keys.
    pub fn ids(&self) -> Vec<SecretId> {
        self.keys.iter().map(ClusterSecret::id).collect()
    }

    pub fn find(&self, id: SecretId) -> Option<&ClusterSecret> {
        self.keys.iter().find(|key| key.id() == id)
    }

    /// The ids of the keys that are marked as stolen.
    pub fn stolen(&self) -> &[SecretId] {
        &self.stolen
    }

    /// Whether a key is marked as stolen.
    pub fn is_stolen(&self, id: SecretId) -> bool {
        self.stolen.contains(&id)
    }

    /// A ring with only the key `fresh`, in which all current keys are marked as stolen. The oldest marks are dropped
    /// at the limit.
    ///
    /// # Errors
    /// When `fresh` is one of the stolen keys.
    pub fn after_theft(&self, fresh: ClusterSecret) -> anyhow::Result<Self> {
        let stolen = self.ids().into_iter().chain(self.stolen.iter().copied()).take(MAX_STOLEN).collect();
        Self::new(vec![fresh], stolen)
    }
}

/// A random temporary name beside `file`. A process id would not be unique: several nodes may share the file, each as
/// process 1 of its container.
fn temp_path(file: &Path) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{:016x}.next", RandomState::new().hash_one(())));
    file.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn line(digit: &str) -> String {
        digit.repeat(64)
    }

    #[test]
    fn first_key_is_active_and_all_are_trusted() {
        let (one, two) = (line("1"), line("2"));
        for text in [one.clone(), format!("{one}\n"), format!("\n  {one}\r\n\n")] {
            let ring = KeyRing::parse(&text).expect("one key, as ever");
            assert_eq!((ring.first().text(), ring.keys().len()), (one.clone(), 1));
        }
        let ring = KeyRing::parse(&format!("{one}\n{two}\nstolen 00000000000000ff\n")).expect("a ring");
        assert_eq!(ring.keys().iter().map(ClusterSecret::text).collect::<Vec<_>>(), [one, two]);
        assert!(ring.is_stolen(SecretId(255)) && !ring.is_stolen(ring.ids()[0]));
        assert_eq!(KeyRing::parse(&ring.text()).expect("what it writes").text(), ring.text());
        assert_eq!(ring.find(ring.ids()[1]).map(ClusterSecret::text), Some(line("2")));
    }

    #[test]
    fn rejects_invalid_files_without_revealing_keys() {
        let one = line("1");
        let own = KeyRing::parse(&one).expect("a ring").ids()[0];
        let five: String = ["1", "2", "3", "4", "5"].map(|digit| line(digit) + "\n").concat();
        for (text, expected) in [
            (String::new(), "no key"),
            (" \n\n".to_owned(), "no key"),
            ("stolen 00000000000000ff".to_owned(), "no key"),
            (one[1..].to_owned(), "line 1 is not a valid key"),
            (format!("{one}\n{one}1"), "line 2 is not a valid key"),
            (format!("{one}\nsecret"), "line 2 is not a valid key"),
            (format!("{one} {one}"), "line 1 is not a valid key"),
            (format!("{one}\n\n{one}"), "twice"),
            (format!("{one}\n{}", one.to_uppercase()), "twice"),
            (five, "more than 4 keys"),
            (format!("{one}\nstolen"), "line 2 is not a valid key"),
            (format!("{one}\nstolen ff"), "line 2 is not a valid stolen key id"),
            (format!("{one}\nstolen {own}"), "also lists it as stolen"),
        ] {
            let error = format!("{:#}", KeyRing::parse(&text).expect_err(&text));
            assert!(error.contains(expected), "{text:?}: {error}");
            assert!(!error.contains(&one[..16]) && !error.contains("secret\""), "{error}");
        }
    }

    #[test]
    fn replaces_file_atomically_with_private_permissions() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, link) = (dir.path().join("cluster.secret"), dir.path().join("link"));
        std::fs::write(&file, line("1")).expect("written");
        let error = format!("{:#}", KeyRing::read(&file).expect_err("others may read it"));
        assert!(error.contains("chmod 600") && !error.contains("openssl"), "{error}");
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).expect("its mode is set");
        std::os::unix::fs::symlink("cluster.secret", &link).expect("linked");
        let ring = KeyRing::read(&link).expect("a ring");
        KeyRing::check_writable(&link).expect("it can be written");
        let temp = ring.after_theft(ClusterSecret::from_bytes([7; 32])).expect("a ring");
        temp.write(&link).expect("written");
        assert!(std::fs::symlink_metadata(&link).expect("there").is_symlink());
        let read = KeyRing::read(&file).expect("what was written, with its mode");
        assert!(read.is_stolen(ring.ids()[0]) && read.ids() == temp.ids());
        assert_eq!(std::fs::read_dir(dir.path()).expect("listed").count(), 2, "nothing is left beside it");
        KeyRing::read(&dir.path().join("none")).expect_err("there is no such file");
        KeyRing::check_writable(Path::new("/proc/version")).expect_err("nobody writes there");
        ring.write(&dir.path().join("none")).expect_err("there is no file whose place it could take");
    }
}
