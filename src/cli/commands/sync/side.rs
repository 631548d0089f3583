//! The two sides of a sync, each a local or a remote directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};

use crate::commands::get::blocking;
use crate::error::CliError;
use crate::paths;
use crate::preserve::{self, MODE_BITS, kind_of, mode_of};
use crate::remote::{Place, Remote};
use crate::spelling::exists;
use crate::walk::{self, Listed};
use ringmaster_client::Directory;
use ringmaster_domain::WallTime;
use ringmaster_platform::local::{Kind as LocalKind, modified_ms};
use ringmaster_platform::shell::quote;
use ringmaster_protocol::api::Stat;
use ringmaster_protocol::fs::Posix;
use ringmaster_protocol::problem::Code;

/// The FROM or TO argument. A path with a colon before its first slash is remote, as with scp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Named {
    Here(PathBuf),
    Cluster(Remote),
}

impl FromStr for Named {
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
            return paths::expand(text.into()).map(Self::Here);
        }
        if first.starts_with("id:") || (first.ends_with(':') && text.contains('/')) {
            return text.parse().map(Self::Cluster);
        }
        Err(format!("write :/PATH or OWNER:/PATH for the cluster, or {} for a local path", quote(format!("./{text}"))))
    }
}

/// A local or remote path on one side of a sync.
#[derive(Clone, Debug)]
pub(super) enum Side {
    Here(PathBuf),
    Cluster(Place),
}

/// A directory entry on one side.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) what: What,
    /// Only with `--preserve`.
    pub(super) mode: Option<u32>,
}

#[derive(Debug)]
pub(super) enum What {
    Directory,
    File {
        size: u64,
        modified: Option<WallTime>,
    },
    Stored(Box<Stat>),
    /// Only with `--preserve`.
    Link,
    /// Only with `--preserve`.
    StoredLink(Box<Stat>),
    /// A device, a pipe, a socket, or a link that is not preserved.
    Other(LocalKind),
    /// An entry that cannot be read, or whose name cannot be stored. The error counts unless the entry is excluded.
    Invalid(CliError),
}

/// A directory's entries, in the order of their names' bytes.
pub(super) type Entries = stream::BoxStream<'static, Result<Entry, CliError>>;

impl Side {
    /// Lists this directory. A remote listing holds one page in memory, and a local listing all names.
    pub(super) fn entries(&self, directory: &Directory, preserves: bool) -> Entries {
        match self {
            Self::Here(folder) => of_folder(folder.clone(), preserves).boxed(),
            Self::Cluster(place) => {
                let shown = place.clone();
                let listing = directory.list_with_posix(&place.name()).map(move |listed| {
                    let (stat, posix) = listed.map_err(|error| CliError::from(error).about(&shown))?;
                    stored(stat, posix.filter(|_| preserves))
                });
                listing.boxed()
            }
        }
    }

    /// The target, if this is a link.
    pub(super) async fn link_target(
        &self,
        directory: &Directory,
        what: Option<&What>,
    ) -> Result<Option<String>, CliError> {
        match (self, what) {
            (Self::Here(path), Some(What::Link)) => preserve::local::link_target(path).map(Some),
            (_, Some(What::StoredLink(stat))) => preserve::stored::link_target(directory, stat).await.map(Some),
            _ => Ok(None),
        }
    }

    /// The mode of a directory that the user has named, perhaps through a link.
    pub(super) async fn root_mode(&self, directory: &Directory) -> Result<Option<u32>, CliError> {
        match self {
            Self::Here(folder) => preserve::local::mode(&folder.join(".")).map(Some),
            Self::Cluster(place) => Ok(mode_of(directory.stat_posix(&place.name()).await?)),
        }
    }

    /// Whether this directory has an entry of that name.
    pub(super) async fn has(&self, directory: &Directory, name: &str) -> Result<bool, CliError> {
        match self.join(name) {
            Ok(Self::Here(path)) => Ok(exists(&path).await),
            Ok(Self::Cluster(place)) => match directory.stat(&place.name()).await.map_err(CliError::from) {
                Err(error) if error.is(Code::NotFound) => Ok(false),
                found => found.map(|_| true),
            },
            Err(_) => Ok(false),
        }
    }

    pub(super) fn join(&self, name: &str) -> Result<Self, CliError> {
        match self {
            Self::Here(folder) => Ok(Self::Here(folder.join(name))),
            Self::Cluster(place) => Ok(Self::Cluster(place.join([name])?)),
        }
    }
}

fn of_folder(folder: PathBuf, preserves: bool) -> impl Stream<Item = Result<Entry, CliError>> {
    let reading = blocking(move || walk::listed(&folder));
    let listed = stream::once(reading).map_ok(|listed| stream::iter(listed).map(Ok::<_, CliError>)).try_flatten();
    listed.map_ok(move |Listed { name, metadata }| {
        let metadata = match metadata {
            Ok(metadata) => metadata,
            Err(error) => return Entry { name, what: What::Invalid(error), mode: None },
        };
        let what = match LocalKind::of(metadata.file_type()) {
            LocalKind::Directory => What::Directory,
            LocalKind::File => What::File { size: metadata.len(), modified: modified_ms(&metadata).map(WallTime) },
            LocalKind::Link if preserves => What::Link,
            kind => What::Other(kind),
        };
        Entry { name, what, mode: preserves.then(|| metadata.mode() & MODE_BITS) }
    })
}

fn stored(stat: Stat, posix: Option<Posix>) -> Result<Entry, CliError> {
    let place = Place::of(&stat)?;
    let name =
        place.last().ok_or_else(|| CliError::refused("the server listed the root as an entry: try another node"))?;
    let what = match kind_of(&stat, posix) {
        LocalKind::Directory => What::Directory,
        LocalKind::File => What::Stored(Box::new(stat)),
        LocalKind::Link => What::StoredLink(Box::new(stat)),
        kind => What::Other(kind),
    };
    Ok(Entry { name: name.to_owned(), what, mode: mode_of(posix) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_the_cluster_has_a_colon_before_its_first_slash() {
        for text in ["photos", "/photos", "./id:7", "./ann:/photos", "a/b:c", "."] {
            assert_eq!(text.parse(), Ok(Named::Here(text.into())), "{text}");
        }
        for text in [":/", ":/photos", "ann:/photos", "id:7"] {
            assert_eq!(text.parse(), Ok(Named::Cluster(text.parse().expect("a place"))), "{text}");
        }
        for text in ["", "~", "~/", ":", "ann:", "ann:photos", "a:b/c", ":photos", "id:x", ":/a/../b"] {
            assert!(text.parse::<Named>().is_err(), "{text}");
        }
    }
}
