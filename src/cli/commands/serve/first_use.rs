//! Lets the commands `directory` and `fileserver` record in a marker file, outside their data directory, that they have
//! used that directory. If it is later found empty, as when its disk is not mounted, the server refuses to start.
//!
//! A marker belongs to one data directory and one node id, so that several servers can share a configuration file, and
//! a replacement node with a new id starts. It goes to the first of several folders that is writable; all of them are
//! searched.

use std::ffi::OsString;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::mounts::{may_exist, missing_disk};
use crate::error::CliError;
use ringmaster_config::{DirectoryConfig, FileServerConfig};
use ringmaster_platform::{hashing, local};
use ringmaster_protocol::join::SignedJoinToken;

const FORMAT: u32 = 1;

/// The content of a marker file. An unreadable marker still proves earlier use.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct UseMarkerRecord {
    format: u32,
    /// Informational: shows the operator which data directory the marker is for.
    data_dir: String,
    /// The id of the join token that a file server had at its last start.
    join_token: Option<String>,
}

pub(super) struct DataDirUseMarkers {
    data_dir: PathBuf,
    /// If any of these entries exists, the disk is mounted, and the server itself checks for missing files.
    own_entries: &'static [&'static str],
    /// The possible markers, the preferred one first.
    markers: Vec<PathBuf>,
    join_token: Option<String>,
    /// The advice to print for a permanently lost folder.
    remedy: String,
}

impl DataDirUseMarkers {
    pub(super) fn for_directory(path: &Path, config: &DirectoryConfig) -> Self {
        let (id, data_dir) = (config.node.node_id(), absolute(&config.node.data_dir));
        let remedy = format!(
            "this node must not restart with its old id: remove it (`ringmaster cluster remove {id}`) and add it under a new \
             one. If the quorum or the whole index is lost, keep the file servers' folders and see docs/operate/recovery.md"
        );
        Self {
            markers: markers(path, &id.to_string(), &data_dir, Some(&config.cluster.secret_file), state_directories()),
            data_dir,
            own_entries: &["node.json", "raft", "state", "recovery.tmp"],
            join_token: None,
            remedy,
        }
    }

    pub(super) fn for_file_server(path: &Path, config: &FileServerConfig, token: Option<&SignedJoinToken>) -> Self {
        let join_token = token.and_then(|token| token.read().ok()).map(|token| token.id.to_string());
        Self { join_token, ..Self::for_disk(path, config, &config.server.data_dir) }
    }

    /// For an entry of `server.data_dirs`. A new join token does not prove that this disk was replaced, because it may
    /// be for another disk.
    pub(super) fn for_disk(path: &Path, config: &FileServerConfig, folder: &Path) -> Self {
        let (data_dir, token_file) = (absolute(folder), config.cluster.join_token_file.as_deref());
        Self {
            markers: markers(path, "fileserver", &data_dir, token_file, state_directories()),
            data_dir,
            own_entries: &["server.json", "blobs"],
            join_token: None,
            remedy: "give this machine a new token from `ringmaster join-token`, and it joins as a new file server"
                .to_owned(),
        }
    }

    /// Returns the paths of the markers that forbid a start, joined for an error message. Returns `None` unless the
    /// data directory has been used and is empty now.
    fn blocking_markers(&self) -> Option<String> {
        if self.own_entries.iter().any(|name| may_exist(&self.data_dir.join(name))) {
            return None;
        }
        // `exists` treats an inaccessible folder as having no marker. That is safe, because this server could not have
        // written one there either.
        let found: Vec<&PathBuf> = self.markers.iter().filter(|marker| marker.exists()).collect();
        // With a new join token, the operator confirms that the disk was replaced.
        let had_other_token =
            |marker: &&PathBuf| read(marker).is_some_and(|record| record.join_token != self.join_token);
        if found.is_empty() || (self.join_token.is_some() && found.iter().all(had_other_token)) {
            return None;
        }
        Some(found.iter().map(|marker| marker.display().to_string()).collect::<Vec<_>>().join(" and "))
    }

    /// As [`Self::check`], for one of several disks.
    pub(super) fn check_disk(&self) -> anyhow::Result<()> {
        self.blocking_markers().map_or(Ok(()), |markers| Err(missing_disk(&self.data_dir, &markers)))
    }

    /// # Errors
    /// When the folder has been used and holds nothing of this server now.
    pub(super) fn check(&self) -> Result<(), CliError> {
        let Some(markers) = self.blocking_markers() else { return Ok(()) };
        Err(CliError::refused(format!("{} has been used before, but is missing or empty now", self.data_dir.display()))
            .hint("mount its disk or put the folder back, then start again; nothing was changed in it")
            .hint(format!("if it is permanently lost, {}", self.remedy))
            .hint(format!("to start a new cluster with an empty folder, move {markers} aside")))
    }

