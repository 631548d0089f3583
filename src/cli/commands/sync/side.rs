//! The two sides of a sync, each a local or a remote directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};

use crate::commands::get::blocking;
use crate::error::CliError;
use crate::name_folding::exists;
use crate::paths;
use crate::preserve::{self, MODE_BITS, kind_of, mode_of};
use crate::remote::{RemoteArg, RemotePath};
use crate::walk::{self, LocalDirEntry};
use ringmaster_client::DirectoryClient;
use ringmaster_domain::WallTime;
use ringmaster_platform::local::{LocalFileKind as LocalKind, modified_ms};
use ringmaster_platform::shell::quote;
use ringmaster_protocol::api::EntryInfo;
use ringmaster_protocol::fs::PosixInfo;
use ringmaster_protocol::problem::Code;

/// The FROM or TO argument. A path with a colon before its first slash is remote, as with scp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SyncOperand {
    Local(PathBuf),
    Cluster(RemoteArg),
}

impl FromStr for SyncOperand {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.is_empty() {
            return Err("the path is empty: write . for the working directory".to_owned());
        }
        // An unexpanded `~` alone may well be a folder's name, and a wrong guess would overwrite the home directory.
        if text.trim_end_matches('/') == "~" && !Path::new(text).exists() {
            return Err(
                "~ is ambiguous: write \"$HOME\" for the home directory, or ./~ for a folder named ~".to_owned()
            );
        }
        let first = text.split('/').next().unwrap_or_default();
        if !first.contains(':') {
            return paths::expand(text.into()).map(Self::Local);
        }
        if first.starts_with("id:") || (first.ends_with(':') && text.contains('/')) {
            return text.parse().map(Self::Cluster);
        }
        Err(format!("write :/PATH or OWNER:/PATH for the cluster, or {} for a local path", quote(format!("./{text}"))))
    }
}

/// A local or remote path on one side of a sync.
#[derive(Clone, Debug)]
pub(super) enum SyncLocation {
    Local(PathBuf),
    Cluster(RemotePath),
}

/// A directory entry on one side.
#[derive(Debug)]
pub(super) struct SyncEntry {
    pub(super) name: String,
    pub(super) item: SyncItem,
    /// The permission bits. Set only with `--preserve`.
    pub(super) mode: Option<u32>,
}

#[derive(Debug)]
pub(super) enum SyncItem {
    Directory,
    LocalFile {
        size: u64,
        modified: Option<WallTime>,
    },
    RemoteFile(Box<EntryInfo>),
    /// A local symbolic link. Used only with `--preserve`.
    LocalLink,
    /// A symbolic link in the cluster. Used only with `--preserve`.
    RemoteLink(Box<EntryInfo>),
    /// A device, a pipe, a socket, or a link that is not preserved.
    Other(LocalKind),
    /// An entry that cannot be read, or whose name cannot be stored. The error counts unless the entry is excluded.
    Invalid(CliError),
}

/// A directory's entries, in the order of their names' bytes.
pub(super) type SyncEntryStream = stream::BoxStream<'static, Result<SyncEntry, CliError>>;

impl SyncLocation {
    /// Lists this directory. A remote listing holds one page in memory, and a local listing all names.
    pub(super) fn entries(&self, directory: &DirectoryClient, preserves: bool) -> SyncEntryStream {
        match self {
            Self::Local(folder) => local_entries(folder.clone(), preserves).boxed(),
            Self::Cluster(place) => {
                let shown = place.clone();
                let listing = directory.list_with_posix(&place.name()).map(move |listed| {
                    let (stat, posix) = listed.map_err(|error| CliError::from(error).about(&shown))?;
                    remote_entry(stat, posix.filter(|_| preserves))
                });
                listing.boxed()
            }
        }
    }

