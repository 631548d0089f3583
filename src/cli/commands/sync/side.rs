//! The two sides of a sync: a directory of this machine or one of the cluster.

use std::path::PathBuf;
use std::str::FromStr;

use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};

use crate::commands::get::blocking;
use crate::error::CliError;
use crate::remote::{Place, Remote};
use crate::walk::{self, Listed};
use ringmaster_client::Directory;
use ringmaster_domain::WallTime;
use ringmaster_platform::local::{Kind as LocalKind, modified_ms};
use ringmaster_protocol::api::{Kind, Stat};

/// A side as the user names it. What has a colon in front of its first slash is in the cluster, as with scp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Named {
    Here(PathBuf),
    Cluster(Remote),
}

impl FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let first = text.split('/').next().unwrap_or_default();
        if !first.contains(':') {
            return Ok(Self::Here(text.into()));
        }
        if first.starts_with("id:") || (first.ends_with(':') && text.contains('/')) {
            return text.parse().map(Self::Cluster);
        }
        Err(format!("for the cluster write :/PATH or OWNER:/PATH, for this machine ./{text}"))
    }
}

/// A directory on one of the sides.
#[derive(Clone, Debug)]
pub(super) enum Side {
    Here(PathBuf),
    Cluster(Place),
}

/// What a side has under one name.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) what: What,
}

#[derive(Debug)]
pub(super) enum What {
    Directory,
    /// A file of this machine.
    File {
        size: u64,
        modified: Option<WallTime>,
    },
    /// A file of the cluster.
    Stored(Box<Stat>),
    /// A link, a device, a pipe or a socket of this machine.
    Other(LocalKind),
}

/// A directory's entries, in the order of their names' bytes.
pub(super) type Entries = stream::BoxStream<'static, Result<Entry, CliError>>;

impl Side {
    /// What is in this directory. Of the cluster it holds a page, of this machine all names.
    pub(super) fn entries(&self, directory: &Directory) -> Entries {
        match self {
            Self::Here(folder) => of_folder(folder.clone()).boxed(),
            Self::Cluster(place) => {
                let shown = place.clone();
                let listing = directory.list_entries(place.name());
                listing.map(move |stat| stored(stat.map_err(|error| CliError::from(error).about(&shown))?)).boxed()
            }
        }
    }

    pub(super) fn join(&self, name: &str) -> Result<Self, CliError> {
        match self {
            Self::Here(folder) => Ok(Self::Here(folder.join(name))),
            Self::Cluster(place) => Ok(Self::Cluster(place.join([name])?)),
        }
    }
}

fn of_folder(folder: PathBuf) -> impl Stream<Item = Result<Entry, CliError>> {
    let reading = blocking(move || walk::listed(&folder));
    let listed = stream::once(reading).map_ok(stream::iter).try_flatten();
    listed.map_ok(|Listed { name, metadata }| {
        let what = match LocalKind::of(metadata.file_type()) {
            LocalKind::Directory => What::Directory,
            LocalKind::File => What::File { size: metadata.len(), modified: modified_ms(&metadata).map(WallTime) },
            kind => What::Other(kind),
        };
        Entry { name, what }
    })
}

fn stored(stat: Stat) -> Result<Entry, CliError> {
    let place = Place::of(&stat)?;
    let name =
        place.last().ok_or_else(|| CliError::refused("the node named the root as an entry: ask another node"))?;
    let what = if stat.kind == Kind::Directory { What::Directory } else { What::Stored(Box::new(stat)) };
    Ok(Entry { name: name.to_owned(), what })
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
        for text in [":", "ann:", "ann:photos", "a:b/c", ":photos", "id:x", ":/a/../b"] {
            assert!(text.parse::<Named>().is_err(), "{text}");
        }
    }
}