    /// Records that the folder is in use. A failure is only logged, because a server has to start on a full disk.
    pub(super) fn mark(&self) {
        let data_dir = self.data_dir.display().to_string();
        let record = UseMarkerRecord { format: FORMAT, data_dir, join_token: self.join_token.clone() };
        let store =
            |marker: &PathBuf| read(marker).is_some_and(|stored| stored == record) || write(marker, &record).is_ok();
        let (existing, absent): (Vec<&PathBuf>, Vec<&PathBuf>) =
            self.markers.iter().partition(|marker| marker.exists());
        let updated = existing.into_iter().filter(|marker| store(marker)).count();
        if updated == 0 && !absent.into_iter().any(store) {
            tracing::info!(
                folder = %self.data_dir.display(),
                "no place outside the data directory is writable, so its use is not recorded: see docs/operate/recovery.md"
            );
        }
    }
}

/// The writable folders that systemd gives to a unit with `StateDirectory=`.
fn state_directories() -> Vec<PathBuf> {
    std::env::var_os("STATE_DIRECTORY").map(|list| std::env::split_paths(&list).collect()).unwrap_or_default()
}

/// Returns the candidate marker paths: beside the configuration, in each of `spare`, beside the secret or token, and
/// beside the data directory.
fn markers(
    config: &Path,
    owner: &str,
    data_dir: &Path,
    credential: Option<&Path>,
    spare: Vec<PathBuf>,
) -> Vec<PathBuf> {
    let digest = hashing::sha256([owner.as_bytes(), b":", data_dir.as_os_str().as_bytes()].concat());
    let mut name = OsString::from(config.file_name().unwrap_or_default());
    name.push(format!(".{}.used", &digest.to_string()[..8]));
    let beside = |file: &Path| absolute(local::folder_of(file));
    let folders = [beside(config)].into_iter().chain(spare).chain(credential.map(beside)).chain([beside(data_dir)]);
    let mut markers = Vec::new();
    for marker in folders.filter(|folder| !folder.starts_with(data_dir)).map(|folder| folder.join(&name)) {
        if !markers.contains(&marker) {
            markers.push(marker);
        }
    }
    markers
}

/// Makes a path absolute. Links are not resolved, because their target may be the missing disk.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
}

fn read(marker: &Path) -> Option<UseMarkerRecord> {
    let record: UseMarkerRecord = serde_json::from_slice(&std::fs::read(marker).ok()?).ok()?;
    (record.format == FORMAT).then_some(record)
}

fn write(marker: &Path, record: &UseMarkerRecord) -> std::io::Result<()> {
    let mut file = local::private().create(true).truncate(true).open(marker)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    file.sync_all()?;
    local::sync_folder(local::folder_of(marker))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the markers of a test server. Its configuration folder does not exist, so that even root cannot write a
    /// marker there.
    fn server(root: &Path, data_dir: &str, id: &str, token: Option<&str>) -> DataDirUseMarkers {
        let (data_dir, secret) = (root.join(data_dir), root.join("secret/cluster.secret"));
        DataDirUseMarkers {
            markers: markers(&root.join("etc/a.toml"), id, &data_dir, Some(&secret), vec![root.join("state")]),
            data_dir,
            own_entries: &["node.json"],
            join_token: token.map(str::to_owned),
            remedy: String::new(),
        }
    }

    #[test]
    fn a_read_only_configuration_falls_back_to_a_folder_outside_the_data_directory() {
        for (data_dir, writable, expected) in [
            ("disk/index", &["state", "secret"][..], "state"),
            ("state", &["state", "secret"], "secret"),
            ("disk/index", &["disk"], "disk"),
        ] {
            let root = tempfile::tempdir().expect("a temporary directory");
            for folder in writable {
                std::fs::create_dir(root.path().join(folder)).expect("made");
            }
            let node = server(root.path(), data_dir, "1", None);
            assert!(node.check().is_ok(), "the first start");
            node.mark();
            let written: Vec<&PathBuf> = node.markers.iter().filter(|marker| marker.exists()).collect();
            assert!(matches!(written[..], [only] if only.starts_with(root.path().join(expected))), "{written:?}");
            assert!(node.check().is_err());
            assert!(server(root.path(), data_dir, "4", None).check().is_ok(), "a replacement has a new id");
            assert!(server(root.path(), "other", "1", None).check().is_ok(), "another server with the same file");
        }
    }

    #[test]
    fn only_a_new_join_token_lets_a_file_server_start_empty() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let with = |token| server(root.path(), "files", "fileserver", token);
        with(Some("first")).mark();
        assert!(with(Some("first")).check().is_err() && with(None).check().is_err());
        assert!(with(Some("second")).check().is_ok());
        with(Some("second")).mark();
        assert!(with(Some("second")).check().is_err());
        std::fs::write(with(None).markers.last().expect("a marker"), "").expect("written");
        assert!(with(Some("third")).check().is_err(), "a damaged marker does not say that the token is new");
    }
}