    /// The target, if this is a link.
    pub(super) async fn link_target(
        &self,
        directory: &DirectoryClient,
        item: Option<&SyncItem>,
    ) -> Result<Option<String>, CliError> {
        match (self, item) {
            (Self::Local(path), Some(SyncItem::LocalLink)) => preserve::local::link_target(path).map(Some),
            (_, Some(SyncItem::RemoteLink(stat))) => preserve::stored::link_target(directory, stat).await.map(Some),
            _ => Ok(None),
        }
    }

    /// The mode of a directory that the user has named, perhaps through a link.
    pub(super) async fn root_mode(&self, directory: &DirectoryClient) -> Result<Option<u32>, CliError> {
        match self {
            Self::Local(folder) => preserve::local::mode(&folder.join(".")).map(Some),
            Self::Cluster(place) => Ok(mode_of(directory.stat_posix(&place.name()).await?)),
        }
    }

    /// Whether this directory has an entry of that name.
    pub(super) async fn has(&self, directory: &DirectoryClient, name: &str) -> Result<bool, CliError> {
        match self.join(name) {
            Ok(Self::Local(path)) => Ok(exists(&path).await),
            Ok(Self::Cluster(place)) => match directory.stat(&place.name()).await.map_err(CliError::from) {
                Err(error) if error.is(Code::NotFound) => Ok(false),
                found => found.map(|_| true),
            },
            Err(_) => Ok(false),
        }
    }

    pub(super) fn join(&self, name: &str) -> Result<Self, CliError> {
        match self {
            Self::Local(folder) => Ok(Self::Local(folder.join(name))),
            Self::Cluster(place) => Ok(Self::Cluster(place.join([name])?)),
        }
    }
}

fn local_entries(folder: PathBuf, preserves: bool) -> impl Stream<Item = Result<SyncEntry, CliError>> {
    let reading = blocking(move || walk::list(&folder));
    let listed = stream::once(reading).map_ok(|listed| stream::iter(listed).map(Ok::<_, CliError>)).try_flatten();
    listed.map_ok(move |LocalDirEntry { name, metadata }| {
        let metadata = match metadata {
            Ok(metadata) => metadata,
            Err(error) => return SyncEntry { name, item: SyncItem::Invalid(error), mode: None },
        };
        let item = match LocalKind::of(metadata.file_type()) {
            LocalKind::Directory => SyncItem::Directory,
            LocalKind::File => {
                SyncItem::LocalFile { size: metadata.len(), modified: modified_ms(&metadata).map(WallTime) }
            }
            LocalKind::Link if preserves => SyncItem::LocalLink,
            kind => SyncItem::Other(kind),
        };
        SyncEntry { name, item, mode: preserves.then(|| metadata.mode() & MODE_BITS) }
    })
}

fn remote_entry(stat: EntryInfo, posix: Option<PosixInfo>) -> Result<SyncEntry, CliError> {
    let place = RemotePath::from_stat(&stat)?;
    let name = place
        .file_name()
        .ok_or_else(|| CliError::refused("the server listed the root as an entry: try another node"))?;
    let item = match kind_of(&stat, posix) {
        LocalKind::Directory => SyncItem::Directory,
        LocalKind::File => SyncItem::RemoteFile(Box::new(stat)),
        LocalKind::Link => SyncItem::RemoteLink(Box::new(stat)),
        kind => SyncItem::Other(kind),
    };
    Ok(SyncEntry { name: name.to_owned(), item, mode: mode_of(posix) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colon_before_first_slash_means_remote() {
        for text in ["photos", "/photos", "./id:7", "./ann:/photos", "a/b:c", "."] {
            assert_eq!(text.parse(), Ok(SyncOperand::Local(text.into())), "{text}");
        }
        for text in [":/", ":/photos", "ann:/photos", "id:7"] {
            assert_eq!(text.parse(), Ok(SyncOperand::Cluster(text.parse().expect("a place"))), "{text}");
        }
        for text in ["", "~", "~/", ":", "ann:", "ann:photos", "a:b/c", ":photos", "id:x", ":/a/../b"] {
            assert!(text.parse::<SyncOperand>().is_err(), "{text}");
        }
    }
}
