//! Maps the names in a remote directory to local paths. Two remote entries never get the same local entry, even if the
//! local file system ignores case or Unicode normalization.

use std::collections::HashMap;
use std::path::PathBuf;

use super::blocking;
use crate::error::CliError;
use crate::name_folding::{collision, exists, fold};
use crate::remote::RemotePath;
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::problem::Code;

/// A local directory that is being downloaded into.
pub(super) struct DownloadFolder {
    path: PathBuf,
    /// The directory's names before the download, keyed by [`fold`]. `None` if it cannot be listed.
    names: Option<HashMap<String, Vec<String>>>,
}

/// The local destination of a remote entry.
pub(super) struct DownloadSlot {
    pub(super) path: PathBuf,
    /// The path did not exist, so anything that appears there meanwhile must not be replaced.
    pub(super) is_new: bool,
}

impl DownloadFolder {
    pub(super) async fn open(path: PathBuf) -> Self {
        let listed = path.clone();
        let list = move || {
            let Ok(entries) = std::fs::read_dir(listed) else { return Ok(None) };
            let mut names = HashMap::<String, Vec<String>>::new();
            for name in entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()) {
                names.entry(fold(&name)).or_default().push(name);
            }
            Ok(Some(names))
        };
        Self { path, names: blocking(list).await.ok().flatten() }
    }

    /// The slot for the entry `name` of the remote directory `parent`.
    ///
    /// # Errors
    /// When the local file system resolves `name` to an entry that belongs to another remote name.
    pub(super) async fn slot(
        &mut self,
        directory: &DirectoryClient,
        parent: &RemotePath,
        name: &str,
    ) -> Result<DownloadSlot, CliError> {
        let path = self.path.join(name);
        let Some(names) = &mut self.names else { return Ok(DownloadSlot { path, is_new: false }) };
        let mut none = Vec::new();
        let similar = names.get_mut(&fold(name)).unwrap_or(&mut none);
        if similar.iter().any(|listed| listed == name) {
            return Ok(DownloadSlot { path, is_new: false });
        }
        if !exists(&path).await {
            return Ok(DownloadSlot { path, is_new: true });
        }
        let [spelling] = similar.as_slice() else { return Err(collision(&path)) };
        match directory.stat(&parent.join([spelling])?.name()).await.map_err(CliError::from) {
            Err(error) if error.is(Code::NotFound) => {
                Ok(DownloadSlot { path: self.path.join(similar.remove(0)), is_new: false })
            }
            Err(error) => Err(error),
            Ok(_) => Err(collision(&path)),
        }
    }
}
